"""Checks that the server has seen a synced version before a remote change replaces it.

    instead of the synced version,       status of the       result
    the server reports                   synced version
    ------------------------------       --------------      ------
    nothing, or another version          superseded          the report is correct
    nothing, or another version          current             the report is outdated
    nothing, or another version          never seen          the local version is uploaded again
    nothing, or another version          not seen yet        the client waits
    a path that both sides deleted       superseded          the report is correct
    a path that both sides deleted       current, or         it is deleted on the server again
                                         never seen
    a path that both sides deleted       not seen yet        the client waits
    nothing                              hidden              the path is excluded from sync

*Never seen* is the response of a server that was restored from an older backup. It cannot have
deleted or replaced a version that it never had. *Not seen yet* is the response of a node that lags
behind peers that have the version. Until the node catches up, local edits are uploaded as usual,
as successors of the synced version.

*Hidden* means that this user has lost access to the path. It was not deleted. The local files are
left unchanged and their synced state is dropped. They are never uploaded under any name, since
others might then read what this user may not. They are also recognized in a renamed directory
(`scan.same_file`).

When the user regains access, the files that still exist locally get their synced state back.
Changes that others made in the meantime then count as newer: an edit is not a conflict, and a
deletion is applied locally. Files that are missing locally do not count as deleted, and are
downloaded again.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

import msgspec

from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError, NotFoundError, UnavailableError
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import file_content
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local, remote
from aeorsync.folder.model.events import ProblemReason
from aeorsync.folder.model.local import FOLDER, Fingerprint, LocalChange, SyncedState
from aeorsync.folder.model.remote import RemoteState
from aeorsync.folder.model.steps import Plan, Upload
from aeorsync.folder.scan.same_file import is_same_file
from aeorsync.runtime import bridge
from aeorsync.wire.sync import Held

_LATE: Final = (
    "this server has not yet received the synced version from its cluster; both sides stay "
    "as they are, and it will be checked again"
)
_HIDDEN: Final = (
    "you may not see this on the server any more; it stays here as it is, and is not uploaded"
)


class SeenAnswer(msgspec.Struct, frozen=True):
    """The server's report on the status of synced versions.

    Attributes:
        current: Paths whose remote change is outdated: the server has our version, or nothing.
        unseen: Paths whose synced version or deletion the server has never seen.
        late: Paths whose version the server has yet to receive. Their remote changes must wait.
        resurrected: The last synced state of paths that it lists although both sides deleted them.
        hidden: Paths that this user may no longer see.
        confirmed: Paths that were deleted with someone's confirmation.
    """

    stands: frozenset[str] = frozenset()
    unseen: frozenset[str] = frozenset()
    late: frozenset[str] = frozenset()
    ended: Mapping[str, SyncedState] = {}
    hidden: frozenset[str] = frozenset()
    confirmed: frozenset[str] = frozenset()


async def judge(work: PassContext, waiting: Iterable[tuple[str, bytes]]) -> SeenAnswer:
    """Query the status of versions that remote changes would delete, replace or restore.

    Local edits that the server does not report are queried too (`PassContext.unreported_edits`).

    Raises:
        UnavailableError: The server is too old to support this query.
    """
    rows = {**dict.fromkeys(work.unreported_edits, b""), **dict(waiting)}
    held, ended = await bridge.run(_held, work, rows) if rows else ({}, {})
    bare = await bridge.run(_deleted_folders, work.ledger, rows, ended) if rows else set[str]()
    held |= dict.fromkeys(bare, Held("", "", deleted=True))
    if not held:
        return SeenAnswer()
    absolute, relative = work.scope.absolute, work.scope.relative
    try:
        reply = await work.server.seen({absolute(path): one for path, one in held.items()})
    except NotFoundError as error:
        text = "the server cannot say which versions it has seen: it is too old"
        raise UnavailableError(f"{text}. Nothing was changed") from error
    stands = held.keys() & set(map(relative, reply.stands)) - ended.keys() - bare
    hidden = held.keys() & set(map(relative, reply.hidden)) - bare
    if hidden:
        await bridge.run(_set_aside, work.ledger, hidden)
        held = {path: one for path, one in held.items() if path not in hidden}
        ended = {path: one for path, one in ended.items() if path not in hidden}
    late = held.keys() & set(map(relative, reply.late))
    # Directories have no versions. A missing one was deleted, unless the node lags behind.
    folders = {path for path, one in held.items() if not one.version}
    unheard = held.keys() - stands - set(map(relative, reply.past)) - (folders - late)
    await bridge.run(
        work.ledger.journal.made.remove, work.unreported_edits - unheard
    )  # edits that the server has seen
    for path in sorted(late):
        work.report_problem(path, ProblemReason.UNHEARD, _LATE)
    over = {path for path in ended.keys() - unheard if _is_over(rows[path], ended[path].version)}
    await bridge.run(work.ledger.postpone, dict.fromkeys(over, b""))  # known to be deleted
    work.remaining.retry_paths |= over
    ended = {path: one for path, one in ended.items() if path in unheard}
    emptied = _emptied(rows, ended)
    emptied |= {path for path in bare if not emptied.isdisjoint(local.path_and_ancestors(path))}
    ended |= dict.fromkeys(emptied, SyncedState(FOLDER))
    late |= {path for path in emptied if any(local.is_inside(one, path) for one in late)}
    unseen = (unheard | emptied) - late
    return SeenAnswer(
        frozenset(stands | over),
        frozenset(unseen),
        frozenset(late),
        ended,
        frozenset(hidden),
        frozenset(held.keys() & set(map(relative, reply.confirmed))),
    )


def _is_over(row: bytes, version: str) -> bool:
    """Whether the server lists nothing but a superseded version and deletions."""
    shown = remote.decode(row)
    return shown is not None and shown.version == version and all(x.deleted for x in shown.losers)


def _emptied(rows: Mapping[str, bytes], ended: Collection[str]) -> set[str]:
    """Return the remote directories that contain only paths deleted on both sides."""
    if not ended:
        return set()
    shown = {path: remote.decode(row) for path, row in rows.items() if row}
    folders = {path for path, state in shown.items() if remote.is_folder(state)}
    left = {
        way
        for path in shown.keys() - folders - set(ended)
        for way in local.path_and_ancestors(path)
    }
    gone = {way for path in ended for way in local.path_and_ancestors(path)}
    return (folders & gone) - left


def _deleted_folders(
    ledger: Ledger, rows: Mapping[str, bytes], ended: Collection[str]
) -> set[str]:
    """Return the remote directories without new files that both sides had deleted.

    They may contain no file whose version would show that the server lags behind.
    """
    tombstones = ledger.journal.tombstones
    if not tombstones:
        return set()
    shown = {path for path, row in rows.items() if row}
    folders = {path for path in shown if remote.is_folder(remote.decode(rows[path]))}
    folders -= local.folders_above(shown.difference(folders, ended))
    return {one for one in folders if tombstones.has_folder(one) and ledger.agreed(one) is None}


def _held(
    work: PassContext, rows: Mapping[str, bytes]
) -> tuple[dict[str, Held], dict[str, SyncedState]]:
    """Return the versions that the changes would replace, and those they resurrect."""
    held, ended = {}, {}
    tombstones = work.ledger.journal.tombstones
    has_tombstones = bool(tombstones)
    is_new = work.ledger.is_empty()
    for path, row in rows.items():
        agreed = None if is_new else work.ledger.agreed(path)
        if agreed is None:
            gone = tombstones.get(path) if has_tombstones and row else None
            if gone is not None:
                ended[path] = gone
                held[path] = Held(gone.version, gone.base, deleted=True)
        elif path not in work.recreated and _is_asked(agreed, row):
            held[path] = Held(agreed.version, agreed.base)
    shown = {path for path, one in held.items() if _has(remote.decode(rows[path]), one.version)}
    return {path: one for path, one in held.items() if path not in shown - ended.keys()}, ended


def _is_asked(agreed: SyncedState, row: bytes) -> bool:
    """Whether to query a synced state. A directory is queried only if it was deleted."""
    if agreed.kind is Kind.DIRECTORY:
        return not row
    return bool(agreed.version and agreed.base)


def _has(shown: RemoteState | None, version: str) -> bool:
    return shown is not None and version in {shown.version, *(x.version for x in shown.losers)}


def as_found(
    work: PassContext, path: str, agreed: SyncedState, answer: SeenAnswer
) -> LocalChange | None:
    """Read an unchanged entry again, so that it can be uploaded. Blocking.

    Returns None if the entry is changing. The next pass then checks it again.
    """
    look = agreed.fingerprint
    if path in answer.ended:
        return LocalChange(path, None, agreed, was_looked_up=True)
    if look.kind is not Kind.FILE:
        return LocalChange(path, look, agreed, None, agreed.content.decode())
    try:
        with work.root.at(path) as (folder, name):
            seen, data = file_content.read_file(folder, name)
    except AeorError:
        work.remaining.retry_paths.add(path)
        return None
    return LocalChange(path, seen, agreed, data, is_racy=seen.is_racy(work.began_ns))


def _set_aside(ledger: Ledger, paths: Iterable[str]) -> None:
    """Move the synced state of hidden paths to `Journal.hidden`. Blocking."""
    rows = {path: ledger.agreed(path) for path in paths}
    with ledger.transaction():
        ledger.journal.hidden.update({path: was for path, was in rows.items() if was is not None})
        ledger.forget(rows)
        ledger.clear_pending(rows)


async def look_at_hidden(work: PassContext) -> None:
    """Query which paths are still hidden, and resume syncing the others."""
    aside = await bridge.run(work.ledger.journal.hidden.all)
    if not aside:
        return
    absolute = work.scope.absolute
    reply = await work.server.seen(
        {absolute(path): Held(agreed.version, agreed.base) for path, agreed in aside.items()}
    )
    hidden = set(reply.hidden)
    seen = {path: agreed for path, agreed in aside.items() if absolute(path) not in hidden}
    if seen:
        await bridge.run(_take_back, work, seen)


def _take_back(work: PassContext, seen: Mapping[str, SyncedState]) -> None:
    """Restore the synced state of paths that still exist, and force a full listing."""
    there = []
    for path, was in seen.items():
        here = work.root.look(path)
        # A partial pass may have recorded a newer state in the meantime.
        if here is not None and here.kind is was.kind and work.ledger.agreed(path) is None:
            there.append((path, was))
    with work.ledger.transaction():
        work.ledger.record(there)
        work.ledger.journal.hidden.remove(seen)
        work.ledger.journal.cursor = None


def withhold_hidden(work: PassContext, plan: Plan) -> None:
    """Remove the uploads of hidden files, under any name, from a plan. Blocking."""
    aside = {
        path: agreed.fingerprint
        for path, agreed in work.ledger.journal.hidden.all().items()
        if agreed.kind is not Kind.DIRECTORY
    }
    if not aside:
        return
    inodes: dict[int, list[tuple[str, Fingerprint]]] = {}
    for path, fingerprint in aside.items():
        inodes.setdefault(fingerprint.inode, []).append((path, fingerprint))

    def is_hidden(give: Upload) -> bool:
        if give.path in aside:
            return True
        if give.synced is None and give.fingerprint.inode in inodes:
            new = give.path, give.fingerprint
            return any(is_same_file(work.root, old=old, new=new) for old in inodes[new[1].inode])
        return False

    kept = {give.path for give in plan.uploads if is_hidden(give)}
    for path in sorted(kept):
        work.report_problem(path, ProblemReason.REFUSED, _HIDDEN)
    # Also skip directories that contain nothing else.
    sent = [give.path for give in plan.uploads if give.fingerprint.kind is not Kind.DIRECTORY]
    kept |= local.folders_above(kept) - local.folders_above(set(sent) - kept)
    plan.uploads = [give for give in plan.uploads if give.path not in kept]
