"""Sharing a folder with a named person, and listing who has access to a folder."""

from typing import Any
from urllib.parse import quote

import pytest

from aeorsync.storage.records.accounts import DAY_MS
from tests.support.api.invitations import accept, invite, invite_and_accept
from tests.support.api.nodes import NodeClient
from tests.support.repositories import put_many

ODD = "/[a]* {b,c}?"
FILES = ("/notes/a", "/notes/sub/a", "/taxes/a", f"{ODD}/a", "/ax by/a")
DEVELOPER = "\U0001f468\u200d\U0001f4bb"
WALES = "\U0001f3f4\U000e0067\U000e0062\U000e0077\U000e006c\U000e0073\U000e007f"


@pytest.fixture(autouse=True)
def _files(call: NodeClient) -> None:
    put_many(call.repository, FILES)


def readable(call: NodeClient, key: str) -> set[str]:
    return {one for one in FILES if call.status("GET", f"/files{quote(one)}", token=key) == 200}


def usernames(call: NodeClient) -> list[str]:
    return [one["username"] for one in call.json("GET", "/system/users")["items"]]


def access(call: NodeClient, path: str, key: str | None = None) -> list[tuple[Any, ...]]:
    items = call.json("GET", "/auth/access", params={"path": path}, token=key)["items"]
    others = [one for one in items if not one["is_current"] and one["label"] != "root"]
    return sorted((o["username"], o["label"], o["may_write"], o["folder"]) for o in others)


@pytest.mark.parametrize("redeem", [invite_and_accept, accept], ids=["key", "device"])
def test_a_person_gets_only_the_shared_folder_even_if_its_name_has_glob_characters(
    call: NodeClient, redeem
) -> None:
    guest = redeem(call, path=ODD, person="Bo Lindqvist", may_write=False)
    assert readable(call, guest["key"]) == {f"{ODD}/a"}
    assert call.status("PUT", f"/files{quote(ODD)}/b", token=guest["key"]) == 404
    assert access(call, ODD) == [("Bo Lindqvist", "laptop", False, ODD)]
    assert access(call, "/ax by") == []


def test_an_existing_person_is_found_in_any_spelling_and_gains_nothing_before_accepting(
    call: NodeClient,
) -> None:
    laptop = accept(call, "/notes", person="Jürgen")
    invite(call, path="/taxes", person="JU\u0308RGEN")
    assert usernames(call) == ["Jürgen"]
    assert readable(call, laptop["key"]) == {"/notes/a", "/notes/sub/a"}
    assert access(call, "/notes/sub") == [("Jürgen", "laptop", True, "/notes")]
    assert access(call, "/taxes") == []


def test_an_expiring_share_ends_alone_and_does_not_shorten_a_later_one(call: NodeClient) -> None:
    laptop = accept(call, "/notes", person="Bo", expires_in_days=1)
    accept(call, "/taxes", laptop, person="Bo")
    browser = invite_and_accept(call, path="/notes", person="Bo", expires_in_days=1)
    call.here.wait(DAY_MS + 1)
    assert readable(call, laptop["key"]) == {"/taxes/a"}
    assert readable(call, browser["key"]) == set()


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ({"person": "B\u043e"}, 409),
        ({"person": "Al\u202eice"}, 400),
        ({"person": "Suspended"}, 409),
        ({"person": "Reader"}, 409),
        ({"person": "Reader", "path": "/taxes", "may_write": False}, 409),
        ({"person": "New", "expires_in_days": 0}, 422),
        ({"person": "New", "address": "ftp://nas"}, 400),
        ({"person": "New", "is_for_node": True}, 400),
    ],
)
def test_a_refused_share_creates_no_user_and_no_invitation(
    call: NodeClient, body: dict[str, Any], status: int
) -> None:
    call.here.make_user(username="Bo")
    call.here.make_user(username="Suspended", is_active=False)
    reader = {"username": "Reader", "rules": [{"/notes/**": "-r--l---"}]}
    call.json("POST", "/system/users", json=reader)
    assert call.status("POST", "/invitations", json={"path": "/notes", **body}) == status
    assert sorted(usernames(call)) == ["Bo", "Reader", "Suspended"]
    assert call.status("GET", "/invitations/1") == 404


def test_a_device_shares_within_its_rights_and_sees_only_its_own_guests(call: NodeClient) -> None:
    desktop = accept(call, "/notes", name="desktop", may_write=False)["key"]
    invite_and_accept(call, path="/notes", person="Ada")
    for body, status in (({"path": "/notes"}, 403), ({"path": "/taxes"}, 404)):
        request = {"person": "Bo", **body}
        assert call.status("POST", "/invitations", json=request, token=desktop) == status
    guest = invite_and_accept(call, desktop, path="/notes/sub", person="Bo", may_write=False)
    assert readable(call, guest["key"]) == {"/notes/sub/a"}
    assert usernames(call) == ["Ada"]
    assert access(call, "/notes/sub", desktop) == [("root", "Bo (laptop)", False, "/notes/sub")]
    assert access(call, "/notes/sub", guest["key"]) == []
    call.json("DELETE", f"/auth/keys/{guest['key_id']}", token=desktop)
    assert readable(call, guest["key"]) == set()


@pytest.mark.parametrize(
    ("label", "status"),
    [
        (f"Bo {DEVELOPER}", 201),
        (WALES, 201),
        ("\U0001f3f3\ufe0f\u200d\U0001f308", 201),
        ("lap\u200dtop", 400),
        (f"{DEVELOPER}\u200d", 400),
        (f"{DEVELOPER}\u202e", 400),
        ("a\U000e0067", 400),
        (f"{DEVELOPER}\x1b", 400),
    ],
)
def test_a_key_label_may_have_emoji_sequences_but_no_other_invisible_characters(
    call: NodeClient, label: str, status: int
) -> None:
    assert call.status("POST", "/auth/keys", json={"label": label}) == status
