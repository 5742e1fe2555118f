"""`/blobs/*` as clients see it: uploading, checking, patching and reading chunks."""

import base64
from collections.abc import AsyncIterator
from random import Random
from unittest.mock import patch

import httpx
import pytest

from aeorsync.core.chunks.chunking import Chunker
from aeorsync.core.chunks.signature import chunk_signature, encode_delta
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.node.api import blobs
from aeorsync.node.storage.content.files import FileReader
from aeorsync.node.storage.maintenance.collector import GRACE_MS
from aeorsync.wire import limits
from aeorsync.wire.deltas import MAX_PARTS_REQUEST_IDS, Delta, encode_recipe, parse_parts
from aeorsync.wire.framing import Codec, Kind, encode, encode_chunk
from aeorsync.wire.sync import IDS_TYPE
from tests.api.blob_calls import (
    FRAMES,
    check,
    commit,
    commit_files,
    commit_framed,
    file_entry,
    framed_body,
    frames_of,
    hex_ids,
    upload,
)
from tests.support.api.nodes import KEY, NodeClient
from tests.support.seeded import seeded_bytes
from tests.support.storage.repositories import put

IDS = {"Content-Type": IDS_TYPE}
HEADER, END = encode(Kind.HEADER, b"\x80"), encode(Kind.END, b"\x80")


def test_the_configuration_names_the_cluster(common: NodeClient) -> None:
    assert common.json("GET", "/blobs/config")["cluster"] == KEY.fingerprint


def test_a_file_is_uploaded_as_aeordb_documents_it(call: NodeClient) -> None:
    one, two = b"a" * 262_144, b"the rest"
    first, second = hex_ids(one, two)
    assert check(call, one, two) == ([], [first, second])
    for status, word in ((201, "created"), (200, "exists")):
        reply = call("PUT", f"/blobs/chunks/{first}", content=one)
        assert (reply.status_code, reply.json()) == (status, {"status": word, "hash": first})
    assert check(call, one, two) == ([first], [second])
    call("PUT", f"/blobs/chunks/{second}", content=two)
    reply = commit(call, {"path": "/a.txt", "chunks": [first, second], "content_type": "text/x"})
    [told] = reply.json()["files"]
    assert (reply.json()["committed"], told["path"], told["size"]) == (1, "/a.txt", len(one + two))
    commit_files(call, {"path": "/other name", "chunk_hashes": [second]})
    assert (call.read("/a.txt"), call.read("/other name")) == (one + two, two)


def test_a_commit_does_not_read_a_file_that_was_hashed_on_arrival(call: NodeClient) -> None:
    upload(call, b"first", params={"after": "0" * 64})
    upload(call, b"second", params={"after": hex_ids(b"first")[0]})
    upload(call, b"other", params={"after": "not an ID"})
    with patch.object(FileReader, "matches_content_hash", side_effect=AssertionError):
        commit_files(call, file_entry("/a", b"first", b"second"))
    assert call.read("/a") == b"firstsecond"


def test_chunk_with_a_wrong_hash_or_excessive_size_is_rejected(common: NodeClient) -> None:
    right, wrong = hex_ids(b"right", b"wrong")
    reply = common("PUT", f"/blobs/chunks/{right}", content=b"wrong")
    assert reply.status_code == 400
    assert (reply.json()["expected"], reply.json()["got"]) == (right, wrong)
    assert check(common, b"right") == ([], [right])
    data = b"x" * (limits.MAX_CHUNK + 1)
    reply = common("PUT", f"/blobs/chunks/{chunk_id(data).hex()}", content=data)
    assert reply.status_code == 400
    assert (reply.json()["max"], reply.json()["got"]) == (limits.MAX_CHUNK, len(data))


def test_an_empty_chunk_is_a_chunk_and_adds_nothing_to_a_file(call: NodeClient) -> None:
    empty, one = hex_ids(b"", b"one")
    assert call.status("PUT", f"/blobs/chunks/{empty}", content=b"") == 201
    upload(call, b"one")
    commit_files(call, {"path": "/a", "chunks": [empty, one, empty], "size": 3})
    commit_files(call, {"path": "/b", "chunks": [empty]}, {"path": "/c", "chunks": []})
    assert (call.read("/a"), call.read("/b"), call.read("/c")) == (b"one", b"", b"")


