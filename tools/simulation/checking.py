"""Checks the invariants of a cluster after all faults are repaired and the cluster is idle."""

from typing import TYPE_CHECKING

from aeorsync.core.merge import VisibleVersions, visible_versions
from aeorsync.core.paths import from_key
from aeorsync.core.versions import Entry, Kind, decode_entry
from aeorsync.node.storage.commit.replaced_versions import parse, past_versions
from aeorsync.node.storage.tree.snapshot_records import (
    REPLACED_PATH,
    Snapshot,
    read_snapshots_and_forks,
)
from aeorsync.node.storage.tree.views import is_system_key
from tools.simulation.history import BrokenError, require
from tools.simulation.nodes import Node

if TYPE_CHECKING:
    from tools.simulation.small import Small

_HOUR_MS = 3_600_000
_DAY_MS = 24 * _HOUR_MS
_ONE_OF_EACH = ((_DAY_MS, _HOUR_MS // 6), (7 * _DAY_MS, _HOUR_MS))


def check(run: Small) -> None:
    """All of it.

    Raises:
        BrokenError: Something is not true.
    """
    staying = run.staying()
    held = set().union(*(node.past.held for node in staying))
    roots = {node.disk.head().root for node in staying}
    require(len(roots) <= 1, f"{len(roots)} different trees")
    looked_at: dict[tuple[bytes, bytes], dict[bytes, VisibleVersions]] = {}
    for node in staying:
        entries = node.entries()
        # Equal trees are right or wrong together; that each has all of it was seen just now.
        head = node.disk.head()
        sights = looked_at.get((head.root, head.tombstone_root))
        if sights is None:
            run.history.check_tree(node.id, entries, held)
            sights = {key: visible_versions(entry) for key, entry in entries.items()}
            looked_at[head.root, head.tombstone_root] = sights
        _check_files(run, node, entries)
        _check_feed(node, sights)
        _check_conflicts(node, sights)
        _check_snapshots(run, node)
    if len(staying) == len(run.nodes) and not any(node.put_backs for node in staying):
        _check_past(run, staying)
        if run.schedule.size == "small":  # others thin by themselves, also by wrong clocks
            for node in staying:
                _check_saved_over(run, node)


def _check_saved_over(run: Small, node: Node) -> None:
    """What was saved over is in the list of each node, unless thinning lets it go."""
    for key, version, until in run.history.saved_over:
        with node.repository.view() as view:
            kept = list(past_versions(view, from_key(key)))
        age = run.thinned_at - until
        length = next((length for upto, length in _ONE_OF_EACH if age < upto), _DAY_MS)
        is_surplus = age >= _HOUR_MS and any(
            version.updated <= one.arrived_ms < (version.updated // length + 1) * length
            for one in kept
        )
        require(
            is_surplus or age >= 30 * _DAY_MS or any(one.version.id == version.id for one in kept),
            f"node {node.id} does not list {version.id} of {key!r}, which was saved over",
        )


def _check_past(run: Small, nodes: list[Node]) -> None:
    """What was replaced and is kept can be read on some node, unless somebody threw it away."""
    with nodes[0].repository.view() as view:
        rows = list(view.tombstones(REPLACED_PATH, system=True))
    for key, data in rows:
        found = parse(key, data)
        require(found, f"nobody can read the name of {key!r}")
        version = found.version
        if version.kind != Kind.FILE:
            continue
        there = [one for one in nodes if not one.repository.chunks_to_fetch([version.content])[0]]
        if not there and run.has_forgotten:
            continue
        require(there, f"no node has the bytes of {version.id}, which was replaced")
        if (data := run.read(there[0], version.content)) is not None:
            there[0].history.check_bytes(version, data)


def _check_files(run: Small, node: Node, entries: dict[bytes, Entry]) -> None:
    """Every file that can be read is all here, and right."""
    looked: set[bytes] = set()
    for entry in entries.values():
        for version in entry.versions:
            if version.deleted or version.kind != Kind.FILE or version.content.hash in looked:
                continue
            looked.add(version.content.hash)
            data = run.read(node, version.content)
            if data is not None:
                node.history.check_bytes(version, data)


def _check_feed(node: Node, sights: dict[bytes, VisibleVersions]) -> None:
    """Who followed the feed from its beginning knows what is there."""
    told: dict[bytes, int] = {}
    for seq, change in enumerate([*node.disk.trimmed, *node.disk.changes(0, 1 << 30)], 1):
        if change.seq != seq or told.get(change.key, 0) != change.was:
            raise BrokenError(f"node {node.id} tells {change} in row {seq} of its feed")
        told[change.key] = change.now
    lives = {key: sight.winner.kind for key, sight in sights.items() if sight.is_live}
    require(
        {key: kind for key, kind in told.items() if kind} == lives,
        f"the feed of node {node.id} tells of another tree than there is",
    )


def _check_conflicts(node: Node, sights: dict[bytes, VisibleVersions]) -> None:
    """The list of conflicts is neither too long nor too short."""
    lives = sorted(key for key, sight in sights.items() if sight.is_live)
    policies = node.repository.policies.table
    lost = (key for key, sight in sights.items() if sight.losers)
    expected = {
        key for key in lost if policies.effective_policy(from_key(key)).needs_manual_resolution
    }
    for key in lives:
        is_file = sights[key].winner.kind != Kind.DIRECTORY and not is_system_key(key)
        if is_file and any(other.startswith(key + b"\0") for other in lives):
            expected.add(key)
    listed = {conflict.path for conflict in node.repository.conflicts()}
    expected_paths = {from_key(key) for key in expected if sights[key].is_live}
    require(
        listed == expected_paths,
        f"node {node.id} lists conflicts at {sorted(listed)}, not {sorted(expected_paths)}",
    )


def _check_snapshots(run: Small, node: Node) -> None:
    """Every snapshot that is all here shows what was there when it was made."""
    if not run.snapshots:
        return
    with node.repository.view() as view:
        records = read_snapshots_and_forks(view, node.repository.read)
        snapshots = [record for record in records if isinstance(record, Snapshot)]
        for snapshot in snapshots:
            if snapshot.id not in run.snapshots:
                continue
            maker, expected = run.snapshots[snapshot.id]
            if not node.repository.has_trees(snapshot.trees):
                lacks_it = maker != node.id or node.put_backs
                require(lacks_it, f"node {node.id} has lost its snapshot {snapshot.id}")
                continue
            found = live(view.for_trees(*snapshot.trees).walk(system=True))
            require(
                found == expected,
                f"snapshot {snapshot.id} of node {node.id} shows {found}, not {expected}",
            )


def live(items: object) -> dict[bytes, bytes]:
    """The paths of a tree that are no records, and the content of each."""
    pairs: dict[bytes, bytes] = dict(items)  # type: ignore[call-overload]
    return {
        key: visible_versions(decode_entry(data)).winner.content.hash
        for key, data in pairs.items()
        if not is_system_key(key)
    }
