"""Deliberate defects that the simulation must detect.

A defect is active inside its `with` block:

    with broken("forgets a loser"):
        ...
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from typing import Any
from unittest.mock import patch

from aeorsync.core import hlc, merge
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Entry, Vector, Version, decode_entry
from aeorsync.node.cluster.acknowledgements.voters import PeerPosition
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.members import tombstones
from aeorsync.node.cluster.overtaking import grants
from aeorsync.node.cluster.overtaking.groups import Change
from aeorsync.node.cluster.overtaking.waiting import WaitingChanges
from aeorsync.node.cluster.placement.confirmations import StorageConfirmations
from aeorsync.node.cluster.placement.departure import FileHandover
from aeorsync.node.cluster.pull import cycle as cycles
from aeorsync.node.cluster.rotation import cleanup
from aeorsync.node.cluster.safety.inventory import Inventory
from aeorsync.node.cluster.safety.table import ReportTable
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.changes.conflict_deletes import clashing_files
from aeorsync.node.storage.commit import draft, sweep_guard, tree_retention, writer
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import PathState
from aeorsync.node.storage.maintenance import thinning
from aeorsync.node.storage.snapshots import forks
from aeorsync.node.storage.store.base import EVICTION_PERMIT
from tools.simulation.small import _founded

Defect = Callable[[], AbstractContextManager[Any]]


def _join_without_losers(ours: Entry | None, theirs: Entry) -> Entry:
    joined = merge.join(ours, theirs)
    if len(joined.versions) < 2:
        return joined
    return Entry((max(joined.versions, key=lambda version: version.rank),))


def _join_by_stamps(ours: Entry | None, theirs: Entry) -> Entry:
    if ours is None:
        return theirs
    newest = max((*ours.versions, *theirs.versions), key=lambda version: version.stamp)
    return ours if newest in ours.versions else theirs


def _latest_forever(table: ReportTable, latest: Any = ReportTable.latest) -> dict[int, Any]:
    return {node: one._replace(counts=True) for node, one in latest(table).items()}


def _join_all(ours: Entry | None, theirs: Entry) -> Entry:
    if ours is None or ours == theirs:
        return theirs
    both = {version.dot: version for version in (*ours.versions, *theirs.versions)}
    return Entry(tuple(both[dot] for dot in sorted(both)))


async def _record_first(
    context: cycles.PeerContext, ahead: str | None = None
) -> cycles.CycleReport:
    cursor = ahead or await cycles.recorded_cursor(context)
    page = await cycles.fetch_diff_page(context, cursor)
    cycles.save_cursor(context, page.end.cursor)
    return await _run_cycle(context, cursor or None)


_run_cycle = cycles.run_cycle
_write = Draft.write
_read_change = grants.read_change
_waiting_paths = WaitingChanges.waiting_paths


def _write_as_if_all_was_seen(
    self: Draft,
    path: TreePath,
    state: PathState,
    context: Vector | None = None,
) -> Version:
    del context
    return _write(self, path, state, None)


def _keep_incarnation(self: Draft) -> None:
    self.owns_incarnation = True


def _forgets_early(self: tombstones.TombstoneCollector) -> object:
    survey = self._plan()
    with self._repository.view() as view:
        every = [(key, decode_entry(data)) for key, data in view.tombstones()]
    if every:
        self._repository.remove_tombstones(every).result()
    return survey


def _end_own_release(self: StorageConfirmations, files: Sequence[tuple[bytes, bytes]]) -> None:
    if any(self._released.has(*one) for one in files):
        EVICTION_PERMIT.remove(self.repository)


async def _complete_at_once(*_: object) -> bool:
    return True


def _read_change_without_denial(*arguments: Any) -> grants.RecordChange:
    return replace(_read_change(*arguments), may_deny=False)


def _no_waiting_paths(self: WaitingChanges) -> list[str] | None:
    return None if _waiting_paths(self) is None else []


def _patched(target: object, name: str, value: object) -> Defect:
    return lambda: patch.object(target, name, value)


@contextmanager
def _join_is(join: object) -> Iterator[None]:
    with ExitStack() as stack:
        for module in (draft,):
            stack.enter_context(patch.object(module, "join", join))
        yield


DEFECTS: dict[str, Defect] = {
    "drops a loser": lambda: _join_is(_join_without_losers),
    "compares stamps, not vectors": lambda: _join_is(_join_by_stamps),
    "keeps ancestors as losers": lambda: _join_is(_join_all),
    "records the cursor before it applies": lambda: patch(
        "tools.simulation.small.run_cycle", _record_first
    ),
    "forgets graves early": _patched(tombstones.TombstoneCollector, "collect", _forgets_early),
    "takes every writer to have seen all": _patched(Draft, "write", _write_as_if_all_was_seen),
    "mints on under an old incarnation": _patched(Draft, "_renew_incarnation", _keep_incarnation),
    "stamps by the wall clock alone": _patched(
        hlc, "next_stamp", lambda _, wall_ms: hlc.make_stamp(wall_ms)
    ),
    "keeps no trees of snapshots": _patched(
        tree_retention.TreeRetention,
        "update",
        lambda self, _: self._store.retain_nodes_up_to(None),
    ),
    "never looks whether chunks were swept": _patched(
        sweep_guard.SweepGuard, "check_chunks_stored", lambda *_: None
    ),
    "believes cursors of another epoch": lambda: patch(
        "aeorsync.node.storage.repository.Repository.has_issued_seq", lambda _, __, ___: True
    ),
    "promotes a fork over what came since": _patched(forks, "_promote_path", lambda *_: False),
    "keeps what a failed operation did": _patched(Draft, "undo_operation", Draft.keep_operation),
    "hides what a deletion met": _patched(
        merge, "_is_new_after_deletion", lambda newer, older: older.deleted and not newer.deleted
    ),
    "keeps only one file that a folder hid": _patched(
        operations, "clashing_files", lambda visible: clashing_files(visible)[:1]
    ),
    "keeps nothing that is saved over": _patched(
        writer, "retain_replaced_versions", lambda *_: None
    ),
    "thins out all but the latest": _patched(
        thinning, "removable_versions", lambda spans, *_: set(sorted(spans)[:-1])
    ),
    "takes every node to hold everything": _patched(PeerPosition, "covers", lambda *_: True),
    "votes though it was put back": lambda: patch(
        "tools.simulation.nodes.note_copy", lambda _: None
    ),
    "moves data before the clocks agree": _patched(
        PeerConnection, "apply_clock_check", lambda *_: True
    ),
    "confirms what another process drops": _patched(
        StorageConfirmations, "_end_release", _end_own_release
    ),
    "leaves with what only it has": _patched(
        FileHandover, "wait_until_confirmed", _complete_at_once
    ),
    "still calls a lost node": _patched(cleanup, "_cut_off_nodes", lambda *_: None),
    "lets a grant precede its files": _patched(
        grants.RecordChange, "is_early", lambda self, _: self is grants.UNREADABLE
    ),
    "lets files precede a waiting denial": _patched(
        grants, "read_change", _read_change_without_denial
    ),
    "forgets the versions that the cycle still brings": _patched(
        Change, "skips_versions", value=False
    ),
    "acknowledges without the waiting paths": _patched(
        WaitingChanges, "waiting_paths", _no_waiting_paths
    ),
    "reports content that it lacks": _patched(
        Inventory, "_find_absent_contents", lambda *_: set()
    ),
    "counts the copies of a silent node": _patched(ReportTable, "latest", _latest_forever),
    "shows only the winner": lambda: patch(
        "tools.simulation.history.visible_versions",
        lambda entry: merge.VisibleVersions(merge.visible_versions(entry).winner),
    ),
}


@contextmanager
def broken(name: str) -> Iterator[None]:
    """One of `DEFECTS`, switched on."""
    with ExitStack() as stack:
        # Clusters to begin with that were founded by broken code are no use without it.
        stack.enter_context(patch.dict(_founded, clear=True))
        stack.enter_context(DEFECTS[name]())
        yield
