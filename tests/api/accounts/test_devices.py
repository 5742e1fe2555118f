"""Devices: one key, a grant for each folder, and a revocation that ends what they made."""

from typing import Any
from urllib.parse import urlsplit
from uuid import UUID

import httpx
import msgspec
import pytest
from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core.auth import api_keys, devices
from aeorsync.core.auth.access import Op
from aeorsync.core.auth.api_keys import KeyRecord, KeyRule
from aeorsync.node.storage.access.accounts import DAY_MS, KEY_RETENTION_MS, new_key
from tests.support.api.devices import new_grant
from tests.support.api.invitations import (
    Guest,
    Json,
    accept,
    introduction,
    invite,
    invite_and_accept,
)
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import put_many

READ = "-r--l---"
FILES = ("/notes/a", "/notes/sub/a", "/photos/a", "/music/a", "/taxes/a")


@pytest.fixture(autouse=True)
def _files(call: NodeClient) -> None:
    put_many(call.repository, FILES)


@pytest.fixture
def laptop(call: NodeClient) -> Json:
    """A device that can write to /notes and /photos."""
    return accept(call, "/photos", accept(call, "/notes"))


def readable(call: NodeClient, key: str) -> set[str]:
    return {path for path in FILES if call.status("GET", f"/files{path}", token=key) == 200}


def listed(call: NodeClient, key: str | None = None) -> dict[str, dict[str, bool]]:
    items = call.json("GET", "/devices", token=key)["items"]
    return {one["name"]: {f["path"]: f["may_write"] for f in one["folders"]} for one in items}


def revoke(call: NodeClient, device: Json, by: str | None = None, **query: Any) -> httpx.Response:
    return call("DELETE", f"/devices/{device['key_id']}", params=query, token=by)


def make_key(call: NodeClient, by: str, folder: str, label: str = "spare") -> Json:
    body = {"label": label, "rules": [{f"{folder}/**": READ}]}
    return call.json("POST", "/auth/keys", json=body, token=by)


def make_link(call: NodeClient, by: str, path: str) -> Json:
    return call.json("POST", "/auth/keys", json={"public_link": {"path": path}}, token=by)


def works(call: NodeClient, made: Json) -> bool:
    if "url" in made:
        return call.status("GET", urlsplit(made["url"]).path, token="") < 400
    return call.status("GET", "/auth/keys", token=made["key"]) == 200


def record_of(call: NodeClient, made: Json) -> KeyRecord:
    found = call.here.node.accounts.by_id(UUID(made["key_id"]))
    assert found is not None
    return found


def save(call: NodeClient, record: KeyRecord) -> None:
    """Store a record as if it had arrived from another node."""
    call.here.node.accounts.save(record).result()


def as_on_older_node(record: KeyRecord) -> KeyRecord:
    return replace(record, device=UNSET, folder=UNSET, keeps_made=UNSET)


def test_a_device_has_one_key_for_all_its_folders_and_nothing_else(call: NodeClient) -> None:
    first = accept(call, "/notes")
    second = accept(call, "/music", first, may_write=False)
    assert [second[one] for one in ("key", "key_id", "label", "is_device", "may_write")] == [
        *(first["key"], first["key_id"], "laptop", True, False)
    ]
    key = first["key"]
    assert readable(call, key) == {"/notes/a", "/notes/sub/a", "/music/a"}
    names = [one["name"] for one in call.json("GET", "/files/", token=key)["items"]]
    assert names == ["music", "notes"]
    assert call.status("PUT", "/files/notes/new", token=key) == 201
    assert call.status("PUT", "/files/music/new", token=key) == 404
    assert call.status("DELETE", "/files/notes?recursive=true", token=key) == 404
    assert listed(call) == {"laptop": {"/music": False, "/notes": True}}
    [item] = call.json("GET", "/auth/keys/admin")["items"]
    assert (item["key_id"], item["is_device"]) == (first["key_id"], True)
    assert [rule["glob"] for rule in item["rules"]] == [
        *("/notes/**", "/notes", "/music/**", "/music", "**")
    ]


def test_a_device_with_the_whole_tree_is_not_an_administrator(call: NodeClient) -> None:
    device = accept(call, "/")
    assert call.status("GET", "/auth/keys/admin", token=device["key"]) == 403
    revoke(call, device, folder="/")
    save(call, replace(new_grant(record_of(call, device), "/"), rules=()))
    assert call.status("GET", "/auth/keys/admin", token=device["key"]) == 403
    assert call.status("POST", "/auth/keys/admin", token=device["key"]) == 403


