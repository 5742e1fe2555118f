"""WebDAV lists the losing versions of a conflict as files, and they behave like files."""

from urllib.parse import quote

import pytest

from tests.api.api_requests import listed_paths, put
from tests.api.conflict_requests import conflict_paths
from tests.support.api.dav import LOCK_BODY, Dav, properties_by_path
from tests.support.api.nodes import NodeClient


def make_conflict(call: NodeClient, dav: Dav, path: str = "/safe.kdbx") -> str:
    """Have the client save over Ada's edit; return the path of the copy that shows hers."""
    dav("PUT", path, b"first")
    put(call, path, b"ada")
    dav("PUT", path, b"bob")
    [copy] = (
        one[4:] for one in properties_by_path(dav("PROPFIND", "/", depth=1)) if "(conflict" in one
    )
    return copy


@pytest.fixture
def copy(call: NodeClient, dav: Dav) -> str:
    return make_conflict(call, dav)


@pytest.mark.parametrize("name", ["/safe.kdbx", "/" + "long" * 62 + ".kdbx"])
def test_a_copy_is_listed_and_read_under_the_name_that_synced_folders_use(
    call: NodeClient, dav: Dav, name: str
) -> None:
    copy = make_conflict(call, dav, name)
    assert dav("GET", copy).content == b"ada"
    assert list(properties_by_path(dav("PROPFIND", copy))) == [f"/dav{copy}"]
    call.json("POST", f"/sync/conflicts{name}", json={"keep_both": ""})
    assert sorted(listed_paths(call)) == sorted([name, copy])
    assert len(properties_by_path(dav("PROPFIND", "/"))) == 3


def test_deleting_a_copy_resolves_the_conflict(call: NodeClient, dav: Dav, copy: str) -> None:
    assert dav("DELETE", copy, if_match='"other"').status_code == 412
    assert dav("DELETE", copy).status_code == 204
    assert (call.read("/safe.kdbx"), conflict_paths(call)) == (b"bob", [])
    assert dav("GET", copy).status_code == 404
    assert dav("DELETE", "/safe.kdbx").status_code == 204


def test_deleting_the_file_leaves_its_copy(call: NodeClient, dav: Dav, copy: str) -> None:
    assert dav("DELETE", "/safe.kdbx").status_code == 204
    assert (listed_paths(call), dav("GET", copy).content) == ([copy], b"ada")


@pytest.mark.usefixtures("copy")
def test_a_write_by_a_client_that_read_nothing_leaves_the_copy(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/safe.kdbx", b"eve", token=call.here.make_key()[0])
    conflict = call.json("GET", "/sync/conflicts/safe.kdbx")
    assert [call("GET", one["href"]).content for one in conflict["versions"]] == [b"eve", b"ada"]


@pytest.mark.parametrize(("to", "kept"), [("/safe.kdbx", b"ada"), ("/hers.kdbx", b"bob")])
def test_renaming_a_copy_resolves_the_conflict(
    call: NodeClient, dav: Dav, copy: str, to: str, kept: bytes
) -> None:
    assert dav("MOVE", copy, destination=to).is_success
    assert (call.read(to), call.read("/safe.kdbx"), conflict_paths(call)) == (b"ada", kept, [])
    assert set(listed_paths(call)) == {"/safe.kdbx", to}


def test_copying_a_copy_leaves_the_conflict(call: NodeClient, dav: Dav, copy: str) -> None:
    assert dav("COPY", copy, destination="/hers").status_code == 201
    assert (call.read("/hers"), conflict_paths(call)) == (b"ada", ["/safe.kdbx"])
    assert dav("COPY", "/hers", destination=quote(copy), overwrite="F").status_code == 412


def test_editing_a_copy_makes_it_a_file(call: NodeClient, dav: Dav, copy: str) -> None:
    reply = dav("LOCK", copy, LOCK_BODY)
    assert (reply.status_code, dav("GET", copy).content) == (200, b"ada")
    assert dav("PUT", copy, b"ada 2", holds=reply.headers["lock-token"]).status_code == 204
    assert (call.read(copy), call.read("/safe.kdbx"), conflict_paths(call)) == (
        b"ada 2",
        b"bob",
        [],
    )


@pytest.mark.parametrize("flags", ["--------", "----l---", "-r-dl---"])
def test_a_copy_gives_no_right_that_its_file_does_not(
    call: NodeClient, dav: Dav, copy: str, flags: str
) -> None:
    key = call.here.key(("/safe.kdbx", flags), ("/**", "crudl---"))
    may_read = "r" in flags
    assert (f"/dav{copy}" in properties_by_path(dav("PROPFIND", "/", token=key))) == ("l" in flags)
    assert dav("GET", copy, token=key).is_success == may_read
    assert dav("COPY", copy, destination="/out", token=key).is_success == may_read
    assert dav("MOVE", copy, destination="/moved", token=key).is_client_error
    assert dav("DELETE", copy, token=key).is_client_error
    assert conflict_paths(call) == ["/safe.kdbx"]
