"""Moves the ledger's records of entries that have their new names on both sides.

`move_records` reads the records (`_Move`), asks the server about their versions
(`_VersionStatuses`), and decides how the ledger changes (`_Plan`). Only `_write` changes it.

A version belongs to its path, so each file needs the version that it has at the new path:

    the server has at the new path     the file's record
    ------------------------------     -----------------
    the same content                   gets that version
    other content, or nothing          has no version, so the plan applies the remote change
    other content or nothing, and has  has no content or is dropped, so the file is uploaded
      never seen the old version

All records move in one transaction. After a crash before it, the next pass finds the entries at
their new paths on the disk and on the server, and moves the records then.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.item_records import move_item_records
from aeorsync.device.folder.ledger.items import Identities
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.local import WHOLE_FOLDER, ConflictCopy, SyncedState
from aeorsync.device.folder.model.remote import RemoteScope, RemoteState
from aeorsync.runtime import blocking
from aeorsync.wire.sync import ClientVersion


class PathMap:
    """Maps the paths at and below some moved entries to their new paths."""

    def __init__(self, moves: Mapping[str, str]) -> None:
        self.moves = moves
        self._directories: dict[str, str | None] = {"": moves.get("")}

    def get(self, path: str) -> str | None:
        """Return the new path of an entry, or None if neither it nor a parent has moved."""
        if path in self.moves or not path:
            return self.moves.get(path)
        parent, _, name = path.rpartition("/")
        if parent not in self._directories:
            moved = next((up for up in local.path_and_ancestors(parent) if up in self.moves), "")
            target, rest = self.moves.get(moved), parent[len(moved) :].lstrip("/")
            self._directories[parent] = (
                target if target is None or not rest else local.join(target, rest)
            )
        directory = self._directories[parent]
        return None if directory is None else local.join(directory, name)

    def apply(self, path: str) -> str:
        """Return the new path of an entry, which is the old one if it has not moved."""
        new = self.get(path)
        return path if new is None else new

    def carries(self, path: str, new_path: str | None) -> bool:
        """Whether an entry reaches a path just by staying in its directory."""
        return new_path == local.join(self.apply(local.parent(path)), local.name(path))


async def move_records(
    context: PassContext,
    paths: PathMap,
    new_identities: Mapping[str, int],
    former_scope: RemoteScope | None = None,
    finish: Callable[[], None] = lambda: None,
) -> list[str]:
    """Move the records, and return the old paths of the moved files and symlinks.

    ``new_identities`` has, by old path, the identities that differ at the new paths.
    ``former_scope`` is the server's path of the whole folder, if that has moved too. ``finish``
    runs last in the transaction.
    """
    move = await blocking.run(_read_move, context, paths)
    statuses = await _fetch_version_statuses(context, move, former_scope or context.scope)

    def plan_and_write() -> list[str]:
        # A mount writes on another connection, so the plan is made in the transaction too.
        with context.recording():
            _write(context, move, _plan(context, move, statuses, new_identities))
            finish()
        return [file.path for file in move.files if file.path != file.target]

    return await blocking.run(plan_and_write)


# Reading


class _Entry(NamedTuple):
    """A synced entry that moves from ``path`` to ``target``.

    Attributes:
        match: What the server has at ``target``, if that is the synced content of a file.
    """

    path: str
    target: str
    synced: SyncedState
    match: RemoteState | None = None


class _Move(NamedTuple):
    """What the ledger has about the entries that move.

    Attributes:
        vacated: The old paths that no other entry takes.
        deselected: The moved paths that this folder leaves out, so that they have no synced state.
        pending: The remote changes at the old and the new paths. An empty one is a deletion.
    """

    paths: PathMap
    entries: list[_Entry]
    vacated: set[str]
    deselected: set[str]
    pending: dict[str, bytes]

    @property
    def files(self) -> list[_Entry]:
        """The files and the symlinks."""
        return [entry for entry in self.entries if not entry.synced.is_folder]


def _read_move(context: PassContext, paths: PathMap) -> _Move:
    """Read the entries that move, and what the server has reported at their paths. Blocking."""
    rows = _read_synced_states(context.ledger, paths)
    targets = {path: paths.apply(path) for path in rows}
    pending = _read_pending(context.ledger, paths, targets)
    entries = []
    for path, synced in rows.items():
        target = targets[path]
        # If the whole folder has moved, its entries have new paths on the server only.
        moves_with_top = WHOLE_FOLDER in paths.moves and not context.scope.is_shared(path)
        if target != path or moves_with_top:
            entries.append(_Entry(path, target, synced, _find_match(synced, pending.get(target))))
    vacated = {entry.path for entry in entries} - {entry.target for entry in entries}
    deselected = paths.moves.keys() - rows.keys() - {WHOLE_FOLDER}
    return _Move(paths, entries, vacated, deselected, pending)


def _read_synced_states(ledger: Ledger, paths: PathMap) -> dict[str, SyncedState]:
    """Return the synced states at and below the moved paths."""
    rows = ledger.synced_states(paths.moves)
    for path in paths.moves:
        if path == WHOLE_FOLDER or (
            remote.is_folder(rows.get(path)) and paths.get(local.parent(path)) is None
        ):
            rows.update(ledger.synced_below(path))
    return rows


def _read_pending(ledger: Ledger, paths: PathMap, targets: Mapping[str, str]) -> dict[str, bytes]:
    """Return the remote changes at the old and new paths, and at the paths in conflict."""
    in_conflict = map(paths.apply, ledger.conflicted_paths())
    pending = dict(ledger.pending_rows({*targets, *targets.values(), *in_conflict}))
    if ledger.is_mount:  # it records new remote files at once
        from aeorsync.device.folder.on_demand.state import to_remote_state  # noqa: PLC0415

        for path, synced in ledger.synced_states({*targets.values()} - targets.keys()).items():
            if synced.fingerprint.is_online:
                pending.setdefault(path, remote.encode(to_remote_state(synced)))
    return pending


def _find_match(synced: SyncedState, change: bytes | None) -> RemoteState | None:
    """Return the state in a remote change, if it has the synced content of a file."""
    if synced.is_folder:
        return None
    state = remote.decode(change)
    if state is None or (state.kind, state.content) != (synced.kind, synced.content):
        return None
    return state


class _VersionStatuses(NamedTuple):
    """What the server knows of the synced versions of the files without a match, by old path.

    Attributes:
        unseen: The files whose versions the server has not replaced.
        hidden: The unseen files whose old paths this client may no longer see.
        saved_at_new_path: The files whose versions were uploaded to their new paths
            (`moves.saves`).
    """

    unseen: set[str]
    hidden: set[str]
    saved_at_new_path: set[str]


async def _fetch_version_statuses(
    context: PassContext, move: _Move, former: RemoteScope
) -> _VersionStatuses:
    """Ask the server about the versions at the old paths, and then at the new ones."""
    paths = move.paths
    versions = {
        file.path: ClientVersion(file.synced.version, file.synced.base)
        for file in move.files
        if file.match is None and file.synced.version and file.synced.base
    }
    if not versions:
        return _VersionStatuses(set(), set(), set())
    queries = dict.fromkeys(paths.moves, ClientVersion("", "")) | versions
    at_old = await context.server.version_status(
        {former.absolute(path): version for path, version in queries.items()}
    )
    unseen = versions.keys() - set(map(former.relative, at_old.past))
    hidden = queries.keys() & set(map(former.relative, at_old.hidden))
    old_paths = {context.scope.absolute(paths.apply(path)): path for path in unseen}
    at_new = await context.server.version_status(
        {new: versions[path] for new, path in old_paths.items()}
    )
    saved = {old_paths[new] for new in old_paths.keys() & at_new.past}
    unseen -= saved
    # A share moves with its item, and no longer shows the former path.
    in_moved_share = PathMap({path: path for path in hidden & paths.moves.keys()})
    for new in old_paths.keys() - at_new.hidden:
        if in_moved_share.get(old_paths[new]) is not None:
            unseen.discard(old_paths[new])
    return _VersionStatuses(unseen, unseen & hidden, saved)


# Deciding


class _Plan(NamedTuple):
    """How the ledger changes.

    Attributes:
        states: The synced states at the new paths. Those at the old paths are forgotten.
        settled: The paths that have no remote change left to apply.
        pending: The remote changes to apply at the new paths.
        identities: The identities that change at the new paths.
        adopted: The paths that take the identity which the server has reported there.
        copies: The records of conflict copies that replace those at ``old_copies``.
        unlinked: The paths that a mount has yet to delete, in place of ``old_unlinked``.
        departed: The states that get tombstones, by old path.
        departed_copies: Their conflict copies, which also get tombstones.
        hidden: The states of the files that this client may no longer see, by old path.
    """

    states: dict[str, SyncedState]
    settled: list[str]
    pending: dict[str, bytes]
    identities: dict[str, Identities]
    adopted: set[str]
    old_copies: list[str]
    copies: dict[str, ConflictCopy]
    old_unlinked: set[str]
    unlinked: list[str]
    departed: dict[str, SyncedState]
    departed_copies: list[ConflictCopy]
    hidden: dict[str, SyncedState]


class _Outcome(NamedTuple):
    """What an entry has at its new path.

    Attributes:
        synced: Its record, or None if that is dropped.
        is_settled: Whether the remote change there only reports the move.
        is_pending: Whether the remote change is to be applied. If there is none, it is a deletion.
    """

    synced: SyncedState | None
    is_settled: bool = False
    is_pending: bool = False


def _plan(
    context: PassContext,
    move: _Move,
    statuses: _VersionStatuses,
    new_identities: Mapping[str, int],
) -> _Plan:
    """Decide how the ledger changes. This only reads. Blocking."""
    ledger, paths = context.ledger, move.paths
    known = ledger.items.at({at for entry in move.entries for at in (entry.path, entry.target)})
    states, settled, pending = {}, [], {}
    for target, outcome in _decide_entries(move, statuses, known, ledger.conflicted_paths()):
        if outcome.synced is not None:
            states[target] = outcome.synced
        if outcome.is_settled:
            settled.append(target)
        if outcome.is_pending:
            pending[target] = move.pending.get(target, b"")
    identities = {
        target: Identities(new_identities.get(path, known[path].created), known[target].reported)
        for path, target, _, _ in move.entries
        if path in known and target in states
    }
    without_record = {*move.vacated, *move.deselected, *map(paths.apply, move.deselected)}
    gone = {path for path in move.vacated if not move.pending.get(path)}
    departed = _select_departed(move, statuses, gone)
    all_copies = ledger.conflict_copies()
    old_copies = {path: copy for path, copy in all_copies.items() if paths.get(path)}
    old_unlinked, unlinked = _decide_unlinked(context, move)
    return _Plan(
        states=states,
        settled=[*gone, *settled],
        pending=_pending_for_orphans(ledger, move, old_copies) | pending,
        identities={path: both for path, both in identities.items() if both != known.get(path)},
        adopted=without_record - identities.keys(),
        old_copies=list(old_copies),
        copies=_decide_copies(context, move, old_copies),
        old_unlinked=old_unlinked,
        unlinked=unlinked,
        departed=departed,
        departed_copies=[copy for copy in all_copies.values() if copy.path in departed],
        hidden={one.path: one.synced for one in move.entries if one.path in statuses.hidden},
    )


def _decide_entries(
    move: _Move, statuses: _VersionStatuses, known: Mapping[str, Identities], conflicted: set[str]
) -> Iterator[tuple[str, _Outcome]]:
    """Yield each entry's new path and outcome. See the table at the top of this module."""
    above_hidden = local.ancestor_folders(statuses.hidden)
    for path, target, synced, match in move.entries:
        if match is not None:
            is_settled = path not in conflicted and _has_synced_metadata(synced, match)
            moved = replace(synced, base=match.base, version=match.version)
            yield target, _Outcome(moved, is_settled=is_settled, is_pending=not is_settled)
        elif not synced.is_folder:
            is_on_server = bool(move.pending.get(target))
            yield target, _decide_unmatched(path, synced, statuses, is_on_server=is_on_server)
        elif known[target].reported is not None:  # the server has the directory
            yield target, _Outcome(synced)
        elif path in above_hidden:  # it stays on the disk, with the hidden files
            yield target, _Outcome(None)
        else:
            yield target, _Outcome(synced, is_pending=True)


