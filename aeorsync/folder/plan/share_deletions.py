"""Keeps the removal of a share's directory from emptying the share for its owner. Blocking.

A slow removal looks like the deletion of single files until the directory is gone. So the guard
holds deletions before the share is empty, and `stages.shares` restores those that were sent.

    rule                        what it says                      reason
    ----                        ------------                      ------
    *a rename stays inside*     A file that gets another path     The owner still has it.
                                in the share is not counted.
    *most of a share is held*   The limit applies to each share,  The owner may not look at the
                                over 30 days.                     share for weeks.
    *the last file is held*     A deletion that empties a share   The limit always allows ten
                                is held.                          files, which may be all.
    *a removal is undone*       Its deletions are restored once   The user meant this computer,
                                the directory is gone.            and not the owner's files.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from aeorsync.core.times import DAY_MS
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model.local import is_inside
from aeorsync.folder.model.options import DeleteLimit
from aeorsync.folder.model.remote import is_folder

_MAX_AGE_MS: Final = 30 * DAY_MS
"""How long a deletion counts."""


def record_and_find_excess(
    ledger: Ledger, share: str, deleted: Mapping[str, str], limit: DeleteLimit, now_ms: int
) -> Collection[str]:
    """Record the planned deletions in a share, and return them if they need a confirmation.

    ``deleted`` has the new path of each file, which is empty unless the file was moved.
    """
    planned = _leaving_share(share, deleted)
    if not planned:
        return ()
    _record(ledger, planned, now_ms)
    if limit.is_unlimited:
        return ()
    sent_count = len(_sent_deletions(ledger, share))
    synced_count = sum(not is_folder(synced) for _, synced in ledger.synced_below(share))
    count, total = sent_count + len(planned), sent_count + synced_count
    if _is_most_of_share(count, total, limit) or _includes_last_file(count, total):
        return planned
    return ()


def _leaving_share(share: str, deleted: Mapping[str, str]) -> list[str]:
    """Rule *a rename stays inside*: return the deleted files that the share loses."""
    return [
        path
        for path, target in deleted.items()
        if is_inside(path, share) and not is_inside(target, share)
    ]


def _is_most_of_share(count: int, total: int, limit: DeleteLimit) -> bool:
    """Rule *most of a share is held*. A limit below the default is not meant for 30 days."""
    return not limit.allows(count, total) and not DeleteLimit().allows(count, total)


def _includes_last_file(count: int, total: int) -> bool:
    """Rule *the last file is held*."""
    return count >= total


def find_latest_run(ledger: Ledger, share: str, now_ms: int) -> list[str]:
    """Rule *a removal is undone*: return the sent deletions since the last pause of a day."""
    times = _sent_deletions(ledger, share)
    # A hold is no pause of the user.
    since_ms = min([now_ms, *(hold.before_ms for hold in ledger.journal.holds or ())])
    for deleted_ms in sorted(times.values(), reverse=True):
        if 0 < since_ms - deleted_ms < DAY_MS:
            since_ms = deleted_ms
    return [path for path in times if times[path] >= since_ms]


def forget(ledger: Ledger, shares: Iterable[str]) -> None:
    """Stop counting the deletions in some shares."""
    records = ledger.journal.share_deletions
    records.remove(path for share in shares for path in records.all() if is_inside(path, share))


def _record(ledger: Ledger, paths: Iterable[str], now_ms: int) -> None:
    """Store planned deletions, and drop those that are too old to count."""
    records = ledger.journal.share_deletions
    records.remove(path for path, ms in records.all().items() if now_ms - ms > _MAX_AGE_MS)
    records.update(dict.fromkeys(paths, now_ms))


def _sent_deletions(ledger: Ledger, share: str) -> dict[str, int]:
    """Return when each deletion was planned that has reached the server."""
    times = ledger.journal.share_deletions.all()
    synced = ledger.synced_states(times)
    return {path: times[path] for path in times if path not in synced and is_inside(path, share)}
