"""PUT /files: stored data, responses and rejected requests."""

import gc
import hashlib
import sys
from base64 import b64encode
from collections.abc import AsyncIterator
from random import Random

import pytest
from blake3 import blake3
from starlette.types import Message

from aeorsync.core import etags
from aeorsync.core.hashing import chunk_id, file_identity
from aeorsync.node.api.files.uploads import MAX_SMALL_BODY, PIECE_SIZE
from aeorsync.node.api.state import caller_limits
from aeorsync.wire import limits
from tests.api.api_requests import assert_no_commits, listed_paths, put, status_and_code
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import entry_at


def test_put_returns_metadata_and_an_overwrite_keeps_the_creation_time(call: NodeClient) -> None:
    reply = put(call, "/d/a.txt", b"hello")
    first = reply.json()
    assert (first["path"], first["content_type"], first["size"]) == ("/d/a.txt", "text/plain", 5)
    assert first["content_hash"] == blake3(b"hello").hexdigest()
    assert first["hash"] == file_identity("/d/a.txt", "text/plain", chunk_id(b"hello")).hex()
    assert first["etag"] == reply.headers["etag"]
    assert first["created_at"] == first["updated_at"] > 0
    assert put(call, "/d/a.txt", b"hello").json() == first
    second = put(call, "/d/a.txt", b"other").json()
    assert (second["created_at"], second["etag"] != first["etag"]) == (first["created_at"], True)


async def in_pieces(data: bytes, size: int = 40_000) -> AsyncIterator[bytes]:
    for at in range(0, len(data), size):
        yield data[at : at + size]


async def unread_body() -> AsyncIterator[bytes]:
    raise AssertionError("the body must not be asked for")
    yield b""


