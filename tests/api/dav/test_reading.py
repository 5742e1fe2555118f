"""Listing and reading, as WebDAV clients do."""

from datetime import UTC, datetime

import pytest

from aeorsync.node.api.app import API_ENDPOINTS, App
from aeorsync.node.api.dav import propfind
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.runtime.clock import SystemClock
from tests.api.api_requests import basic_auth_header, put, put_files, put_symlink
from tests.server.site import serving, statuses
from tests.support.api.dav import DAV, Dav, properties_by_path
from tests.support.api.nodes import NodeClient


def test_the_root_and_a_missing_slash_are_the_same_folder(call: NodeClient, dav: Dav) -> None:
    put_files(call, "/a.txt")
    for url in ("/dav", "/dav/"):
        reply = call("PROPFIND", url, headers={"depth": "1"})
        assert set(properties_by_path(reply)) == {"/dav/", "/dav/a.txt"}
    assert dav("GET", "/").status_code == 200


def test_listing_has_size_dates_etag_and_resource_type(call: NodeClient, dav: Dav) -> None:
    put(call, "/d/ä & b.txt", b"text", mtime="1700000000000")
    put_files(call, "/d/e/f")
    found = properties_by_path(dav("PROPFIND", "/d", depth=1))
    assert set(found) == {"/dav/d/", "/dav/d/ä & b.txt", "/dav/d/e/"}
    file = found["/dav/d/ä & b.txt"]
    assert file[f"{DAV}getcontentlength"].text == "4"
    assert file[f"{DAV}getlastmodified"].text == "Tue, 14 Nov 2023 22:13:20 GMT"
    created = datetime.fromtimestamp(call.here.node.wall.now_ms() / 1000, UTC)
    assert file[f"{DAV}creationdate"].text == f"{created:%Y-%m-%dT%H:%M:%SZ}"
    assert file[f"{DAV}getetag"].text == dav("GET", "/d/ä & b.txt").headers["etag"]
    assert list(file[f"{DAV}resourcetype"]) == []
    assert [one.tag for one in found["/dav/d/e/"][f"{DAV}resourcetype"]] == [f"{DAV}collection"]


def test_a_listing_has_every_name_once_as_deep_as_asked(
    call: NodeClient, dav: Dav, monkeypatch: pytest.MonkeyPatch
) -> None:
    put_files(call, "/a", "/d/b", "/d/e/c", "/d/e/f/g", "/d/h", "/x")
    deep = ["", "a", "d/", "d/b", "d/e/", "d/e/c", "d/e/f/", "d/e/f/g", "d/h", "x"]
    for at_once in (100, 1, 2, 3):
        monkeypatch.setattr(propfind, "_PAGE_ROWS", at_once)
        assert list(properties_by_path(dav("PROPFIND", "/"))) == [f"/dav/{one}" for one in deep], (
            at_once
        )
        top = list(properties_by_path(dav("PROPFIND", "/", depth=1)))
        assert top == ["/dav/", "/dav/a", "/dav/d/", "/dav/x"], at_once
    assert len(properties_by_path(dav("PROPFIND", "/", depth="infinity"))) == len(deep)
    assert set(properties_by_path(dav("PROPFIND", "/", depth=0))) == {"/dav/"}
    assert dav("PROPFIND", "/", depth=2).status_code == 400
    for method in ("PROPFIND", "GET", "HEAD"):
        assert dav(method, "/nothing").status_code == 404


def test_allprop_has_the_live_properties_of_rfc_4918_each_once(call: NodeClient, dav: Dav) -> None:
    put_files(call, "/a.txt")
    names = ["creationdate", "getcontentlength", "getcontenttype", "getetag", "getlastmodified"]
    names += ["lockdiscovery", "resourcetype", "supportedlock"]
    for inner in ("<allprop/>", "<propname/>", "<allprop/><include><getetag/></include>"):
        reply = dav("PROPFIND", "/a.txt", f'<propfind xmlns="DAV:">{inner}</propfind>')
        assert sorted(properties_by_path(reply)["/dav/a.txt"]) == [
            f"{DAV}{name}" for name in names
        ]
        assert reply.text.count("<D:getetag") == 1


def test_explorer_gets_short_rows_since_it_limits_the_size_of_a_listing(
    call: NodeClient, dav: Dav
) -> None:
    put_files(call, "/a.txt")
    agent = "Microsoft-WebDAV-MiniRedir/10.0.19045"
    assert len(properties_by_path(dav("PROPFIND", "/", depth=1))["/dav/a.txt"]) == 8
    assert len(properties_by_path(dav("PROPFIND", "/", depth=1, agent=agent))["/dav/a.txt"]) == 5
    assert (
        len(properties_by_path(dav("PROPFIND", "/a.txt", depth=0, agent=agent))["/dav/a.txt"]) == 8
    )


def test_named_properties_are_reported_as_found_or_missing(call: NodeClient, dav: Dav) -> None:
    put_files(call, "/a")
    body = """<propfind xmlns="DAV:"><prop><getcontentlength/><getcontentlanguage/>
        <supportedlock/><lockdiscovery/><x xmlns="urn:y"/></prop></propfind>"""
    reply = dav("PROPFIND", "/a", body, depth=0)
    found, lacking = (
        properties_by_path(reply)["/dav/a"],
        properties_by_path(reply, "404")["/dav/a"],
    )
    assert set(found) == {
        f"{DAV}{one}" for one in ("getcontentlength", "supportedlock", "lockdiscovery")
    }
    assert set(lacking) == {f"{DAV}getcontentlanguage", "{urn:y}x"}
    names = properties_by_path(
        dav("PROPFIND", "/a", '<propfind xmlns="DAV:"><propname/></propfind>', depth=0)
    )
    assert names["/dav/a"][f"{DAV}getcontentlength"].text is None


