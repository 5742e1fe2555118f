"""Every entry point accepts and rejects the same paths, checked against one list of names."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import msgspec
import pytest

from aeorsync.core.globs import Globs
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.core.paths import parse, to_key
from aeorsync.core.versions import Entry, encode_entry
from aeorsync.device.folder.disk import names as local_names
from aeorsync.errors import AeorError, BadRequestError, NotFoundError
from aeorsync.node.adapters.aeordb import cycle as aeordb_cycle
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.transfer.archive import ArchiveEncoder, Header
from aeorsync.node.storage.transfer.importing import import_archive
from aeorsync.wire.sync import KeyedEntry
from tests.support.api.nodes import NodeClient
from tests.support.cluster.cycles import cycle
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import files, memory_repository
from tools.fuzz.bad_names import KEPT, NAMES, Name, Verdict
from tools.fuzz.parser_table import version

BODY: Final = b"data"
HEX: Final = chunk_id(BODY).hex()


def verdict_of(status: int) -> str:
    """Translate an HTTP status into a verdict on a path, which need not exist."""
    return {400: "refused", 413: "refused", 404: "hidden"}.get(
        status, "kept" if status < 300 else f"{status}"
    )


def expected(name: Name, *, is_person: bool = True) -> str:
    if name.verdict is Verdict.TIDIED:
        return "kept" if is_person else "refused"
    return str(name.verdict.value)


def wrong(told: list[tuple[str, Name, str, str]]) -> list[str]:
    """Describe each result that differs from the expected verdict."""
    return [
        f"{way}: {name.text[:60]!r} is {found}, not {wanted}"
        for way, name, found, wanted in told
        if found != wanted
    ]


LINK: Final = b'{"target": "/no"}'
URLS: Final = {
    "/files/": (("PUT", BODY), ("GET", b""), ("HEAD", b""), ("PATCH", b'{"to": "/target"}')),
    "/links/": (("PUT", LINK), ("GET", b""), ("DELETE", b"")),
}
# The last item says whether the route accepts a folder, which a trailing slash denotes.
BODIES: Final[tuple[tuple[str, str, Callable[[str], Any], bool], ...]] = (
    ("POST", "/files/mkdir", lambda path: {"path": path}, True),
    ("POST", "/blobs/commit", lambda path: {"files": [{"path": path, "chunks": [HEX]}]}, False),
    ("POST", "/blobs/commit", lambda path: {"links": [{"path": path, "target": "/no"}]}, False),
    ("POST", "/blobs/commit", lambda path: {"folders": [{"path": path}]}, True),
    ("POST", "/blobs/commit", lambda path: {"deletes": [{"path": path}]}, True),
    ("PATCH", "/files/source", lambda path: {"to": path}, False),
)


@pytest.mark.parametrize("prefix", URLS)
def test_names_in_urls_are_accepted_or_rejected_as_specified(
    call: NodeClient, prefix: str
) -> None:
    told = []
    for name in NAMES:
        if name.verdict is Verdict.TIDIED:
            continue  # a trailing slash denotes a folder
        for method, body in URLS[prefix]:
            status = call.raw(method, prefix.encode() + name.escaped, body).status_code
            told.append((f"{method} {prefix}", name, verdict_of(status), expected(name)))
        if name.verdict is Verdict.KEPT and prefix == "/files/":
            call.raw("DELETE", b"/files/target")
    assert wrong(told) == []


def test_accepted_names_round_trip_byte_for_byte(call: NodeClient) -> None:
    for name in KEPT:
        call.raw("PUT", b"/files/" + name.escaped, name.raw)
    for name in KEPT:
        assert call.raw("GET", b"/files/" + name.escaped).content == name.raw, name.text
    shown = {item["name"] for item in call("GET", "/files?limit=1000").json()["items"]}
    # Names with this prefix are internal to AeorDB nodes and are never listed.
    listed = [name.text for name in KEPT if not name.text.startswith(".aeordb-")]
    assert shown == {text.partition("/")[0] for text in listed}
    everything = {
        item["path"] for item in call("GET", "/files?depth=-1&limit=1000").json()["items"]
    }
    assert everything == {"/" + text for text in listed}


@pytest.mark.parametrize("way", BODIES, ids=range(len(BODIES)))
def test_names_in_request_bodies_are_accepted_or_rejected_as_specified(
    call: NodeClient, way: tuple[str, str, Callable[[str], Any], bool]
) -> None:
    method, url, shape, takes_slash = way
    call.raw("PUT", f"/blobs/chunks/{HEX}".encode(), BODY)
    told = []
    for name in NAMES:
        if not name.is_text or (name.verdict is Verdict.TIDIED and not takes_slash):
            continue
        if method == "PATCH":
            call.raw("PUT", b"/files/source", BODY)
        status = call(method, url, json=shape("/" + name.text)).status_code
        told.append((f"{method} {url}", name, verdict_of(status), expected(name)))
        if status < 300:
            call.raw("DELETE", b"/files/" + name.escaped.strip(b"/").split(b"/")[0])
    assert wrong(told) == []


def test_names_in_query_strings_are_accepted_or_rejected_as_specified(call: NodeClient) -> None:
    told = []
    for name in NAMES:
        if not name.is_text or len(name.escaped) > 20_000:
            continue
        url = "/files/deleted?path=" + quote("/" + name.text, safe="")
        told.append((url, name, verdict_of(call("GET", url).status_code), expected(name)))
    assert wrong(told) == []


def item_of(name: Name) -> KeyedEntry:
    content = msgspec.structs.replace(
        version().content,
        hash=content_hash(BODY),
        size=len(BODY),
        refs=chunk_id(BODY) + len(BODY).to_bytes(8),
    )
    return name.as_key, encode_entry(Entry((version(content=content, stamp=1 << 40),)))


def peer_names() -> list[Name]:
    """Return the names that a tree could contain. In a tree key, NUL is the separator."""
    return [
        name
        for name in NAMES
        if name.text.partition("/")[0] != ".aeordb-system" and "\0" not in name.text
    ]


def test_names_from_a_peer_are_accepted_or_rejected_as_specified() -> None:
    ours, theirs = memory_repository(1), memory_repository(2)
    theirs.store_bytes(BODY)
    wanted = {"/" + name.text for name in peer_names() if name.verdict is Verdict.KEPT}
    peer = FakePeer(theirs, items=lambda _: [item_of(name) for name in peer_names()])
    report = cycle(ours, peer)
    assert files(ours).keys() == wanted
    assert set(files(ours).values()) == {BODY}
    assert report.problem_count == len(peer_names()) - len(wanted)


def test_names_in_an_archive_are_imported_or_rejected_as_specified(tmp_path: Path) -> None:
    told = []
    for number, name in enumerate(peer_names()):
        made = ArchiveEncoder()
        parts = [made.header(Header(1, 1, 7, bytes(32), "current"))]
        parts.append(made.chunk(StoredChunk(chunk_id(BODY), 0, len(BODY), BODY)))
        parts += [made.entries([item_of(name)]), made.end()]
        file = tmp_path / f"{number}"
        file.write_bytes(b"".join(parts))
        repository = memory_repository()
        try:
            import_archive(repository, file)
            found = "kept" if files(repository) == {"/" + name.text: BODY} else "lost"
        except BadRequestError:
            found = "refused"
        repository.close()
        wanted = expected(name, is_person=False).replace("hidden", "refused")
        told.append(("import", name, found, wanted))
        file.unlink()
    assert wrong(told) == []


def test_names_from_an_aeordb_node_are_accepted_or_rejected_as_specified() -> None:
    told = []
    for name in NAMES:
        if not name.is_text:
            continue
        try:
            aeordb_cycle._parse_path("/" + name.text)
            found = "kept"
        except NotFoundError:
            found = "hidden"
        except AeorError:
            found = "refused"
        told.append(("AeorDB", name, found, expected(name, is_person=False)))
    assert wrong(told) == []


def test_folder_client_accepts_the_same_names_as_the_server() -> None:
    told = []
    for name in NAMES:
        if name.text.endswith("/"):
            continue  # no file system has such names, and no server reports them
        flaw = local_names.path_error(name.text)
        found = "kept" if flaw is None else "refused"
        told.append(("folder", name, found, expected(name).replace("hidden", "refused")))
    assert wrong(told) == []


def test_escaped_name_as_a_glob_matches_only_that_name() -> None:
    for name in KEPT:
        escaped = "".join(f"\\{char}" if char in "*?[]{}!\\,^-" else char for char in name.text)
        if len(escaped.encode()) > 1000:
            continue
        found = Globs.parse(["/" + escaped])
        assert [one.text for one in KEPT if found.matches("/" + one.text)] == [name.text]


def test_accepted_names_convert_to_tree_keys_without_loss() -> None:
    for name in KEPT:
        assert to_key(parse("/" + name.text)) == name.as_key
