"""The request sequences that common programs send when a user works with files.

The programs were not available for testing. Their requests are taken from their source code, their
logs and the problems that other servers had with them.
"""

from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest

from tests.api.api_requests import listed_paths, put
from tests.api.conflict_requests import conflict_paths
from tests.support.api.dav import DAV, LOCK_BODY, Dav, properties_by_path
from tests.support.api.nodes import NodeClient

EXPLORER = "Microsoft-WebDAV-MiniRedir/10.0.19045"
FINDER = "WebDAVFS/3.0.0 (03008000) Darwin/23.1.0 (x86_64)"
OFFICE = "Microsoft Office Word 2014"
WIN32_TIMES_PROPPATCH = """<?xml version="1.0" encoding="utf-8" ?><D:propertyupdate xmlns:D="DAV:"
    xmlns:Z="urn:schemas-microsoft-com:"><D:set><D:prop>
    <Z:Win32CreationTime>Tue, 14 Nov 2023 22:13:20 GMT</Z:Win32CreationTime>
    <Z:Win32LastAccessTime>Tue, 14 Nov 2023 22:13:20 GMT</Z:Win32LastAccessTime>
    <Z:Win32LastModifiedTime>Tue, 14 Nov 2023 22:13:20 GMT</Z:Win32LastModifiedTime>
    <Z:Win32FileAttributes>00000020</Z:Win32FileAttributes></D:prop></D:set></D:propertyupdate>"""


class Program:
    """A client program that sends requests and checks the expected status."""

    def __init__(self, dav: Dav, agent: str) -> None:
        self._dav = dav
        self._agent = agent

    def __call__(
        self, status: int, method: str, path: str, body: str | bytes = b"", **fields: Any
    ) -> httpx.Response:
        reply = self._dav(method, path, body, agent=self._agent, **fields)
        assert reply.status_code == status, f"{method} {path}: {reply.text}"
        return reply


def copy_like_explorer(explorer: Program, path: str, text: bytes) -> None:
    """Copy a file onto a network drive."""
    explorer(404, "PROPFIND", path, depth=0)
    explorer(201, "PUT", path, b"")
    token = explorer(200, "LOCK", path, LOCK_BODY, timeout="Second-3600").headers["lock-token"]
    assert "200 OK" in explorer(207, "PROPPATCH", path, WIN32_TIMES_PROPPATCH, holds=token).text
    explorer(200, "HEAD", path)
    explorer(204, "PUT", path, text, holds=token)
    explorer(207, "PROPPATCH", path, WIN32_TIMES_PROPPATCH, holds=token)
    explorer(204, "UNLOCK", path, lock_token=token)


def test_explorer_copies_makes_renames_and_deletes(call: NodeClient, dav: Dav) -> None:
    explorer = Program(dav, EXPLORER)
    explorer(207, "PROPFIND", "/", depth=0)
    explorer(201, "MKCOL", "/New folder")
    explorer(207, "PROPPATCH", "/New folder", WIN32_TIMES_PROPPATCH)
    explorer(201, "MOVE", "/New%20folder", destination="/Photos", overwrite="F")
    copy_like_explorer(explorer, "/Photos/a.jpg", b"a")
    reply = explorer(200, "GET", "/Photos/a.jpg")
    assert reply.headers["last-modified"] == "Tue, 14 Nov 2023 22:13:20 GMT"
    assert (reply.content, conflict_paths(call)) == (b"a", [])
    explorer(412, "MOVE", "/Photos/a.jpg", destination="/Photos", overwrite="F")
    explorer(204, "DELETE", "/Photos")
    assert listed_paths(call) == []


@pytest.mark.parametrize("has_colleague", [False, True])
def test_word_saves_a_document_on_a_drive(
    call: NodeClient, dav: Dav, *, has_colleague: bool
) -> None:
    word = Program(dav, EXPLORER)
    copy_like_explorer(word, "/doc.docx", b"first")
    word(200, "GET", "/doc.docx")
    copy_like_explorer(word, "/~$doc.docx", b"Ada")
    if has_colleague:
        put(call, "/doc.docx", b"Bob's")
    copy_like_explorer(word, "/1A2B3C.tmp", b"second")
    word(201, "MOVE", "/doc.docx", destination="/4D5E6F.tmp", overwrite="F")
    word(201, "MOVE", "/1A2B3C.tmp", destination="/doc.docx", overwrite="F")
    word(204, "DELETE", "/4D5E6F.tmp")
    word(204, "DELETE", "/~$doc.docx")
    assert call.read("/doc.docx") == b"second"
    assert (listed_paths(call), conflict_paths(call)) == (
        ["/doc.docx"],
        ["/doc.docx"] * has_colleague,
    )