def test_only_a_valid_device_key_of_the_same_user_receives_a_folder(call: NodeClient) -> None:
    ordinary, device = invite_and_accept(call, path="/notes"), accept(call, "/notes")
    revoked = accept(call, "/notes")
    revoke(call, revoked)
    wrong = {"key": device["key"][:-64] + "0" * 64}
    others = accept(call, "/taxes", ordinary, revoked, wrong, {"key": "nonsense"})
    user = str(call.here.make_user(rules=(KeyRule("**", READ),)).user_id)
    of_user = accept(call, "/taxes", device, user_id=user)
    assert len({one["key_id"] for one in (ordinary, device, revoked, others, of_user)}) == 5
    assert not ordinary["is_device"]
    assert "/taxes/a" not in readable(call, ordinary["key"]) | readable(call, device["key"])
    assert accept(call, "/music", device, of_user, user_id=user)["key_id"] == of_user["key_id"]


def test_each_grant_has_the_limits_and_expiry_of_its_own_inviter(call: NodeClient) -> None:
    soon = call.here.node.wall.now_ms() + DAY_MS
    inviter = call.here.make_key(rules=(KeyRule("/notes/sub/**", READ),), expires_at=soon)[0]
    guest, device = (accept(call, "/notes", by=inviter, name=name) for name in ("guest", "laptop"))
    accept(call, "/photos", device)
    assert readable(call, device["key"]) == {"/notes/sub/a", "/photos/a"}
    call.here.wait(DAY_MS)  # no commit tells the node that the grant has expired
    assert readable(call, device["key"]) == {"/photos/a"}
    assert not works(call, guest)
    assert listed(call) == {"laptop": {"/photos": True}}


def test_a_device_cannot_outlive_its_inviter_by_giving_up_its_folder(call: NodeClient) -> None:
    soon = call.here.node.wall.now_ms() + DAY_MS
    inviter = call.here.make_key(rules=(KeyRule("/notes/**", READ),), expires_at=soon)[0]
    guest = accept(call, "/notes", by=inviter)
    assert revoke(call, guest, guest["key"], folder="/notes").status_code == 200
    for wait in (DAY_MS, KEY_RETENTION_MS):
        call.here.wait(wait)
        call.here.node.accounts.remove_expired(call.here.node.wall.now_ms()).result()
        assert not works(call, guest)


def test_the_rules_of_its_user_limit_every_grant_of_a_device(call: NodeClient) -> None:
    user = str(call.here.make_user(rules=(KeyRule("**", "crudl---"),)).user_id)
    device = accept(call, "/photos", accept(call, "/notes", user_id=user), user_id=user)
    call.json("PATCH", f"/system/users/{user}", json={"rules": [{"/photos/**": READ}]})
    assert readable(call, device["key"]) == {"/photos/a"}
    assert listed(call) == {"laptop": {"/notes": False, "/photos": False}}
    call.json("PATCH", f"/system/users/{user}", json={"is_active": False})
    assert not works(call, device)


def test_a_token_of_a_device_follows_its_grants(call: NodeClient, laptop: Json) -> None:
    body = {"api_key": laptop["key"], "include_refresh": True}
    login = call.json("POST", "/auth/token", json=body, token="")
    accept(call, "/music", laptop)
    revoke(call, laptop, folder="/notes")
    assert readable(call, login["token"]) == {"/photos/a", "/music/a"}
    assert call.status("GET", "/dav/notes/a", token=login["token"]) == 404
    assert call.status("GET", "/dav/music/a", token=login["token"]) == 200
    revoke(call, laptop)
    assert call.status("GET", "/files/", token=login["token"]) == 401
    body = {"refresh_token": login["refresh_token"]}
    assert call.status("POST", "/auth/refresh", json=body, token="") == 401


