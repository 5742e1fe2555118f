"""Defines how long-running work reports its progress."""

from collections.abc import Callable

type Progress = Callable[[str, int, int], None]
"""A callback that receives the activity, the amount completed and the total (0 if unknown)."""


def ignore_progress(_what: str, _done: int, _all: int) -> None:
    """Report nothing."""
