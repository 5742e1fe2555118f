"""/auth/keys and /auth/keys/admin: who may create, list, rename and revoke API keys."""

from typing import Any
from uuid import UUID

import pytest

from aeorsync.core.auth.api_keys import MAX_RECORD
from aeorsync.core.auth.tokens import ROOT
from aeorsync.node.storage.access import accounts
from aeorsync.node.storage.access.accounts import Accounts, new_root_key
from tests.api.api_requests import advance_clock, assert_no_commits
from tests.support.api.nodes import NodeClient
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import put_many

DAY_MS = 86_400_000
READ = [{"/docs/**": "-r--l---"}]
WRITE = [{"/docs/**": "crudl---"}, {"**": "--------"}]
ALL = [{"**": "crudlify"}]
URLS = ("/auth/keys", "/auth/keys/admin")
CHANGES = (("DELETE", {}), ("PATCH", {"label": "x"}))


def create_key(call: NodeClient, token: str | None = None, **body: object) -> dict[str, Any]:
    reply = call("POST", "/auth/keys", json=body, token=token)
    assert reply.status_code == 201, reply.text
    return reply.json()


def create_user(call: NodeClient, **body: object) -> str:
    body = {"username": f"u{seeded_uuid().hex[:8]}", **body}
    return call.json("POST", "/system/users", json=body)["user_id"]


def visible_key_ids(call: NodeClient, token: str | None = None) -> set[str]:
    return {key["key_id"] for key in call("GET", "/auth/keys", token=token).json()}


def allowed_operations(call: NodeClient, key: dict[str, Any]) -> set[str]:
    """Return which of "read", "write" and "more" the key is allowed to do."""
    put_many(call.repository, ["/docs/a", "/b"])
    tries = {
        "read": ("GET", "/files/docs/a"),
        "write": ("PUT", "/files/docs/a"),
        "more": ("GET", "/files/b"),
    }
    told = {word: call.status(*asked, token=key["key"]) for word, asked in tries.items()}
    assert set(told.values()) <= {200, 201, 404}
    return {word for word, status in told.items() if status != 404}


def is_authenticated(call: NodeClient, token: str) -> bool:
    return {200: True, 401: False}[call.status("GET", "/files/", token=token)]


def token_of(call: NodeClient, key: dict[str, Any]) -> str:
    return call.json("POST", "/auth/token", json={"api_key": key["key"]})["token"]


def test_new_key_works_and_its_secret_is_returned_only_once(call: NodeClient) -> None:
    made = create_key(call, label="laptop", rules=READ)
    assert made["rules"] == [{"glob": "/docs/**", "permitted": "-r--l---"}]
    assert (made["label"], made["user_id"]) == ("laptop", str(ROOT))
    assert made["key"].startswith("aeor_k_" + UUID(made["key_id"]).hex[:16] + "_")
    assert allowed_operations(call, made) == {"read"}
    for url in URLS:
        assert call("POST", url, json={}).headers["cache-control"] == "no-store"
        text = call("GET", url).text
        assert (made["key"][-64:] in text, "hash" in text) == (False, False)


def test_only_a_holder_of_the_signing_key_creates_a_key_that_never_expires(
    call: NodeClient,
) -> None:
    made = create_key(call, call.here.mint(), is_permanent=True)
    assert made["expires_at"] > made["created_at"] + 100 * 365 * DAY_MS
    assert call.status("POST", "/auth/keys", json={"is_permanent": True}, token=made["key"]) == 403
    both = {"is_permanent": True, "expires_in_days": 1}
    assert call.status("POST", "/auth/keys", json=both, token=call.here.mint()) == 400


def test_expiry_days_are_clamped_and_null_means_the_default(common: NodeClient) -> None:
    for days, lives in ((None, 730), (0, 1)):
        made = create_key(common, expires_in_days=days, label=None, rules=None, user_id=None)
        assert abs(made["expires_at"] - advance_clock(common, 0) - lives * DAY_MS) < 60_000


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ({"rules": [{"/a/**": "r"}]}, 400),
        ({"rules": {"/a": "--------"}}, 422),
        ({"rules": [{"/a": 1}]}, 422),
        ({"user_id": "x"}, 422),
        ({"label": "a\nb"}, 400),
        ({"user_id": str(seeded_uuid())}, 404),
    ],
)
def test_invalid_request_creates_no_key(
    common: NodeClient, body: dict[str, object], status: int
) -> None:
    with assert_no_commits(common):
        assert [common.status("POST", url, json=body) for url in URLS] == [status, status]