def test_what_a_device_makes_is_bounded_by_one_grant(call: NodeClient, laptop: Json) -> None:
    key = laptop["key"]
    spare = make_key(call, key, "/notes")
    call.json("PATCH", f"/auth/keys/{spare['key_id']}", json={"rules": []})
    assert readable(call, spare["key"]) == {"/notes/a", "/notes/sub/a"}
    assert readable(call, accept(call, "/photos", by=key, name="phone")["key"]) == {"/photos/a"}
    keys = call.json("GET", "/auth/keys", token=key)
    assert [one["made_by"] for one in keys].count(laptop["key_id"]) == len(keys) - 1 == 2
    for url, body in (
        ("/auth/keys", {}),
        ("/auth/keys", {"rules": [{"/notes/**": READ}, {"/photos/**": READ}]}),
        ("/auth/keys", {"public_link": {"path": "/"}}),
        ("/invitations", {"path": "/"}),
    ):
        reply = call("POST", url, json=body, token=key)
        assert (reply.status_code, "(/notes, /photos)" in reply.text) == (400, True)


def test_of_nested_grants_the_one_that_allows_the_request_is_chosen(call: NodeClient) -> None:
    device = accept(call, "/notes/sub", accept(call, "/notes"), may_write=False)
    assert device["may_write"]
    assert accept(call, "/notes/sub", by=device["key"], name="phone")["may_write"]


@pytest.mark.parametrize("route", ["/devices", "/auth/keys", "/auth/keys/admin"])
def test_revoking_a_device_ends_everything_that_it_made(
    call: NodeClient, laptop: Json, route: str
) -> None:
    key, twin = laptop["key"], accept(call, "/taxes")
    spare, phone = make_key(call, key, "/notes"), accept(call, "/photos", by=key, name="phone")
    made = [spare, phone, make_link(call, key, "/notes/a"), make_key(call, spare["key"], "/notes")]
    made.append(make_link(call, phone["key"], "/photos/a"))
    accept(call, "/notes", twin, by=key)
    pending = invite(call, key, path="/notes")["code"]
    assert all(works(call, one) for one in made)
    call.json("DELETE", f"{route}/{laptop['key_id']}")
    assert not any(works(call, one) for one in (laptop, *made))
    assert Guest(call, pending).redeem(introduction()).status_code == 401
    assert readable(call, twin["key"]) == {"/taxes/a"}
    assert listed(call) == {"laptop 2": {"/taxes": True}}


def test_a_dry_run_lists_what_would_end_and_changes_nothing(
    call: NodeClient, laptop: Json
) -> None:
    key = laptop["key"]
    make_key(call, key, "/notes")
    make_link(call, key, "/photos/a")
    accept(call, "/photos", by=key, name="phone")
    accept(call, "/notes", accept(call, "/taxes", name="desk"), by=key)
    before = call.repository.head
    preview = revoke(call, laptop, dry_run=True).json()
    assert (call.repository.head, preview["revoked"], preview["ends_key"]) == (before, False, True)
    assert [one["path"] for one in preview["folders"]] == ["/notes", "/photos"]
    assert {(one["kind"], one["name"], one["path"]) for one in preview["made"]} == {
        ("key", "spare", None),
        ("link", "a", "/photos/a"),
        ("device", "phone", None),
        ("folder", "desk", "/notes"),
    }
    assert revoke(call, laptop).json() == preview | {"revoked": True}


def test_revoking_a_folder_ends_only_what_was_made_with_it(call: NodeClient, laptop: Json) -> None:
    notes, photos = (make_link(call, laptop["key"], path) for path in ("/notes/a", "/photos/a"))
    reply = revoke(call, laptop, folder="/notes").json()
    assert (reply["ends_key"], [one["path"] for one in reply["remaining"]]) == (False, ["/photos"])
    assert (works(call, notes), works(call, photos)) == (False, True)
    assert readable(call, laptop["key"]) == {"/photos/a"}
    statuses = [revoke(call, laptop, folder=one).status_code for one in ("", "/", "/photos/a")]
    assert (statuses, listed(call)) == ([400, 404, 404], {"laptop": {"/photos": True}})
    assert accept(call, "/notes", laptop)["key_id"] == laptop["key_id"]
    assert not works(call, notes)


@pytest.mark.parametrize("keep_made", [False, True])
def test_a_device_cannot_keep_a_folder_by_inviting_itself(
    call: NodeClient, laptop: Json, *, keep_made: bool
) -> None:
    accept(call, "/notes/sub", laptop, by=laptop["key"])
    revoke(call, laptop, folder="/notes", keep_made=keep_made)
    assert readable(call, laptop["key"]) == {"/photos/a"}