@pytest.mark.parametrize("name", ["zz", "a" * 63, "a" * 65, "g" * 64])
def test_malformed_hash_is_rejected(common: NodeClient, name: str) -> None:
    assert common("PUT", f"/blobs/chunks/{name}", content=b"x").status_code == 400
    assert common("POST", "/blobs/check", json={"hashes": [name]}).status_code == 400
    assert commit(common, {"path": "/a", "chunks": [name]}).status_code == 400


def test_raw_chunk_ids_are_accepted_unless_truncated_or_mixed_with_hashes(
    call: NodeClient,
) -> None:
    one, two = chunk_id(b"one"), chunk_id(b"two")
    upload(call, b"one")
    asked = call("POST", "/blobs/check", content=two + one + two, headers=IDS)
    assert (asked.content, asked.headers["content-type"]) == (two, IDS_TYPE)
    upload(call, b"two")
    assert call("POST", "/blobs/check", content=two + one, headers=IDS).content == b""
    assert call.status("POST", "/blobs/check", content=one[:-1], headers=IDS) == 400
    ids = base64.b64encode(one + two + one).decode()
    for stated in ({"chunk_ids": ids[:-8]}, {"chunk_ids": ids, "chunks": [one.hex()]}):
        refused = commit(call, {"path": "/a", **stated})
        assert (refused.status_code, refused.json()["path"], call.read("/a")) == (400, "/a", None)
    stated = {"chunk_ids": ids, "size": 9, "content_hash": content_hash(b"onetwoone").hex()}
    commit_files(call, {"path": "/a", **stated})
    assert commit_framed(call, [{"path": "/b", **stated}], []).status_code == 200
    assert call.read("/a") == call.read("/b") == b"onetwoone"


# Batches
def test_batch_upload_accepts_many_chunks_and_compressed_chunks(call: NodeClient) -> None:
    chunks = [seeded_bytes(100) for _ in range(50)]
    assert upload(call, *chunks, chunks[0]) == {"created": 50, "exists": 1}
    assert upload(call, *chunks) == {"created": 0, "exists": 50}
    assert check(call, *chunks)[1] == []
    body = framed_body(b"text " * 5000, squeezed=True)
    assert len(body) < 1000
    assert call.status("POST", "/blobs/chunks", content=body, headers=FRAMES) == 200
    commit_files(call, file_entry("/a", b"text " * 5000))
    assert call.read("/a") == b"text " * 5000


@pytest.mark.parametrize("after", ["", chunk_id(b"before").hex(), "x"])
def test_any_after_parameter_is_accepted(common: NodeClient, after: str) -> None:
    data = f"after {after}".encode()
    assert upload(common, data, params={"after": after}) == {"created": 1, "exists": 0}
    commit_files(common, file_entry("/after", data))
    assert common.read("/after") == data


def test_valid_chunks_of_a_corrupt_or_truncated_batch_are_stored(call: NodeClient) -> None:
    wrong = encode_chunk(chunk_id(b"right"), Codec.RAW, 5, b"wrong")
    body = framed_body(b"one", b"two").removesuffix(END) + wrong + END
    reply = call("POST", "/blobs/chunks", content=body, headers=FRAMES)
    assert (reply.status_code, reply.json()["expected"]) == (400, chunk_id(b"right").hex())
    body = framed_body(b"three", b"cut" * 100)[:-20]
    assert call.status("POST", "/blobs/chunks", content=body, headers=FRAMES) == 400
    needed = check(call, b"one", b"two", b"right", b"three", b"cut" * 100)[1]
    assert needed == hex_ids(b"right", b"cut" * 100)


NO_BATCHES = {
    "nothing": b"",
    "no frames": b"no frames",
    "no header": END,
    "no end": HEADER,
    "entries": HEADER + encode(Kind.ENTRIES, b"\x90") + END,
    "a short chunk": HEADER + encode(Kind.CHUNK, b"short") + END,
    "two headers": HEADER * 2 + END,
    "a long chunk": encode(Kind.CHUNK, b"x" * (1 << 20)),
}


@pytest.mark.parametrize("name", NO_BATCHES)
def test_malformed_batch_body_is_rejected(common: NodeClient, name: str) -> None:
    for url in ("/blobs/chunks", "/blobs/commit"):
        reply = common("POST", url, content=NO_BATCHES[name], headers=FRAMES)
        assert (reply.status_code, {"error", "code"} - set(reply.json())) == (400, set()), url


