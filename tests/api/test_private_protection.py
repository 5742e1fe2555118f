"""The marker file and the store of a private folder are one object for all protections."""

import io
import zipfile

import pytest

from aeorsync.core.paths import parse
from aeorsync.core.private import layout
from tests.api.api_requests import put_symlink
from tests.support.api.limited_keys import key
from tests.support.api.nodes import NodeClient
from tests.support.api.private_folders import (
    DENY,
    READ,
    ROOT,
    SEALED,
    STORE,
    WRITE,
    create_private_folder,
    put,
    subtree_key_rules,
)
from tests.support.api.public_links import JSON, CreateLink, request_as_visitor, share

__all__ = ["share"]


# Key rules


@pytest.mark.parametrize(
    "denied", [subtree_key_rules(ROOT, DENY), subtree_key_rules("**/diary", DENY), [(ROOT, DENY)]]
)
def test_a_denial_hides_the_store(call: NodeClient, denied: list[tuple[str, str]]) -> None:
    create_private_folder(call)
    token = key(call, *denied, ("**", WRITE))
    names = [one["name"] for one in call.json("GET", "/files/home/", token=token)["items"]]
    assert names == ["plain.txt"]
    assert call.read(SEALED, token=token) is None
    assert call.status("DELETE", f"/files{STORE}?recursive=true", token=token) == 404
    for name in ("new", "new.private/a", "new.private/" * 20 + "a"):
        assert call.status("PUT", f"/files{STORE}/{name}", content=b"x", token=token) == 404
    call.json("DELETE", "/files/home?recursive=true", token=token)
    assert call.read(SEALED) == b"sealed too"


def test_a_read_only_rule_protects_the_store(call: NodeClient) -> None:
    create_private_folder(call)
    token = key(call, *subtree_key_rules(ROOT, READ), ("**", WRITE))
    assert call.read(SEALED, token=token) == b"sealed too"
    assert call.status("DELETE", f"/files{SEALED}", token=token) == 404


@pytest.mark.parametrize("granted", [subtree_key_rules(ROOT, WRITE), [(f"{ROOT}/**", WRITE)]])
def test_a_grant_opens_a_folder_made_private_later(
    call: NodeClient, granted: list[tuple[str, str]]
) -> None:
    token = key(call, *granted)
    assert call.read(SEALED, token=token) is None
    create_private_folder(call)
    assert call.read(ROOT, token=token) == layout.MARKER_CONTENT
    assert call.read(SEALED, token=token) == b"sealed too"
    assert call.status("GET", f"/files{STORE}/", token=token) == 200
    assert call.status("PUT", f"/files{STORE}/new", content=b"x", token=token) == 201
    assert call.read("/home/plain.txt", token=token) is None


def test_a_grant_does_not_open_an_ordinary_directory_with_the_suffix(call: NodeClient) -> None:
    put(call, "/notes/a", b"a")
    put(call, "/notes.private/a", b"secret")
    token = key(call, *subtree_key_rules("/notes", WRITE))
    assert call.read("/notes.private/a", token=token) is None
    assert call.status("PUT", f"/files/notes.private/{layout.KDF_FILE}", token=token) == 404


def test_rules_that_name_the_store_keep_their_meaning(call: NodeClient) -> None:
    create_private_folder(call)
    invited = key(call, (ROOT, READ), *subtree_key_rules(STORE, WRITE))
    assert call.status("PUT", f"/files{STORE}/new", content=b"x", token=invited) == 201
    part = key(call, (ROOT, READ), *subtree_key_rules(f"{STORE}/BBB", READ))
    assert call.read(SEALED, token=part) == b"sealed too"
    assert call.read(f"{STORE}/pepperAAA", token=part) is None
    without = key(call, *subtree_key_rules(ROOT, READ), *subtree_key_rules(f"{STORE}/BBB", DENY))
    assert call.read(SEALED, token=without) is None
    assert call.read(f"{STORE}/pepperAAA", token=without) == b"pepper, sealed"


# Policies


def test_a_policy_applies_to_the_store_from_the_moment_it_exists(call: NodeClient) -> None:
    policies, said = call.repository.policies, {"consistency": "strong", "keep_versions": 99}
    for folder in (ROOT, "/notes"):
        policies.update(parse(folder), {**said, "conflicts": "newest"}).result(30)
    put(call, "/notes.private/a", b"an ordinary file")
    create_private_folder(call)
    applied = policies.at(parse(SEALED))
    assert (applied.consistency, applied.keep_versions) == ("strong", 99)
    assert applied.conflicts == "keep"  # clients would report a dropped side as forged
    assert policies.at(parse("/notes.private/a")).consistency is None
    policies.update(parse(STORE), {"keep_versions": 5}).result(30)
    applied = policies.at(parse(SEALED))
    assert (applied.consistency, applied.keep_versions) == ("strong", 5)


# Public links


def test_public_link_to_the_parent_shows_nothing_of_a_private_folder(
    call: NodeClient, share: CreateLink
) -> None:
    create_private_folder(call)
    put(call, "/home/notes.private/a", b"ordinary")
    put_symlink(call, "/home/shortcut", "diary.private")
    url = share("/home")["url"]
    names = [one["name"] for one in request_as_visitor(call, url, JSON).json()["items"]]
    assert names == ["notes.private", "plain.txt"]
    for path in (
        "diary",
        "diary.private",
        f"diary.private/{layout.KDF_FILE}",
        "shortcut/pepperAAA",
    ):
        assert request_as_visitor(call, f"{url}/{path}").status_code == 404
    with zipfile.ZipFile(io.BytesIO(request_as_visitor(call, url).content)) as archive:
        assert not [name for name in archive.namelist() if "diary" in name]
        assert archive.read("home/notes.private/a") == b"ordinary"
    [home] = request_as_visitor(call, share("/")["url"], JSON).json()["items"]
    assert home["files"] == 2


@pytest.mark.parametrize("path", [ROOT, STORE, SEALED])
def test_no_link_is_made_to_a_part_of_a_private_folder(call: NodeClient, path: str) -> None:
    create_private_folder(call)
    assert call.status("POST", "/auth/keys", json={"public_link": {"path": path}}) == 400