@pytest.mark.parametrize("size", [0, MAX_SMALL_BODY, MAX_SMALL_BODY + 1, 3 * PIECE_SIZE + 1])
def test_file_of_any_size_round_trips_with_or_without_content_length(
    call: NodeClient, size: int
) -> None:
    data = (bytes(range(251)) * (size // 250 + 1))[:size]
    for path, body in (("/told", data), ("/untold", in_pieces(data))):
        stored = call.json("PUT", f"/files{path}", content=body)
        assert (stored["size"], stored["content_hash"]) == (size, blake3(data).hexdigest())
        assert call.read(path) == data


def test_content_type_is_declared_or_guessed_from_name_and_first_bytes(call: NodeClient) -> None:
    for path, data, fields, kept in (
        ("/a.html", b"", {"content_type": "text/x; charset=latin-1"}, "text/x; charset=latin-1"),
        ("/a.md", b"\0", {}, "text/markdown"),
        ("/long", "é".encode() * MAX_SMALL_BODY, {}, "text/plain"),
        ("/short", b"\0", {}, "application/octet-stream"),
    ):
        assert put(call, path, data, **fields).json()["content_type"] == kept
        assert call("GET", f"/files{path}").headers["content-type"] == kept


@pytest.mark.parametrize(
    ("field", "value", "advice"),
    [
        ("Content-Type", "multipart/form-data; boundary=x", "curl -T FILE"),
        ("Content-Type", "Multipart/Form-Data", "curl -T FILE"),
        ("Content-Encoding", "gzip", "without that header"),
    ],
)
def test_multipart_or_content_encoded_body_is_rejected(
    still: NodeClient, field: str, value: str, advice: str
) -> None:
    reply = still("PUT", "/files/new.txt", content=b"wrapped", headers={field: value})
    assert status_and_code(reply) == (415, "UNSUPPORTED_MEDIA_TYPE")
    assert advice in reply.json()["error"]


def test_mtime_and_mode_are_stored_and_the_mode_survives_an_overwrite(call: NodeClient) -> None:
    put(call, "/run.sh", b"1", mtime="-1500.25", mode="0755")
    assert call("HEAD", "/files/run.sh").headers["x-aeorsync-mtime"] == "-1500.25"
    put(call, "/run.sh", b"2")
    assert call("GET", "/files/run.sh").headers["x-aeorsync-mode"] == "755"


@pytest.mark.parametrize(
    ("field", "value"),
    [
        *[("X-AeorSync-Mtime", text) for text in ("yesterday", "")],
        *[("X-AeorSync-Base", text) for text in ("*", '"a", "b"', '"forged"', "nonsense")],
        *[("Content-Type", text) for text in ("image/" + "x" * 300, b"text/\xe9")],
        ("X-AeorSync-Mode", "4755"),
        ("If-Match", "unquoted"),
        ("If-None-Match", '"open'),
        ("Content-Range", "bytes 0-0/10"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_invalid_header_is_rejected(still: NodeClient, field: str, value: str) -> None:
    reply = still("PUT", "/files/new", content=b"x", headers={field: value})
    assert status_and_code(reply) == (400, "INVALID_INPUT")


def test_if_match_accepts_only_the_latest_etag(call: NodeClient) -> None:
    old = put(call, "/a", b"1").headers["etag"]
    new = put(call, "/a", b"2", if_match=old).headers["etag"]
    late = call("PUT", "/files/a", content=b"3", headers={"If-Match": old})
    assert (status_and_code(late), call.read("/a")) == ((412, "PRECONDITION_FAILED"), b"2")
    node = call.here.node
    seen = entry_at(node.repository, "/a").context
    assert etags.read_etag(node.seal_secret, "/a", new.strip('"')) == seen
    put(call, "/a", b"3", if_match=f'"foreign", {new}')


@pytest.mark.parametrize("field", ["if_match", "base"])
def test_etag_altered_by_a_compressing_proxy_still_matches(call: NodeClient, field: str) -> None:
    reply = put(call, "/a")
    for form in ('W/"{}"', '"{}-gzip"', 'W/"{}-br"'):
        marked = form.format(reply.headers["etag"].strip('"'))
        reply = put(call, "/a", form.encode(), **{field: marked})
        assert reply.json()["conflict"] is False, form
    assert call.status("PUT", "/files/a", headers={"If-Match": marked}) == 412
    assert put(call, "/a", base=marked).json()["conflict"] is True


def test_wildcard_conditions_require_presence_or_absence(call: NodeClient) -> None:
    assert call.status("PUT", "/files/a", headers={"If-Match": "*"}) == 412
    put(call, "/a", b"1", if_none_match="*")
    assert call.status("PUT", "/files/a", headers={"If-None-Match": "*"}) == 412
    assert call.read("/a") == b"1"
    put(call, "/a", b"2", if_match="*")


def test_an_etag_of_another_path_matches_nothing(still: NodeClient) -> None:
    tag = still("HEAD", "/files/a").headers["etag"]
    assert still.status("PUT", "/files/b", headers={"If-Match": tag}) == 412
    reply = still("PUT", "/files/b", headers={"X-AeorSync-Base": tag})
    assert (reply.status_code, "/b" in reply.json()["error"]) == (400, True)


def test_an_edit_of_an_older_version_is_a_conflict_and_loses_nothing(call: NodeClient) -> None:
    old = put(call, "/a", b"old", base='""').headers["etag"]
    put(call, "/a", b"theirs", base=old)
    assert "x-aeorsync-conflict" not in call("GET", "/files/a").headers
    mine = put(call, "/a", b"mine", base=old)
    seen = call("GET", "/files/a")
    assert (seen.content, seen.headers["x-aeorsync-conflict"]) == (b"mine", "true")
    [row] = call.json("GET", "/files")["items"]
    assert (row["conflict"], row["etag"]) == (True, seen.headers["etag"])
    # The ETag of such a write covers no other writer's version, and an empty base covers none.
    again = put(call, "/a", b"mine again", base=mine.headers["etag"])
    assert mine.json()["conflict"] is again.json()["conflict"] is True
    put(call, "/a", b"blind", base='""')
    versions = call.json("GET", "/sync/conflicts/a")["versions"]
    assert {call("GET", one["href"]).text for one in versions} == {"theirs", "mine again", "blind"}


@pytest.mark.parametrize("path", ["/files/d", "/files/a/b", "/files/a/b/c"])
def test_no_file_is_stored_where_a_folder_is_or_under_a_file(still: NodeClient, path: str) -> None:
    assert status_and_code(still("PUT", path, content=b"2")) == (409, "ALREADY_EXISTS")


@pytest.mark.parametrize("path", ["/files/", "/files/a/", "/files/a%2F", "/files//"])
def test_a_path_that_names_a_folder_cannot_be_stored_at(still: NodeClient, path: str) -> None:
    assert still.raw("PUT", path.encode(), b"x").status_code == 400


def test_a_file_that_is_too_large_is_refused_before_it_is_read(still: NodeClient) -> None:
    fields = {"Content-Length": str(limits.MAX_BODY + 1)}
    reply = still("PUT", "/files/new", content=unread_body(), headers=fields)
    assert (status_and_code(reply), reply.headers["connection"]) == (
        (413, "PAYLOAD_TOO_LARGE"),
        "close",
    )


@pytest.mark.parametrize("fields", [{"Content-Length": "100000"}, {"Expect": "100-continue"}])
def test_doomed_upload_is_rejected_before_a_large_body_is_read(
    still: NodeClient, fields: dict[str, str]
) -> None:
    for path, condition, status in (
        ("/files/a", {"If-None-Match": "*"}, 412),
        ("/files/a", {"If-Match": '"other"'}, 412),
        ("/files/d", {}, 409),
        ("/files/a/b", {}, 409),
    ):
        reply = still("PUT", path, content=unread_body(), headers=fields | condition)
        assert reply.status_code == status, (path, condition)


def test_idempotent_retry_of_a_large_upload_passes_its_own_precondition(call: NodeClient) -> None:
    fields = {"Idempotency-Key": "one", "If-None-Match": "*"}
    answers = [call("PUT", "/files/a", content=b"a" * 100_000, headers=fields) for _ in range(2)]
    assert answers[0].status_code == 201
    assert answers[1].content == answers[0].content


def test_a_body_of_unknown_length_is_stopped_at_the_limit(
    still: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_BODY", 200_000)
    assert still.status("PUT", "/files/new", content=in_pieces(bytes(200_001))) == 413


@pytest.mark.parametrize("size", [0, 3, 2 * PIECE_SIZE + 3])
def test_a_body_shorter_than_announced_leaves_nothing(call: NodeClient, size: int) -> None:
    fields = {"Content-Length": str(size + 1)}
    assert call.status("PUT", "/files/a", content=in_pieces(bytes(size)), headers=fields) == 400
    assert listed_paths(call) == []


@pytest.mark.parametrize("size", [MAX_SMALL_BODY, MAX_SMALL_BODY + 1])
def test_aborted_upload_releases_its_memory(call: NodeClient, size: int) -> None:
    piece = bytes(size)
    scope = {
        "type": "http",
        "method": "PUT",
        "path": "/files/a",
        "raw_path": b"/files/a",
        "query_string": b"",
        "headers": [(b"authorization", call.client.headers["authorization"].encode())],
    }
    held: list[int] = []

    async def receive() -> Message:
        budget = call.here.node.limits.budget
        held.append(caller_limits.MEMORY_BUDGET_BYTES - budget.available)
        if len(held) > 3:
            return {"type": "http.disconnect"}
        return {"type": "http.request", "body": piece, "more_body": True}

    async def send(_message: Message) -> None:
        """Discard the message, since the client has disconnected."""

    before = sys.getrefcount(piece)
    gc.disable()
    try:
        call.run(call.here.app(scope, receive, send))
        assert sys.getrefcount(piece) == before
    finally:
        gc.enable()
    assert held[0] == 0
    assert held[1] >= size  # from the first byte
    assert call.here.node.limits.budget.available == caller_limits.MEMORY_BUDGET_BYTES


@pytest.mark.parametrize("size", [5, PIECE_SIZE + MAX_SMALL_BODY])
def test_body_is_stored_only_if_it_matches_its_checksum(call: NodeClient, size: int) -> None:
    data = bytes(size)
    md5, sha256, sha512 = (
        b64encode(hashlib.new(name, data).digest()).decode()
        for name in ("md5", "sha256", "sha512")
    )
    for field, value in {
        "Content-MD5": md5,
        "Content-Digest": f"sha-256=:{sha256}:",
        "Repr-Digest": f"crc32c=:AAAA:, sha-512=:{sha512}:",
        "X-AeorSync-Content-Hash": blake3(data).hexdigest(),
    }.items():
        put(call, "/a", data, **{field: value})
        with assert_no_commits(call):
            other = call("PUT", "/files/a", content=data[:-1] + b"!", headers={field: value})
        assert (status_and_code(other), field in other.json()["error"]) == (
            (400, "INVALID_INPUT"),
            True,
        )


def test_upload_continues_in_small_pieces_when_memory_is_short(call: NodeClient) -> None:
    budget = call.here.node.limits.budget
    data = Random(2).randbytes(3 * limits.MIB)
    budget.available = 700 * limits.KIB
    assert call.status("PUT", "/files/large", content=in_pieces(data, MAX_SMALL_BODY)) == 201
    assert budget.available == 700 * limits.KIB
    assert call.status("GET", "/files/large") == 429
    budget.available = 3 * limits.MIB - 1
    assert call.read("/large") == data
    assert budget.available == 3 * limits.MIB - 1


def test_a_body_is_refused_when_there_is_no_memory_for_it(call: NodeClient) -> None:
    budget = call.here.node.limits.budget
    left, budget.available = budget.available, MAX_SMALL_BODY
    body = {"paths": ["/a"] * 5000, "destination": "/b"}
    assert call.status("POST", "/files/copy", json=body) == 429
    assert call.status("PUT", "/files/large", content=bytes(PIECE_SIZE)) == 429
    put(call, "/small")
    assert budget.available == MAX_SMALL_BODY
    budget.available = left
    put(call, "/large", bytes(PIECE_SIZE))


def test_the_response_to_a_put_is_enough_to_check_its_version_later(call: NodeClient) -> None:
    written = put(call, "/a", b"1").json()
    body = {"versions": {"/a": {"version": written["version"], "etag": written["etag"]}}}
    assert call.json("POST", "/sync/seen", json=body) == {"stands": ["/a"], "past": []}
    put(call, "/a", b"2")
    assert call.json("POST", "/sync/seen", json=body) == {"stands": [], "past": ["/a"]}
