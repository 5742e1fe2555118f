"""Frames are compressed and filtered as the requesting node asks."""

import pytest

from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.core.hashing import chunk_id
from aeorsync.wire import framing
from aeorsync.wire.framing import Codec, Frame, Kind
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE
from tests.api.blob_calls import frames_of
from tests.api.diff_readers import read_frames
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import put

BODY = b"shrinks " * 10_000
NAME = chunk_id(BODY)


def chunk_frames(call: NodeClient, encoding: str, *names: bytes) -> tuple[list[Frame], str | None]:
    """Return the frames of a response and its original content encoding."""
    headers = {"Accept": FRAMES_TYPE, "Content-Type": IDS_TYPE, "Accept-Encoding": encoding}
    reply = call("POST", "/sync/chunks", content=b"".join(names), headers=headers)
    return frames_of(reply), reply.headers.get("content-encoding")


def test_chunks_are_sent_compressed_or_raw_according_to_accept_encoding(call: NodeClient) -> None:
    put(call.repository, "/a", BODY)
    for encoding, codec in {"*": Codec.ZSTD, "": Codec.RAW, "gzip": Codec.RAW}.items():
        frames, how = chunk_frames(call, encoding, NAME, b"\1" * 32)
        assert how == ("gzip" if encoding == "gzip" else None)
        [chunk] = [framing.parse_chunk(one.payload) for one in frames if one.kind == Kind.CHUNK]
        assert (chunk.id, chunk.codec, chunk.size) == (NAME, codec, len(BODY)), encoding
        assert codec is Codec.ZSTD or chunk.stored == BODY
        assert [one.payload for one in frames if one.kind == Kind.MISSING] == [b"\1" * 32]


def test_many_raw_chunks_arrive_intact_through_gzip(call: NodeClient) -> None:
    texts = [b"%d " % number * 2000 for number in range(300)]
    for text in texts:
        call.repository.store_bytes(text)
    frames, _ = chunk_frames(call, "gzip", *map(chunk_id, texts))
    chunks = [framing.parse_chunk(one.payload) for one in frames if one.kind == Kind.CHUNK]
    assert [chunk.stored for chunk in chunks] == texts


def test_gzip_applies_to_frames_but_not_to_json(call: NodeClient) -> None:
    put(call.repository, "/a", BODY)
    gzip = {"Accept-Encoding": "gzip"}
    reply = call("POST", "/sync/diff", json={}, headers={"Accept": FRAMES_TYPE, **gzip})
    assert reply.headers["content-encoding"] == "gzip"
    assert [key for key, _ in read_frames(reply.content)[1]] == [b"a"]
    for path, body in (("/sync/diff", {}), ("/sync/chunks", {"hashes": [NAME.hex()]})):
        assert "content-encoding" not in call("POST", path, json=body, headers=gzip).headers


def test_a_long_json_page_is_compressed_only_if_the_caller_names_zstd(call: NodeClient) -> None:
    def request_page(encoding: str) -> tuple[str | None, object]:
        reply = call("POST", "/sync/diff", json={}, headers={"Accept-Encoding": encoding})
        return reply.headers.get("content-encoding"), reply.json()

    assert request_page("zstd")[0] is None
    for number in range(30):
        put(call.repository, f"/{'long name ' * 20}" * 10 + f"/{number}", b"x")
    encoding, page = request_page("gzip, zstd")
    assert encoding == "zstd"
    for other in ("", "*", "identity", "gzip", "zstd;q=0"):
        assert request_page(other) == (None, page)


@pytest.mark.parametrize("excludes", [["["], ["/a"] * 101, "/a", [5]])
def test_invalid_excludes_are_rejected(common: NodeClient, excludes: object) -> None:
    asked = {"json": {"excludes": excludes}, "headers": {"Accept": FRAMES_TYPE}}
    assert common.status("POST", "/sync/diff", **asked) in {400, 422}


def test_excluded_paths_are_omitted_from_frames(
    call: NodeClient,
) -> None:
    repository = call.repository
    for path in ("/p/a", "/p/b.tmp", "/q/c"):
        put(repository, path, b"1")
    body = {"paths": ["/p/**"], "excludes": ["**/*.tmp"]}
    token = call.here.mint(scope=SYNC_SCOPE)
    headers = {"Accept": FRAMES_TYPE}
    reply = call("POST", "/sync/diff", json=body, headers=headers, token=token)
    header, items, end = read_frames(reply.content)
    assert [key for key, _ in items if not key.startswith(b".")] == [b"p\0a"]
    put(repository, "/p/d.tmp", b"1")
    put(repository, "/p/e", b"1")
    later = {**body, "cursor": end.cursor}
    reply = call("POST", "/sync/diff", json=later, headers=headers, token=token)
    assert [key for key, _ in read_frames(reply.content)[1]] == [b"p\0e"]
    assert header.root_hash == end.root_hash