def test_upload_over_the_memory_budget_returns_429_with_retry_after(call: NodeClient) -> None:
    budget = call.here.node.limits.budget
    left, budget.available = budget.available, 1000
    body = framed_body(b"x" * 5000)
    for reply in (
        call("POST", "/blobs/chunks", content=body, headers=FRAMES),
        commit(call, *(file_entry(f"/{number}") for number in range(100))),
        call("POST", "/blobs/check", json={"hashes": [chunk_id(b"").hex()] * 100}),
    ):
        assert (reply.status_code, reply.json()["retryable"]) == (429, True)
        assert reply.headers["retry-after"] == "1"
    assert budget.available == 1000
    budget.available = left
    assert call("POST", "/blobs/chunks", content=body, headers=FRAMES).status_code == 200
    assert budget.available == left


def test_stream_that_repeats_one_small_chunk_is_stopped_by_the_budget(call: NodeClient) -> None:
    async def body() -> AsyncIterator[bytes]:
        for piece in [HEADER, *[encode_chunk(chunk_id(b"x"), Codec.RAW, 1, b"x")] * 200]:
            yield piece

    budget = call.here.node.limits.budget
    budget.available = 10_000
    with patch("aeorsync.node.api.bodies.frames._MIN_GROUP_BYTES", 1):
        assert call.status("POST", "/blobs/chunks", content=body(), headers=FRAMES) == 429
    assert budget.available == 10_000


def test_uncommitted_chunks_expire_after_a_day_and_are_requested_again(call: NodeClient) -> None:
    def needed_after(ms: int, *chunks: bytes) -> list[str]:
        call.here.wait(ms)
        call.here.node.files.collector.run()
        return check(call, *chunks)[1]

    upload(call, b"asked", b"left", b"used")
    commit_files(call, file_entry("/used", b"used"))
    assert needed_after(GRACE_MS - 3_600_000, b"asked") == []
    assert needed_after(2 * 3_600_000, b"asked", b"left", b"used") == hex_ids(b"left")
    assert needed_after(GRACE_MS + 1, b"asked", b"used") == hex_ids(b"asked")
    assert call.read("/used") == b"used"
    reply = commit(call, file_entry("/a", b"left"))
    assert (reply.status_code, reply.json()["missing"]) == (400, hex_ids(b"left"))
    upload(call, b"left")
    commit_files(call, file_entry("/a", b"left"))


def test_blobs_are_read_by_chunk_hash_or_by_file_hash(call: NodeClient) -> None:
    text = b"text " * 1000
    upload(call, b"one", text)
    name, unknown = hex_ids(text, b"x")
    reply = call("GET", f"/blobs/{name}")
    assert (reply.content, reply.headers["x-aeordb-hash"]) == (text, name)
    assert reply.headers["content-type"] == "application/octet-stream"
    commit_files(call, file_entry("/d/a.txt", b"one", text), file_entry("/b", b"one"))
    [identity] = [one["hash"] for one in call.json("GET", "/files/d")["items"]]
    reply = call("GET", f"/blobs/{identity}")
    assert (reply.status_code, reply.content) == (200, b"one" + text)
    assert (reply.headers["x-aeordb-type"], reply.headers["x-aeordb-hash"]) == ("2", identity)
    documented = call.json("GET", "/openapi.json")["paths"]["/blobs/{hash}"]["get"]["responses"]
    assert documented["200"]["headers"]["X-AeorDB-Type"]["schema"] == {"enum": ["2"]}
    part = call("GET", f"/blobs/{identity}", headers={"Range": "bytes=2-3"})
    assert (part.status_code, part.content) == (206, b"et")
    assert [call.status("GET", f"/blobs/{one}") for one in (unknown, "xyz")] == [404, 400]


# Stretches: byte ranges that the node chunks for a client that is slow at chunking
FILM = Random(1).randbytes(3_000_001)


@pytest.mark.parametrize("most", [300_001, len(FILM)])
def test_stretches_of_any_length_give_the_chunks_of_the_whole_file(
    call: NodeClient, most: int
) -> None:
    key = call.here.key(("/mine/**", "crudl---"))
    chunks, start = list[str](), 0
    while start < len(FILM):
        url = f"/blobs/stretches?last={str(start + most >= len(FILM)).lower()}"
        taken = call.json("POST", url, content=FILM[start : start + most], token=key)
        chunks += taken["chunks"]
        start += taken["size"]
    chunker = Chunker()
    assert chunks == hex_ids(*chunker.feed(FILM)) + hex_ids(chunker.finish())
    commit_files(call, {"path": "/mine/film", "chunks": chunks}, token=key)
    assert call.read("/mine/film") == FILM
    with patch.object(blobs, "MAX_STRETCH_BYTES", len(FILM) - 1):
        assert call.status("POST", "/blobs/stretches", content=FILM) == 413


