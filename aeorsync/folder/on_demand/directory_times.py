"""Updates the time of a directory when an online-only file arrives in it or goes.

The disk cannot do that itself, and programs such as Git do not list a directory again while its
time is unchanged.
"""

from collections.abc import Iterable
from contextlib import suppress

from aeorsync.errors import AeorError
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.system import files


def touch_directories(root: SafeRoot, paths: Iterable[str]) -> None:
    """Set the modification times of those directories that exist to now. Blocking."""
    for path in paths:
        with suppress(AeorError, OSError), root.open_directory(path) as folder:
            files.set_times(folder.handle, SystemClock().now_ns())
