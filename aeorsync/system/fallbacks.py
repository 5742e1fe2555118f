"""Records the native calls that were replaced by a portable way, for ``aeorsync check-system``."""

from typing import Final

_reasons: Final[dict[str, str]] = {}


def record(call: str, reason: str) -> None:
    """Record that a native call was not used. The reason must not contain a path or user name."""
    _reasons.setdefault(call, reason)


def recorded() -> dict[str, str]:
    """Return the calls that fell back in this process, each with its first reason."""
    return dict(_reasons)
