"""Diffs and events show a restricted key only readable paths, and no count of the rest."""

import json
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.node.api.file_events import CONFLICT, EventEntry, FileEvent
from aeorsync.node.api.web import sse
from aeorsync.node.cluster import feed
from tests.api.blob_calls import hex_ids
from tests.api.diff_readers import paths_by_change
from tests.api.streams import ServedNode, Stream
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import put, put_many

RULES = (KeyRule("/open/secret{,/**}", "--------"), KeyRule("/open/**", "-r--l---"))


@pytest.fixture
def key(call: NodeClient) -> str:
    for path in ("/open/a", "/open/secret/b", "/other/c"):
        put(call.repository, path, path.encode())
    return call.here.make_key(rules=RULES)[0]


def diff(call: NodeClient, key: str, since: Any = None, **body: object) -> Any:
    body |= {"since_root_hash": since["root_hash"]} if since else {}
    return call.json("POST", "/sync/diff", json=body, token=key)


def test_diff_lists_only_readable_paths_whatever_the_request_selects(
    call: NodeClient, key: str
) -> None:
    for asked in ({}, {"paths": ["**"]}, {"paths": ["/other/**", "/open/*"]}):
        reply = diff(call, key, **asked)
        assert paths_by_change(reply) == {"files_added": ["/open/a"]}, asked
        assert reply["chunk_hashes_needed"] == hex_ids(b"/open/a")
    assert paths_by_change(diff(call, key, paths=["/other/**"])) == {}


def test_diff_omits_changes_and_deletions_of_hidden_paths(call: NodeClient, key: str) -> None:
    first = diff(call, key)
    call("DELETE", "/files/open/secret?recursive=true")
    call("DELETE", "/files/other/c")
    put(call.repository, "/other/d", b"d")
    second = diff(call, key, first)
    assert (paths_by_change(second), second["full"]) == ({}, False)
    assert second["root_hash"] != first["root_hash"]
    call("DELETE", "/files/open/a")
    third = diff(call, key, second)
    assert paths_by_change(third) == {"files_deleted": ["/open/a"]}
    assert diff(call, key, third)["root_hash"] == third["root_hash"]


@pytest.mark.usefixtures("key")
def test_cursor_is_opaque_and_valid_only_while_the_rules_are_unchanged(
    call: NodeClient,
) -> None:
    key, record = call.here.make_key(rules=RULES)
    first, root = diff(call, key), call.repository.head.root.hex()
    assert root not in first["root_hash"]
    assert b"aeorsync page" not in bytes.fromhex(first["root_hash"])
    reply = diff(call, key, since_root_hash=root)
    assert (reply["full"], paths_by_change(reply)) == (True, {"files_added": ["/open/a"]})
    wider = (*RULES, KeyRule("/other/**", "-r--l---"))
    call.here.make_key(key_id=record.key_id, key_hash=record.key_hash, rules=wider)
    reply = diff(call, key, first)
    assert (reply["full"], paths_by_change(reply)) == (
        True,
        {"files_added": ["/open/a", "/other/c"]},
    )


def test_hidden_paths_do_not_cause_empty_pages(call: NodeClient, key: str) -> None:
    reply = None
    for new, wanted in (("b", ["/open/a", "/open/b"]), ("c", ["/open/c"])):
        put_many(call.repository, [*(f"/{new}{number}" for number in range(30)), f"/open/{new}"])
        with patch.object(feed, "MAX_ROWS_PER_PAGE", 5):
            reply = diff(call, key, reply)
        assert (paths_by_change(reply), reply["more"]) == ({"files_added": wanted}, False)


@pytest.mark.usefixtures("key")
def test_restricted_key_gets_usable_aliases_for_snapshot_roots(call: NodeClient) -> None:
    own = call.json("POST", "/versions/snapshots", json={"name": "one"})["root_hash"]
    call("PUT", "/files/open/a", content=b"later")
    key, _ = call.here.make_key(rules=(*RULES, KeyRule("/", "----l---")))
    [snapshot] = call.json("GET", "/versions/snapshots", token=key)["items"]
    seen = snapshot["root_hash"]
    assert call.read(f"/open/a?version={seen}", token=key) == b"/open/a"
    assert call.read(f"/other/c?version={seen}", token=key) is None
    assert call.read(f"/open/a?version={own}", token=key) is None
    rows = call.json("GET", "/versions/history/open/a", token=key)["history"]
    assert (len(rows), call.repository.head.root.hex() in str(rows)) == (2, False)


# Events
async def next_paths(stream: Stream) -> list[str]:
    event = await stream.next_of_kind("entries_created")
    return [entry["path"] for entry in event.data["payload"]["entries"]]


async def test_an_event_has_no_hidden_sibling(there: ServedNode, key: str) -> None:
    async with there.listen("/system/events", key) as stream:
        assert (await stream.event()).kind == "server_ready"
        put_many(there.repository, ["/open/secret/x", "/other/y", "/open/z", "/open/secret/w"])
        assert await next_paths(stream) == ["/open/z"]
        put(there.repository, "/other/y2", b"1")
        there.here.make_key(is_revoked=True)  # a change to another key ends no stream
        put(there.repository, "/open/z2", b"1")
        assert await next_paths(stream) == ["/open/z2"]


async def test_event_ids_are_opaque_and_resumable(there: ServedNode, key: str) -> None:
    async with there.listen("/system/events", key) as stream:
        mark = (await stream.event()).mark
    assert "-" not in mark
    put_many(there.repository, ["/open/b", "/other/b"])
    async with there.listen(f"/system/events?last_event_id={mark}", key) as stream:
        assert await next_paths(stream) == ["/open/b"]
        assert stream.seen[-1].data["event_id"] == stream.seen[-1].mark
    for foreign in ("0-1", f"{there.repository.head.seq}-1", "ab" * 48):
        async with there.listen(f"/system/events?last_event_id={foreign}", key) as stream:
            await stream.next_of_kind("reset")


async def test_only_root_receives_events_without_a_path(there: ServedNode) -> None:
    async with there.listen("/system/events", there.here.key(("**", "crudlify"))) as stream:
        await stream.event()
        await there.call("POST", "/versions/snapshots", json={"name": "one"})
        put(there.repository, "/a", b"1")
        assert (await stream.event()).kind == "entries_created"


async def test_stream_ends_as_soon_as_its_key_is_revoked_expires_or_changes_rules(
    there: ServedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        sse, "ACCESS_CHECK_INTERVAL_S", 60.0
    )  # the feed must end the stream, not the timer
    for change in ({"is_revoked": True}, {"rules": RULES[1:]}, {"expires_at": 1}):
        key, record = there.here.make_key(rules=RULES)
        async with there.listen("/system/events", key) as stream:
            await stream.event()
            there.here.node.accounts.save(replace(record, **change)).result(30)
            await stream.read_remaining()


def test_conflict_event_is_omitted_for_a_folder_of_only_hidden_files() -> None:
    # Such a folder has no entry of its own, like the folders that AeorDB nodes create.
    inside = {"/a": ("/a/secret",), "/b": ("/b/secret", "/b/known")}
    news = FileEvent(1, 1, CONFLICT, 0, tuple(map(EventEntry, ("/a", "/b", "/c"))), inside=inside)
    told = news.encode_filtered(lambda _: True, lambda path: "secret" not in path, "1", "")
    assert [entry["path"] for entry in json.loads(told)["payload"]["entries"]] == ["/b", "/c"]