def test_keep_made_spares_what_a_retired_device_made_until_it_is_revoked_again(
    call: NodeClient, laptop: Json
) -> None:
    key, accounts = laptop["key"], call.here.node.accounts
    made = [make_link(call, key, "/notes/a"), accept(call, "/photos", by=key, name="phone")]
    save(call, replace(record_of(call, made[0]), expires_at=1 << 50))
    revoke(call, laptop, keep_made=True)
    assert [works(call, one) for one in (laptop, *made)] == [False, True, True]
    revoke(call, laptop)
    revoke(call, laptop, keep_made=True)
    assert not any(works(call, one) for one in made)
    assert all(one.is_revoked for one in accounts.all())


def test_a_device_can_revoke_itself_but_not_keep_what_it_made(
    call: NodeClient, laptop: Json
) -> None:
    spare = make_key(call, laptop["key"], "/notes")
    assert revoke(call, laptop, laptop["key"], keep_made=True).status_code == 403
    assert revoke(call, laptop, laptop["key"]).status_code == 200
    assert not works(call, spare)


def test_what_a_retired_device_made_outlives_its_records(call: NodeClient, laptop: Json) -> None:
    spare = make_key(call, laptop["key"], "/notes")
    revoke(call, laptop, keep_made=True)
    call.here.wait(KEY_RETENTION_MS + DAY_MS)
    call.here.node.accounts.remove_expired(call.here.node.wall.now_ms()).result()
    assert [one.label for one in call.here.node.accounts.all()] == ["spare"]
    assert works(call, spare)


@pytest.mark.parametrize("query", [{}, {"folder": "/notes"}])
def test_what_a_revoked_device_made_on_another_node_ends_when_it_arrives(
    call: NodeClient, laptop: Json, query: dict[str, str]
) -> None:
    key, accounts = laptop["key"], call.here.node.accounts
    phone = accept(call, "/notes", by=key, name="phone")
    made = [phone, make_link(call, key, "/notes/a"), make_key(call, phone["key"], "/notes")]
    late = [one for one in accounts.all() if one.made_by is not None]
    revoke(call, laptop, **query)
    for record in late:
        save(call, record)
    assert not any(works(call, one) for one in made)
    assert "phone" not in listed(call)
    for _ in range(2):  # the second run finds that the device's own records are gone
        call.here.wait(KEY_RETENTION_MS + DAY_MS)
        accounts.remove_expired(call.here.node.wall.now_ms()).result()
        assert not any(works(call, one) for one in made)


def test_a_grant_that_arrives_after_the_revocation_is_void(call: NodeClient, laptop: Json) -> None:
    grant = new_grant(record_of(call, laptop), "/taxes")
    text, child = new_key(replace(as_on_older_node(grant), bounds=(grant.rules,)))
    revoke(call, laptop)
    save(call, grant)
    save(call, replace(child, made_by=grant.key_id))
    assert readable(call, laptop["key"]) == readable(call, text) == set()


def test_cleanup_leaves_the_records_of_a_device_that_has_only_partly_arrived(
    call: NodeClient,
) -> None:
    accounts = call.here.node.accounts
    text, key = new_key(replace(call.here.make_key()[1], expires_at=1 << 50))
    device = devices.as_device_key(key)
    save(call, new_grant(device, "/notes"))
    call.here.wait(KEY_RETENTION_MS + DAY_MS)
    accounts.remove_expired(call.here.node.wall.now_ms()).result()
    save(call, device)
    assert "/notes/a" in readable(call, text)


def test_of_concurrent_revocations_the_stricter_one_stays(call: NodeClient, laptop: Json) -> None:
    valid = record_of(call, laptop)
    retired = replace(valid, is_revoked=True, keeps_made=True)
    stolen = as_on_older_node(retired)
    for versions, keeps in (((retired, stolen), False), ((valid, retired), True)):
        for ordered in (versions, versions[::-1]):
            merged = api_keys.merge_records(ordered)
            assert (merged.is_revoked, merged.is_device) == (True, True)
            assert bool(merged.keeps_made) is keeps


def test_an_older_node_sees_a_key_that_may_do_nothing(call: NodeClient, laptop: Json) -> None:
    access = api_keys.access_of(as_on_older_node(record_of(call, laptop)))
    assert not any(access.may(path, op) for path in ("/", "/notes/a") for op in Op)
    ordinary = msgspec.json.decode(call.here.make_key()[1].to_json())
    assert not {"device", "folder", "keeps_made"} & ordinary.keys()


