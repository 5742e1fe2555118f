"""A download is counted when its transfer begins. Opening a page is never counted."""

import time
from concurrent.futures import Future
from unittest import mock
from uuid import UUID

import pytest
from httpx import AsyncClient
from structlog.testing import capture_logs

from aeorsync.errors import DiskFullError
from aeorsync.node.api.state.link_usage import LinkUsageBuffer
from aeorsync.node.storage.access.public_links import LinkUsage, PublicLinks
from tests.api.api_requests import advance_clock, put
from tests.api.streams import NO_TRUST, serve_node
from tests.support.api.nodes import NodeClient
from tests.support.api.public_links import (
    BROWSER_HEADERS,
    JSON,
    CreateLink,
    newest_link,
    request_as_visitor,
)
from tests.support.timing.loops import run


def test_only_downloads_count(call: NodeClient, share: CreateLink) -> None:
    put(call, "/d/a", b"12345")
    url = share("/d")["url"]
    for kind in (BROWSER_HEADERS, JSON):
        request_as_visitor(call, url, kind)
    for way in ("HEAD", "GET"):
        request_as_visitor(call, f"{url}/a?preview=1", BROWSER_HEADERS, method=way)
    request_as_visitor(call, f"{url}/a", method="HEAD")
    request_as_visitor(call, f"{url}/none")
    assert newest_link(call)["downloads"] == 0
    request_as_visitor(call, f"{url}/a")
    request_as_visitor(call, f"{url}/a", headers={"range": "bytes=2-"})
    assert newest_link(call)["downloads"] == 1
    request_as_visitor(call, url)
    assert newest_link(call)["downloads"] == 2


@pytest.mark.parametrize(("query", "kind"), [("", JSON), ("?preview=1", BROWSER_HEADERS)])
def test_viewing_is_a_use_but_a_messengers_preview_is_not(
    call: NodeClient, share: CreateLink, query: str, kind: dict[str, str]
) -> None:
    put(call, "/a")
    url = share("/a")["url"]
    request_as_visitor(call, url, BROWSER_HEADERS)
    request_as_visitor(call, url + query, kind, method="HEAD")
    assert newest_link(call)["last_used_at"] is None
    request_as_visitor(call, url + query, kind)
    first = newest_link(call)["last_used_at"]
    assert first is not None
    # A page of thumbnails must not cause a commit on every node each second.
    advance_clock(call, 5)
    request_as_visitor(call, url + query, kind)
    assert newest_link(call)["last_used_at"] == first
    advance_clock(call, 60)
    request_as_visitor(call, url + query, kind)
    assert newest_link(call)["last_used_at"] >= first + 65_000


