"""The stage of a sync pass that turns a move between two synced folders into one on the server.

Either folder may sync first, alone, or at the same time as the other. Each therefore looks for its
half of the move in its siblings (`siblings.finding`):

    this folder has             it searches                     and then
    ---------------             -----------                     --------
    lost a synced entry         their entries that are new      has nothing left to delete
    got a new entry             their ledgers                   adopts its states (`handover`)

Whichever comes first sends the move (`siblings.between_folders`). It names the item, so the server
refuses a second request. An item that cannot be moved is uploaded as a copy
(`siblings.sibling_copies`), unless its new path is invalid (`siblings.invalid_names`).
"""

from collections.abc import Awaitable, Callable, Container
from contextlib import ExitStack, suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Noted
from aeorsync.device.folder.model.local import WHOLE_FOLDER, LocalChange, LocalChanges
from aeorsync.device.folder.moves import exposure, requests, vanished
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.siblings import (
    between_folders,
    handover,
    invalid_names,
    sibling_copies,
    sibling_reports,
)
from aeorsync.device.folder.siblings.between_folders import SiblingMove
from aeorsync.device.folder.siblings.finding import GoneFolder, UnreadableFolder, open_siblings
from aeorsync.device.folder.siblings.handover import Arrival
from aeorsync.device.folder.siblings.sibling_copies import SiblingCopy
from aeorsync.device.folder.siblings.sibling_reports import VanishedItem
from aeorsync.device.folder.siblings.synced_folder import DiskId, SyncedFolder
from aeorsync.device.folder.stages.collect import Changes
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking
from aeorsync.wire.blobs import CommitRequest

_UNREADABLE_MESSAGE: Final = (
    "the synced folder {} could not be searched for items that you moved here, so whoever is"
    " denied an item in it may be suspended. Sync that folder before you resume them, or move"
    " such an item out of it"
)


class _Findings(msgspec.Struct):
    """What the search of the siblings has found.

    Attributes:
        moves: The moves to send.
        left: All items that have left one folder for another, those in ``moves`` included.
        vanished: Further items that may be among the new files (`siblings.sibling_reports`).
        gone: The siblings that may be among the new files as a whole.
        unreadable: The siblings of which any item may be among the new files.
    """

    moves: list[SiblingMove] = []
    left: list[SiblingCopy] = []
    vanished: list[VanishedItem] = []
    gone: list[GoneFolder] = []
    unreadable: list[UnreadableFolder] = []

    def list_copies(self) -> list[SiblingCopy]:
        """Return the items that will be uploaded as copies."""
        sent = {move.source.scope.absolute(move.old_path) for move in self.moves}
        return [copy for copy in self.left if copy.origin not in sent]


