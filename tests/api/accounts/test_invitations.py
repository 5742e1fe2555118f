"""Invitations: one-time codes that are exchanged for an API key."""

from unittest.mock import patch

import pytest

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.node.api.accounts import invitations
from aeorsync.node.api.accounts.open_invitations import (
    LIFETIME_S,
    MAX_CODES_PER_KEY,
    MAX_WRONG_ATTEMPTS,
    RETRY_WINDOW_S,
)
from aeorsync.runtime import blocking
from tests.support.api.invitations import Guest, invite, invite_and_accept
from tests.support.api.nodes import NodeClient, Start
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import put, put_many

NODE = b'{"name": "attic", "is_node": true}'


def wrong_code(text: str) -> str:
    """Return a different code with the same number."""
    return f"{text.partition('-')[0]}-{'zoo-zoo' if not text.endswith('zoo-zoo') else 'zoo-zone'}"


def test_a_code_becomes_a_key_for_its_folder_and_nothing_else(call: NodeClient) -> None:
    put_many(call.repository, ["/notes/a", "/other/b"])
    made = invite(call, path="/notes")
    assert made["command"] == f"aeorsync accept nas {made['code']} ~/notes"
    assert (made["path"], made["url"]) == ("/notes", "http://nas:6830")
    got = Guest(call, made["code"]).accept_invitation()
    assert (got["label"], got["path"], got["may_write"]) == ("laptop", "/notes", True)
    assert (got["cluster"], len(fingerprint(got["authority"]))) == (call.here.node.cluster, 64)
    key = got["key"]
    assert (call.read("/notes/a", token=key), call.read("/other/b", token=key)) == (b"x", None)
    assert call.status("PUT", "/files/notes/new", token=key) == 201
    assert call.status("DELETE", "/files/notes?recursive=true", token=key) == 404
    assert call.status("GET", "/auth/keys/admin", token=key) == 403
    [record] = call.json("GET", "/auth/keys")
    assert (record["key_id"], record["label"]) == (got["key_id"], "laptop")
    assert record["expires_at"] == 32_503_680_000_000  # the year 3000, which means never
    reader = invite_and_accept(call, path="/notes", may_write=False)
    assert call.status("PUT", "/files/notes/new", token=reader["key"]) == 404


@pytest.mark.parametrize(("flags", "may_write"), [("-r--l---", False), ("crudl---", True)])
def test_invited_machine_learns_the_effective_permissions_of_its_key(
    call: NodeClient, flags: str, *, may_write: bool
) -> None:
    put(call.repository, "/notes/a", b"x")
    rules = (KeyRule("/notes", "-r--l---"), KeyRule("/notes/**", flags))
    assert (
        invite_and_accept(call, call.here.make_key(rules=rules)[0], path="/notes")["may_write"]
        is may_write
    )
    user = str(call.here.make_user(rules=rules).user_id)
    got = invite_and_accept(call, path="/notes", user_id=user)
    keys = call.json("GET", "/auth/keys/admin")["items"]
    owners = {one["key_id"]: one["user_id"] for one in keys}
    assert (got["may_write"], owners[got["key_id"]]) == (may_write, user)


def test_a_code_works_once_and_the_same_request_again_gets_the_same_key(call: NodeClient) -> None:
    text = invite(call, path="/notes")["code"]
    first, late = Guest(call, text), Guest(call, text)
    assert first.accept_invitation()["key"] == first.accept_invitation()["key"]
    for reply in (late.redeem(), Guest(call, text).hello):
        assert (reply.status_code, reply.json()["tries_left"]) == (401, 0)
    call.here.wait(RETRY_WINDOW_S * 1000)
    assert first.redeem().status_code == 401
    assert [one["label"] for one in call.json("GET", "/auth/keys")] == ["laptop"]


def test_three_wrong_codes_cancel_an_invitation_and_retries_count_once(call: NodeClient) -> None:
    text = invite(call, path="/notes")["code"]
    guests = (Guest(call, wrong_code(text)) for _ in range(MAX_WRONG_ATTEMPTS))
    left = [guest.redeem().json()["tries_left"] for guest in guests for _ in range(2)]
    assert left == [2, 2, 1, 1, 0, 0]
    assert Guest(call, text).hello.status_code == 401
    assert call.json("GET", f"/invitations/{text[0]}")["state"] == "ended"
    assert invite_and_accept(call, path="/notes")["label"] == "laptop", (
        "the next one is as good as new"
    )


