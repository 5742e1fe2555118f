"""Push offers over HTTP: valid entries are applied, and invalid data is not stored."""

from unittest.mock import AsyncMock, Mock, patch

import httpx
import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.core.hlc import MAX_AHEAD_MS, make_stamp
from aeorsync.core.versions import Content, Entry, Kind, Version, encode_entry, pack_references
from aeorsync.node.cluster.overtaking.offers import OvertakingReceiver
from aeorsync.node.cluster.push_receiver import PushPolicy, PushReceiver
from aeorsync.wire import limits
from aeorsync.wire.framing import Codec, encode, encode_chunk
from aeorsync.wire.framing import Kind as Frame
from aeorsync.wire.push import OfferHeader, OvertakingOffer
from aeorsync.wire.sync import KeyedEntry, pack
from tests.api.api_requests import status_and_code
from tests.api.blob_calls import hex_ids
from tests.support.api.nodes import NodeClient, StandaloneMember
from tests.support.storage.repositories import files

SENDER = 77
NOW = 1_800_000_000_000
END = encode(Frame.END, pack({}))


@pytest.fixture
def node(call: NodeClient) -> NodeClient:
    """A node whose push policy the test controls."""
    member = Mock(
        node_id=7, absence=StandaloneMember.absence, guarantees=call.here.node.member.guarantees
    )
    member.connections.record_peer_filters = AsyncMock()
    member.push_policy.return_value = PushPolicy()
    member.push_receiver = PushReceiver()
    member.overtaking_receiver = OvertakingReceiver(member.push_receiver)
    object.__setattr__(call.here.node, "member", member)
    return call


def header(**fields: object) -> bytes:
    told = OfferHeader(**{"node_id": SENDER, "database": 5, **fields})  # type: ignore[arg-type]
    return encode(Frame.HEADER, pack(told))


def item(path: bytes, text: bytes, **changes: object) -> KeyedEntry:
    refs = pack_references([(chunk_id(text), len(text))])
    sound = Version(
        kind=int(Kind.FILE),
        deleted=False,
        content=Content(content_hash(text), len(text), 0, refs),
        target="",
        content_type="",
        executable=False,
        mtime=0,
        created=0,
        stamp=make_stamp(NOW),
        node=SENDER,
        incarnation=77,
        n=int.from_bytes(path[:4]),
    )
    return path, encode_entry(Entry((msgspec.structs.replace(sound, **changes),)))


def entries(*items: KeyedEntry) -> bytes:
    return encode(Frame.ENTRIES, pack(list(items)))


def chunk(text: bytes, name: bytes | None = None) -> bytes:
    return encode_chunk(name or chunk_id(text), Codec.RAW, len(text), text)


def offer(node: NodeClient, *frames: bytes, **fields: object) -> httpx.Response:
    return node("POST", "/sync/offer", content=header(**fields) + b"".join(frames) + END)


def push_chunks(node: NodeClient, *frames: bytes, **fields: object) -> httpx.Response:
    return node("POST", "/sync/offer/chunks", content=header(**fields) + b"".join(frames) + END)


def has_chunk(node: NodeClient, text: bytes) -> bool:
    return not node.repository.missing_chunks([chunk_id(text)])


ONE, BOTH = entries(item(b"a", b"one")), entries(item(b"a", b"one"), item(b"b", b"two"))


def test_a_page_is_applied_once_its_chunks_are_here(node: NodeClient) -> None:
    reply = offer(node, BOTH).json()
    assert (set(reply["lacking"]), reply["applied"]) == ({*hex_ids(b"one", b"two")}, 0)
    assert files(node.repository) == {}
    assert push_chunks(node, chunk(b"one"), chunk(b"two")).json() == {"stored": 2, "refused": []}
    reply = offer(node, BOTH).json()
    assert (reply["lacking"], reply["applied"], reply["problems"]) == ([], 2, [])
    assert files(node.repository) == {"/a": b"one", "/b": b"two"}
    assert node.repository.changes(0, 10)[-1].via == SENDER
    seq = node.repository.head.seq
    assert (offer(node, BOTH).json()["applied"], node.repository.head.seq) == (0, seq)


def test_an_offer_of_a_node_before_the_last_release_is_refused_and_recorded(
    node: NodeClient,
) -> None:
    member = node.here.node.member
    member.node_names.return_value = {SENDER: "nas"}
    connection = member.connections.by_node_id.return_value
    empty_file = entries(item(b"a", b"", content=Content(content_hash(b""), 0, 0, b"")))
    sentence = "nas runs 0.5.0. Upgrade it; nothing was changed."
    reply = offer(node, empty_file, version="0.5.0")
    assert (reply.status_code, reply.json()["error"]) == (503, sentence)
    assert (files(node.repository), connection.old_offer_reason) == ({}, sentence)
    assert offer(node, empty_file, version="0.6.0").json()["applied"] == 1
    assert connection.old_offer_reason is None


BAD: dict[str, KeyedEntry] = {
    "a path that leads up": item(b"..\0etc", b"bad"),
    "a path that is no text": item(b"\xff", b"bad"),
    "the root": item(b"", b"bad"),
    "a far future": item(b"x", b"bad", stamp=make_stamp(NOW + MAX_AHEAD_MS + 60_000)),
    "a file larger than any": item(
        b"x", b"bad", content=Content(bytes(32), limits.MAX_REPLICATED_FILE + 1, 0, b"")
    ),
    "an unknown kind": item(b"x", b"bad", kind=9),
    "no entry": (b"x", b"nonsense"),
    "a wrong content hash": item(
        b"x", b"bad", content=Content(bytes(32), 3, 0, pack_references([(chunk_id(b"one"), 3)]))
    ),
}


