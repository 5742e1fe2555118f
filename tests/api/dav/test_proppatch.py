"""Properties that WebDAV clients set."""

import asyncio
from unittest.mock import patch

import pytest

from aeorsync.core.versions import Kind
from aeorsync.node.api.dav import changes, dead_properties
from tests.api.api_requests import put
from tests.api.conflict_requests import conflict_paths
from tests.support.api.dav import (
    COLOR,
    DAV,
    Dav,
    create_as_other_node,
    properties_by_path,
    proppatch_body,
    read_color,
)
from tests.support.api.nodes import NodeClient

DATE = "Tue, 14 Nov 2023 22:13:20 GMT"


def test_dead_properties_follow_a_file_through_put_copy_and_move(dav: Dav) -> None:
    dav("MKCOL", "/d")
    dav("PUT", "/d/a", b"1")
    assert dav("PROPPATCH", "/d/a", proppatch_body("<x:color>red</x:color>")).status_code == 207
    dav("PUT", "/d/a", b"2")
    assert read_color(dav, "/d/a") == "red"
    assert COLOR in properties_by_path(dav("PROPFIND", "/d/", depth=1))["/dav/d/a"]
    dav("COPY", "/d", destination="/copy")
    dav("MOVE", "/d", destination="/e")
    assert (read_color(dav, "/copy/a"), read_color(dav, "/e/a")) == ("red", "red")
    dav("DELETE", "/e/a")
    dav("PUT", "/e/a", b"another")
    assert read_color(dav, "/e/a") is None


@pytest.mark.parametrize("deletes_first", [False, True])
def test_properties_of_a_temporary_file_survive_a_save_by_rename(
    call: NodeClient, dav: Dav, *, deletes_first: bool
) -> None:
    dav("PUT", "/doc", b"1")
    dav("PROPPATCH", "/doc", proppatch_body("<x:color>red</x:color>"))
    call.here.node.wall.now += 1
    dav("PUT", "/doc.tmp", b"2")
    dav("PROPPATCH", "/doc.tmp", proppatch_body("<x:color>blue</x:color>"))
    if deletes_first:
        dav("DELETE", "/doc")
    dav("MOVE", "/doc.tmp", destination="/doc")
    assert read_color(dav, "/doc") == "blue"


