"""Keeps the removal of a share's directory from emptying the share for its owner. Blocking.

A slow removal looks like the deletion of single files until the directory is gone. So the guard
holds deletions before the share is empty, and `stages.shares` restores those that were sent.

    rule                        what it says                      reason
    ----                        ------------                      ------
    *a move is not a deletion*  A moved file is neither counted   Nothing is lost. But a copy may
                                nor restored. A copy exempts its  be the first half of dragging
                                original only inside the share.   the share to another place.
    *most of a share is held*   The limit applies to each share,  The owner may not look at the
                                over 30 days.                     share for weeks.
    *the last file is held*     A deletion that empties a share   The limit always allows ten
                                is held.                          files, which may be all.
    *a removal is undone*       The deletions that led up to it   Removing the directory was meant
                                without a pause are restored.     for this computer only.
                                The others of the last day are    Deletions before a pause were
                                reported.                         meant for everyone.

The count of each owner's files (`deletion_count`) cannot replace this one. It covers one day, and
lets a small share be emptied.
"""

from collections.abc import Collection, Container, Iterable, Mapping
from typing import Final

from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.core.times import DAY_MS
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Side
from aeorsync.device.folder.model.local import is_inside
from aeorsync.device.folder.model.remote import is_folder

_MAX_AGE_MS: Final = 30 * DAY_MS
"""How long a deletion counts."""
_MAX_PAUSE_MS: Final = 20 * 60_000
"""Longest time between two deletions of one removal. It spans several `USUAL_RESCAN_S`."""


def record_and_find_excess(
    ledger: Ledger, share: str, deleted: Collection[str], limit: DeleteLimit, now_ms: int
) -> Collection[str]:
    """Record the planned deletions in a share, and return them if they need a confirmation."""
    planned = [path for path in deleted if is_inside(path, share)]
    if not planned:
        return ()
    _record(ledger, planned, now_ms)
    if limit.is_unlimited:
        return ()
    sent_count = len(_sent_deletions(ledger, share))
    synced_count = sum(not is_folder(synced) for _, synced in ledger.synced_below(share))
    count = sent_count + len(planned)
    total = sent_count + synced_count  # the files that the share had before the deletions
    if _is_most_of_share(count, total, limit) or _includes_last_file(count, total):
        return planned
    return ()


def exempt_moves(
    ledger: Ledger, share: str, targets: Mapping[str, str], moved: Container[str]
) -> set[str]:
    """Rule *a move is not a deletion*: return the share's deleted files that do not count.

    Args:
        ledger: The folder's ledger.
        share: The path of the share.
        targets: The path that has the content of each deleted file, if there is one.
        moved: The deleted files that the disk shows under another path, and not only as a copy.
    """
    exempt = {
        path
        for path, target in targets.items()
        if is_inside(path, share) and (path in moved or is_inside(target, share))
    }
    # An earlier pass may have seen only the first half of the move.
    ledger.journal.share_deletions.remove(exempt)
    return exempt


def _is_most_of_share(count: int, total: int, limit: DeleteLimit) -> bool:
    """Rule *most of a share is held*. A limit below the default is not meant for 30 days."""
    return not limit.allows(count, total) and not DeleteLimit().allows(count, total)


def _includes_last_file(count: int, total: int) -> bool:
    """Rule *the last file is held*."""
    return count >= total


def find_removal(ledger: Ledger, share: str, removed_ms: int) -> list[str]:
    """Rule *a removal is undone*: return the sent deletions that were part of a share's removal.

    The removal ended at ``removed_ms``. It reaches back from there to the latest long pause.
    """
    times = _sent_deletions(ledger, share)
    since_ms = min([removed_ms, *_hold_times(ledger, share)])
    for deleted_ms in sorted(times.values(), reverse=True):
        pause_ms = since_ms - deleted_ms
        if 0 < pause_ms < _MAX_PAUSE_MS:
            since_ms = deleted_ms
    return sorted(path for path in times if times[path] >= since_ms)


def find_before_removal(ledger: Ledger, share: str, removed_ms: int) -> list[str]:
    """Return the sent deletions of the day before a removal that are not a part of it."""
    times = _sent_deletions(ledger, share)
    earlier = times.keys() - find_removal(ledger, share, removed_ms)
    return sorted(path for path in earlier if removed_ms - times[path] < DAY_MS)


def _hold_times(ledger: Ledger, share: str) -> list[int]:
    """Return when the guard interrupted the removal, if it did. That is no pause of the user."""
    if not any(is_inside(path, share) for path in ledger.journal.held.all()):
        return []
    return [hold.before_ms for hold in ledger.journal.holds or () if hold.side is Side.REMOTE]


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
    """Return the deletions in a share that have reached the server, with when each was planned."""
    times = ledger.journal.share_deletions.all()
    synced = ledger.synced_states(times)
    return {path: times[path] for path in times if path not in synced and is_inside(path, share)}
