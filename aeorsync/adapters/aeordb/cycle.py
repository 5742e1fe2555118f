"""Runs one pull cycle with an AeorDB node, and makes versions of the changes of its clients.

    observe    request the changes since the root of its last answer       one answer, not paged
    plan       find those that its clients made (`adapters.aeordb.states`)
    fetch      get the missing chunks of changed files, and check each     in batches
    prove      read each file to compute its content hash, which AeorDB does not send
    adopt      make versions of the changes, in the writer thread          `adapters.aeordb.adopt`
    see        store what the peer has now; after a crash, changes that were adopted before are
               recognised by that and not adopted again
    follow     store its root, last

If the peer no longer knows the root, it answers with all its files but without deletions. This is
detected (`_is_listing`), and a listing is requested explicitly. A path that is missing from the
listing was deleted there, if the peer was known to have it. But if the peer has nothing left that
it was known to have, it lost its data, and gets all of it again.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from aeorsync.adapters.aeordb.batch import (
    AeordbChange,
    AeordbContext,
    adopt_all,
    fetch,
    make_batch,
    prove,
)
from aeorsync.adapters.aeordb.book import Followed
from aeorsync.adapters.aeordb.remote import AeordbDiff, AeordbFile
from aeorsync.adapters.aeordb.states import KnownState, is_private
from aeorsync.cluster.pull.cycle import MAX_PROBLEMS, Report
from aeorsync.cluster.pull.fetch import batches
from aeorsync.cluster.pull.plan import Problem
from aeorsync.core.globs import Filter
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.versions import Kind
from aeorsync.errors import BadRequestError, ConflictError
from aeorsync.runtime import bridge
from aeorsync.runtime.log import get_logger
from aeorsync.runtime.redact import redact
from aeorsync.wire.limits import MIB

PART: Final = 500
"""Most paths of one batch."""
PART_BYTES: Final = 1024 * MIB
"""Most bytes of the files of one batch, unless a single file has more."""
_MAX_ROOT: Final = 4096
_MAX_SHOWN: Final = 4096
_SPECIAL: Final = re.compile(r"[*?\[\]{}!\\]")
_log = get_logger(__name__)


async def run_aeordb_cycle(context: AeordbContext) -> Report:
    """Take over every change since the last cycle."""
    if context.link.start_time is not None:
        text = "an AeorDB node does not say when its files were written"
        raise ConflictError(f"{text}; take the start_time from this link")
    followed = await bridge.run(_followed, context)
    # Read before the request, so that the peer's answer reflects all it has acknowledged by then.
    context.acked = await bridge.run(context.book.acked, context.link.id)
    answer, is_listing = await observe(context, followed)
    if is_listing:
        followed = msgspec.structs.replace(followed, listing=followed.listing + 1)
        # The number is stored before the listing begins and never used again, since the paths seen
        # by a listing that broke off prove nothing.
        await bridge.run(_follow, context, followed)
    told, problems = merge_changes(answer)
    report = Report(told=len(told), root=answer.root_hash, is_comparable=False)
    report = _with_problems(report, problems)
    wanted = context.link.filter
    for group in batches(((one, _size(one)) for one in told), PART_BYTES, PART):
        report = await _take(context, group, wanted, followed, report)
        if is_listing:
            await bridge.run(_list, context, group, followed.listing)
    if is_listing:
        report = await _take_unlisted(context, wanted, followed, report)
    report = await _take_untold(context, wanted, followed, answer, report)
    if not report.is_partial and not context.deferred:
        followed = msgspec.structs.replace(
            followed, cursor=answer.root_hash, synced_at=context.now_ms
        )
        await bridge.run(_follow, context, followed)
    return report


async def observe(context: AeordbContext, followed: Followed) -> tuple[AeordbDiff, bool]:
    """Request the changes; return the answer, and whether it is a listing of all the peer has."""
    current = context.repository.head.root.hex()
    answer = _check(context, await context.remote.diff(followed.cursor, current))
    if followed.cursor is not None:
        if not await _is_listing(context, followed, answer, current):
            return answer, False
        answer = _check(context, await context.remote.diff(None, current))
    if followed.listing and not await bridge.run(_has_any_of_it, context, answer):
        _log.warning("peer has lost its data, and gets it again", peer=context.link.address)
        await bridge.run(context.book.forget, context.link.id)
    return answer, True


def _check(context: AeordbContext, answer: AeordbDiff) -> AeordbDiff:
    root = answer.root_hash
    if len(root) > _MAX_ROOT or not root.isascii() or not root.isalnum():
        raise BadRequestError(f"{context.link.address} sent a root that is none")
    return answer


def merge_changes(answer: AeordbDiff) -> tuple[list[AeordbChange], list[Problem]]:
    """Merge the lists of an answer into one change for each path.

    A path that is listed as deleted and as present is present.
    """
    changes = answer.changes
    found: dict[str, AeordbChange] = {}
    problems: list[Problem] = []
    files = [
        AeordbChange(x.path, Kind.FILE, x) for x in (*changes.files_added, *changes.files_modified)
    ]
    links = (*changes.symlinks_added, *changes.symlinks_modified)
    for told in (*files, *(AeordbChange(x.path, Kind.SYMLINK, x) for x in links)):
        if is_private(told.path):
            continue
        if told.path in found:
            problems.append(Problem(redact(told.path[:_MAX_SHOWN]), "it was told of twice"))
        else:
            found[told.path] = told
    for gone in (*changes.files_deleted, *changes.symlinks_deleted):
        if not is_private(gone.path):
            found.setdefault(gone.path, AeordbChange(gone.path, None))
    return list(found.values()), problems


async def _take(
    context: AeordbContext,
    group: Sequence[AeordbChange],
    wanted: Filter,
    followed: Followed,
    report: Report,
) -> Report:
    part = await bridge.run(make_batch, context, group, wanted)
    await fetch(context, part)
    await bridge.run(prove, context, part)
    await adopt_all(context, part)
    await bridge.run(_see, context, part.seen, followed)
    report = msgspec.structs.replace(
        report,
        changed=report.changed + part.changed,
        conflicts=report.conflicts + part.conflicts,
        chunks=report.chunks + part.chunks,
    )
    return _with_problems(report, part.problems)


async def _take_unlisted(
    context: AeordbContext, wanted: Filter, followed: Followed, report: Report
) -> Report:
    """Take the paths that the peer had, and that are missing from a listing, as deleted."""
    after, link = b"", context.link.id
    listing = followed.listing
    while keys := await bridge.run(context.book.unlisted, link, listing, after, PART):
        after = keys[-1]
        gone = [AeordbChange(from_key(key), None) for key in keys]
        report = await _take(context, gone, wanted, followed, report)
    return report


async def _take_untold(
    context: AeordbContext,
    wanted: Filter,
    followed: Followed,
    answer: AeordbDiff,
    report: Report,
) -> Report:
    """Find paths that the peer took from this node since the last cycle and has deleted again.

    The peer does not report them as deleted, since it did not have them at the last cycle either.
    """
    changes = answer.changes
    live = {*_live(answer), *(x.path for x in changes.files_modified)}
    live.update(x.path for x in changes.symlinks_modified)
    after, book, link = b"", context.book, context.link.id
    while keys := await bridge.run(book.past, link, context.acked, after, PART):
        after = keys[-1]
        had = await bridge.run(book.had, link, keys)
        gone = [key for key in keys if key not in had and from_key(key) not in live]
        changes_made = [AeordbChange(from_key(key), None) for key in gone]
        report = await _take(context, changes_made, wanted, followed, report)
    return report


# Observe


def _followed(context: AeordbContext) -> Followed:
    """Return how far the peer was followed; from the beginning if that is no longer valid."""
    book, link, repository = context.book, context.link, context.repository
    followed = book.followed(link.id)
    if followed is not None and (
        followed.node != context.node or not repository.has_given_out(followed.epoch, followed.seq)
    ):
        # Another database answers there, or this node's was restored from an older copy and lacks
        # changes that were taken.
        book.forget(link.id)
        followed = None
    if followed is None:
        return Followed(node=context.node, filters=context.filters)
    if followed.filters != context.filters:
        followed = msgspec.structs.replace(followed, cursor=None, filters=context.filters)
    return followed


def _follow(context: AeordbContext, followed: Followed) -> None:
    repository = context.repository
    place = msgspec.structs.replace(followed, epoch=repository.epoch, seq=repository.head.seq)
    context.book.follow(context.link.id, place)


def _see(
    context: AeordbContext, seen: Mapping[bytes, KnownState | None], followed: Followed
) -> None:
    # The position of this node's own feed is stored first. If this database is restored from an
    # older copy, `_followed` then finds that what was seen is no longer valid.
    _follow(context, followed)
    context.book.see(context.link.id, seen, followed.listing)


async def _is_listing(
    context: AeordbContext, followed: Followed, answer: AeordbDiff, current: str
) -> bool:
    """Return whether a peer answered with all its files, since it did not know the old root.

    Such an answer has no modified and no deleted paths, and lists paths as new that the peer had
    before. If it lists none of those, the peer may have lost them all. So in the first cycle of a
    connection, and if the root changed but no change is listed, the peer is asked whether one path
    that it had is still there.
    """
    changes = answer.changes
    if answer.root_hash == followed.cursor or any(
        (
            changes.files_modified,
            changes.symlinks_modified,
            changes.files_deleted,
            changes.symlinks_deleted,
        )
    ):
        return False
    if await bridge.run(_has_any_of_it, context, answer):
        return True
    is_odd = context.is_first or all(map(is_private, _live(answer)))
    sample = await bridge.run(context.book.any_had, context.link.id) if is_odd else None
    if sample is None:
        return False
    path = from_key(sample)
    there = await context.remote.diff(None, current, [_SPECIAL.sub(r"\\\g<0>", path)])
    return path not in _live(there)


def _live(answer: AeordbDiff) -> list[str]:
    """Return the paths that an answer lists as new."""
    changes = answer.changes
    return [x.path for x in changes.files_added] + [x.path for x in changes.symlinks_added]


def _has_any_of_it(context: AeordbContext, answer: AeordbDiff) -> bool:
    """Return whether an answer lists any path as new that the peer had, or got from this node."""
    paths = _live(answer)
    for at in range(0, len(paths), PART):
        keys = [_raw_key(path) for path in paths[at : at + PART]]
        if context.book.had(context.link.id, keys) or context.book.given(context.link.id, keys):
            return True
    return False


def _raw_key(path: str) -> bytes:
    return to_key(TreePath(path)) if path.isprintable() else b""


def _list(context: AeordbContext, group: Sequence[AeordbChange], listing: int) -> None:
    keys = [_raw_key(told.path) for told in group]
    context.book.list_again(context.link.id, keys, listing)


# Reports and sizes


def _size(told: AeordbChange) -> int:
    return told.item.size if isinstance(told.item, AeordbFile) else 0


def _with_problems(report: Report, problems: Sequence[Problem]) -> Report:
    room = MAX_PROBLEMS - len(report.problems)
    return msgspec.structs.replace(
        report,
        problems=(*report.problems, *problems[:room]),
        problem_count=report.problem_count + len(problems),
    )
