"""A folder on a disk that records every operation and can make operations fail.

Inside ``with RecordedDisk(folder) as disk``, every change that this process makes to the folder is
performed and recorded in order. This covers `os`, files opened for writing, system calls that the
package looks up itself, and SQLite. The sync functions of `os` are recorded but not performed, to
save time. `crashes` computes the states that a power failure could have left.

    model       disk operations and the crash states that they allow (values only)
    recording   the recorded operations, and folders rebuilt from them
    notes       recording operations and injecting errors
    calls       replacements for the `os` functions
    sqlite      a replacement for the file system that SQLite sees
"""

import io
import os
from typing import Any, Self
from unittest.mock import patch

from aeorsync.system.linux import rename, syncing
from tools.disk.calls import NEVER, Calls, refusing
from tools.disk.notes import Notes
from tools.disk.sqlite import TAP


class RecordedDisk(Notes):
    """Records the changes to an existing folder. Only one can be active at a time."""

    _patches: list[Any]

    def __enter__(self) -> Self:
        calls = Calls(self)
        names = [name for name in dir(calls) if not name.startswith("_")]
        self.real = {name: getattr(os, name) for name in names}
        opening = calls._opening(io.open)
        self._patches = [
            *(patch.object(os, name, getattr(calls, name)) for name in names),
            *(patch.object(os, name, refusing(name)) for name in NEVER if hasattr(os, name)),
            patch.object(io, "open", opening),
            patch("builtins.open", opening),
            patch.object(syncing, "_syncfs", calls._syncfs),
        ]
        if rename._renameat2 is not None:
            recording = calls._renaming(rename._renameat2)
            self._patches.append(patch.object(rename, "_renameat2", recording))
        for one in self._patches:
            one.start()
        TAP.watch(self)
        return self

    def __exit__(self, *_: object) -> None:
        TAP.watch(None)
        for one in reversed(self._patches):
            one.stop()
        self._let_go()
