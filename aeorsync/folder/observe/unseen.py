"""Asks the server whether it has ever seen our version, before its report costs that version.

    instead of the agreed version,       and says that       so
    the server shows                     the agreed one
    ------------------------------       ---------------     --
    nothing, or another version          is past             the report is right
    nothing, or another version          stands              the report is out of date
    nothing, or another version          was never seen      ours is sent again
    nothing, or another version          is not seen yet     the client waits
    something that both sides deleted    is past             the report is right
    something that both sides deleted    stands, or was      it is deleted there again
                                         never seen
    something that both sides deleted    is not seen yet     the client waits
    nothing                              is hidden           it is set aside

*Never seen* is the answer of a server that was restored from an older copy: it cannot have deleted
or replaced what it never had. *Not seen yet* is the answer of a node that lags behind its peers,
which have the version. Until the node has caught up, edits made here are uploaded as ever, as the
next version of what was agreed.

*Hidden* is what this user may not see any more. It was not deleted. The files stay here as they
are, nothing is agreed about them any more, and they are sent under no name, since others may read
what this user may not. They are also recognized in a renamed folder (`scan.same_file`).

When this user may see them again, those that are still here are agreed as before. So what others
did meanwhile is later than that: an edit is no conflict, and what they deleted goes here, too.
What is missing here was not deleted: it comes again.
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
    "this server has not heard yet from its cluster what was agreed on; both sides stay as they"
    " are, and it is looked at again"
)
_HIDDEN: Final = (
    "you may not see this on the server any more; it stays here as it is, and is sent nowhere"
)


class SeenAnswer(msgspec.Struct, frozen=True):
    """What the server has said.

    Attributes:
        stands: Paths where its report is out of date: it shows our version, or nothing.
        unseen: Paths whose agreed version, or whose deletion, it has never seen.
        late: Paths whose version it will get from its peers: its report means nothing yet.
        ended: The last agreed state of paths that it shows though both sides had deleted them.
        hidden: Paths that this user may not see any more.
        confirmed: Paths that were deleted with someone's confirmation.
    """

    stands: frozenset[str] = frozenset()
    unseen: frozenset[str] = frozenset()
    late: frozenset[str] = frozenset()
    ended: Mapping[str, SyncedState] = {}
    hidden: frozenset[str] = frozenset()
    confirmed: frozenset[str] = frozenset()


async def judge(work: PassContext, waiting: Iterable[tuple[str, bytes]]) -> SeenAnswer:
    """Ask about all versions that the server's changes would delete, replace or bring back.

    Our own edits that the server does not report are asked about, too
    (`PassContext.unreported_edits`).

    Raises:
        UnavailableError: The server cannot say; it is too old.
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
    # Folders have no versions: a missing one was deleted, unless the node lags behind.
    folders = {path for path, one in held.items() if not one.version}
    unheard = held.keys() - stands - set(map(relative, reply.past)) - (folders - late)
    await bridge.run(
        work.ledger.journal.made.remove, work.unreported_edits - unheard
    )  # edits that it knows
    for path in sorted(late):
        work.report_problem(path, ProblemReason.UNHEARD, _LATE)
    over = {path for path in ended.keys() - unheard if _is_over(rows[path], ended[path].version)}
    await bridge.run(work.ledger.postpone, dict.fromkeys(over, b""))  # it knows that they are gone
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
    """Whether the server shows no more than a version that is past, and deletions."""
    shown = remote.decode(row)
    return shown is not None and shown.version == version and all(x.deleted for x in shown.losers)


def _emptied(rows: Mapping[str, bytes], ended: Collection[str]) -> set[str]:
    """Return the folders that the server shows, and that hold only what both sides had deleted."""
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
    """Return the folders that the server shows without new files, though both sides deleted them.

    They may hold no file by whose version the server could tell that it lags behind.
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
    """Return the versions that the changes would cost, and the deleted ones they bring back."""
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
    """Whether to ask about an agreed state; about a folder, only if the server has deleted it."""
    if agreed.kind is Kind.DIRECTORY:
        return not row
    return bool(agreed.version and agreed.base)


def _has(shown: RemoteState | None, version: str) -> bool:
    return shown is not None and version in {shown.version, *(x.version for x in shown.losers)}


def as_found(
    work: PassContext, path: str, agreed: SyncedState, answer: SeenAnswer
) -> LocalChange | None:
    """Read an entry again that is as agreed, so that it can be sent. Blocking.

    Returns None if it is changing now; the next pass looks at it again.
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
    """Forget what was agreed about paths that are out of sight, and note their files. Blocking."""
    rows = {path: ledger.agreed(path) for path in paths}
    with ledger.transaction():
        ledger.journal.hidden.update({path: was for path, was in rows.items() if was is not None})
        ledger.forget(rows)
        ledger.clear_pending(rows)


async def look_at_hidden(work: PassContext) -> None:
    """Ask which paths are still out of sight; the others take part again."""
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
    """Agree as before on what is still here, and have the server list everything."""
    there = []
    for path, was in seen.items():
        here = work.root.look(path)
        # A pass over some paths may have agreed on something newer by now.
        if here is not None and here.kind is was.kind and work.ledger.agreed(path) is None:
            there.append((path, was))
    with work.ledger.transaction():
        work.ledger.record(there)
        work.ledger.journal.hidden.remove(seen)
        work.ledger.journal.cursor = None


def withhold_hidden(work: PassContext, plan: Plan) -> None:
    """Take out of a plan what would send a hidden file, under whatever name. Blocking."""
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
    # Folders that hold nothing else tell as little.
    sent = [give.path for give in plan.uploads if give.fingerprint.kind is not Kind.DIRECTORY]
    kept |= local.folders_above(kept) - local.folders_above(set(sent) - kept)
    plan.uploads = [give for give in plan.uploads if give.path not in kept]