def _has_synced_metadata(synced: SyncedState, state: RemoteState) -> bool:
    """Whether the version of a moved file differs from the synced one only in its id."""
    closed = synced.permissions.shared if synced.permissions else 0
    return not state.losers and state.state == synced.state and state.closed == closed


def _decide_unmatched(
    path: str, synced: SyncedState, statuses: _VersionStatuses, *, is_on_server: bool
) -> _Outcome:
    """Return the outcome of a file whose content the server does not have at its new path."""
    if synced.fingerprint.is_online:  # this computer has no content to keep
        return _Outcome(None)
    if path not in statuses.unseen:
        return _Outcome(replace(synced, base="", version=""), is_pending=True)
    if path in statuses.hidden or not is_on_server:
        return _Outcome(None)
    # As a new file, it could pass for an old version that the server has replaced.
    without_content = SyncedState(synced.fingerprint._replace(ctime_ns=0), is_racy=True)
    return _Outcome(without_content, is_pending=True)


def _select_departed(
    move: _Move, statuses: _VersionStatuses, gone: set[str]
) -> dict[str, SyncedState]:
    """Return the states of those ``gone`` paths that get tombstones."""
    # An ETag is valid at one path only. A file whose save was sent to its new path has the ETag of
    # that path, so it gets no tombstone at the old one.
    saved_at_new_path = statuses.saved_at_new_path | {
        path for path, _, synced, match in move.entries if match and match.base == synced.base
    }
    departed = gone - statuses.hidden - saved_at_new_path
    return {entry.path: entry.synced for entry in move.entries if entry.path in departed}


