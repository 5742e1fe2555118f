"""A request that is retried with the same Idempotency-Key gets the original response."""

import asyncio
import random
from typing import Any
from unittest.mock import AsyncMock, Mock

import httpx
import pytest

from aeorsync.core.stored_responses import RETENTION_MS
from aeorsync.node.api.web import idempotency
from aeorsync.node.api.web.idempotency import IdempotentRequest
from aeorsync.wire.headers import RETRY_HEADER
from tests.api.api_requests import put, status_and_code
from tests.api.conflict_requests import conflict_paths, create_conflict
from tests.support.api.nodes import EACH_STORE, NodeClient
from tests.support.storage.repositories import files

ID = "8e03978e-40d5-43e8-bc93-6894a57f9324"


def send_idempotent(
    call: NodeClient, method: str, url: str, name: str = ID, **said: Any
) -> httpx.Response:
    headers = {"Idempotency-Key": f'"{name}"', **said.pop("headers", {})}
    return call(method, url, headers=headers, **said)


def assert_same_on_retry(call: NodeClient, method: str, url: str, **said: Any) -> httpx.Response:
    """Send a request twice and check that both responses are the same."""
    first = send_idempotent(call, method, url, **said)
    assert first.is_success, first.text
    second = send_idempotent(call, method, url, **said)
    told = [
        (one.status_code, one.content, one.headers.get("etag"), one.headers["content-type"])
        for one in (first, second)
    ]
    assert told[0] == told[1]
    return second


def test_retried_lock_file_creation_succeeds_and_errors_are_not_stored(
    call: NodeClient,
) -> None:
    lock = {"content": b"me", "headers": {"If-None-Match": "*"}}
    assert_same_on_retry(call, "PUT", "/files/lock", **lock)
    assert send_idempotent(call, "PUT", "/files/lock", "other", **lock).status_code == 412
    call("DELETE", "/files/lock")
    assert send_idempotent(call, "PUT", "/files/lock", "other", **lock).status_code == 201


def test_retry_does_not_overwrite_a_later_write(call: NodeClient) -> None:
    send_idempotent(call, "PUT", "/files/a", content=b"mine")
    put(call, "/a", b"theirs")
    assert send_idempotent(call, "PUT", "/files/a", content=b"mine").status_code == 201
    assert call.read("/a") == b"theirs"