def test_the_list_is_a_bare_array_of_own_keys_those_revoked_too(call: NodeClient) -> None:
    ada = create_user(call, rules=READ)
    key, other, revoked = (
        create_key(call, user_id=ada),
        create_key(call),
        create_key(call, user_id=ada),
    )
    call.json("DELETE", f"/auth/keys/{revoked['key_id']}")
    listed = call.json("GET", "/auth/keys", token=key["key"])
    assert [(one["key_id"], one["is_revoked"], one["is_current"]) for one in listed] == [
        (key["key_id"], False, True),
        (revoked["key_id"], True, False),
    ]
    assert set(listed[0]) >= {"user_id", "username", "created_at", "expires_at", "label", "rules"}
    assert visible_key_ids(call) == {other["key_id"]}


def test_revocation_is_immediate_and_covers_derived_keys_only_on_request(call: NodeClient) -> None:
    maker = create_key(call, rules=READ)
    child, login = create_key(call, maker["key"]), token_of(call, maker)
    grandchild = create_key(call, child["key"])
    last = create_key(call, grandchild["key"])
    assert (is_authenticated(call, maker["key"]), is_authenticated(call, login)) == (True, True)
    for _ in range(2):
        told = call.json("DELETE", f"/auth/keys/{maker['key_id']}")
        assert told == {"revoked": True, "key_id": maker["key_id"], "others": 0}
        assert not is_authenticated(call, maker["key"])
        assert (is_authenticated(call, login), is_authenticated(call, child["key"])) == (
            False,
            True,
        )
    assert call.json("DELETE", f"/auth/keys/{child['key_id']}?with_made=true")["others"] == 2
    assert not any(is_authenticated(call, one["key"]) for one in (child, grandchild, last))


