"""The context of a change: its author, permission check, stored response and observer.

    repository.commit(operation, by=intent)

Changes that a node makes on its own use `NODE_INTENT`. A request has one intent for all its
changes (`Call.intent`).
"""

from collections.abc import Callable, Mapping
from itertools import islice
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from aeorsync.core.dots import NO_AUTHOR
from aeorsync.core.paths import TreePath, from_key
from aeorsync.errors import ReadOnlyError, StaleError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.file_sizes import check_file_sizes
from aeorsync.node.storage.tree.views import is_system_key

type WriteCheck = Callable[[TreePath], str | None]
"""Returns the reason why a file may not be changed, or None. Called by the writer thread."""


def allow_all(_: TreePath) -> None:
    """Allow changes to every file."""


class ChangeObserver(Protocol):
    """Observes the changes of one request. Called by the writer thread."""

    def check_edits(self, draft: Draft) -> None:
        """Inspect the edits that an operation has just written to a draft.

        Raising an error rejects the operation. The draft may be discarded and the operation run
        again.
        """

    def on_committed(self, seq: int) -> None:
        """Receive notice that operations have ended and are durable up to change ``seq``."""


class StoredResponse(NamedTuple):
    """The response to a request, committed together with the request's change.

    If the node is killed before it responds, the client retries and receives the stored response.
    """

    name: bytes  # the lookup key (`Store.stored_responses`)
    # Builds the response from the operation's result. Called by the writer thread.
    build_record: Callable[[Any], bytes]
    # Returns whether a response stored under this name is still valid.
    is_valid: Callable[[bytes], bool]

    def reject_duplicate(self, kept: Mapping[bytes, bytes]) -> None:
        """Reject a request that has already been executed, possibly by another process.

        Raises `StaleError` if ``kept`` contains the response. A retry then receives that response.
        """
        before = kept.get(self.name)
        if before is not None and self.is_valid(before):
            raise StaleError(
                "this request has just been executed; send it again to get the response"
            )


class Intent(msgspec.Struct, frozen=True, gc=False):
    """The author, checks and stored response that accompany a change."""

    author: int = NO_AUTHOR  # see `core.dots`
    write_check: WriteCheck = allow_all  # returns why the author may not change a file
    observer: ChangeObserver | None = (
        None  # observes the change and may reject it before the commit
    )
    stored_response: StoredResponse | None = None  # stored in the same commit
    # Returns whether `write_check` currently treats all files alike, so that one check suffices.
    is_check_uniform: Callable[[], bool] | None = None
    limits_file_size: bool = False

    def check_edits(self, draft: Draft) -> None:
        """Reject the edits that an operation has just written if they are not permitted.

        System records, including forks, do not count as files. The current permissions apply, not
        those from when the client began a long upload.

        Raises `ReadOnlyError` if a file may not be changed. Its ``path`` is the first such file.
        Raises `TooLargeError` if a new file, even in a fork, exceeds the limit.
        """
        if self.write_check is not allow_all:
            keys = draft.edited
            is_uniform = len(keys) > 1 and self.is_check_uniform and self.is_check_uniform()
            files = (from_key(key) for key in keys if not is_system_key(key))
            for path in islice(files, 1 if is_uniform else None):
                if reason := self.write_check(path):
                    error = ReadOnlyError(reason)
                    error.path = path
                    raise error
        if self.limits_file_size:
            check_file_sizes(draft)
        if self.observer is not None:
            self.observer.check_edits(draft)


NODE_INTENT: Final = Intent()
"""The intent of changes that a node makes on its own."""