def test_office_opens_and_saves_a_url(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/doc.docx", b"first")
    office = Program(dav, OFFICE)
    options = office(200, "OPTIONS", "/")
    assert options.headers["ms-author-via"] == "DAV"
    assert "2" in options.headers["dav"]
    office(200, "HEAD", "/doc.docx")
    token = office(200, "LOCK", "/doc.docx", LOCK_BODY, timeout="Second-3600").headers[
        "lock-token"
    ]
    office(200, "GET", "/doc.docx")
    office(200, "LOCK", "/doc.docx", timeout="Second-3600", holds=token)
    office(204, "PUT", "/doc.docx", b"second", holds=token)
    office(204, "UNLOCK", "/doc.docx", lock_token=token)
    assert (call.read("/doc.docx"), conflict_paths(call)) == (b"second", [])


def test_finder_copies_and_saves(call: NodeClient, dav: Dav) -> None:
    finder = Program(dav, FINDER)
    quota = """<?xml version="1.0" encoding="utf-8"?><D:propfind xmlns:D="DAV:"><D:prop>
        <D:quota-available-bytes/><D:quota-used-bytes/><D:quota/><D:quotaused/></D:prop></D:propfind>"""
    reported = properties_by_path(finder(207, "PROPFIND", "/", quota, depth=0))["/dav/"]
    assert (len(reported), int(reported[f"{DAV}quota-available-bytes"].text or "") > 0) == (
        4,
        True,
    )
    for path, text in (("/._note.txt", b"tags"), ("/note.txt", b"text")):
        finder(404, "PROPFIND", path, depth=0)
        finder(201, "PUT", path, b"")
        token = finder(200, "LOCK", path, LOCK_BODY, timeout="Second-600").headers["lock-token"]
        shown = {"if": f"({token})"}
        finder(200, "GET", path)
        fields = {"user-agent": FINDER, "x-expected-entity-length": str(len(text)), **shown}
        assert (
            call.status("PUT", f"/dav{path}", content=_chunked_body(text), headers=fields) == 204
        )
        size = properties_by_path(finder(207, "PROPFIND", path, depth=0))[f"/dav{path}"]
        assert size[f"{DAV}getcontentlength"].text == str(len(text))
        finder(204, "UNLOCK", path, lock_token=token)
    finder(201, "MKCOL", "/untitled folder/")
    finder(201, "MOVE", "/untitled folder/", destination="/Letters")
    finder(201, "MOVE", "/note.txt", destination="/Letters/note.txt")
    assert (call.read("/Letters/note.txt"), conflict_paths(call)) == (b"text", [])


async def _chunked_body(text: bytes) -> AsyncIterator[bytes]:
    yield text[:1]
    yield text[1:]


def test_finder_rereads_a_file_replaced_by_one_with_an_older_mtime(
    call: NodeClient, dav: Dav
) -> None:
    finder = Program(dav, FINDER)
    put(call, "/a", b"new", mtime="1700000000000")
    date = finder(200, "GET", "/a").headers["last-modified"]
    finder(304, "GET", "/a", if_modified_since=date)
    put(call, "/a", b"older", mtime="1600000000000")
    assert finder(200, "GET", "/a", if_modified_since=date).content == b"older"


def test_libreoffice_looks_at_the_folder_before_it_saves(dav: Dav) -> None:
    office = Program(dav, "LibreOffice 7.4.7.2 denylistedbackend/7.88.1")
    office(201, "MKCOL", "/letters")
    office(201, "PUT", "/letters/a.odt", b"first")
    token = office(200, "LOCK", "/letters/a.odt", LOCK_BODY, timeout="Second-180").headers[
        "lock-token"
    ]
    for method in ("HEAD", "GET"):
        for path in ("/letters", "/letters/"):
            office(200, method, path)
    office(204, "PUT", "/letters/a.odt", b"second", holds=token)


def test_davfs2_creates_a_file_by_locking_and_writes_with_if_match(
    call: NodeClient, dav: Dav
) -> None:
    davfs = Program(dav, "davfs2/1.6.1 neon/0.32.5")
    token = davfs(201, "LOCK", "/a", LOCK_BODY).headers["lock-token"]
    tag = davfs(200, "HEAD", "/a").headers["etag"]
    reply = davfs(204, "PUT", "/a", b"1", if_match=tag, holds=token)
    runs = """<propertyupdate xmlns="DAV:"><set><prop>
        <executable xmlns="http://apache.org/dav/props/">T</executable></prop></set></propertyupdate>"""
    davfs(207, "PROPPATCH", "/a", runs, holds=token)
    assert call("HEAD", "/files/a").headers["x-aeorsync-mode"] == "755"
    davfs(204, "PUT", "/a", b"2", if_match=reply.headers["etag"], holds=token)
    davfs(204, "UNLOCK", "/a", lock_token=token)
    assert conflict_paths(call) == []
