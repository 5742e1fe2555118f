"""A WebDAV caller uses only its own share of memory, threads and disk."""

import asyncio
import json
import time
import tracemalloc
from asyncio import Runner
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec
import pytest

from aeorsync.core.paths import TreePath
from aeorsync.node.api.dav import dead_properties, propfind
from aeorsync.node.api.state import caller_limits
from aeorsync.wire.limits import KIB, MIB
from tests.api.api_requests import put, put_files
from tests.support.api.dav import (
    COLOR,
    COLOR_PROPFIND,
    DAV,
    LOCK_BODY,
    Dav,
    properties_by_path,
    proppatch_body,
    read_color,
)
from tests.support.api.nodes import EACH_STORE, NodeClient, run_node_with_client

WRITER_RULE = ("**", "crudl---")
SET_COLOR_RED = proppatch_body("<x:color>red</x:color>")
SET_LARGE_COLOR = proppatch_body(f"<x:color>{'r' * 1000}</x:color>")


def allprop_including(names: str) -> str:
    return f'<propfind xmlns="DAV:"><allprop/><include>{names}</include></propfind>'


# Parsing


def test_a_doctype_is_refused_before_its_default_attributes_are_applied(dav: Dav) -> None:
    attributes = " ".join(f'a{number} CDATA ""' for number in range(4000))
    body = f"<!DOCTYPE a [<!ATTLIST b {attributes}>]><a>{'<b/>' * 15000}</a>"
    began = time.process_time()
    assert dav("PROPFIND", "/", body).status_code == 400
    assert time.process_time() - began < 1