def test_an_older_node_can_rename_and_revoke_a_device(call: NodeClient, laptop: Json) -> None:
    link = make_link(call, laptop["key"], "/notes/a")
    renamed = replace(as_on_older_node(record_of(call, laptop)), label="old")
    save(call, renamed)
    assert listed(call, laptop["key"]) == {"old": {"/notes": True, "/photos": True}}
    save(call, replace(renamed, is_revoked=True))
    assert (works(call, laptop), works(call, link)) == (False, False)


def test_a_transferred_link_outlives_the_user_whose_device_made_it(call: NodeClient) -> None:
    user = str(call.here.make_user(rules=(KeyRule("**", READ),)).user_id)
    link = make_link(call, accept(call, "/notes", user_id=user)["key"], "/notes/a")
    call.json("PATCH", f"/auth/keys/{link['key_id']}", json={"user_id": str(UUID(int=0))})
    call.json("DELETE", f"/system/users/{user}")
    assert works(call, link)


def test_a_limited_key_sees_its_users_devices_and_only_folders_that_it_may_see(
    call: NodeClient, laptop: Json
) -> None:
    user = str(call.here.make_user(rules=(KeyRule("**", "crudl---"),)).user_id)
    phone = accept(call, "/notes", name="phone", user_id=user)
    desk = accept(call, "/taxes", name="desk", user_id=user)
    accept(call, "/notes", desk, user_id=user)
    assert listed(call, phone["key"]) == {"phone": {"/notes": True}, "desk": {"/notes": True}}
    attempts = [
        (desk, {}),
        (desk, {"folder": "/notes"}),
        (desk, {"folder": "/taxes"}),
        (laptop, {}),
    ]
    statuses = [revoke(call, one, phone["key"], **query).status_code for one, query in attempts]
    assert statuses == [403, 403, 404, 404]
    assert revoke(call, desk, call.here.make_key(user_id=UUID(user))[0]).status_code == 200


def test_a_guest_sees_only_itself_and_what_it_gave_to_others(
    call: NodeClient, laptop: Json
) -> None:
    guest = accept(call, "/notes", name="guest")
    assert listed(call, guest["key"]) == {"guest": {"/notes": True}}
    phone = accept(call, "/taxes", accept(call, "/notes", by=guest["key"], name="phone"))
    make_key(call, phone["key"], "/taxes", label="taxes")
    accept(call, "/notes/sub", laptop, by=guest["key"])
    preview = revoke(call, phone, guest["key"], dry_run=True)
    seen = [call("GET", url, token=guest["key"]).text for url in ("/devices", "/auth/keys")]
    assert not any(word in text for word in ("taxes", "photos") for text in (*seen, preview.text))
    assert preview.json()["hidden"] == 1
    assert revoke(call, laptop, guest["key"]).status_code == 403
    assert revoke(call, laptop, guest["key"], folder="/notes").status_code == 403
    assert revoke(call, laptop, guest["key"], folder="/notes/sub").status_code == 200
    assert listed(call)["laptop"] == {"/notes": True, "/photos": True}


def test_the_keys_api_renames_and_extends_a_device_but_never_changes_its_rights(
    call: NodeClient, laptop: Json
) -> None:
    url, accounts = f"/auth/keys/{laptop['key_id']}", call.here.node.accounts
    assert call.status("PATCH", url, json={"rules": []}) == 400
    grant = f"/auth/keys/{accounts.valid_grants(record_of(call, laptop))[0].key_id}"
    assert call.status("PATCH", grant, json={"rules": []}) == call.status("DELETE", grant) == 404
    call.json("PATCH", url, json={"label": "desk", "expires_in_days": 1})
    assert record_of(call, make_key(call, laptop["key"], "/notes")).expires_at == (
        record_of(call, laptop).expires_at
    )
    call.here.wait(DAY_MS)
    assert not works(call, laptop)
    call.json("PATCH", url, json={"expires_in_days": 5})
    assert listed(call, laptop["key"]) == {"desk": {"/notes": True, "/photos": True}}


def test_a_device_has_a_limited_number_of_grants_and_a_refused_code_stays_usable(
    call: NodeClient, laptop: Json, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(devices, "MAX_GRANTS", 2)
    code = invite(call, path="/music")["code"]
    assert Guest(call, code).redeem(introduction(laptop)).status_code == 409
    revoke(call, laptop, folder="/notes")
    assert Guest(call, code).accept_invitation(introduction(laptop))["key"] == laptop["key"]
