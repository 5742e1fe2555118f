"""Lets the calls of one restore share the node's verification of its contents.

That verification is a *reading*. Calls that send the same reading id share its results, so a
preview and its restore verify each content once. See `wire.headers.READING_HEADER`.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from typing import NamedTuple

from aeorsync.runtime import randomness

type ReadProgress = Callable[[int, int], None]
"""Takes the bytes that the node has read, and the total."""
type ProgressDisplay = Callable[[], AbstractContextManager[ReadProgress]]


class Reading(NamedTuple):
    """The id of a reading, and what to show while a call waits for it."""

    id: str
    display: ProgressDisplay


_shared: ContextVar[Reading | None] = ContextVar("reading", default=None)


@contextmanager
def reading_once(display: ProgressDisplay) -> Iterator[None]:
    """Have the node read each content only once for all calls in the block."""
    with _shared.set(Reading(randomness.token_hex(16), display)):
        yield


def current_reading() -> Reading:
    """Return the reading of the enclosing `reading_once`, or else a new one."""
    return _shared.get() or Reading(randomness.token_hex(16), lambda: nullcontext(_ignore))


def _ignore(_read_bytes: int, _total_bytes: int) -> None:
    pass