@pytest.mark.parametrize("lie", BAD)
def test_invalid_entry_is_rejected_and_the_rest_is_applied(node: NodeClient, lie: str) -> None:
    page = entries(item(b"a", b"one"), BAD[lie], item(b"b", b"one"))
    offer(node, page)
    push_chunks(node, chunk(b"one"))
    reply = offer(node, page).json()
    assert (reply["applied"], reply["problem_count"]) == (2, 1)
    assert reply["problems"][0]["text"]
    assert list(files(node.repository)) == ["/a", "/b"]


@pytest.mark.parametrize("number", [1, 3], ids=["repeated", "lost"])
def test_nothing_overtakes_a_push_after_an_offer_out_of_sequence(
    node: NodeClient, number: int
) -> None:
    offer(node, overtaking=OvertakingOffer(attempt=9, number=1)).raise_for_status()
    reply = offer(node, ONE, overtaking=OvertakingOffer(attempt=9, number=number))
    assert (reply.status_code, reply.json().get("code")) == (409, "STALE")


def test_overtaking_acknowledges_nothing_after_a_rejected_entry(node: NodeClient) -> None:
    def waiting(number: int, *frames: bytes) -> list[str] | None:
        reply = offer(node, *frames, overtaking=OvertakingOffer(attempt=9, number=number))
        return reply.json()["overtaking"]["waiting"]

    assert waiting(1) == []
    assert waiting(2, entries(BAD["a far future"])) is None
    assert waiting(3) is None


def test_corrupt_or_missing_chunk_rejects_only_the_affected_file(
    node: NodeClient,
) -> None:
    offer(node, BOTH)
    reply = push_chunks(node, chunk(b"lie", chunk_id(b"one")), chunk(b"two")).json()
    assert reply == {"stored": 1, "refused": hex_ids(b"one")}
    assert (has_chunk(node, b"one"), has_chunk(node, b"lie"), has_chunk(node, b"two")) == (
        False,
        False,
        True,
    )
    reply = offer(node, BOTH, encode(Frame.MISSING, chunk_id(b"one"))).json()
    assert (reply["applied"], reply["problem_count"]) == (1, 1)
    assert files(node.repository) == {"/b": b"two"}


def test_unrequested_or_duplicate_chunk_is_rejected(
    node: NodeClient,
) -> None:
    offer(node, ONE)
    for sender, text in ((78, b"one"), (SENDER, b"three")):
        reply = push_chunks(node, chunk(text), node_id=sender)
        assert (status_and_code(reply), has_chunk(node, text)) == ((409, "STALE"), False)
    offer(node, ONE)
    assert push_chunks(node, chunk(b"one"), chunk(b"one")).status_code == 400


def test_pending_senders_and_page_size_are_limited(node: NodeClient) -> None:
    with patch.object(limits, "MAX_PUSHING_PEERS", 2):
        member = node.here.node.member
        member.push_receiver = PushReceiver()
        member.overtaking_receiver = OvertakingReceiver(member.push_receiver)
        for sender in (1, 2, 3):
            offer(node, ONE, node_id=sender)
        assert push_chunks(node, chunk(b"one"), node_id=1).status_code == 409
        assert push_chunks(node, chunk(b"one"), node_id=2).status_code == 200
    with patch.object(limits, "MAX_PAGE_BYTES", 1000):
        assert offer(node, *[entries()] * 8).status_code == 413


@pytest.mark.parametrize(
    "stance",
    [
        PushPolicy(accepts_changes=False),
        PushPolicy(sync_paths=("/only/**",)),
        PushPolicy(excludes=("/a",)),
    ],
)
def test_entries_excluded_by_the_push_policy_are_skipped(
    node: NodeClient, stance: PushPolicy
) -> None:
    member = node.here.node.member
    member.push_policy.return_value = stance
    reply = offer(node, ONE).json()
    assert (reply["takes"], reply["lacking"], reply["applied"]) == (stance.accepts_changes, [], 0)
    assert files(node.repository) == {}
    assert (
        member.connections.by_node_id().status.record_received_push.called
        == stance.accepts_changes
    )


def test_malformed_offer_or_an_offer_from_the_node_itself_is_rejected(
    node: NodeClient,
) -> None:
    offers = [header()[:-1], entries() + END, header() + chunk(b"x") + END]
    offers += [header() + encode(Frame.MISSING, b"x") + END]
    chunks = [chunk(b"x"), header() + entries() + END]
    for url, bodies in (("offer", offers), ("offer/chunks", chunks)):
        for body in (b"", END, header(), encode(Frame.HEADER, b"\xc1") + END, *bodies):
            assert node.status("POST", f"/sync/{url}", content=body) == 400, (url, body)
    assert offer(node, ONE, node_id=node.repository.head.node).status_code == 409


mutations = st.lists(st.tuples(st.integers(0, 400), st.integers(0, 255)), max_size=4)


@settings(suppress_health_check=[HealthCheck.function_scoped_fixture], max_examples=25)
@given(mutations, st.integers(0, 400))
def test_a_mutated_offer_changes_nothing_it_should_not(
    node: NodeClient, changes: list[tuple[int, int]], cut: int
) -> None:
    body = bytearray(header() + entries(item(b"a", b"one"), item(b"b", b"two")) + END)
    for at, byte in changes:
        body[at % len(body)] = byte
    reply = node("POST", "/sync/offer", content=bytes(body[: len(body) - cut]))
    assert reply.status_code in {200, 400, 409, 413}
    assert files(node.repository) == {}
