"""Tests for pushing to a peer that cannot connect back, over a fake transport."""

import shutil
from contextlib import closing
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from aeorsync.core.hashing import chunk_id
from aeorsync.core.replication.knowledge import Knowledge
from aeorsync.errors import BadRequestError, UnavailableError
from aeorsync.node.cluster import feed, push
from aeorsync.node.cluster.peers.records import PeerConnectionStore
from aeorsync.node.cluster.push import PushReport, run_push
from aeorsync.node.cluster.push_receiver import PushPolicy
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.repository import Repository
from aeorsync.wire import limits
from tests.api.diff_readers import Operation, operations, perform
from tests.cluster.pairs import MIB, put_each, versions_in_conflict
from tests.support.cluster.cycles import context, cycle, put_large, random_bytes, remove
from tests.support.cluster.peer import FakePeer
from tests.support.storage.maintenance import FakeDisk
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import files, get, memory_repository, open_repository, put
from tests.support.timing.loops import run

ADA, BO = Intent(author=7), Intent(author=8)


@pytest.fixture
def peer(theirs: Repository) -> FakePeer:
    return FakePeer(theirs, stance=PushPolicy())


def push_changes(
    ours: Repository, peer: FakePeer, ahead: str | None = None, **connection_settings: object
) -> PushReport:
    return run(run_push(context(ours, peer, **connection_settings), ahead))


def push_with_knowledge(
    ours: Repository, peer: FakePeer, **connection_settings: object
) -> PushReport:
    return run(run_push(replace(context(ours, peer, **connection_settings), wants_knowledge=True)))


def has_push_position(ours: Repository, peer: FakePeer) -> bool:
    return PeerConnectionStore(ours).push_position(context(ours, peer).connection) is not None


def test_push_sends_all_pages_and_the_next_push_needs_one_request(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feed, "PAGE_ITEMS", 10)
    wanted = {f"/d{i % 3}/f{i:02}": random_bytes(i + 1, i) for i in range(25)}
    put_each(ours, {**wanted, "/gone": b"gone"})
    remove(ours, "/gone")
    report = push_changes(ours, peer)
    assert files(theirs) == wanted
    assert (theirs.head.root, theirs.head.tombstone_root) == (
        ours.head.root,
        ours.head.tombstone_root,
    )
    assert (report.changed, report.chunks, report.is_partial) == (29, 25, False)
    seq, asked = theirs.head.seq, len(peer.requests)
    report = push_changes(ours, peer)
    assert (report.entries_sent, report.changed) == (0, 0)
    assert (theirs.head.seq, len(peer.requests)) == (seq, asked + 1)


@pytest.mark.parametrize("excludes", [None, ("/other/**",)])
@pytest.mark.parametrize("last_author", [ADA, BO])
def test_push_delivers_versions_that_another_author_replaced(
    ours: Repository,
    theirs: Repository,
    peer: FakePeer,
    last_author: Intent,
    excludes: tuple[str, ...] | None,
) -> None:
    push_changes(ours, peer, excludes=excludes)
    authors = (BO, BO, ADA, ADA)
    saves = [put(ours, "/shared", b"%d" % at, by=by).content for at, by in enumerate(authors)]
    put(ours, "/shared", b"last", by=last_author)
    draft = put(ours, "/own", b"draft", by=ADA)
    put(ours, "/own", b"final", by=ADA)
    assert not push_changes(ours, peer, excludes=excludes).is_partial
    delivered = {saves[1], saves[3]} if last_author is BO else {saves[1]}
    assert theirs.stored_contents({*saves, draft.content}) == delivered


@pytest.mark.parametrize("obstacle", ["the sender lacks it", "the disk is nearly full"])
def test_an_old_version_that_cannot_be_delivered_holds_nothing_up(
    ours: Repository, theirs: Repository, peer: FakePeer, obstacle: str
) -> None:
    old = put(ours, "/shared", b"by Bo", by=BO)
    put(ours, "/shared", b"by Ada", by=ADA)
    if obstacle == "the sender lacks it":
        ours.store.sweep((), [chunk_id(b"by Bo")], 1 << 62)
    else:
        theirs.store.disk_space = FakeDisk(size=10**12, free=10**10)
    assert not push_changes(ours, peer).is_partial
    assert files(theirs) == {"/shared": b"by Ada"}
    assert not theirs.stored_contents([old.content])