@EACH_STORE
def test_upload_needs_a_separate_lookup_only_if_it_is_a_retry(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    lookup = Mock(wraps=idempotency.find_stored_response)
    monkeypatch.setattr(idempotency, "find_stored_response", lookup)
    first = send_idempotent(call, "PUT", "/files/a", content=b"mine")
    assert (first.status_code, lookup.call_count) == (201, 0)
    second = send_idempotent(call, "PUT", "/files/a", content=b"mine")
    assert (second.content, lookup.call_count) == (first.content, 1)
    assert send_idempotent(call, "PUT", "/files/a", content=b"other").status_code == 422
    assert call.read("/a") == b"mine"


@EACH_STORE
def test_every_change_can_be_retried(call: NodeClient) -> None:
    put(call, "/a", b"a")
    large, merge = b"x" * 100_000, {"Content-Type": "application/merge-patch+json"}
    steps: list[tuple[str, str, dict[str, Any]]] = [
        ("PUT", "/files/large", {"content": large}),
        ("PATCH", "/files/a", {"json": {"to": "/b"}}),
        ("PATCH", "/files/a.json", {"json": {"n": 1}, "headers": merge}),
        ("POST", "/files/mkdir", {"json": {"path": "/new/folder"}}),
        ("POST", "/files/copy", {"json": {"paths": ["/b"], "destination": "/new"}}),
        ("PUT", "/links/l", {"json": {"target": "b"}}),
        ("DELETE", "/links/l", {}),
        ("DELETE", "/files/b", {}),
        ("POST", "/files/restore", {"json": {"path": "/b"}}),
        ("POST", "/files/batch", {"json": {"changes": [{"op": "delete", "path": "/b"}]}}),
        ("POST", "/blobs/commit", {"json": {"files": [{"path": "/c", "chunks": []}]}}),
        ("POST", "/versions/snapshots", {"json": {"name": "one"}}),
        ("PATCH", "/versions/snapshots/one", {"json": {"name": "two"}}),
        ("POST", "/versions/restore", {"json": {"name": "two"}}),
        ("DELETE", "/versions/snapshots/two", {}),
        ("POST", "/versions/forks", {"json": {"name": "side"}}),
        ("PUT", "/files/in?fork=side", {"content": b"f"}),
        ("POST", "/versions/forks/side/promote", {}),
        ("POST", "/system/users", {"json": {"username": "ann"}}),
    ]
    for number, (method, url, said) in enumerate(steps):
        assert_same_on_retry(call, method, url, name=f"{number}", **said)


@EACH_STORE
def test_new_key_is_replayed_but_not_stored_in_plain_text(call: NodeClient) -> None:
    told = assert_same_on_retry(
        call, "POST", "/auth/keys", json={"rules": [{"**": "-r--l---"}]}
    ).json()
    assert call.status("GET", "/files", token=told["key"]) == 200
    here = call.here.node.folder
    assert here is not None
    secret = told["key"].encode()
    assert all(secret not in path.read_bytes() for path in here.rglob("*") if path.is_file())


@EACH_STORE
def test_idempotency_key_reused_for_another_request_is_rejected(call: NodeClient) -> None:
    send_idempotent(call, "PUT", "/files/a", content=b"one")
    for other, (url, said) in {
        "body": ("/files/a", {"content": b"other"}),
        "path": ("/files/b", {"content": b"one"}),
        "condition": ("/files/a", {"content": b"one", "headers": {"If-Match": "*"}}),
        "length": ("/files/a", {"content": b"one" * 100_000}),
    }.items():
        assert status_and_code(send_idempotent(call, "PUT", url, **said)) == (422, "ID_REUSED"), (
            other
        )
    assert files(call.repository) == {"/a": b"one"}


def test_idempotency_key_is_scoped_to_its_api_key(call: NodeClient) -> None:
    send_idempotent(call, "PUT", "/files/a", content=b"one")
    text, _ = call.here.make_key()
    mine = send_idempotent(call, "PUT", "/files/a", content=b"two", token=text)
    assert mine.status_code == 201
    assert call.read("/a") == b"two"


def test_invalid_idempotency_key_or_commit_op_is_rejected(still: NodeClient) -> None:
    for text in ("", '""', "x" * 256, "\t\x01"):
        assert still.status("PUT", "/files/new", headers={"Idempotency-Key": text}) == 400, text
    body = {"op": "x" * 65, "files": [{"path": "/new", "chunks": []}]}
    assert still.status("POST", "/blobs/commit", json=body) == 422


@EACH_STORE
def test_idempotency_key_expires_after_a_day(call: NodeClient) -> None:
    send_idempotent(call, "PUT", "/files/a", content=b"one")
    call.here.wait(RETENTION_MS + 60_000)
    assert send_idempotent(call, "PUT", "/files/a", content=b"two").status_code == 201
    assert call.read("/a") == b"two"


@EACH_STORE
def test_oldest_stored_responses_are_evicted(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in ("store.tables", "shared.records"):
        monkeypatch.setattr(f"aeorsync.node.storage.{module}.MAX_RESPONSE_BYTES", 2_500)
    for number in range(10):
        assert send_idempotent(
            call, "PUT", f"/files/{number}", f"{number}", content=b""
        ).is_success
    call("DELETE", "/files/0")
    call("DELETE", "/files/9")
    send_idempotent(call, "PUT", "/files/0", "0", content=b"")
    send_idempotent(call, "PUT", "/files/9", "9", content=b"")
    assert call.status("GET", "/files/0") == 200
    assert call.read("/9") is None


@EACH_STORE
def test_concurrent_retries_are_executed_once(call: NodeClient) -> None:
    async def main() -> list[httpx.Response]:
        said = {"json": {"label": "once"}, "headers": {"Idempotency-Key": ID}}
        return await asyncio.gather(*(call.client.post("/auth/keys", **said) for _ in range(10)))

    answers = call.run(main())
    assert len({answer.text for answer in answers}) == 1
    keys = call.json("GET", "/auth/keys")
    assert len([key for key in keys if key["label"] == "once"]) == 1


# Commits, which also have operation ids


def test_commit_result_is_replayed_after_its_file_was_deleted(
    call: NodeClient,
) -> None:
    body = {"op": "mine", "files": [{"path": "/a", "base": "", "chunks": []}]}
    answer = call("POST", "/blobs/commit", json=body)
    assert call.status("DELETE", "/files/a") == 200
    for told in (call("GET", "/blobs/commits/mine"), call("POST", "/blobs/commit", json=body)):
        assert told.status_code == 200
        assert told.json() == answer.json()
    assert call.read("/a") is None
    seen = {"/a": {key: answer.json()["files"][0][key] for key in ("version", "etag")}}
    assert call.json("POST", "/sync/seen", json={"versions": seen})["past"] == ["/a"]


def test_failed_unnamed_or_foreign_commit_is_not_found(call: NodeClient) -> None:
    body = {"op": "bad", "files": [{"path": "/a", "chunks": ["0" * 64]}]}
    assert call.status("POST", "/blobs/commit", json=body) == 400
    good = {"files": [{"path": "/a", "chunks": []}]}
    assert call.status("POST", "/blobs/commit", json=good) == 200
    assert call.status("POST", "/blobs/commit", json={**good, "op": "good"}) == 200
    key, _ = call.here.make_key()
    for op, token in (("bad", None), ("unheard", None), ("good", key)):
        assert call.status("GET", f"/blobs/commits/{op}", token=token) == 404
    assert call.status("GET", "/blobs/commits/good") == 200


def test_the_response_to_another_kind_of_write_is_not_returned_as_a_commit(
    call: NodeClient,
) -> None:
    headers = {"Idempotency-Key": "folder"}
    assert call("POST", "/files/mkdir", json={"path": "/new"}, headers=headers).is_success
    assert call.status("GET", "/blobs/commits/folder") == 404


# A node that is killed right after the change


@pytest.fixture
def killed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing is stored after the commits of a request."""
    monkeypatch.setattr(IdempotentRequest, "store_response", AsyncMock(return_value=None))


@EACH_STORE
@pytest.mark.usefixtures("killed")
def test_forks_and_users_are_made_once_wherever_the_node_is_killed(call: NodeClient) -> None:
    assert assert_same_on_retry(
        call, "POST", "/versions/forks", name="a", json={"name": "f"}
    ).json()["available"]
    made = assert_same_on_retry(call, "POST", "/system/users", name="b", json={"username": "ann"})
    url = f"/system/users/{made.json()['user_id']}"
    send_idempotent(call, "PATCH", url, "c", json={"is_active": True})
    call("PATCH", url, json={"is_active": False})
    assert send_idempotent(call, "PATCH", url, "c", json={"is_active": True}).is_success
    assert not call.json("GET", url)["is_active"]
    assert_same_on_retry(call, "DELETE", url, name="d")


@pytest.mark.usefixtures("killed")
@pytest.mark.parametrize("query", ["", "?fork=f"])
def test_retried_copy_makes_only_the_remaining_copies(call: NodeClient, query: str) -> None:
    call("POST", "/versions/forks", json={"name": "f"})
    put(call, f"/a{query}", b"a")
    body = {"paths": ["/a", "/b"], "destination": "/to"}
    assert send_idempotent(call, "POST", f"/files/copy{query}", json=body).json()["copied"] == [
        "/to/a"
    ]
    call("DELETE", f"/files/to/a{query}")
    put(call, f"/b{query}", b"b")
    told = send_idempotent(call, "POST", f"/files/copy{query}", json=body).json()
    assert told == {"copied": ["/to/a", "/to/b"]}
    assert [one["name"] for one in call.json("GET", f"/files/to{query}")["items"]] == ["b"]


@pytest.mark.usefixtures("killed")
@pytest.mark.parametrize("which", [{"prefix": "/c"}, {"paths": ["/c/a", "/c/b"]}])
def test_retried_resolution_does_not_resolve_newer_conflicts(
    call: NodeClient, which: dict[str, object]
) -> None:
    create_conflict(call, "/c/a", "/c/b")
    body = {"pick": "loser", **which}
    first = send_idempotent(call, "POST", "/sync/conflicts", json=body)
    assert [item["resolved"] for item in first.json()["items"]] == [True, True]
    create_conflict(call, "/c/a", "/c/new")
    assert send_idempotent(call, "POST", "/sync/conflicts", json=body).content == first.content
    assert conflict_paths(call) == ["/c/a", "/c/new"]
    undo = {"undo": {"/c/b": first.json()["items"][1]["version"]}}
    assert assert_same_on_retry(call, "POST", "/sync/conflicts", name="u", json=undo).json()[
        "items"
    ][0]["version"]


@pytest.mark.parametrize("trouble", ["full", "read-only"])
def test_stored_upload_is_replayed_on_a_full_or_read_only_node(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch, trouble: str
) -> None:
    body = random.Random(1).randbytes(3_000_000)
    first = send_idempotent(call, "PUT", "/files/a", content=body)
    if trouble == "full":
        room = call.repository.store.disk_space
        monkeypatch.setattr(room, "_compute_available", lambda _: 0)
        monkeypatch.setattr(room, "_credit", 0)
    else:
        call.here.node.member.write_rejection_reason = AsyncMock(return_value="it takes nothing")
    assert send_idempotent(call, "PUT", "/files/a", content=body).content == first.content
    for headers in ({}, {RETRY_HEADER: "true"}):
        other = send_idempotent(
            call, "PUT", "/files/b", "other", content=body[::-1], headers=headers
        )
        assert other.status_code == (507 if trouble == "full" else 403)