def test_recreated_file_has_no_old_properties(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    dav("PROPPATCH", "/a", proppatch_body("<x:color>red</x:color>"))
    call("DELETE", "/files/a")
    call.here.node.wall.now += 1
    put(call, "/a", b"2")
    assert read_color(dav, "/a") is None


def test_concurrently_set_properties_are_all_kept(call: NodeClient, dav: Dav) -> None:
    async def note_all() -> None:
        bodies = (proppatch_body(f"<x:n{number}/>") for number in range(20))
        await asyncio.gather(*(ask("PROPPATCH", "/dav/a", content=body) for body in bodies))

    ask = call.client.request
    dav("PUT", "/a", b"1")
    call.run(note_all())
    assert (
        sum(
            "urn:x" in name
            for name in properties_by_path(dav("PROPFIND", "/a", depth=0))["/dav/a"]
        )
        == 20
    )


def test_move_keeps_properties_during_a_concurrent_proppatch_elsewhere(
    call: NodeClient, dav: Dav
) -> None:
    async def later(*values: object) -> None:
        await call.client.request("PROPPATCH", "/dav/b", content=proppatch_body("<x:color/>"))
        await keep_before(*values)

    keep_before = changes.snapshot_before_delete
    dav("PUT", "/a", b"1")
    dav("PUT", "/b", b"1")
    dav("PROPPATCH", "/a", proppatch_body("<x:color>red</x:color>"))
    with patch.object(changes, "snapshot_before_delete", later):
        dav("MOVE", "/a", destination="/c")
    assert read_color(dav, "/c") == "red"


def test_all_properties_are_set_or_none(dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    reply = dav("PROPPATCH", "/a", proppatch_body("<x:color>red</x:color><getetag>x</getetag>"))
    assert set(properties_by_path(reply, "403")["/dav/a"]) == {f"{DAV}getetag"}
    assert set(properties_by_path(reply, "424")["/dav/a"]) == {COLOR}
    assert read_color(dav, "/a") is None
    dav("PROPPATCH", "/a", proppatch_body("<x:color>red</x:color>", remove="<x:color/>"))
    assert read_color(dav, "/a") is None


@pytest.mark.parametrize(
    "element",
    [
        f"<w:Win32LastModifiedTime>{DATE}</w:Win32LastModifiedTime><w:Win32FileAttributes/>",
        f"<getlastmodified>{DATE}</getlastmodified>",
        "<lastmodified>1700000000</lastmodified>",
    ],
)
def test_mtime_can_be_set_through_each_date_property(
    call: NodeClient, dav: Dav, element: str
) -> None:
    dav("MKCOL", "/d")
    dav("PUT", "/d/a", b"1")
    for path in ("/d/a", "/d/"):
        assert "403" not in dav("PROPPATCH", path, proppatch_body(element)).text
    found = properties_by_path(dav("PROPFIND", "/d/", depth=1))
    dates = {one[f"{DAV}getlastmodified"].text for one in found.values()}
    assert dates == {DATE}
    assert call.json("GET", "/sync/conflicts")["items"] == []


def test_missing_file_and_invalid_date_are_rejected(dav: Dav) -> None:
    assert dav("PROPPATCH", "/a", proppatch_body("<x:color>red</x:color>")).status_code == 404
    dav("PUT", "/a", b"1")
    reply = dav("PROPPATCH", "/a", proppatch_body("<lastmodified>yesterday</lastmodified>"))
    assert set(properties_by_path(reply, "409")["/dav/a"]) == {f"{DAV}lastmodified"}


def test_total_size_of_dead_properties_is_limited(
    dav: Dav, monkeypatch: pytest.MonkeyPatch
) -> None:
    dav("PUT", "/a", b"1")
    dav("PUT", "/b", b"1")
    monkeypatch.setattr(dead_properties, "MAX_TOTAL_BYTES", 300)
    assert (
        dav("PROPPATCH", "/a", proppatch_body(f"<x:color>{'r' * 40}</x:color>")).status_code == 207
    )
    assert dav("PROPPATCH", "/b", proppatch_body("<x:color>red</x:color>")).status_code == 507
    assert read_color(dav, "/b") is None
    assert dav("COPY", "/a", destination="/c").status_code == 201
    assert read_color(dav, "/c") is None


def test_a_folder_is_made_with_its_properties(dav: Dav) -> None:
    body = """<mkcol xmlns="DAV:"><set><prop><resourcetype><collection/></resourcetype>
        <color xmlns="urn:x">red</color></prop></set></mkcol>"""
    assert dav("MKCOL", "/d", body).status_code == 201
    assert read_color(dav, "/d/") == "red"


def test_mkcol_says_that_the_folder_exists_when_its_properties_do_not_fit(dav: Dav) -> None:
    body = f'<mkcol xmlns="DAV:"><set><prop><a>{"x" * 70_000}</a></prop></set></mkcol>'
    reply = dav("MKCOL", "/d", body)
    assert (reply.status_code, "/d was created" in reply.text) == (507, True)
    assert read_color(dav, "/d/") is None


def test_a_new_date_of_a_folder_resolves_no_conflict(call: NodeClient, dav: Dav) -> None:
    put(call, "/x", b"Ada's")
    create_as_other_node(call, "/x", Kind.DIRECTORY)
    assert conflict_paths(call) == ["/x"]
    assert (
        dav("PROPPATCH", "/x/", proppatch_body("<lastmodified>1</lastmodified>")).status_code
        == 207
    )
    assert conflict_paths(call) == ["/x"]


def test_the_first_second_of_1970_is_a_date(dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    dav("PROPPATCH", "/a", proppatch_body("<lastmodified>0</lastmodified>"))
    assert dav("HEAD", "/a").headers["last-modified"] == "Thu, 01 Jan 1970 00:00:00 GMT"