def test_code_expires_after_15_minutes_or_when_its_key_is_revoked(
    call: NodeClient,
) -> None:
    key, record = call.here.make_key()
    revoked, made = invite(call, key, path="/notes"), invite(call, path="/notes")
    call("DELETE", f"/auth/keys/admin/{record.key_id}")
    assert Guest(call, revoked["code"]).redeem().status_code == 401
    assert abs(made["expires_at"] - call.here.node.wall.now_ms() - LIFETIME_S * 1000) < 1000
    guest = Guest(call, made["code"])
    call.here.wait(LIFETIME_S * 1000)
    assert guest.redeem().status_code == 401


def test_another_node_says_that_it_has_no_such_code(common: NodeClient) -> None:
    reply = Guest(common, "9-river-lamp").hello
    assert (reply.status_code, "another node" in reply.json()["error"]) == (404, True)


def test_machines_of_one_name_get_keys_of_different_names(call: NodeClient) -> None:
    assert [invite_and_accept(call, path="/")["label"] for _ in range(3)] == [
        "laptop",
        "laptop 2",
        "laptop 3",
    ]
    assert (
        Guest(call, invite(call)["code"]).accept_invitation(b'{"name": "\\u001b[2J "}')["label"]
        == "[2J"
    )


def test_machine_label_reveals_no_key_hidden_from_the_inviter(call: NodeClient) -> None:
    invite_and_accept(call, path="/")
    ada = call.here.make_user(rules=(KeyRule("**", "crudl---"),))
    for key in (call.here.key(("**", "crudl---")), call.here.make_key(user_id=ada.user_id)[0]):
        assert [invite_and_accept(call, key, path="/")["label"] for _ in range(2)] == [
            "laptop",
            "laptop 2",
        ]


def test_restricted_key_cannot_invite_beyond_its_rules_or_a_user_or_node(
    call: NodeClient,
) -> None:
    put_many(call.repository, ["/open/a", "/secret/a"])
    key = call.here.key(("/open/**", "-r--l---"))
    assert call.status("POST", "/invitations", json={"path": "/secret"}, token=key) == 404
    got = invite_and_accept(call, key, path="/")["key"]
    assert (call.read("/open/a", token=got), call.read("/secret/a", token=got)) == (b"x", None)
    assert call.status("PUT", "/files/open/b", token=got) == 404
    wide = call.here.key(("**", "crudl---"))
    for body in ({"is_for_node": True}, {"user_id": str(seeded_uuid())}):
        assert call.status("POST", "/invitations", json=body, token=wide) == 403


def test_a_node_gets_a_root_token_that_leaves_no_key_behind(call: NodeClient) -> None:
    key, record = call.here.make_key()
    made = invite(call, key, is_for_node=True)
    join = f"aeorsync accept nas {made['code']}"
    assert (made["command"], made["path"]) == (join, None)
    assert Guest(call, made["code"]).redeem().status_code == 409
    before = call.json("GET", "/auth/keys")
    got = Guest(call, made["code"]).accept_invitation(NODE)
    assert call.json("GET", "/auth/keys") == before
    assert call.status("GET", "/auth/keys/admin", token=got["key"]) == 200
    told = call.json("GET", f"/invitations/{made['code'][0]}")
    assert (told["state"], told["label"], told["key_id"]) == ("used", "attic", None)
    call("DELETE", f"/auth/keys/admin/{record.key_id}")
    assert call.status("GET", "/auth/keys/admin", token=got["key"]) == 401


def test_folder_code_and_node_code_are_not_interchangeable(
    call: NodeClient,
) -> None:
    text = invite(call, path="/")["code"]
    assert Guest(call, text).redeem(NODE).status_code == 409
    assert Guest(call, text).accept_invitation()["label"] == "laptop"
    text = invite(call, is_for_node=True)["code"]
    assert call.status("POST", "/console/session", json={"key": text}, token="") == 409


def test_only_the_inviter_sees_who_accepted_an_invitation(call: NodeClient) -> None:
    key, other = (call.here.key(("**", "crudl---")) for _ in range(2))
    guest = Guest(call, invite(call, key, path="/")["code"])
    state = {"state": "open", "label": None, "key_id": None, "tries_left": MAX_WRONG_ATTEMPTS}
    assert call.json("GET", guest.place, token=key) == state
    assert call.status("GET", guest.place, token=other) == 404
    got, told = guest.accept_invitation(), call.json("GET", guest.place, token=key)
    assert (told["state"], told["label"], told["key_id"]) == ("used", "laptop", got["key_id"])


