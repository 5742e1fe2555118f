"""`PUT /s/{link}/{name}`: visitors upload files, and can neither see nor overwrite any."""

import random
from collections.abc import AsyncIterator
from typing import Any

import pytest

from aeorsync.core.paths import TreePath
from aeorsync.node.storage.access.public_links import LinkUsage
from aeorsync.node.storage.changes.operations import delete
from tests.api.api_requests import put
from tests.support.api.nodes import NodeClient
from tests.support.api.public_links import (
    BROWSER_HEADERS,
    CURL,
    JSON,
    CreateLink,
    newest_link,
    request_as_visitor,
)
from tests.support.storage.repositories import files

INBOX = "/school/inbox"


@pytest.fixture
def call(call: NodeClient) -> NodeClient:
    call.json("POST", "/files/mkdir", json={"path": INBOX})
    return call


def upload(call: NodeClient, url: str, name: str, data: Any = b"x", **fields: Any) -> Any:
    return request_as_visitor(call, f"{url}/{name}", method="PUT", content=data, **fields)


def stored_files(call: NodeClient, folder: str = INBOX) -> dict[str, bytes]:
    return {path.removeprefix(f"{folder}/"): data for path, data in files(call.repository).items()}


def test_uploads_get_unique_names(call: NodeClient, share: CreateLink) -> None:
    put(call, f"{INBOX}/scan.pdf", b"of the teacher")
    url = share(INBOX, hand_in=True)["url"]
    for data in (b"one", b"two"):
        reply = upload(call, url, "scan.pdf", data)
        assert (reply.status_code, reply.json()) == (201, {"handed_in": True, "size": 3})
    big = bytes(200_000)
    assert upload(call, url, "Noor/Trip/a.jpg", big).status_code == 201
    assert upload(call, url, "scan.pdf/a.jpg", b"below a file").status_code == 201
    assert stored_files(call) == {
        "scan.pdf": b"of the teacher",
        "scan (2).pdf": b"one",
        "scan (3).pdf": b"two",
        "Noor/Trip/a.jpg": big,
        "scan (4).pdf/a.jpg": b"below a file",
    }


def test_upload_link_does_not_reveal_uploaded_files(call: NodeClient, share: CreateLink) -> None:
    put(call, f"{INBOX}/a.txt", b"1")
    url = share(INBOX, hand_in=True, title="Photos")["url"]
    shown = request_as_visitor(call, url, JSON).json()
    assert (shown["title"], shown["hand_in"], shown["items"]) == ("Photos", True, [])
    assert request_as_visitor(call, f"{url}/a.txt", JSON).json()["items"] == []
    for place in ("", "/a.txt", "/none", "/a.txt?download=1", "/a.txt?preview=1"):
        reply = request_as_visitor(call, url + place)
        assert (reply.status_code, "curl -T" in reply.json()["error"]) == (403, True)
    assert request_as_visitor(call, f"{url}/a.txt", method="POST").status_code == 404
    assert "Photos" in request_as_visitor(call, url, BROWSER_HEADERS).text


def test_leading_dots_are_stripped_from_uploaded_names(
    call: NodeClient, share: CreateLink
) -> None:
    url = share(INBOX, hand_in=True)["url"]
    # The first name could stop a synced folder from receiving files. The second could run
    # commands.
    for name in (".aeorsyncignore", ".git/config", "..."):
        assert upload(call, url, name).status_code == 201
    assert sorted(stored_files(call)) == ["aeorsyncignore", "file", "git/config"]


def test_a_file_that_is_sent_again_is_stored_once(call: NodeClient, share: CreateLink) -> None:
    url = share(INBOX, hand_in=True, space=1)["url"]
    again = {**CURL, "idempotency-key": "5d3f1c9e-one"}
    for _ in range(2):
        assert upload(call, url, "a", b"1", headers=again).status_code == 201
    assert stored_files(call) == {"a": b"1"}


PART = 4 * 1024 * 1024
FILM = random.Random(0).randbytes(2 * PART + 5)


def send_part(call: NodeClient, url: str, number: int, upload_id: str = "a") -> int:
    offset = number * PART
    headers = {**CURL, "idempotency-key": f"5d3f1c9e-{upload_id}"} if number == 2 else CURL
    url = f"{url}/film?upload={upload_id}&size={len(FILM)}&offset={offset}"
    part = FILM[offset : offset + PART]
    return int(request_as_visitor(call, url, headers, method="PATCH", content=part).status_code)


def test_a_file_in_parts_appears_whole_and_once_though_each_part_is_repeated(
    call: NodeClient, share: CreateLink
) -> None:
    url = share(INBOX, hand_in=True, space=len(FILM))["url"]
    assert [send_part(call, url, number) for number in (0, 0, 1, 1)] == [201] * 4
    assert stored_files(call) == {}
    assert [send_part(call, url, 2) for _ in range(2)] == [201] * 2
    assert stored_files(call) == {"film": FILM}
    assert send_part(call, url, 0, "no-space-left") == 413


