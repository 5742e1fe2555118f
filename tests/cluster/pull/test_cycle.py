"""Tests for one pull cycle with a well-behaved peer."""

from typing import Any

import pytest
from msgspec.structs import replace

from aeorsync.core.versions import Entry, encode_entry
from aeorsync.errors import BadRequestError, UnavailableError
from aeorsync.node.cluster.peers.records import PeerConnectionStore
from aeorsync.node.cluster.pull.cycle import run_cycle
from aeorsync.node.cluster.pull.plan import make_plan
from aeorsync.node.storage.repository import Repository
from aeorsync.wire import framing
from aeorsync.wire.brief import UnchangedReply, state_digest
from aeorsync.wire.sync import DiffEnd, pack
from tests.cluster.pairs import put_each, saved_cursor, versions_in_conflict
from tests.support.cluster.cycles import context, cycle, random_bytes, remove
from tests.support.cluster.peer import FakePeer
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import files, put
from tests.support.timing.loops import run

WANTED = {f"/d{i % 2}/f{i:02}": random_bytes(i + 1, i) for i in range(23)}
"""With their folders, 25 entries."""


def forget_cursor(ours: Repository, peer: FakePeer) -> None:
    PeerConnectionStore(ours).remove(context(ours, peer).connection)


def test_everything_a_peer_has_arrives_page_by_page(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_each(theirs, WANTED)
    peer.page_size = 10
    report = cycle(ours, peer)
    assert files(ours) == WANTED
    assert (ours.head.root, ours.head.tombstone_root) == (
        theirs.head.root,
        theirs.head.tombstone_root,
    )
    assert (report.entries_sent, report.changed, report.chunks, report.is_partial) == (
        25,
        25,
        23,
        False,
    )
    assert (peer.count("/sync/diff"), peer.count("/sync/chunks")) == (3, 3)


def test_pages_before_a_broken_page_are_kept_and_not_requested_again(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_each(theirs, WANTED)
    peer.page_size = 10
    peer.frames = lambda name, frames: (
        [] if (name, peer.count("/sync/diff")) == ("diff", 3) else frames
    )
    with pytest.raises(BadRequestError):
        cycle(ours, peer)
    assert len(files(ours)) == 18
    assert cycle(ours, peer).entries_sent == 5
    assert files(ours) == WANTED


def test_report_counts_files_bytes_and_skipped_or_rejected_entries(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_each(theirs, {"/d/a": random_bytes(5000), "/d/b": bytes(50_000)})
    report = cycle(ours, peer)
    assert (report.entries_sent, report.changed, report.files, report.skipped) == (3, 3, 2, 0)
    assert 5000 < report.bytes < 6000  # compressed size: the zeros shrink
    remove(theirs, "/d/a")
    report = cycle(ours, peer)
    assert (report.changed, report.files, report.bytes) == (1, 1, 0)
    assert (list(files(ours)), ours.head.tombstone_root) == (["/d/b"], theirs.head.tombstone_root)
    forget_cursor(ours, peer)
    put(theirs, "/d/c", b"c")
    report = cycle(ours, peer)
    assert (report.entries_sent, report.changed, report.files, report.skipped) == (4, 1, 1, 3)
    peer.withheld = {put(theirs, "/refused", b"r").content.refs[:32]}
    report = cycle(ours, peer)
    assert (report.entries_sent, report.problem_count, report.skipped) == (1, 1, 0)
    assert (report.files, report.chunks, report.bytes) == (0, 0, 0)


def test_cycle_without_changes_costs_one_request_and_commits_nothing(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/a", b"one")
    cycle(ours, peer)
    seq = ours.head.seq
    peer.requests.clear()
    second = cycle(ours, peer)
    forget_cursor(ours, peer)
    listed = cycle(ours, peer)
    assert (second.entries_sent, second.changed, listed.entries_sent, listed.changed) == (
        0,
        0,
        1,
        0,
    )
    assert (ours.head.seq, len(peer.requests)) == (seq, 2)


def test_concurrent_edits_conflict_on_both_sides_and_known_entries_are_skipped(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/a", b"base")
    cycle(ours, peer)
    put(ours, "/a", b"ours")
    put(theirs, "/a", b"theirs")
    assert cycle(ours, peer).conflicts == 1
    with theirs.view() as view:  # a subset of the locally known versions
        plan = make_plan(ours, [pack(list(view.walk()))])
    assert (plan.entries_sent, plan.new_entries, plan.problems) == (1, [], [])
    assert cycle(theirs, FakePeer(ours)).conflicts == 1
    assert ours.head.root == theirs.head.root
    assert versions_in_conflict(ours) == versions_in_conflict(theirs) == [b"ours", b"theirs"]


def test_chunks_of_superseded_versions_are_not_requested(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    keep_no_versions(ours)
    keep_no_versions(theirs)
    put(theirs, "/a", b"one")
    cycle(ours, peer)
    asked = peer.count("/sync/chunks")
    put(ours, "/a", b"two")
    remove(theirs, "/a")
    put(theirs, "/a", b"three")
    cycle(theirs, FakePeer(ours))
    put(ours, "/a", b"four")
    report = cycle(ours, peer)
    assert report.changed == 1
    assert peer.count("/sync/chunks") == asked + 1
    forget_cursor(ours, peer)
    put(ours, "/a", b"resolved")
    assert cycle(ours, peer).changed == 0
    assert peer.count("/sync/chunks") == asked + 1


def test_two_files_under_one_dot_are_both_kept(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    # Only a copied database can produce the same dot for two contents.
    clone = replace(put(theirs, "/a", b"one"), content=theirs.store_bytes(b"two"))
    cycle(ours, peer)
    peer.items = lambda _: [(b"a", encode_entry(Entry((clone,))))]
    assert cycle(ours, peer).changed == 1
    assert versions_in_conflict(ours) == [b"one", b"two"]


# Filters, which the fake peer ignores


def test_excluded_paths_are_skipped_even_if_the_peer_sends_them(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_each(theirs, {"/p/a": b"a", "/p/b.tmp": b"b", "/q/c": b"c"})
    report = cycle(ours, peer, sync_paths=("/p/**",), excludes=("**/*.tmp",))
    assert files(ours) == {"/p/a": b"a"}
    assert (report.problem_count, report.files, report.skipped) == (0, 1, report.entries_sent - 1)


@pytest.mark.parametrize("terms", [{}, {"sync_paths": ("/p/**",), "excludes": ("/**",)}])
def test_system_namespace_is_pulled_regardless_of_filters(
    ours: Repository, theirs: Repository, peer: FakePeer, terms: dict[str, Any]
) -> None:
    key = b".aeordb-system\0api-keys\0x.json"
    put(theirs, "/a", b"one")
    peer.items = lambda items: [(key, items[0][1])]
    assert not cycle(ours, peer, **terms).is_partial
    with ours.view() as view:
        assert list(dict(view.walk(system=True))) == [key]


def test_wider_filters_pull_skipped_files_and_narrower_filters_delete_nothing(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/p/a", b"1")
    put(theirs, "/p/b", b"2")
    cycle(ours, peer, excludes=("/p/b",))
    assert set(files(ours)) == {"/p/a"}
    asked = peer.count("/sync/chunks")
    cycle(ours, peer)
    assert set(files(ours)) == {"/p/a", "/p/b"}
    assert peer.count("/sync/chunks") == asked + 1  # only what was skipped
    cycle(ours, peer, excludes=("/p/**",))
    put(theirs, "/p/c", b"3")
    cycle(ours, peer, excludes=("/p/**",))
    assert set(files(ours)) == {"/p/a", "/p/b"}


# The cursor


def test_the_cursor_is_recorded_last(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(theirs, "/a", b"one")
    peer.status["/sync/chunks"] = (503, b"")
    with pytest.raises(UnavailableError):
        cycle(ours, peer)
    peer.status.clear()
    monkeypatch.setattr(ours, "merge_peer_entries", lambda *_: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        cycle(ours, peer)
    assert saved_cursor(ours, peer) is None
    monkeypatch.undo()
    cycle(ours, peer)
    assert (saved_cursor(ours, peer).node_id, saved_cursor(ours, peer).synced_at) == (2, 5)


@pytest.mark.parametrize("change", ["filter", "node", "database"])
def test_changed_filter_node_or_database_resets_the_cursor(
    ours: Repository, theirs: Repository, peer: FakePeer, change: str
) -> None:
    put(theirs, "/a", b"one")
    cycle(ours, peer)
    cycle(ours, peer)
    peer.node_id += change == "node"
    theirs.database_id += change == "database"
    cycle(ours, peer, sync_paths=("/a",) if change == "filter" else None)
    _, second, last = peer.json_bodies("/sync/diff")
    assert (bool(second["cursor"]), last.get("cursor")) == (True, None)
    assert last.get("paths") == (["/a"] if change == "filter" else None)


def test_another_node_at_the_address_is_noticed(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/a", b"one")
    sides = context(ours, peer)
    peer.node_id = 99
    with pytest.raises(UnavailableError, match="another node answers"):
        run(run_cycle(sides))
    assert files(ours) == {}


def test_cursor_that_does_not_advance_ends_the_cycle(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_each(theirs, {"/a": b"x", "/b": b"x"})
    peer.page_size = 1
    first = peer._diff({})
    peer.frames = lambda _, __: first
    with pytest.raises(BadRequestError, match="invalid cursor"):
        cycle(ours, peer)


def test_a_cycle_ahead_of_the_cursor_records_nothing(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/a", b"one")
    put(theirs, "/b", b"two")
    report = cycle(ours, peer, ahead="feed:1:0")
    assert files(ours) == {"/b": b"two"}
    assert report.final_cursor == "feed:2:0"
    assert saved_cursor(ours, peer) is None


async def test_unchanged_response_is_valid_only_after_a_known_state_of_this_peer(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/a", b"one")
    root, knowledge = theirs.head.root.hex(), ((theirs.head.incarnation, theirs.head.n),)
    sides = replace(context(ours, peer), wants_knowledge=True)

    def answer_with(*frames: bytes, end: UnchangedReply | DiffEnd) -> None:
        told = [*frames, framing.encode(framing.Kind.END, pack(end))]
        peer.frames = lambda name, honest: told if name == "diff" else honest

    word = UnchangedReply(peer.node_id, theirs.database_id, same=True)
    answer_with(end=word)
    with pytest.raises(BadRequestError, match="without a header"):
        await run_cycle(sides)
    answer_with(
        *peer._diff({})[:-1],
        end=DiffEnd("feed:1:0", more=False, root_hash=root, knowledge=knowledge),
    )
    await run_cycle(sides)
    assert sides.state.known == state_digest(root, knowledge)
    answer_with(end=word)
    report = await run_cycle(sides)
    assert (report.entries_sent, report.root, report.is_partial) == (0, root, False)
    answer_with(end=UnchangedReply(peer.node_id + 1, theirs.database_id, same=True))
    with pytest.raises(UnavailableError, match="another node"):
        await run_cycle(sides)
