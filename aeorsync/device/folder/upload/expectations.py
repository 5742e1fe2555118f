"""Tells the server which items a commit means, so that none lands in a successor.

See `storage.changes.expectations` for what the server does with them.
"""

from collections.abc import Collection, Iterable

from msgspec import UNSET

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.steps import Upload, paths_of
from aeorsync.wire.blobs import CommitReply


class Expectations:
    """The identities of the files that a plan edits, and of the directories that it fills."""

    def __init__(self, context: PassContext) -> None:
        self._context = context
        self._identities: dict[str, int | None] | None = None  # None if the server has none

    def load(self, uploads: Collection[Upload]) -> None:
        """Read the identities from the ledger. Blocking."""
        ledger = self._context.ledger
        if ledger.journal.knows_items:
            known = ledger.items.at(_meant_paths(uploads))
            self._identities = {path: both.created for path, both in known.items()}

    def for_request(self, uploads: Collection[Upload]) -> dict[str, int | None]:
        """Return the ``expects`` of a commit."""
        if self._identities is None or not uploads:
            return {}
        absolute = self._context.scope.absolute
        return {absolute(path): self._identities.get(path) for path in _meant_paths(uploads)}

    def update(self, reply: CommitReply) -> None:
        """Take over the identities that a commit has assigned, before they are recorded."""
        if self._identities is not None and reply.created is not UNSET:
            for remote_path, created in reply.created.items():
                if (path := self._context.scope.relative(remote_path)) is not None:
                    self._identities[path] = created


def _meant_paths(uploads: Collection[Upload]) -> Iterable[str]:
    # A save that gives up its base may be another file (`folder.saves`). A moved one has none yet.
    edited = (
        up.path
        for up in uploads
        if up.synced and (up.base or up.edited_from or not up.synced.base)
    )
    return {"", *edited, *local.ancestor_folders(paths_of(uploads))}
