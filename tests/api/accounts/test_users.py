"""/system/users: the users that API keys belong to."""

from typing import Any

import msgspec

from aeorsync.core.auth.tokens import ROOT
from tests.support.api.nodes import NodeClient
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import put_many

READ = [{"/docs/**": "-r--l---"}]


def create_user(call: NodeClient, username: str = "ada", **body: object) -> dict[str, Any]:
    reply = call("POST", "/system/users", json={"username": username, **body})
    assert reply.status_code == 201, reply.text
    return reply.json()


def create_key_for(call: NodeClient, user: dict[str, Any], **body: object) -> str:
    return call("POST", "/auth/keys", json={"user_id": user["user_id"], **body}).json()["key"]


def status(call: NodeClient, key: str) -> int:
    return call("GET", "/files/", token=key).status_code


def test_user_is_created_and_listed_but_not_readable_as_a_file(call: NodeClient) -> None:
    made = create_user(call, email="ada@example.org", tags=["math"], rules=READ)
    assert (made["username"], made["email"], made["tags"]) == ("ada", "ada@example.org", ["math"])
    assert made["rules"] == [{"glob": "/docs/**", "permitted": "-r--l---"}]
    assert (made["is_active"], made["is_duplicate"]) == (True, False)
    assert call.json("GET", f"/system/users/{made['user_id']}") == made
    assert call.json("GET", "/system/users") == {"items": [made]}
    assert call.read(f"/.aeordb-system/users/{made['user_id']}.json") is None


def test_usernames_are_unique_ignoring_case(call: NodeClient) -> None:
    create_user(call, email=None, tags=None, rules=None)
    for name in ("ada", "ADA"):
        reply = call("POST", "/system/users", json={"username": name})
        assert (reply.status_code, reply.json()["code"]) == (409, "ALREADY_EXISTS")
    url = f"/system/users/{create_user(call, 'bob')['user_id']}"
    assert call.status("PATCH", url, json={"username": "Ada"}) == 409
    assert call.status("PATCH", url, json={}) == 400
    assert call.json("PATCH", url, json={"username": "BOB"})["username"] == "BOB"


def test_invalid_request_creates_no_user(still: NodeClient) -> None:
    assert still.status("POST", "/system/users", json={}) == 422
    for bad in ({"username": "root"}, {"email": "x"}, {"tags": [""]}, {"rules": [{"/a": "x"}]}):
        assert still.status("POST", "/system/users", json={"username": "x", **bad}) == 400, bad


def test_unknown_user_is_not_found(common: NodeClient) -> None:
    for method, body in (("GET", {}), ("PATCH", {"is_active": True}), ("DELETE", {})):
        for user_id in (seeded_uuid(), ROOT):
            reply = common(method, f"/system/users/{user_id}", json=body)
            assert reply.status_code == 404
        assert common(method, "/system/users/ada", json={}).status_code == 400


def test_the_rules_of_a_user_bind_all_their_keys(call: NodeClient) -> None:
    put_many(call.repository, ["/docs/a", "/b"])
    ada = create_user(call, rules=READ)
    for key in (create_key_for(call, ada), create_key_for(call, ada, rules=[{"**": "crudlify"}])):
        assert (call.read("/docs/a", token=key), call.read("/b", token=key)) == (b"x", None)
    call("PATCH", f"/system/users/{ada['user_id']}", json={"rules": [{"/b": "-r--l---"}]})
    assert (call.read("/docs/a", token=key), call.read("/b", token=key)) == (None, b"x")


def test_deactivated_user_is_rejected_on_the_next_request(call: NodeClient) -> None:
    def statuses() -> set[int]:
        body = {"refresh_token": login["refresh_token"]}
        renewed = call.status("POST", "/auth/refresh", json=body)
        return {status(call, key), status(call, login["token"]), renewed}

    ada = create_user(call, rules=READ)
    key, url = create_key_for(call, ada), f"/system/users/{ada['user_id']}"
    login = call.json("POST", "/auth/token", json={"api_key": key, "include_refresh": True})
    assert status(call, key) == status(call, login["token"]) == 200
    assert call.json("PATCH", url, json={"is_active": False})["is_active"] is False
    assert statuses() == {401}
    reply = call("POST", "/auth/token", json={"api_key": key}, token="")
    assert (reply.status_code, "deactivated" in reply.json()["error"]) == (401, True)
    call("PATCH", url, json={"is_active": True})
    assert statuses() == {200}


def test_deleting_a_user_revokes_their_keys(call: NodeClient) -> None:
    ada, bob = create_user(call, rules=READ), create_user(call, "bob", rules=READ)
    key, other, url = (
        create_key_for(call, ada),
        create_key_for(call, bob),
        f"/system/users/{ada['user_id']}",
    )
    assert call.json("DELETE", url) == {"deleted": True, "user_id": ada["user_id"]}
    assert (status(call, key), status(call, other), call.status("GET", url)) == (401, 200, 404)
    listed = call.json("GET", "/auth/keys/admin")["items"]
    assert {one["username"]: one["is_revoked"] for one in listed} == {None: True, "bob": False}
    assert create_user(call)["user_id"] != ada["user_id"]
    assert status(call, key) == 401


def test_username_created_concurrently_on_two_nodes_is_marked_duplicate(call: NodeClient) -> None:
    def duplicates() -> list[str]:
        users = call.json("GET", "/system/users")["items"]
        return [one["user_id"] for one in users if one["is_duplicate"]]

    first = call.here.make_user()
    twin = msgspec.structs.replace(first, user_id=seeded_uuid(), created_at=first.created_at + 1)
    # Write the record as replication does, without checking that the name is free.
    call.here.node.accounts.users.records.commit(
        lambda found: found.put(str(twin.user_id), twin)
    ).result(30)
    assert duplicates() == [str(twin.user_id)]
    call("PATCH", f"/system/users/{twin.user_id}", json={"username": "ada2"})
    assert duplicates() == []
