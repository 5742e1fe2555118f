"""Reads and writes the cluster's snapshot rules: whether snapshots are enabled, and retention.

The rules are one JSON file in the system namespace, so they replicate to all nodes. They must be
the same everywhere, because deleting a snapshot deletes it on all nodes. No snapshot is deleted
while the file is missing or unreadable.
"""

from collections.abc import Callable
from concurrent.futures import Future
from typing import Annotated, Final

import msgspec

from aeorsync.core.merge import VisibleVersions
from aeorsync.core.paths import SYSTEM, join
from aeorsync.errors import DECODE_ERRORS, AeorError, DeniedError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.records.record_cache import put_record
from aeorsync.node.storage.repository import Repository

RECORD: Final = join(SYSTEM, "lifecycle.json")
MAX_MONTHS: Final = 1200
_MAX_SIZE: Final = 4096

Months = Annotated[int, msgspec.Meta(ge=0, le=MAX_MONTHS)]


class Retention(msgspec.Struct, frozen=True):
    """How long snapshots are retained.

    Attributes:
        auto_months: Calendar months to retain automatic snapshots; 0 to retain them forever.
        manual_months: Calendar months to retain manual snapshots; 0 to retain them forever.
    """

    auto_months: Months = 0
    manual_months: Months = 0


class Lifecycle(msgspec.Struct, frozen=True):
    """The cluster's rules for creating and retaining snapshots.

    Attributes:
        snapshot_writes_enabled: Whether snapshots may be created.
        snapshot_retention: How long snapshots are retained.
        snapshot_before_delete: Whether a snapshot is created before a file is deleted, at most
            once a minute.
    """

    snapshot_writes_enabled: bool = True
    snapshot_retention: Retention = Retention()
    snapshot_before_delete: bool = False


DEFAULT: Final = Lifecycle()


def _read(repository: Repository, visible: VisibleVersions | None) -> Lifecycle:
    """Decode the rules stored at `RECORD`; return `DEFAULT` if missing or unreadable."""
    if visible is None or not visible.winner.is_file or visible.winner.content.size > _MAX_SIZE:
        return DEFAULT
    try:
        return msgspec.json.decode(
            b"".join(repository.read(visible.winner.content)), type=Lifecycle
        )
    except (AeorError, *DECODE_ERRORS):
        return DEFAULT


def read_lifecycle(repository: Repository) -> Lifecycle:
    """Return the rules as of the last commit. Blocking."""
    with repository.view() as view:
        return _read(repository, view.visible_at(RECORD))


def write_lifecycle(
    repository: Repository, change: Callable[[Lifecycle], Lifecycle], by: Intent
) -> Future[Lifecycle]:
    """Apply ``change`` to the current rules, and store the result for all nodes."""

    def operation(draft: Draft) -> Lifecycle:
        rules = change(_read(repository, draft.live(RECORD)))
        put_record(repository, draft, RECORD, msgspec.json.encode(rules))
        return rules

    return repository.commit(operation, by)


def snapshots_enabled(repository: Repository, draft: Draft) -> bool:
    """Whether creating snapshots is enabled."""
    return _read(repository, draft.view.visible_at(RECORD)).snapshot_writes_enabled


def require_snapshots_enabled(repository: Repository, draft: Draft) -> None:
    """Raise `DeniedError` if creating snapshots is disabled."""
    if not snapshots_enabled(repository, draft):
        raise DeniedError(
            "snapshots are disabled, so nothing was changed; PUT /system/lifecycle enables them"
        )
