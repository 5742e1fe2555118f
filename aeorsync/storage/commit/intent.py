"""What goes with a change: who makes it, whether they may, the answer to keep, and who waits.

    repository.commit(operation, by=intent)

What a node does by itself is `OURS`. A request has one intent for all its changes (`Call.intent`).
"""

from collections.abc import Callable, Mapping
from itertools import islice
from typing import Any, Final, NamedTuple, Protocol, TypeAlias

import msgspec

from aeorsync.core.dots import NOBODY
from aeorsync.core.paths import TreePath, from_key
from aeorsync.errors import ReadOnlyError, StaleError
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.tree.views import is_system_key

Refusal: TypeAlias = Callable[[TreePath], str | None]
"""Returns why a file may not be changed; None if it may. The writer thread calls it."""


def takes_all(_: TreePath) -> None:
    """Let every file be changed."""


class Witness(Protocol):
    """Sees the changes of one request. The writer thread calls it."""

    def check(self, draft: Draft) -> None:
        """Look at what an operation has just written to a draft.

        An error refuses the operation. The draft may be thrown away, and the operation run again.
        """

    def note(self, seq: int) -> None:
        """Learn that operations have ended: what they wrote is durable, up to change ``seq``."""


class KeptAnswer(NamedTuple):
    """The answer to a request, committed together with the change that the request makes.

    A client that got no answer, since the node was killed, sends the request again and gets it.
    """

    name: bytes  # the name to find it by (`Store.answers`)
    # Makes the answer from the operation's result; the writer thread calls it.
    record: Callable[[Any], bytes]
    # Tells whether an answer that was kept under this name still counts.
    holds: Callable[[bytes], bool]

    def refuse_repeat(self, kept: Mapping[bytes, bytes]) -> None:
        """Refuse a request that another process has carried out since it was looked up.

        Raises `StaleError` if its answer is among those kept; sent again, the request gets it.
        """
        before = kept.get(self.name)
        if before is not None and self.holds(before):
            raise StaleError("this request was carried out just now; send it again")


class Intent(msgspec.Struct, frozen=True, gc=False):
    """What goes with a change."""

    author: int = NOBODY  # who makes it, see `core.dots`
    refusal: Refusal = takes_all  # why they may not change a file
    witness: Witness | None = None  # sees the change, and may refuse it in the last moment
    answer: KeptAnswer | None = None  # is kept with it
    # Tells whether `refusal` says the same of all files now, so that one will do.
    is_alike: Callable[[], bool] | None = None

    def check(self, draft: Draft) -> None:
        """Refuse what an operation has just written to a draft if it may not be.

        Records of the system, forks among them, are no files. What holds now counts, not what held
        when the client began to send a long file.

        Raises `ReadOnlyError` if a file may not be changed; ``path`` is the first such.
        """
        if self.refusal is not takes_all:
            files = (from_key(key) for key in draft.edited if not is_system_key(key))
            for path in islice(files, 1 if self.is_alike and self.is_alike() else None):
                if reason := self.refusal(path):
                    error = ReadOnlyError(reason)
                    error.path = path
                    raise error
        if self.witness is not None:
            self.witness.check(draft)


OURS: Final = Intent()
"""That of what a node does by itself."""