def test_view_is_stored_after_other_nodes_exceeded_the_download_limit(
    call: NodeClient, share: CreateLink, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(call, "/a")
    url, node = share("/a", downloads=1)["url"], call.here.node
    links = node.accounts.public_links
    key = links.find(url.rpartition("/")[2])
    assert key is not None
    request_as_visitor(call, url, JSON)
    with monkeypatch.context() as patch:
        patch.setattr("aeorsync.node.storage.access.public_links.check_link_limits", mock.Mock())
        links.commit_usage(key, 99, LinkUsage(downloads=2)).result(30)
    call.run(node.limits.link_usage.flush(node.record_link_use))
    assert links.total_usage(key.key_id).last_used_at > 0


def test_a_folder_that_cannot_be_sent_uses_up_no_download(
    call: NodeClient, share: CreateLink, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(call, "/d/a")
    url = share("/d", downloads=1)["url"]
    with monkeypatch.context() as patch:
        patch.setattr("aeorsync.wire.limits.MAX_DOWNLOAD_ENTRIES", 1)
        assert request_as_visitor(call, url).status_code == 413
        assert request_as_visitor(call, url, BROWSER_HEADERS, method="POST").status_code == 413
    assert request_as_visitor(call, url).status_code == 200
    assert request_as_visitor(call, url).status_code == 410


def test_link_expires_after_its_last_download(call: NodeClient, share: CreateLink) -> None:
    put(call, "/d/a", b"12345")
    url = share("/d", downloads=2)["url"]
    assert request_as_visitor(call, f"{url}/a?preview=1", BROWSER_HEADERS).status_code == 403
    whole = request_as_visitor(call, f"{url}/a", headers={"range": "bytes=2-"})
    assert (whole.status_code, whole.content) == (200, b"12345")
    begun = request_as_visitor(call, f"{url}/a", BROWSER_HEADERS, method="POST")
    assert begun.status_code == 201
    paid = f"http://node{begun.json()['url']}"
    assert request_as_visitor(call, url).status_code == 410
    assert request_as_visitor(call, url, BROWSER_HEADERS).status_code == 410
    for _ in range(2):
        part = request_as_visitor(call, paid, BROWSER_HEADERS, headers={"range": "bytes=2-"})
        assert (part.status_code, part.content) == (206, b"345")
    assert request_as_visitor(call, paid.replace("/a?", "/b?"), BROWSER_HEADERS).status_code == 410
    assert newest_link(call)["downloads"] == 2
    assert newest_link(call)["state"] == "ended"


def test_downloads_counted_on_other_nodes_apply_to_the_limit(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/a")
    made = share("/a", downloads=3)
    links = call.here.node.accounts.public_links
    key = links.find(made["url"].rpartition("/")[2])
    assert key is not None
    links.commit_usage(key, 99, LinkUsage(downloads=2)).result(30)
    assert request_as_visitor(call, made["url"]).status_code == 200
    assert request_as_visitor(call, made["url"]).status_code == 410


def test_link_downloads_and_uploads_emit_events(call: NodeClient, share: CreateLink) -> None:
    put(call, "/d/a")
    call("POST", "/files/mkdir", json={"path": "/in"})
    shown, inbox = (share(path, hand_in=path == "/in")["url"][11:] for path in ("/d", "/in"))
    key = call.json("POST", "/auth/keys", json={"rules": [{"/d/**": "-r--l---"}]})["key"]

    async def receive_events() -> list[tuple[str, str]]:
        kind = "public_links_used"
        async with (
            serve_node(call.here) as there,
            there.listen(f"/system/events?events={kind}") as everybodys,
            there.listen(f"/system/events?events={kind}", token=key) as limited,
            AsyncClient(base_url=there.url, verify=NO_TRUST) as client,
        ):
            await client.put(f"{inbox}/a", content=b"1")
            await client.get(f"{shown}/a?download=1")
            events = [
                await stream.next_of_kind(kind) for stream in (everybodys, everybodys, limited)
            ]
        links = [one.data["payload"]["links"][0] for one in events]
        return [(one["action"], one["path"]) for one in links]

    assert call.run(receive_events()) == [("hand_in", "/in/a"), *[("download", "/d/a")] * 2]


def test_a_download_is_counted_when_it_begins_though_commits_are_slow(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/a")
    url = share("/a")["url"]
    call.repository.commit(lambda _: time.sleep(0.3))
    request_as_visitor(call, url)
    assert newest_link(call)["downloads"] == 1


def test_a_node_that_cannot_write_gives_downloads_and_counts_them_later(
    call: NodeClient, share: CreateLink, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(*_: object) -> None:
        raise DiskFullError("no room")

    put(call, "/a")
    url = share("/a")["url"]
    with monkeypatch.context() as patch:
        patch.setattr(PublicLinks, "add_usage", full)
        assert request_as_visitor(call, url).status_code == 200
    assert newest_link(call)["downloads"] == 1
    advance_clock(call, 2)
    request_as_visitor(call, url)
    links = call.here.node.accounts.public_links
    assert links.total_usage(links.find(url.rpartition("/")[2]).key_id).downloads == 2


def test_failed_count_writes_are_logged_once_until_a_write_succeeds() -> None:
    tally, key = LinkUsageBuffer(), mock.Mock(key_id=UUID(int=1))
    written: Future[None] = Future()
    written.set_result(None)
    full = mock.Mock(side_effect=DiskFullError("the disk is full"))

    async def scenario() -> None:
        for now in (0.0, 10.0):
            await tally.count(key, LinkUsage(), now, full)
            await tally.flush(full)
            await tally.flush(lambda *_: written)

    with capture_logs() as logged:
        run(scenario())
    assert [one["reason"] for one in logged] == ["the disk is full"] * 2


def test_download_url_cannot_be_renewed(call: NodeClient, share: CreateLink) -> None:
    put(call, "/a")
    paid = request_as_visitor(
        call, share("/a", downloads=1)["url"], BROWSER_HEADERS, method="POST"
    ).json()["url"]
    assert request_as_visitor(call, paid, BROWSER_HEADERS, method="POST").status_code == 410
    assert request_as_visitor(call, paid, BROWSER_HEADERS).status_code == 200