@pytest.mark.parametrize("field", ["key", "link"])
def test_a_code_signs_a_browser_in_once(call: NodeClient, field: str) -> None:
    text = invite(call, path="/notes")["code"]
    for typed, status in ((wrong_code(text), 401), ("1-rivr-lamp", 400), (text, 200), (text, 401)):
        body = {field: typed, "name": "iPhone"}
        reply = call("POST", "/console/session", json=body, token="")
        call.client.cookies.clear()
        assert reply.status_code == status, reply.text
        if status == 200:
            assert (reply.json()["label"], reply.json()["is_root"]) == ("iPhone", False)


def test_invitation_command_contains_a_reachable_address(call: NodeClient) -> None:
    given = invite(call, path="/my notes", address="files.example:7000")
    assert given["url"] == "http://files.example:7000"
    assert given["command"].endswith(f"accept files.example:7000 {given['code']} ~/'my notes'")
    home = call("POST", "/invitations", json={}, headers={"Host": "localhost:6830"}).json()
    assert home["command"].endswith(f"{home['code']} ~/Files")


def test_exchanges_of_one_address_are_limited(few_tries: NodeClient) -> None:
    text = invite(few_tries, path="/notes")["code"]
    assert [Guest(few_tries, text).hello.status_code for _ in range(4)] == [200] * 3 + [429]


def test_too_many_exchanges_for_one_code_evict_the_oldest(call: NodeClient) -> None:
    with patch("aeorsync.node.api.accounts.open_invitations._MAX_EXCHANGES", 2):
        text = invite(call, path="/notes")["code"]
    oldest, second, _ = (Guest(call, text) for _ in range(3))
    assert (oldest.redeem().json()["code"], second.accept_invitation()["label"]) == (
        "STALE",
        "laptop",
    )


def test_too_many_codes_of_one_key_evict_only_its_own_oldest(call: NodeClient) -> None:
    key, others = call.here.make_key()[0], invite(call, path="/")["code"]
    codes = [invite(call, key, path="/")["code"] for _ in range(MAX_CODES_PER_KEY + 1)]
    assert [text.partition("-")[0] for text in (others, codes[0], codes[-1])] == ["1", "2", "2"]
    assert Guest(call, others).accept_invitation()["label"] == "laptop"


def test_invitations_are_refused_if_authentication_is_off(start: Start) -> None:
    call = start(is_auth_disabled=True)
    assert call.status("POST", "/invitations", json={}, headers={"Host": "localhost"}) == 409


def test_invitation_stays_open_while_its_key_is_being_created(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    guest = Guest(call, invite(call)["code"])
    await_result, meanwhile = blocking.await_result, []

    async def asked_first(future):
        monkeypatch.undo()
        meanwhile.append((await call.client.get(guest.place)).json())
        return await await_result(future)

    monkeypatch.setattr(invitations.blocking, "await_result", asked_first)
    guest.accept_invitation()
    assert [told["state"] for told in meanwhile] == ["open"]


@pytest.mark.parametrize("terms", [{}, {"person": "Bo", "sign_in": True}], ids=["guest", "person"])
def test_an_invitation_leads_to_the_new_path_of_its_renamed_folder(call, terms):
    put(call.repository, "/trip/plan", b"by train")
    code = invite(call, path="/trip", **terms)["code"]
    call.json("PATCH", "/files/trip", json={"to": "/norway"})
    put(call.repository, "/trip/plan", b"another trip")
    grant = Guest(call, code).accept_invitation()
    assert (grant["path"], grant["may_write"]) == ("/norway", True)
    assert call.read("/norway/plan", token=grant["key"]) == b"by train"
    assert call.read("/trip/plan", token=grant["key"]) is None


def test_an_invitation_does_not_name_a_path_that_its_key_cannot_see(call):
    put(call.repository, "/team/trip/plan", b"by train")
    key = call.here.make_key(rules=(KeyRule("/team/**", "crudl---"),))[0]
    code = invite(call, key, path="/team/trip")["code"]
    call.json("PATCH", "/files/team/trip", json={"to": "/secret"})
    assert Guest(call, code).accept_invitation()["path"] == "/team/trip"