# Recipes: new chunks made of old ones
OLD = Random(1).randbytes(40_000)
NEW = OLD[:9000] + b"edited" + OLD[9000:]
SECRET = Random(2).randbytes(40_000)


@pytest.fixture
def held(call: NodeClient) -> NodeClient:
    put(call.repository, "/open/old", OLD)
    put(call.repository, "/closed/secret", SECRET)
    return call


def parts(call: NodeClient, *plain: bytes, **fields: object) -> dict[bytes, bytes]:
    body = b"".join(map(chunk_id, plain))
    frames = frames_of(call("POST", "/blobs/parts", content=body, headers=IDS, **fields))
    return dict(parse_parts(one.payload) for one in frames if one.kind is Kind.PARTS)


def post_recipes(call: NodeClient, *recipes: Delta, **fields: object) -> httpx.Response:
    body = b"".join((HEADER, *map(encode_recipe, recipes), END))
    return call("POST", "/blobs/recipes", content=body, headers=FRAMES, **fields)


def recipe(new: bytes, *old: bytes) -> Delta:
    steps = encode_delta(new, [chunk_signature(one) for one in old])
    return Delta(chunk_id(new), len(new), tuple(map(chunk_id, old)), steps)


@pytest.mark.parametrize("has_rules", [False, True])
def test_recipe_builds_an_edited_chunk_that_its_sender_may_commit(
    held: NodeClient, *, has_rules: bool
) -> None:
    token = held.here.key(("/open/**", "crudl---")) if has_rules else None
    assert parts(held, OLD, b"unknown", token=token) == {chunk_id(OLD): chunk_signature(OLD)}
    assert post_recipes(held, recipe(NEW, OLD), token=token).json() == {"made": 1, "refused": []}
    commit_files(held, file_entry("/open/new", NEW), token=token)
    assert held.read("/open/new", token=token) == NEW


def test_recipes_hide_unreadable_chunks_and_need_write_permission(held: NodeClient) -> None:
    token = held.here.key(("/open/**", "crudl---"))
    assert parts(held, OLD, SECRET, token=token) == {chunk_id(OLD): chunk_signature(OLD)}
    unknown = recipe(NEW, OLD)._replace(bases=(b"?" * 32,))
    tries = recipe(SECRET + b"!", SECRET), recipe(OLD + SECRET, OLD, SECRET), unknown
    told = post_recipes(held, *tries, token=token).json()
    assert told == {"made": 0, "refused": [one.id.hex() for one in tries]}
    assert (
        post_recipes(held, recipe(NEW, OLD), token=held.here.key(("**", "-r--l---"))).status_code
        == 403
    )


def test_invalid_recipe_is_rejected_and_stores_nothing(held: NodeClient) -> None:
    good = recipe(NEW, OLD)
    hostile = [
        good._replace(bases=(chunk_id(SECRET),)),
        good._replace(bases=(b"?" * 32,)),
        good._replace(id=chunk_id(b"something else")),
        good._replace(size=good.size - 1),
        good._replace(size=262_144),
        good._replace(stored=good.stored[:-1]),
        good._replace(stored=b""),
        good._replace(stored=good.stored[:-1] + b"\0"),
    ]
    assert post_recipes(held, *hostile).json() == {
        "made": 0,
        "refused": [one.id.hex() for one in hostile],
    }
    assert held.repository.missing_chunks([good.id])
    assert post_recipes(held, good).json() == {"made": 1, "refused": []}


def test_malformed_recipe_list_or_id_list_is_rejected(held: NodeClient) -> None:
    good = encode_recipe(recipe(NEW, OLD))
    for body in (b"", END, HEADER, good + END, framed_body(b"x"), HEADER + good, b"x" * 99):
        assert held.status("POST", "/blobs/recipes", content=body, headers=FRAMES) == 400, body
    for body, status in ((b"x", 400), (bytes(32 * (MAX_PARTS_REQUEST_IDS + 1)), 413)):
        assert held.status("POST", "/blobs/parts", content=body, headers=IDS) == status