def test_a_part_is_refused_without_the_parts_before_it(
    call: NodeClient, share: CreateLink
) -> None:
    url, other_url = (share(INBOX, hand_in=True)["url"] for _ in range(2))
    assert send_part(call, url, 0) == 201
    assert send_part(call, other_url, 1) == 409
    assert send_part(call, url, 1, "another") == 409
    assert send_part(call, url, 2) == 409
    assert send_part(call, url, 3) == 400
    assert send_part(call, share(INBOX)["url"], 0) == 403
    assert stored_files(call) == {}


def test_uploads_are_limited_to_the_space_of_the_link(call: NodeClient, share: CreateLink) -> None:
    made = share(INBOX, hand_in=True, space=10)
    assert upload(call, made["url"], "a", b"123456").status_code == 201
    assert upload(call, made["url"], "b", b"12345").status_code == 413
    assert upload(call, made["url"], "c", b"1234").status_code == 201
    assert sorted(stored_files(call)) == ["a", "c"]
    item = newest_link(call)
    assert (item["handed_in"], item["space"]) == (2, 10)


@pytest.mark.parametrize(("space", "max_files"), [(1000, 10_000), (30 * 10**9, 30_000)])
def test_number_of_empty_files_and_folders_is_limited_too(
    call: NodeClient, share: CreateLink, space: int, max_files: int
) -> None:
    url = share(INBOX, hand_in=True, space=space)["url"]
    links = call.here.node.accounts.public_links
    links.commit_usage(
        links.find(url.rpartition("/")[2]), 99, LinkUsage(handed_in=max_files - 3)
    ).result(30)
    assert upload(call, url, "a/b/c/d", b"").status_code == 413
    for name in ("a/1", "a/2"):
        assert upload(call, url, name, b"").status_code == 201
    refused = upload(call, url, "3", b"")
    assert (refused.status_code, "more files" in refused.text) == (413, True)
    assert sorted(stored_files(call)) == ["a/1", "a/2"]


def test_a_file_without_a_length_is_refused_as_soon_as_it_is_too_long(
    call: NodeClient, share: CreateLink
) -> None:
    url, sent = share(INBOX, hand_in=True, space=1_000_000)["url"], []

    async def body() -> AsyncIterator[bytes]:
        for number in range(100):
            sent.append(number)
            yield bytes(100_000)

    reply = upload(call, url, "a", body())
    assert (reply.status_code, "size limit" in reply.text) == (413, True)
    assert len(sent) < 20


def test_upload_follows_a_folder_that_is_moved_meanwhile(
    call: NodeClient, share: CreateLink
) -> None:
    url = share(INBOX, hand_in=True)["url"]

    async def body() -> AsyncIterator[bytes]:
        yield b"1"
        await call.client.patch(f"/files{INBOX}", json={"to": "/moved"})
        yield b"2"

    assert upload(call, url, "a", body()).status_code == 201
    assert stored_files(call, "/moved") == {"a": b"12"}
    assert call.status("GET", f"/files{INBOX}") == 404


def test_link_revoked_during_an_upload_stores_no_file(call: NodeClient, share: CreateLink) -> None:
    made = share(INBOX, hand_in=True)

    async def body() -> AsyncIterator[bytes]:
        yield b"1"
        await call.client.delete(f"/auth/keys/{made['key_id']}")
        yield b"2"

    assert upload(call, made["url"], "a", body()).status_code == 410
    assert stored_files(call) == {}


def test_upload_error_reveals_no_server_path(call: NodeClient, share: CreateLink) -> None:
    key = call.here.key((f"{INBOX}/*.jpg", "c-------"), ("/school/**", "-r--l---"))
    url = share(INBOX, token=key, hand_in=True)["url"]
    assert upload(call, url, "a.jpg").status_code == 201
    refused = upload(call, url, "a.txt")
    assert refused.status_code == 403
    assert "school" not in refused.text
    for name in ("", "a/"):
        assert upload(call, url, name).status_code == 400


def test_download_link_rejects_uploads_and_history_names_an_upload_link(
    call: NodeClient, share: CreateLink
) -> None:
    assert (upload(call, share(INBOX)["url"], "a").status_code, stored_files(call)) == (403, {})
    upload(call, share(INBOX, hand_in=True, title="Yearbook")["url"], "a")
    version = call.json("GET", f"/versions/history{INBOX}/a")["history"][0]
    assert version["author"]["label"] == "Yearbook"


def test_name_that_is_invalid_after_stripping_dots_is_rejected(
    call: NodeClient, share: CreateLink
) -> None:
    url = share(INBOX, hand_in=True)["url"]
    statuses = [upload(call, url, name).status_code for name in ("...%252e", "...%252e/a")]
    assert (statuses, stored_files(call)) == ([400, 400], {})


def test_folder_deleted_just_before_the_commit_is_not_recreated(
    call: NodeClient, share: CreateLink, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, commit = share(INBOX, hand_in=True)["url"], call.repository.commit

    def behind_a_deletion(*args: Any) -> Any:
        commit(lambda draft: delete(draft, TreePath(INBOX)))
        return commit(*args)

    with monkeypatch.context() as patch:
        patch.setattr(call.repository, "commit", behind_a_deletion)
        assert upload(call, url, "a").status_code == 403
    assert call.status("GET", f"/files{INBOX}") == 404
