"""Remembers what somebody chose to download, until the browser asks for the archive.

A browser saves to the disk, as it comes, only what it gets by an address, and an address has no
room for many paths.
"""

from collections.abc import Sequence
from typing import Final

from aeorsync.errors import OverloadedError
from aeorsync.runtime import randomness
from aeorsync.wire.limits import MIB

LIFE_S: Final = 5 * 60
MAX_OWN: Final = 16 * MIB
"""Bytes that the choices of one caller take; a further choice replaces its oldest ones."""
MAX_HELD: Final = 64 * MIB
_COST: Final = 4096  # bytes that a choice counts beside its paths
_SIZE: Final = 16  # random bytes


class ChosenPaths:
    """The choices of this process; for one event loop, lost at a restart."""

    def __init__(self) -> None:
        # By owner and name, the oldest first: the paths, joined, and until when.
        self._kept: dict[tuple[bytes, str], tuple[bytes, float]] = {}

    def keep(self, owner: bytes, paths: Sequence[str], now: float) -> str:
        """Return the name of a new choice of tree paths; ``now`` is in monotonic seconds."""
        joined = "\0".join(paths).encode()
        self._kept = {key: one for key, one in self._kept.items() if now < one[1]}
        sizes = {key: len(one[0]) + _COST for key, one in self._kept.items()}
        room = MAX_OWN - len(joined) - _COST
        for key in reversed([key for key in sizes if key[0] == owner]):
            room -= sizes[key]
            if room < 0:
                del self._kept[key], sizes[key]
        if sum(sizes.values()) + len(joined) > MAX_HELD:
            raise OverloadedError("too many large downloads begin just now; try again in a moment")
        name = randomness.token_hex(_SIZE)
        self._kept[owner, name] = joined, now + LIFE_S
        return name

    def find(self, owner: bytes, name: str, now: float) -> list[str] | None:
        """Return the paths of a choice; None if it is too old, or not of this owner."""
        joined, until = self._kept.get((owner, name), (b"", now))
        return joined.decode().split("\0") if now < until else None
