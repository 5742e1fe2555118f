"""Helpers for uploading and downloading chunks."""

import base64
from collections.abc import Sequence
from typing import Any

import httpx
import msgspec

from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.compression import compress_chunk, unpack
from aeorsync.wire.blobs import CommitRequest
from aeorsync.wire.framing import (
    Codec,
    Decoder,
    Frame,
    Kind,
    encode,
    encode_chunk,
    parse_chunk,
    parse_missing,
)
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE
from tests.support.api.nodes import NodeClient

FRAMES = {"Content-Type": FRAMES_TYPE}


def hex_ids(*chunks: bytes) -> list[str]:
    return [chunk_id(data).hex() for data in chunks]


def framed_body(*chunks: bytes, header: object = None, squeezed: bool = False) -> bytes:
    """A body of frames that carries some chunks."""
    frames = [encode(Kind.HEADER, msgspec.msgpack.encode({} if header is None else header))]
    for data in chunks:
        if squeezed:
            stored = compress_chunk(chunk_id(data), data)
            frames.append(
                encode_chunk(stored.id, Codec(stored.codec), stored.size, bytes(stored.data))
            )
        else:
            frames.append(encode_chunk(chunk_id(data), Codec.RAW, len(data), data))
    return b"".join((*frames, encode(Kind.END, msgspec.msgpack.encode({}))))


def upload(call: NodeClient, *chunks: bytes, **fields: Any) -> dict[str, int]:
    """Send chunks in one batch."""
    return call.json(
        "POST", "/blobs/chunks", content=framed_body(*chunks), headers=FRAMES, **fields
    )


def check(call: NodeClient, *chunks: bytes, **fields: Any) -> tuple[list[str], list[str]]:
    """Return the chunks that the node has and the chunks that it needs."""
    told = call.json("POST", "/blobs/check", json={"hashes": hex_ids(*chunks)}, **fields)
    return told["have"], told["needed"]


def file_entry(path: str, *chunks: bytes, **fields: object) -> dict[str, object]:
    """One file of a commit, made of these chunks."""
    whole = b"".join(chunks)
    stated = {"size": len(whole), "content_hash": content_hash(whole).hex()}
    return {"path": path, "chunks": hex_ids(*chunks), **stated, **fields}


def commit(call: NodeClient, *files: dict[str, object], **fields: Any) -> httpx.Response:
    """Send a JSON commit. ``fields`` are extra request fields, or ``token``."""
    token = fields.pop("token", None)
    return call("POST", "/blobs/commit", json={"files": list(files), **fields}, token=token)


def commit_files(
    call: NodeClient, *files: dict[str, object], **fields: Any
) -> list[dict[str, Any]]:
    """Commit successfully and return the result for each file."""
    reply = commit(call, *files, **fields)
    assert reply.status_code == 200, reply.text
    return reply.json()["files"]


def commit_framed(
    call: NodeClient, files: Sequence[dict[str, object]], chunks: Sequence[bytes], **fields: object
) -> httpx.Response:
    """Commit with the chunks in the same body."""
    header = msgspec.convert({"files": list(files), **fields}, CommitRequest)
    body = framed_body(*chunks, header=header)
    return call("POST", "/blobs/commit", content=body, headers=FRAMES)


def frames_of(reply: httpx.Response) -> list[Frame]:
    """Decode the frames of a response, which must be complete."""
    assert (reply.status_code, reply.headers["content-type"]) == (200, FRAMES_TYPE), reply.text
    decoder = Decoder()
    frames = decoder.feed(reply.content)
    decoder.finish()
    return frames


def fetch_chunks_json(
    call: NodeClient, hashes: list[str], **fields: object
) -> list[tuple[str, bytes]]:
    """Fetch chunks as AeorDB does."""
    chunks = call.json("POST", "/sync/chunks", json={"hashes": hashes}, **fields)["chunks"]
    assert all(set(chunk) == {"hash", "data", "size"} for chunk in chunks)
    found = [(chunk["hash"], base64.b64decode(chunk["data"])) for chunk in chunks]
    assert [chunk["size"] for chunk in chunks] == [len(data) for _, data in found]
    return found


def fetch_chunks_framed(
    call: NodeClient, ids: list[bytes], **fields: object
) -> tuple[list[tuple[bytes, bytes]], list[bytes]]:
    """Fetch chunks as nodes do. Return the chunks and the ids reported as missing."""
    headers = {"Accept": FRAMES_TYPE, "Content-Type": IDS_TYPE}
    fields = {"content": b"".join(ids), "headers": headers, **fields}
    header, *frames = frames_of(call("POST", "/sync/chunks", **fields))
    assert (header.kind, msgspec.msgpack.decode(header.payload)) == (Kind.HEADER, {})
    chunks = [parse_chunk(one.payload) for one in frames if one.kind == Kind.CHUNK]
    missing = [parse_missing(one.payload) for one in frames if one.kind == Kind.MISSING]
    plain = [(chunk.id, bytes(unpack(StoredChunk(*chunk)))) for chunk in chunks]
    return plain, [name for some in missing for name in some]