@pytest.mark.parametrize(
    "body",
    [
        "no xml",
        "<a>",
        "<other/>",
        '<propfind xmlns="DAV:"/>',
        '<!DOCTYPE a [<!ENTITY b "c">]><propfind xmlns="DAV:"><prop>&b;</prop></propfind>',
        '<!DOCTYPE propfind SYSTEM "http://node/x"><propfind xmlns="DAV:"><allprop/></propfind>',
        "<a>" * 200 + "</a>" * 200,
        '<?xml version="1.0" encoding="none-such"?><a/>',
        f'<propfind xmlns="DAV:" xmlns:x="{"x" * 1000}"><prop><x:a/></prop></propfind>',
        f'<propfind xmlns="DAV:"><prop><{"a" * 20_000}/></prop></propfind>',
    ],
)
def test_malformed_propfind_is_rejected(common: NodeClient, body: str) -> None:
    assert common.status("PROPFIND", "/dav/", content=body) == 400


def test_get_supports_ranges_and_conditional_requests(call: NodeClient, dav: Dav) -> None:
    put(call, "/a", b"0123456789", mtime="1700000000000")
    reply = dav("GET", "/a")
    date, tag = reply.headers["last-modified"], reply.headers["etag"]
    assert (reply.content, date) == (b"0123456789", "Tue, 14 Nov 2023 22:13:20 GMT")
    part = dav("GET", "/a", range="bytes=2-4")
    assert (part.status_code, part.content) == (206, b"234")
    assert dav("GET", "/a", if_none_match=tag).status_code == 304
    assert dav("GET", "/a", if_modified_since=date).status_code == 304
    assert dav("HEAD", "/a").headers["content-length"] == "10"


def test_symlinks_appear_as_their_targets(call: NodeClient, dav: Dav) -> None:
    put_files(call, "/real/a", "/b")
    for name, target in (("to_file", "b"), ("to_folder", "real"), ("lost", "nothing")):
        put_symlink(call, f"/{name}", target)
    found = properties_by_path(dav("PROPFIND", "/", depth=1))
    assert set(found) == {"/dav/", "/dav/b", "/dav/real/", "/dav/to_file", "/dav/to_folder/"}
    inside = properties_by_path(dav("PROPFIND", "/to_folder", depth=1))
    assert set(inside) == {"/dav/to_folder/", "/dav/to_folder/a"}
    assert dav("GET", "/to_folder/a").content == b"/real/a"
    assert dav("GET", "/to_file").content == b"/b"


def test_name_is_found_under_another_unicode_normalization(call: NodeClient, dav: Dav) -> None:
    put_files(call, "/caf\u00e9/th\u00e9")
    assert dav("GET", "/cafe\u0301/the\u0301").content == "/caf\u00e9/th\u00e9".encode()


def test_restricted_key_can_list_the_ancestors_of_its_folder(call: NodeClient, dav: Dav) -> None:
    put_files(call, "/assets/a", "/secret/b")
    key = call.here.key(("/assets/**", "-r--l---"))
    assert set(properties_by_path(dav("PROPFIND", "/", depth=1, token=key))) == {
        "/dav/",
        "/dav/assets/",
    }
    assert set(properties_by_path(dav("PROPFIND", "/", token=key))) == {
        "/dav/",
        "/dav/assets/",
        "/dav/assets/a",
    }
    body = '<propfind xmlns="DAV:"><prop><supportedlock/><quota/></prop></propfind>'
    found = properties_by_path(dav("PROPFIND", "/assets/", body, depth=0, token=key))
    assert found == {"/dav/assets/": {}}


def test_only_basic_authentication_is_offered(call: NodeClient, dav: Dav) -> None:
    for agent in ("davfs2/1.6", "Mozilla/5.0 (compatible; an app)"):
        reply = dav("PROPFIND", "/", agent=agent, token="")
        assert reply.status_code == 401
        assert reply.headers["www-authenticate"] == 'Basic realm="aeorsync"'
    key, _ = call.here.make_key()
    assert call.status("PROPFIND", "/dav/", headers=basic_auth_header(key)) == 207


def test_options_lists_methods_and_advertises_dav_to_windows_at_the_root(call: NodeClient) -> None:
    headers = call("OPTIONS", "/dav/").headers
    assert headers["dav"].startswith("1, 2, 3,")
    assert {"PROPFIND", "LOCK", "MOVE"} <= set(headers["allow"].split(", "))
    for agent in ("Microsoft-WebDAV-MiniRedir/10.0.19045", "DavClnt"):
        reply = call("OPTIONS", "/", token="", headers={"user-agent": agent})
        assert (reply.status_code, reply.headers["dav"][:7]) == (200, "1, 2, 3")
        assert reply.headers["ms-author-via"] == "DAV"
    reply = call("OPTIONS", "/", token="", headers={"user-agent": "gvfs/1.50"})
    assert reply.status_code == 200
    assert "dav" not in reply.headers


async def test_options_asterisk_is_answered_without_a_key() -> None:
    async with serving(App(StartupGate(SystemClock()), API_ENDPOINTS)) as site:
        reply = await site.exchange_raw(
            b"OPTIONS * HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
        )
    assert (statuses(reply), b"PROPFIND" in reply) == ([200], True)