class SiblingMoves:
    """Sends and adopts the moves between the folder of one pass and its siblings."""

    def __init__(self, pair: SyncPair, context: PassContext, changes: Changes) -> None:
        self._pair = pair
        self._context = context
        self._changes: LocalChanges = changes.local.changes
        self._folder = SyncedFolder.of_pass(pair, changes.rules)
        self._affected: set[str] = set()

    def forget_departures(self) -> set[str]:
        """Forget the items that were moved to a sibling, and return their paths. Blocking."""
        return handover.forget_departures(self._folder, self._context.began_ns)

    async def run(
        self, read_remote: Callable[[], Awaitable[object]], attempted: Container[str]
    ) -> set[str]:
        """Return the paths whose changes have to be collected again.

        ``read_remote`` stores the server's latest changes in the ledger. ``attempted`` are the
        paths that earlier rounds of this pass have returned. Their moves are not sent again.
        """
        stack = ExitStack()
        try:
            findings = await blocking.run(self._prepare_moves, stack, attempted)
            for sibling in findings.unreadable:
                text = local.printable(_UNREADABLE_MESSAGE.format(sibling.local))
                self._context.report(Noted(WHOLE_FOLDER, text))
            await sibling_reports.report(self._context, findings.vanished)
            gone = {one.path: str(one.last_full_pass_ms) for one in findings.gone}
            unreadable = {one.path: str(one.last_pass_ms) for one in findings.unreadable}
            await vanished.report_folders(self._context, gone | unreadable)
            await self._protect_copies(findings.list_copies())
            for move in findings.moves:
                if not await self._send(move) and not await self._has_arrived(move):
                    copy = SiblingCopy(move.source, move.old_path, move.target, move.new_path)
                    await self._protect_copies([copy])
        finally:
            await blocking.run_shielded(stack.close)
        # Read the handovers after the search: if a sibling's ledger no longer had the item, its
        # handover is already written.
        await self._adopt_arrivals(read_remote)
        return self._affected

    def _prepare_moves(self, stack: ExitStack, attempted: Container[str]) -> _Findings:
        """Find the moves and the copies, and hand over the moves' synced states. Blocking."""
        opened = open_siblings(self._pair, stack)
        has_new_files = any(map(_is_new_file, self._changes.values()))
        findings = _Findings()
        self._context.deletion_order.unreadable_siblings = {
            one.local for one in opened if isinstance(one, UnreadableFolder)
        }
        if has_new_files:
            findings.gone = [one for one in opened if isinstance(one, GoneFolder)]
            findings.unreadable = [one for one in opened if isinstance(one, UnreadableFolder)]
        siblings = [one for one in opened if isinstance(one, SyncedFolder)]
        if siblings:
            self._search_siblings(siblings, attempted, findings, has_new_files=has_new_files)
            findings.vanished += sibling_reports.find_possible_backups(findings.moves)
            sibling_reports.refresh_receipts(self._folder, siblings)
        return findings

    def _search_siblings(
        self,
        siblings: list[SyncedFolder],
        attempted: Container[str],
        findings: _Findings,
        *,
        has_new_files: bool,
    ) -> None:
        """Search each sibling for the other halves of this folder's changes. Blocking."""
        folder = self._folder
        departed = _without_paths(self._find_departed(), attempted)
        arrived = _without_paths(between_folders.find_arrived(folder, self._changes), attempted)
        for sibling in siblings:
            may_be_source = has_new_files and not sibling.is_pull_only
            try:
                if departed and sibling.may_receive:
                    self._search_for_departed(sibling, departed, findings)
                if arrived and sibling.may_send:
                    self._search_for_origins(sibling, arrived, findings)
                if may_be_source:
                    missing = sibling_reports.find_missing(sibling, folder, arrived, siblings)
                    findings.vanished += missing
            except AeorError, OSError:  # trouble with a sibling must not stop this folder
                if departed and sibling.may_receive:
                    self._context.deletion_order.unreadable_siblings.add(str(sibling.root.path))
                if may_be_source:
                    _add_all_missing(sibling, findings)

    def _find_departed(self) -> dict[DiskId, str]:
        """Return the synced entries that this folder has lost, if it may move them. Blocking."""
        if not self._folder.may_send:
            return {}
        if not any(map(between_folders.has_lost_entry, self._changes.values())):
            return {}
        return between_folders.find_departed(self._context, self._changes)

    def _search_for_departed(
        self, sibling: SyncedFolder, departed: dict[DiskId, str], findings: _Findings
    ) -> None:
        """Find the items that this folder has lost among a sibling's new entries. Blocking."""
        folder = self._folder
        listed = sibling.search_disk(departed)
        invalid_names.record_moves(folder, departed, sibling, listed)
        valid = {key: path for key, path in listed.items() if not names.path_error(path)}
        findings.moves += _hand_over(folder, departed, sibling, valid)
        # The sibling may have sent the move since this pass read the remote changes.
        synced = sibling.find_synced(departed)
        self._affected.update(departed[key] for key in departed.keys() & synced.keys())
        new_paths = valid | synced
        findings.left += sibling_copies.find_outermost(folder, departed, sibling, new_paths)

    def _search_for_origins(
        self, sibling: SyncedFolder, arrived: dict[DiskId, str], findings: _Findings
    ) -> None:
        """Find this folder's new entries in a sibling's ledger. Blocking."""
        old_paths = sibling.find_synced(arrived)
        findings.moves += _hand_over(sibling, old_paths, self._folder, arrived)
        findings.left += sibling_copies.find_outermost(sibling, old_paths, self._folder, arrived)

    async def _send(self, move: SiblingMove) -> bool:
        """Move an item on the server. Return False if that is unsafe, or the server refuses."""
        source, target, server = move.source, move.target, self._context.server
        is_departure = source is self._folder
        own_path = move.old_path if is_departure else move.new_path
        self._affected.add(own_path)  # also after a refusal, since the sibling may have been first
        self._context.urgent_changes.own_paths.add(own_path)
        origin = source.scope.absolute(move.old_path)
        destination = target.scope.absolute(move.new_path)
        target_context = replace(
            self._context, root=target.root, ledger=target.ledger, scope=target.scope
        )
        parents = await blocking.run(
            requests.new_restricted_parents, target_context, move.new_path, ()
        )
        # A share's role limits an administrator only in the home, which may be the sibling.
        has_share = source.scope.is_shared(move.old_path) or target.scope.is_shared(move.new_path)
        as_home = has_share and not self._folder.scope.is_home
        with suppress(*requests.REFUSALS):
            if not await _has_expected_parents(target_context, move.new_path):
                return False
            if parents:
                await server.commit(CommitRequest(folders=parents))
            await server.move_item(origin, move.created, destination, as_home=as_home)
            text = f"it was moved on the server from {origin} to {destination}"
            self._context.report(Noted(own_path, local.printable(text)))
            return True
        return False

    async def _has_arrived(self, move: SiblingMove) -> bool:
        """Whether the server has the item at its new path, because the sibling was first."""
        origin = move.source.scope.absolute(move.old_path)
        destination = move.target.scope.absolute(move.new_path)
        with suppress(*requests.REFUSALS):
            located = await self._context.server.locate({origin: move.created})
            return origin in located and located[origin].path == destination
        return False

    async def _protect_copies(self, copies: list[SiblingCopy]) -> None:
        """Keep copies from showing anyone more than before; see `siblings.sibling_copies`."""

        def list_items() -> list[VanishedItem]:
            items: list[VanishedItem] = []
            for copy in copies:
                source, top = copy.source, copy.old_path
                if source is self._folder and sibling_copies.is_refilled(copy):
                    self._context.refilled_paths.add(top)
                paths = [top, *(path for path, _ in source.ledger.synced_below(top))]
                items += (VanishedItem(source, path) for path in paths)
            return items

        if copies:
            await sibling_reports.report(self._context, await blocking.run(list_items))

    async def _adopt_arrivals(self, read_remote: Callable[[], Awaitable[object]]) -> None:
        """Adopt the stored arrivals, and keep only the records of those that must wait."""
        stored = await blocking.run(handover.read_arrivals, self._context.ledger)
        for file, arrivals in stored.items():
            waiting = await blocking.run(handover.receive_arrivals, self._folder, arrivals)
            waiting = await self._adopt_moved(waiting, read_remote)
            await blocking.run(handover.keep_only, file, arrivals, waiting)

    async def _adopt_moved(
        self, arrivals: list[Arrival], read_remote: Callable[[], Awaitable[object]]
    ) -> list[Arrival]:
        """Adopt the arrivals that the server has moved. Return those that it has yet to move.

        All others are dropped, also those that a lagging node has not reported. Their files are
        then compared as new ones.
        """
        context = self._context
        identities = {arrival.origin: arrival.created for arrival in arrivals}
        located = await context.server.locate(identities)
        not_yet_moved, moved = [], []
        for arrival in arrivals:
            location = located.get(arrival.origin)
            if location and location.path == arrival.origin:
                not_yet_moved.append(arrival)
            elif location and location.path == context.scope.absolute(arrival.path):
                moved.append(arrival)
        if moved:
            await read_remote()
            paths = [arrival.path for arrival in moved]
            known = await blocking.run(context.ledger.items.at, paths)
            # If a lagging node has reported the changes, all files would look deleted.
            reported = [
                arrival
                for arrival in moved
                if known[arrival.path].reported == located[arrival.origin].created
            ]
            await handover.adopt_arrivals(context, self._folder.selection, reported)
            self._affected.update(paths)
        return not_yet_moved