def _decide_copies(
    context: PassContext, move: _Move, copies: Mapping[str, ConflictCopy]
) -> dict[str, ConflictCopy]:
    """Return moved conflict copies by new path, with the versions of their contents there."""
    moved = {}
    for old_path, copy in copies.items():
        path, original = move.paths.apply(old_path), move.paths.apply(copy.path)
        versions = _versions_by_content(remote.decode(move.pending.get(original)))
        if copy.content in versions:
            version, etag = versions[copy.content]
            moved[path] = replace(copy, path=original, version=version, etag=etag)
        elif context.root.fingerprint(path) == copy.fingerprint:
            moved[path] = replace(copy, path=original, version="")
        # A copy that was edited after its conflict ended is an ordinary new file.
    return moved


def _pending_for_orphans(
    ledger: Ledger, move: _Move, copies: Mapping[str, ConflictCopy]
) -> dict[str, bytes]:
    """Return the remote changes, by new path, of files that have conflict copies but no record.

    A crash can leave such copies. They are removed when that change is applied. If the server has
    reported nothing at the new path, the change is empty, which means a deletion.
    """
    originals = {copy.path for copy in copies.values()}
    without_record = originals - ledger.synced_states(originals).keys()
    return {new: move.pending.get(new, b"") for new in map(move.paths.apply, without_record)}