def test_key_derived_during_a_recursive_revocation_is_revoked_too(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    stolen = UUID(create_key(call)["key_id"])
    text, record = new_root_key(advance_clock(call, 0))
    revoke = Accounts.revoke

    def overtaken(accounts: Accounts, *args: Any, **more: Any) -> Any:
        accounts.add(record, stolen)  # this write is committed first
        return revoke(accounts, *args, **more)

    monkeypatch.setattr(Accounts, "revoke", overtaken)
    reply = call.json("DELETE", f"/auth/keys/{stolen}?with_made=true")
    assert (is_authenticated(call, text), reply["others"]) == (False, 1)


def test_key_of_another_user_is_reported_as_not_found(call: NodeClient) -> None:
    mine, other = (create_key(call, user_id=create_user(call, rules=READ)) for _ in range(2))
    missing = call("DELETE", f"/auth/keys/{seeded_uuid()}", token=mine["key"])
    for method, body in CHANGES:
        for url in URLS:
            assert call.status(method, f"{url}/{seeded_uuid()}", json=body) == 404
            assert call.status(method, f"{url}/nonsense", json=body) == 400
        reply = call(method, f"/auth/keys/{other['key_id']}", json=body, token=mine["key"])
        assert (reply.status_code, reply.json()) == (404, missing.json())
    assert is_authenticated(call, other["key"])


def test_owner_may_rename_a_key_but_not_change_rules_or_expiry(call: NodeClient) -> None:
    mine = create_key(call, user_id=create_user(call, rules=READ))
    url = f"/auth/keys/{mine['key_id']}"
    for label in ("new", None):
        told = call.json("PATCH", url, json={"label": label}, token=mine["key"])
        assert (told["updated"], told["label"]) == (True, label)
    for body, status in (({"rules": []}, 403), ({"expires_in_days": 3000}, 403), ({}, 400)):
        assert call.status("PATCH", url, json=body, token=mine["key"]) == status, body


def test_only_root_creates_keys_for_other_users_and_lists_all_users(call: NodeClient) -> None:
    ada, bob = create_user(call, username="ada", rules=READ), create_user(call, username="bob")
    mine = create_key(call, user_id=ada)["key"]
    for whom in (bob, str(ROOT)):
        assert call.status("POST", "/auth/keys", json={"user_id": whom}, token=mine) == 403
    assert create_key(call, mine, user_id=ada)["user_id"] == ada
    everybody = call.json("GET", "/auth/keys/users")["items"]
    assert [one["username"] for one in everybody] == ["root", "ada", "bob"]
    own = call.json("GET", "/auth/keys/users", token=mine)
    assert own == {"items": [{"user_id": ada, "username": "ada"}]}


# Derived keys
def test_derived_key_inherits_the_restrictions_and_expiry_of_its_parent(call: NodeClient) -> None:
    maker = create_key(call, rules=READ, expires_in_days=10)
    child = create_key(call, maker["key"], rules=ALL, expires_in_days=3650)
    assert child["expires_at"] <= maker["expires_at"]
    for key in (child, create_key(call, child["key"]), create_key(call, token_of(call, maker))):
        assert allowed_operations(call, key) == {"read"}


def test_derived_key_loses_access_when_the_rules_of_its_user_are_removed(call: NodeClient) -> None:
    ada = create_user(call, rules=READ)
    child = create_key(call, create_key(call, user_id=ada)["key"], rules=ALL)
    assert allowed_operations(call, child) == {"read"}
    call.json("PATCH", f"/system/users/{ada}", json={"rules": []})
    assert allowed_operations(call, child) == set()


def test_restricted_key_sees_only_itself_and_its_derived_keys(
    call: NodeClient,
) -> None:
    whole = create_key(call, user_id=create_user(call, rules=READ))
    guest = create_key(call, whole["key"], rules=[{"/docs/secret/**": "--------"}, *READ])
    child = create_key(call, guest["key"])
    assert visible_key_ids(call, guest["key"]) == {guest["key_id"], child["key_id"]}
    assert visible_key_ids(call, whole["key"]) == {
        guest["key_id"],
        child["key_id"],
        whole["key_id"],
    }
    shown = call("GET", "/auth/keys", token=child["key"]).text
    assert ("secret" in shown, guest["key_id"] in shown) == (False, False)
    assert "secret" in call("GET", "/auth/keys/admin").text
    for key, status in ((whole, 404), (child, 200)):
        assert call.status("DELETE", f"/auth/keys/{key['key_id']}", token=guest["key"]) == status


def test_number_of_keys_per_user_or_restricted_root_key_is_limited(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aeorsync.node.storage.access.accounts.MAX_KEYS", 3)
    users = create_key(call, user_id=create_user(call, rules=READ))
    for _ in range(2):
        create_key(call, users["key"])
    roots = [create_key(call, rules=READ)]
    for _ in range(3):
        roots.append(create_key(call, roots[-1]["key"]))
    for one in (users, *roots[:3]):
        assert call.status("POST", "/auth/keys", json={}, token=one["key"]) == 409
    assert create_key(call, rules=READ)


def test_key_is_rejected_if_its_combined_rules_are_too_long(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert accounts.MAX_NEW_RECORD_BYTES <= MAX_RECORD // 4, (
        "room is left for what changes and joins add"
    )
    monkeypatch.setattr(accounts, "MAX_NEW_RECORD_BYTES", 2000)
    first, second, third = ([{f"/{letter * 600}": "-r--l---"}] for letter in "abc")
    key = create_key(call, create_key(call, rules=first)["key"], rules=second)
    reply = call("POST", "/auth/keys", json={"rules": third}, token=key["key"])
    assert (reply.status_code, "too long" in reply.text) == (400, True)
    assert call.status("DELETE", f"/auth/keys/{key['key_id']}") == 200


# Administering
def test_root_without_a_user_makes_a_root_key(call: NodeClient) -> None:
    replies = call("POST", "/auth/keys/admin"), call("POST", "/auth/keys/admin", json={})
    assert [reply.status_code for reply in replies] == [201, 201]
    made = replies[1].json()
    assert (made["user_id"], made["created_at"][-1]) == (str(ROOT), "Z")
    assert call.status("GET", "/sync/peers", token=made["api_key"]) == 200


def test_root_lists_changes_and_revokes_all_keys(call: NodeClient) -> None:
    ada = create_user(call, username="ada", rules=ALL)
    made = call.json("POST", "/auth/keys/admin", json={"user_id": ada, "rules": READ})
    key, url = {"key": made["api_key"]}, f"/auth/keys/admin/{made['key_id']}"
    [listed] = call.json("GET", "/auth/keys/admin")["items"]
    assert (listed["key_id"], listed["username"]) == (made["key_id"], "ada")
    assert allowed_operations(call, key) == {"read"}
    told = call.json("PATCH", url, json={"label": "x"})
    assert (told["updated"], told["key_id"], told["label"]) == (True, made["key_id"], "x")
    shorter = call.json("PATCH", url, json={"rules": WRITE, "expires_in_days": 1})
    assert shorter["expires_at"] < told["expires_at"]
    assert allowed_operations(call, key) == {"read", "write"}
    told = call.json("DELETE", url)
    assert (told["revoked"], told["key_id"]) == (True, made["key_id"])
    assert not is_authenticated(call, key["key"])


def test_identity_file_key_is_listed_but_cannot_be_changed(call: NodeClient) -> None:
    text, record = call.here.make_key()
    object.__setattr__(call.here.node, "accounts", accounts.Accounts(call.repository, (record,)))
    assert str(record.key_id) in visible_key_ids(call)
    for method, body in CHANGES:
        reply = call(method, f"/auth/keys/admin/{record.key_id}", json=body)
        assert (reply.status_code, reply.json()["code"]) == (409, "ALREADY_EXISTS")
    assert is_authenticated(call, text)
