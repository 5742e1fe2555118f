"""Process entry point: prepares the standard streams and limits before anything else is loaded."""

import faulthandler
import gc
import sys

from aeorsync.runtime.loading import loading_modules
from aeorsync.system import processes, terminal


def main() -> int:
    """Run the command of ``sys.argv``; return the exit code, or exit with it."""
    terminal.prepare_process()
    # A node needs a file for each connection, and a mount for each file that any program opens.
    processes.raise_open_file_limit()
    # Imported here: most of the time that a command takes goes into loading it.
    with loading_modules():
        from aeorsync.cli.run import run  # noqa: PLC0415
        from aeorsync.config import service_environment  # noqa: PLC0415

    service_environment.load()
    try:
        words = sys.argv[1:]
        if words[:1] in (["start"], ["sync"], ["mount"]):
            if not faulthandler.is_enabled():
                faulthandler.enable(2)  # a native crash prints each thread's traceback to stderr
            if terminal.is_all_output_discarded():
                from aeorsync.config.service_process import run_unattended  # noqa: PLC0415

                return run_unattended(words, run)
        return run(words)
    finally:
        # Otherwise the interpreter searches all loaded modules for garbage before it exits, which
        # takes a tenth of a second.
        gc.freeze()