def test_push_report_counts_conflicts_and_does_not_count_folders_as_files(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_each(ours, {"/new/folder/a": b"one", "/both": b"ours"})
    put(theirs, "/both", b"theirs")
    report = push_changes(ours, peer)
    assert (report.changed, report.files, report.conflicts) == (4, 2, 1)
    assert versions_in_conflict(theirs) == [b"ours", b"theirs"]


@pytest.mark.parametrize(
    ("connection_settings", "stance", "is_told"),
    [
        ({}, PushPolicy(), True),
        ({"sync_paths": ("/a",)}, PushPolicy(), False),
        ({"excludes": ("/b",)}, PushPolicy(), False),
        ({}, PushPolicy(excludes=("/b",)), False),
    ],
)
def test_only_an_unfiltered_push_transfers_the_version_vector(
    ours: Repository,
    theirs: Repository,
    connection_settings: dict[str, object],
    stance: PushPolicy,
    *,
    is_told: bool,
) -> None:
    put(ours, "/a", b"one")
    ours.add_knowledge({99: 7})
    peer = FakePeer(theirs, stance=stance)
    push_changes(ours, peer, **connection_settings)
    assert 99 not in theirs.known_versions()
    push_with_knowledge(ours, peer, **connection_settings)
    assert (ours.known_versions().items() <= theirs.known_versions().items()) is is_told
    assert (99 in theirs.known_versions()) is is_told


def test_pushed_changes_are_neither_pulled_back_nor_pushed_again(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    keep_no_versions(ours)
    keep_no_versions(theirs)
    put(theirs, "/theirs", b"theirs")
    cycle(ours, peer)
    put(ours, "/ours", b"ours")
    push_changes(ours, peer)
    seqs = ours.head.seq, theirs.head.seq
    assert cycle(ours, peer).entries_sent == 0
    put(theirs, "/theirs", b"again")
    assert cycle(ours, peer).changed == 1
    # Changes received from the peer are not offered back.
    assert push_changes(ours, peer).entries_sent == 0
    assert (ours.head.seq, theirs.head.seq) == (seqs[0] + 1, seqs[1] + 1)
    assert ours.head.root == theirs.head.root


def test_large_file_is_pushed_in_bounded_rounds_and_edits_send_few_chunks(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_MISSING_CHUNKS", 20)
    monkeypatch.setattr(push, "UPLOAD_BATCH_BYTES", MIB // 2)
    data = random_bytes(7 * MIB)
    put_large(ours, "/big", data)
    assert (push_changes(ours, peer).changed, get(theirs, "/big")) == (1, data)
    assert peer.count("/sync/offer") > 3
    assert (
        max(len(request.body) for request in peer.requests_to("/sync/offer/chunks")) < 1.25 * MIB
    )
    put_large(ours, "/big", b"!" + data)
    assert push_changes(ours, peer).chunks <= 6
    assert ours.head.root == theirs.head.root


def test_filters_of_both_nodes_apply_and_widening_them_pushes_the_rest(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    for name in ("/a/x", "/a/y", "/b/x"):
        put(ours, name, name.encode())
    peer.stance = PushPolicy(sync_paths=("/*/x", "/a", "/b"))
    push_changes(ours, peer, sync_paths=("/a/**", "/a"))
    assert list(files(theirs)) == ["/a/x"]
    peer.stance = PushPolicy(excludes=("/*/y",))
    push_changes(ours, peer, sync_paths=("/a/**", "/a"))
    assert list(files(theirs)) == ["/a/x"]
    peer.stance = PushPolicy()
    push_changes(ours, peer, excludes=("/b/**", "/a/y"))
    assert list(files(theirs)) == ["/a/x"]
    push_changes(ours, peer, sync_paths=("/a/**", "/a"))
    assert list(files(theirs)) == ["/a/x", "/a/y"]
    push_changes(ours, peer)
    assert list(files(theirs)) == ["/a/x", "/a/y", "/b/x"]


@pytest.mark.parametrize(
    "stance", [PushPolicy(accepts_changes=False), PushPolicy(pulls_from_peer=True)]
)
def test_peer_that_pulls_or_declines_pushes_is_sent_nothing(
    ours: Repository, theirs: Repository, peer: FakePeer, stance: PushPolicy
) -> None:
    put(ours, "/a", b"one")
    peer.stance = stance
    outcome = push_changes(ours, peer)
    assert (outcome.peer_accepts, outcome.peer_pulls) == (
        stance.accepts_changes,
        stance.pulls_from_peer,
    )
    assert [request.path for request in peer.requests] == ["/sync/offer"]
    assert files(theirs) == {}
    peer.stance = PushPolicy()
    push_changes(ours, peer)
    assert files(theirs) == {"/a": b"one"}


def test_requested_push_is_sent_even_to_a_peer_that_pulls(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(ours, "/a", b"one")
    peer.stance = PushPolicy(pulls_from_peer=True)
    run(run_push(context(ours, peer), is_asked_for=True))
    assert files(theirs) == {"/a": b"one"}


def test_interrupted_push_resumes_without_resending_chunks(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feed, "PAGE_ITEMS", 1)
    put_each(ours, {f"/f{i}": bytes([i]) for i in range(4)})
    real, calls = theirs.merge_peer_entries, count(1)

    def failing(*given: Any) -> object:
        if next(calls) in {1, 4}:
            raise UnavailableError("the disk is full")
        return real(*given)

    monkeypatch.setattr(theirs, "merge_peer_entries", failing)
    for held in (0, 2):
        with pytest.raises(UnavailableError, match="disk is full"):
            push_changes(ours, peer)
        assert (len(files(theirs)), has_push_position(ours, peer)) == (held, held > 0)
    offers = peer.count("/sync/offer")
    assert (push_changes(ours, peer).entries_sent, len(files(theirs))) == (2, 4)
    assert peer.count("/sync/offer") <= offers + 5
    assert peer.count("/sync/offer/chunks") == 4


def test_peer_restored_from_a_backup_gets_everything_again(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(ours, "/a", b"one")
    push_changes(ours, peer)
    with closing(memory_repository(2)) as peer.repository:
        peer.repository.database_id = theirs.database_id
        assert (push_changes(ours, peer).changed, files(peer.repository)) == (1, {"/a": b"one"})


def test_peer_restored_to_the_state_of_its_receipt_gets_its_own_files_again(
    ours: Repository, peer: FakePeer, tmp_path: Path
) -> None:
    put(ours, "/a", b"one")
    with closing(open_repository(tmp_path / "new", 2)) as peer.repository:
        push_changes(ours, peer)
    shutil.copytree(tmp_path / "new", tmp_path / "old")
    with closing(open_repository(tmp_path / "new", 2)) as peer.repository:
        put(peer.repository, "/b", b"theirs")
        cycle(ours, peer)
    with closing(open_repository(tmp_path / "old", 2)) as peer.repository:
        run(run_push(replace(context(ours, peer), own_node_id=None, wants_knowledge=True)))
        assert files(peer.repository) == files(ours) == {"/a": b"one", "/b": b"theirs"}


def test_widened_filter_updates_the_version_vector_only_after_a_full_offer(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in "abc":
        put(ours, f"/{name}", b"one")
    peer.stance = PushPolicy(excludes=("/b",))
    push_changes(ours, peer)
    known: list[bool] = []
    learn = theirs.add_knowledge

    def learning(vector: Knowledge) -> None:
        known.append("/b" in files(theirs))
        learn(vector)

    monkeypatch.setattr(theirs, "add_knowledge", learning)
    peer.stance = PushPolicy()
    push_with_knowledge(ours, peer)
    assert known == [True]
    assert ours.known_versions().items() <= theirs.known_versions().items()


def test_file_with_a_damaged_chunk_is_reported_and_the_rest_is_pushed(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    put_each(ours, {"/bad": b"bad", "/good": b"good", "/lost": b"lost"})
    bad, good = ours.stored_chunks([chunk_id(b"bad"), chunk_id(b"good")])
    held = [replace(bad, codec=0, data=b"BAD"), good]
    monkeypatch.setattr(ours, "stored_chunks", lambda ids: [one for one in held if one.id in ids])
    assert (push_changes(ours, peer).problem_count, files(theirs)) == (2, {"/good": b"good"})
    assert not has_push_position(ours, peer)
    monkeypatch.undo()
    assert not push_changes(ours, peer).is_partial
    assert files(theirs) == files(ours)


def test_rejected_entry_is_offered_again_and_does_not_block_later_ones(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(theirs, "is_too_far_ahead", lambda _: True)
    put(ours, "/a", b"one")
    first = push_changes(ours, peer)
    assert first.problem_count == 1
    assert "future" in (first.problem_summary or "")
    monkeypatch.undo()
    put(ours, "/b", b"two")
    assert push_changes(ours, peer, first.final_cursor).entries_sent == 1
    assert files(theirs) == {"/b": b"two"}
    push_changes(ours, peer)
    assert files(theirs) == files(ours)


LIES = {
    "another node": {"node_id": 99},
    "another database": {"database": 99},
    "no receipt": {"receipt": None},
    "forgets for ever": {"known": False},
    "asks for ever": {"lacking": ["00" * 32]},
    "asks for no chunk": {"lacking": ["nothing"]},
    "asks too much": {"lacking": ["00" * 32] * 8193},
}


@pytest.mark.parametrize("lie", LIES)
def test_invalid_response_from_the_receiver_ends_the_push(
    ours: Repository, peer: FakePeer, lie: str
) -> None:
    put(ours, "/a", b"one")
    peer.reply = lambda reply: replace(reply, **LIES[lie])
    with pytest.raises((UnavailableError, BadRequestError)):
        push_changes(ours, peer)
    assert not has_push_position(ours, peer)


def test_push_fails_if_the_receiver_keeps_changing_its_filters(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feed, "PAGE_ITEMS", 1)
    for i in range(5):
        put(ours, f"/f{i}", bytes([i]))
    fickle = count()
    peer.reply = lambda reply: replace(reply, sync_paths=(f"/{next(fickle)}",))
    with pytest.raises(UnavailableError, match="losing track"):
        push_changes(ours, peer)
    assert peer.count("/sync/offer") < 15


# A symlink from `perform` has chunks for its target, so a peer would reject it.
sound = operations.filter(lambda operation: operation[0] != "link")
turns = st.sampled_from(["push", "pull", "forget"])
histories = st.lists(st.tuples(st.booleans(), sound) | turns, min_size=5, max_size=30)


@settings(max_examples=25)
@given(histories, st.integers(1, 3))
def test_push_and_pull_converge_after_any_history(
    history: list[tuple[bool, Operation] | str], page: int
) -> None:
    ours, theirs = memory_repository(1), memory_repository(2)
    peer = FakePeer(theirs, stance=PushPolicy())
    with closing(ours), closing(theirs), pytest.MonkeyPatch.context() as patch:
        patch.setattr(feed, "PAGE_ITEMS", page)
        for event in [*history, "pull"]:
            match event:
                case "push":
                    push_changes(ours, peer)
                case "pull":
                    cycle(ours, peer)
                case "forget":
                    PeerConnectionStore(ours).remove(context(ours, peer).connection)
                case (here, operation):
                    perform(ours if here else theirs, operation)
        assert not push_changes(ours, peer).is_partial
        assert files(ours) == files(theirs)
        cycle(ours, peer)  # the receiver may have kept a version that the push replaced
        assert (ours.head.root, ours.head.tombstone_root) == (
            theirs.head.root,
            theirs.head.tombstone_root,
        )
        assert push_changes(ours, peer).changed == 0
