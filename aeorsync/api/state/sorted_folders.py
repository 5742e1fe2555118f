"""Caches sorted listings of folders for clients that read them page by page with ``offset``.

Such a page costs a walk over the whole folder. The sorted keys are kept for the next pages. They
stay valid until something in the folder changes; writes elsewhere do not matter.
"""

import threading
from typing import Final

from aeorsync.wire.limits import MIB

MAX_HELD: Final = 32 * MIB
"""Bytes that the keys of all folders may take together: about 400 000 names."""


class SortedFolders:
    """The sorted keys of folders, by question. Safe from any thread.

    A question is a hash of the folder's state, the caller's access, the filter and the order.
    """

    def __init__(self) -> None:
        self._held: dict[bytes, tuple[list[bytes], int]] = {}
        self._used: set[bytes] = set()
        self._lock = threading.Lock()

    def get(self, question: bytes) -> list[bytes] | None:
        """Return the sorted keys for a question; None if the folder has to be walked."""
        with self._lock:
            found = self._held.pop(question, None)
            if found is None:
                return None
            self._used.add(question)
            self._held[question] = found
            return found[0]

    def keep(self, question: bytes, keys: list[bytes], size: int) -> None:
        """Keep the sorted keys for a question, of ``size`` bytes; drops the least lately used."""
        with self._lock:
            self._held[question] = keys, size
            self._used.add(question)
            while sum(size for _, size in self._held.values()) > MAX_HELD:
                del self._held[next(iter(self._held))]

    def rest(self) -> None:
        """Drop the keys that no request has used since the last call."""
        with self._lock:
            self._held = {at: one for at, one in self._held.items() if at in self._used}
            self._used = set()