def test_prop_elements_inside_a_value_are_no_further_properties(dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    reply = dav("PROPPATCH", "/a", proppatch_body("<x:color><prop><x:inner/></prop></x:color>"))
    assert set(properties_by_path(reply)["/dav/a"]) == {COLOR}


def test_a_proppatch_changes_at_most_1000_properties(dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    assert dav("PROPPATCH", "/a", proppatch_body("<x:a/>" * 1000)).status_code == 207
    assert dav("PROPPATCH", "/a", proppatch_body("<x:a/>" * 1001)).status_code == 400


def test_a_property_in_the_xml_namespace_keeps_responses_well_formed(dav: Dav) -> None:
    note = "{http://www.w3.org/XML/1998/namespace}note"
    dav("PUT", "/a", b"1")
    assert (
        note
        in properties_by_path(dav("PROPFIND", "/a", allprop_including("<xml:note/>")), "404")[
            "/dav/a"
        ]
    )
    assert (
        note
        in properties_by_path(
            dav("PROPPATCH", "/a", proppatch_body("<xml:note>a&#13;</xml:note>"))
        )["/dav/a"]
    )
    assert properties_by_path(dav("PROPFIND", "/a"))["/dav/a"][note].text == "a\r"
    names = '<propfind xmlns="DAV:"><propname/></propfind>'
    assert note in properties_by_path(dav("PROPFIND", "/a", names))["/dav/a"]


# Memory


def test_a_property_that_is_named_many_times_is_printed_once(dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    dav("PROPPATCH", "/a", proppatch_body("<note>value</note>"))
    assert dav("PROPFIND", "/a", allprop_including("<note/>" * 500)).text.count("value") == 1


def test_a_listing_under_many_locks_is_sent_in_small_pages(call: NodeClient, dav: Dav) -> None:
    put_files(call, *(f"/d/{number}" for number in range(40)))
    for _ in range(30):
        dav("LOCK", "/d", LOCK_BODY.replace("exclusive", "shared").replace("Ada", "x" * 16000))
    body = '<propfind xmlns="DAV:"><prop><lockdiscovery/></prop></propfind>'
    tracemalloc.start()
    try:
        reply = dav("PROPFIND", "/d", body)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert len(properties_by_path(reply)) == 41
    assert len(reply.content) < 41 * 100 * KIB
    assert peak < 16 * MIB  # the test client holds the whole response


def test_a_parsed_body_counts_as_memory_of_its_caller(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    call.here.node.limits.budget = caller_limits.MemoryBudget(4 * MIB)
    assert dav("PROPPATCH", "/a", proppatch_body(f"<x:a>{'<b/>' * 5000}</x:a>")).status_code == 429
    assert dav("PROPPATCH", "/a", SET_COLOR_RED).status_code == 207


# Threads

LONG_IF_HEADER = {"if": "(Not <DAV:no-lock>)" * 100}


@pytest.mark.parametrize(
    ("method", "path", "body", "fields"),
    [
        ("PROPFIND", "/", "", {"depth": "infinity"}),
        ("PROPFIND", "/d/a", allprop_including("<a/>" * 1100), {}),
        ("PROPFIND", "/d" * 100, "", {}),
        ("PUT", "/d/a", "new", LONG_IF_HEADER),
        ("DELETE", "/d/a", "", LONG_IF_HEADER),
        ("COPY", "/d/a", "", {"destination": "/e", **LONG_IF_HEADER}),
        ("MKCOL", "/e", "", LONG_IF_HEADER),
        ("PROPPATCH", "/d/a", SET_COLOR_RED, LONG_IF_HEADER),
        ("LOCK", "/d/a", LOCK_BODY, LONG_IF_HEADER),
        ("UNLOCK", "/d" * 100, "", {"lock_token": "<urn:x>"}),
    ],
    ids=lambda value: str(value)[:12],
)
def test_only_a_long_request_is_subject_to_the_concurrency_limit(
    call: NodeClient, dav: Dav, method: str, path: str, body: str, fields: dict[str, str]
) -> None:
    put_files(call, "/d/a", "/d/b", "/d/c", "/d/d")
    with patch.object(propfind, "_PAGE_ROWS", 3):
        with patch.object(caller_limits, "MAX_WALKS_PER_CALLER", 0):
            assert dav(method, path, body, **fields).status_code == 429
            assert dav("PROPFIND", "/", depth=1).status_code == 207
            assert dav("PUT", "/d/b", b"2", holds="Not <DAV:no-lock>").status_code == 204
        assert dav(method, path, body, **fields).status_code != 429


def test_parallel_listings_of_one_caller_read_two_pages_at_a_time(call: NodeClient) -> None:
    put_files(call, *(f"/d/{number}" for number in range(12)))
    next_page = propfind._PropfindListing.next_page
    running: list[object] = []
    counts: list[int] = []

    def counted(listing: Any) -> bytes:
        running.append(listing)
        counts.append(len(running))
        try:
            return next_page(listing)
        finally:
            running.remove(listing)

    async def list_all() -> list[int]:
        requests = (call.client.request("PROPFIND", "/dav/d") for _ in range(40))
        return [len(properties_by_path(reply)) for reply in await asyncio.gather(*requests)]

    with (
        patch.object(propfind, "_PAGE_ROWS", 2),
        patch.object(propfind._PropfindListing, "next_page", counted),
    ):
        assert call.run(list_all()) == [13] * 40
    assert max(counts) <= caller_limits.MAX_CONCURRENT_WALKS


# Stored properties and locks


def test_a_request_reads_only_the_properties_and_locks_of_its_paths(
    call: NodeClient, dav: Dav
) -> None:
    put_files(call, "/a", *(f"/d/{number}" for number in range(20)))
    for number in range(20):
        dav("PROPPATCH", f"/d/{number}", SET_COLOR_RED)
        dav("LOCK", f"/d/{number}", LOCK_BODY)
    spaces: list[str] = []

    def spy(read: Callable[..., object]) -> Callable[..., object]:
        return lambda space, *rest: (spaces.append(space), read(space, *rest))[1]

    store = call.repository.store
    with patch.object(store, "list_records", spy(store.list_records)):
        assert dav("PROPPATCH", "/a", SET_COLOR_RED).status_code == 207
        assert dav("MOVE", "/a", destination="/b").status_code == 201
        assert read_color(dav, "/b") == "red"
        assert dav("LOCK", "/b", LOCK_BODY).status_code == 200
    assert not {"webdav properties", "webdav locks"} & set(spaces)


@EACH_STORE
def test_the_property_quota_is_per_caller_and_survives_a_restart(
    loop: Runner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dead_properties, "MAX_BYTES_PER_CALLER", 2000)
    with run_node_with_client(loop, tmp_path) as call:
        put_files(call, "/a", "/b")
        key = call.here.key(WRITER_RULE)
        assert call.status("PROPPATCH", "/dav/a", content=SET_LARGE_COLOR, token=key) == 207
        assert call.status("MOVE", "/dav/a", headers={"destination": "/dav/moved"}) == 201
    with run_node_with_client(loop, tmp_path) as call:
        assert call.status("PROPPATCH", "/dav/b", content=SET_LARGE_COLOR, token=key) == 507
        assert call.status("PROPPATCH", "/dav/b", content=SET_LARGE_COLOR) == 207
        # A smaller value is accepted even from a caller whose quota is used up.
        assert call.status("PROPPATCH", "/dav/b", content=SET_COLOR_RED, token=key) == 207


def test_properties_of_files_deleted_by_other_routes_free_their_quota(
    call: NodeClient, dav: Dav, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dead_properties, "MAX_BYTES_PER_CALLER", 2000)
    monkeypatch.setattr(dead_properties, "_RECORDS_CHECKED_PER_WRITE", 1)
    put_files(call, "/a", "/b", "/y", "/z")
    key = call.here.key(WRITER_RULE)
    for path in ("/a", "/b"):
        dav("PROPPATCH", path, SET_COLOR_RED)
    assert dav("PROPPATCH", "/z", SET_LARGE_COLOR, token=key).status_code == 207
    call("DELETE", "/files/z")
    assert dav("PROPPATCH", "/y", SET_LARGE_COLOR, token=key).status_code == 207
    assert len(call.repository.list_records("webdav properties")) == 3
    assert len(call.repository.list_records("webdav property payers")) == 1


def test_a_refused_move_leaves_no_copies_of_properties(call: NodeClient, dav: Dav) -> None:
    put_files(call, "/d/a", "/d.txt", "/e/b")
    for path in ("/d/a", "/d.txt"):
        dav("PROPPATCH", path, SET_COLOR_RED)
    before = call.repository.list_records("webdav properties")
    assert dav("MOVE", "/d", destination="/e", overwrite="F").status_code == 412
    assert call.repository.list_records("webdav properties") == before


@EACH_STORE
def test_properties_and_locks_in_the_released_format_are_read(
    loop: Runner, tmp_path: Path
) -> None:
    with run_node_with_client(loop, tmp_path) as call:
        put(call, "/d/a", b"1")
        with call.repository.view() as view:
            visible = view.visible_at(TreePath("/d/a"))
        assert visible is not None
        record = json.dumps({COLOR: '<ns0:color xmlns:ns0="urn:x">red</ns0:color>'}).encode()
        call.repository.set_record("webdav properties", f"{visible.winner.created:x}/d/a", record)
        lock = {"token": "urn:x", "path": "/d/a", "holder": bytes(16), "owner": ""}
        lock |= {"is_shared": False, "is_deep": False, "timeout_s": 60, "until_ms": 1 << 50}
        call.repository.set_record("webdav locks", "urn:x", msgspec.msgpack.encode(lock))
    with run_node_with_client(loop, tmp_path) as call:
        assert (
            properties_by_path(call("PROPFIND", "/dav/d/a", content=COLOR_PROPFIND))["/dav/d/a"][
                COLOR
            ].text
            == "red"
        )
        assert call.status("PUT", "/dav/d/a", content=b"2") == 423


def test_a_key_that_may_only_list_gets_no_property_values_and_no_lock_owner(
    call: NodeClient, dav: Dav
) -> None:
    dav("MKCOL", "/d")
    dav("PUT", "/d/a", b"1")
    for path in ("/d", "/d/a"):
        dav("PROPPATCH", path, SET_COLOR_RED)
    dav("LOCK", "/d/a", LOCK_BODY)
    key = call.here.key(("/own{,/**}", "crudl---"), ("**", "----l---"))
    dav("MKCOL", "/own")
    dav("COPY", "/d", destination="/own/d", token=key)
    for body in ("", COLOR_PROPFIND):
        reply = dav("PROPFIND", "/", body, token=key)
        assert f"{DAV}getetag" in properties_by_path(reply)["/dav/d/a"] or body
        assert (">red<" in reply.text, "Ada" in reply.text) == (False, False)
