"""The number of the protocol between nodes and clients, and its one check.

A version works with the one before it. The newer side checks the number once, before it exchanges
anything, and then relies on every feature. An added field needs no new number.

A node never demands a number from a client, because scripts and AeorDB send none.
"""

from typing import Final

from aeorsync.core.regexes import lazy_regex
from aeorsync.errors import TooOldError

PROTOCOL: Final = 1
_OLDEST_SUPPORTED: Final = 1
_FIRST_VERSION_OF_PROTOCOL_1: Final = (0, 6)
"""It sends no number, so its version stands for one."""
_VERSION: Final = lazy_regex(r"(\d{1,4})\.(\d{1,4})\.[\w.+-]{1,40}")


def is_supported(protocol: int, version: str) -> bool:
    """Whether this version works with a node. ``protocol`` is 0 if the node sent none."""
    if not protocol and not version:
        return True  # a script, because every release states its version
    return (protocol or _protocol_of_version(version)) >= _OLDEST_SUPPORTED


def _protocol_of_version(version: str) -> int:
    parts = _VERSION.fullmatch(version)
    if parts is None:
        return 0
    return 1 if (int(parts[1]), int(parts[2])) >= _FIRST_VERSION_OF_PROTOCOL_1 else 0


def too_old_error(node: str, version: str) -> TooOldError:
    """Return the error for a node that is not supported. ``node`` is its name or address."""
    shown = version if _VERSION.fullmatch(version) else "an old version"
    return TooOldError(f"{node} runs {shown}. Upgrade it; nothing was changed.")
