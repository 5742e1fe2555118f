"""A process that installs or removes a file in a folder, and crashes at a given step.

Arguments: the folder, "place" or "remove", the step, whether a user saves the file concurrently,
and whether the disk can swap two files.
"""

import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from aeorsync.device.folder.disk import directory
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.system import files
from aeorsync.system.linux import rename
from tests.support.restricted.child import inherited_restrictions


class CrashInjector:
    """Counts calls, and kills this process at a given call."""

    def __init__(self, last: int, saves: Path | None) -> None:
        self.last = last
        self.saves = saves
        self.count = 0

    def counted(self, real: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap a function so that its calls are counted."""

        def call(*args: Any, **kwargs: Any) -> Any:
            self.count += 1
            if self.count == self.last:
                os.kill(os.getpid(), signal.SIGKILL)
            if self.count == 2 and self.saves:
                (self.saves / "saved").write_text("mine")
                (self.saves / "saved").replace(self.saves / "file")
            return real(*args, **kwargs)

        return call


def main(path: Path, verb: str, last: int, *, saves: bool, swaps: bool) -> None:
    """Run the operation until the process is killed."""
    if not swaps:
        rename._renameat2 = None
    steps = CrashInjector(last, path if saves else None)
    with SafeRoot(path, "0123abcd").open_directory() as folder:
        seen = folder.fingerprint("file")
        assert seen is not None
        for name in ("rename_no_replace", "exchange", "replace"):
            setattr(files, name, steps.counted(getattr(files, name)))
        os.unlink = steps.counted(os.unlink)
        steps.count = 1
        try:
            if verb == "remove":
                folder.remove("file", seen)
            else:
                staged = folder.create_staged_file()
                staged.write(b"theirs")
                staged.set_times_and_mode(5, executable=False)
                folder.install_staged(staged, "file", seen)
        except directory.EntryChangedError:
            pass


if __name__ == "__main__":
    with inherited_restrictions():
        main(
            Path(sys.argv[1]),
            sys.argv[2],
            int(sys.argv[3]),
            saves=sys.argv[4] == "1",
            swaps=sys.argv[5] == "1",
        )