def _without_paths(paths: dict[DiskId, str], omitted: Container[str]) -> dict[DiskId, str]:
    return {disk_id: path for disk_id, path in paths.items() if path not in omitted}


def _add_all_missing(sibling: SyncedFolder, findings: _Findings) -> None:
    """Add all that a sibling is missing, since a failed search explains nothing. Blocking."""
    try:
        paths = sibling.find_vanished().values()
        findings.vanished += (VanishedItem(sibling, path) for path in paths)
    except AeorError, OSError:
        top = sibling.scope.absolute(WHOLE_FOLDER)
        unreadable = UnreadableFolder(str(sibling.root.path), top, sibling.last_pass_ms)
        findings.unreadable.append(unreadable)


def _is_new_file(change: LocalChange) -> bool:
    """Whether a file is at a path that was not synced, or has replaced the synced one."""
    if change.fingerprint is None or not change.fingerprint.is_file:
        return False
    return change.synced is None or between_folders.has_lost_entry(change)


async def _has_expected_parents(target: PassContext, path: str) -> bool:
    """Whether the server's directories above a path have only the readers that the user expects.

    The target's ledger may be out of date, and a share may have the name of a new directory.
    """
    parents = local.ancestor_folders([path])
    synced = await blocking.run(target.ledger.synced_states, parents)
    known = await blocking.run(target.ledger.items.at, {WHOLE_FOLDER, *synced})
    identities = {
        target.scope.absolute(parent): created
        for parent, (created, _) in known.items()
        if created is not None
    }
    located = await target.server.locate(identities)
    if any(parent not in located or located[parent].path != parent for parent in identities):
        return False  # a synced parent was moved or deleted on the server
    new_parents = sorted(parents - synced.keys())
    exposed = await exposure.find_exposed_directories(target, new_parents)
    return not exposed


def _hand_over(
    source: SyncedFolder,
    old_paths: dict[DiskId, str],
    target: SyncedFolder,
    new_paths: dict[DiskId, str],
) -> list[SiblingMove]:
    """Return the moves to send, once their synced states are stored for the target. Blocking."""
    moves = between_folders.select_moves(source, old_paths, target, new_paths)
    if moves:
        handover.write_moves(source.ledger, target.ledger, moves)
    return moves
