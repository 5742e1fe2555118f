"""Runs `aeorsync` in a separate process, on a simulated faulty file system.

    python -m tools.worlds.own_process DISKS WORDS...

DISKS is a hex-encoded pickle of the context managers in which the command runs.
"""

import pickle
import sys
from contextlib import ExitStack

from aeorsync.cli.entry import main


def run() -> int:
    """Run the command on the disk that it is sent."""
    with ExitStack() as stack:
        # In another locale the command begins this process anew before it looks at any disk.
        if sys.getfilesystemencoding() == "utf-8":
            import aeorsync.cli.sync.running  # noqa: F401, PLC0415 - disks change loaded modules

            for disk in pickle.loads(bytes.fromhex(sys.argv.pop(1))):  # noqa: S301 - ours
                stack.enter_context(disk())
        return main()


if __name__ == "__main__":
    sys.exit(run())
