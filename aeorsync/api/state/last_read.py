"""Remembers which version of a file each WebDAV client read last.

These clients do not say what they edited. When one writes a file that it has read before, that
version is taken for the base of the edit: what somebody else wrote meanwhile then stays as a
conflict. A client that has read nothing replaces what is there, and the node keeps that as a past
version.

Only bytes count as read, never a listing: file managers list folders all day and show nobody a
text. The memory is that of the process. After a restart, a client counts as one that has read
nothing.
"""

import threading
from collections import OrderedDict
from typing import Final

from aeorsync.core.paths import TreePath, is_inside
from aeorsync.core.versions import Vector

MOST: Final = 50_000


class LastRead:
    """What clients have read; those that did so long ago are forgotten. Safe from any thread."""

    def __init__(self) -> None:
        self._seen: OrderedDict[tuple[bytes, TreePath], Vector] = OrderedDict()
        self._lock = threading.Lock()

    def get(self, client: bytes, path: TreePath) -> Vector | None:
        """Return what a client had seen with the bytes of a file; None if it read none."""
        with self._lock:
            return self._seen.get((client, path))

    def note(self, client: bytes, path: TreePath, seen: Vector) -> None:
        """Remember what a client has seen with the bytes that it reads or writes."""
        with self._lock:
            self._seen[client, path] = seen
            self._seen.move_to_end((client, path))
            if len(self._seen) > MOST:
                self._seen.popitem(last=False)

    def forget(self, client: bytes, path: TreePath) -> None:
        """Forget what a client read at a path and inside it."""
        with self._lock:
            for key in self._inside(client, path):
                del self._seen[key]

    def inside(self, client: bytes, path: TreePath) -> dict[TreePath, Vector]:
        """Return what a client had seen of a path and of all in it."""
        with self._lock:
            return {key[1]: self._seen[key] for key in self._inside(client, path)}

    def _inside(self, client: bytes, path: TreePath) -> list[tuple[bytes, TreePath]]:
        return [key for key in self._seen if key[0] == client and is_inside(key[1], path)]