def _versions_by_content(state: RemoteState | None) -> dict[bytes, tuple[str, str]]:
    """Return the ID and the ETag of each version at a path."""
    if state is None:
        return {}
    losers = {loser.content: (loser.version, loser.etag) for loser in state.losers}
    return {state.content: (state.version, state.base)} | losers


def _decide_unlinked(context: PassContext, move: _Move) -> tuple[set[str], list[str]]:
    """Return `_Plan.old_unlinked` and `_Plan.unlinked`: a deletion follows the move."""
    if not context.ledger.is_mount:
        return set(), []
    deleted = move.vacated.intersection(context.ledger.online.unlinked_below())
    still_deleted = [new for new in map(move.paths.apply, deleted) if not context.root.exists(new)]
    return {*deleted, *map(move.paths.apply, move.vacated)}, still_deleted


# Writing


def _write(context: PassContext, move: _Move, plan: _Plan) -> None:
    """Carry out a plan. Call it in a transaction. Blocking."""
    ledger, journal = context.ledger, context.ledger.journal
    for path in plan.old_copies:
        ledger.drop_copy(path)
    for path, copy in plan.copies.items():
        ledger.add_copy(path, copy)
    move_item_records(ledger, move.paths.get)
    if ledger.is_mount:
        ledger.online.remove_unlinked(plan.old_unlinked)
        ledger.online.add_unlinked(plan.unlinked)
    ledger.forget(entry.path for entry in move.entries)
    ledger.record_synced(sorted(plan.states.items()))
    if not ledger.is_mount:  # whose file system caches the IDs on another connection
        ledger.drop_empty_directories(move.vacated)
    ledger.clear_pending(plan.settled)
    ledger.add_pending(plan.pending)
    ledger.items.adopt(plan.adopted)
    ledger.items.store(plan.identities)
    journal.tombstones.add(plan.departed.items(), context.began_ns)
    journal.tombstones.add_losers(plan.departed_copies, context.began_ns)
    journal.hidden.update(plan.hidden)
    journal.moved_from = None
    context.stats.synced_paths.update(plan.settled)
