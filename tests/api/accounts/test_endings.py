"""An ending reaches all that descends from it, and lists what it keeps."""

import pytest
from structlog.testing import capture_logs

from aeorsync.core.auth import devices
from aeorsync.core.auth.people import PasswordRecord, merge_passwords
from aeorsync.node.storage.access.accounts import DAY_MS, KEY_RETENTION_MS
from aeorsync.runtime.passwords import hash_password
from tests.support.api.nodes import client_of
from tests.support.api.people import PASSWORD, sign_in

NEW = "another long password"


@pytest.fixture
def ada(call):
    login = sign_in(call, "ada")
    login.json("PUT", "/auth/password", json={"password": PASSWORD})
    assert login.can_write("/ada/note")
    return login


def log_in(call, password=PASSWORD):
    body = {"username": "ada", "password": password, "name": "desktop"}
    return call("POST", "/auth/logins", token="", json=body)


def sign_out_others(login):
    body = {"password": NEW, "current": PASSWORD, "sign_out_others": True}
    return login.json("PUT", "/auth/password", json=body)


def on_another_node(call, action):
    """Return the result of an action, and a function that lets its new records arrive."""
    keys = call.here.node.accounts.keys
    before = dict(keys.all())
    result = action()
    late = {name: record for name, record in keys.all() if name not in before}
    keys.commit(lambda draft: [draft.remove(name) for name in late]).result()
    return result, lambda: keys.commit(lambda d: [d.put(*item) for item in late.items()]).result()


def remove_old_records(call):
    for _ in range(2):
        call.here.wait(KEY_RETENTION_MS + DAY_MS)
        call.here.node.accounts.remove_expired(call.here.node.wall.now_ms()).result()


@pytest.mark.parametrize("is_long_ago", [False, True])
def test_signing_out_others_ends_what_a_retired_login_made(call, ada, is_long_ago):
    sign_in(call, "bo")
    other = sign_in(call, "ada", "old")
    guest, own_guest = other.invite("guest", path="/ada"), ada.invite("friend", path="/ada")
    other.share("/ada", "bo")
    ada.json("DELETE", f"/devices/{other.id}?keep_made=true")
    if is_long_ago:
        remove_old_records(call)
    assert guest.can_read("/ada/note")
    reply = sign_out_others(ada)
    assert not guest.can_read("/ada/note")
    assert own_guest.can_read("/ada/note")
    assert [item["name"] for item in reply["made"]] == ["guest"]
    assert [(item["name"], item["path"]) for item in reply["kept"]] == [("bo", "/ada")]


def test_signing_out_others_ends_a_login_that_arrives_later(call, ada):
    late, arrive = on_another_node(call, lambda: log_in(call).json()["key"])
    sign_out_others(ada)
    fresh = log_in(call, NEW).json()["key"]
    arrive()
    for _ in range(2):
        keys = late, fresh, ada.key
        assert [call.status("GET", "/files/ada/", token=key) for key in keys] == [401, 200, 200]
        remove_old_records(call)


def test_a_revocation_keeps_only_the_shares_and_logins_that_it_listed(call, ada):
    bo, cy = sign_in(call, "bo"), sign_in(call, "cy")
    phone = ada.invite("phone", person="ada", sign_in=True)
    ada.share("/ada", "bo")

    def use_lost_laptop():
        late = ada.invite("late", person="ada", sign_in=True)
        assert late.share("/ada", "cy").is_success
        return late

    late, arrive = on_another_node(call, use_lost_laptop)
    kept = phone.json("DELETE", f"/devices/{ada.id}")["kept"]
    assert {item["name"] for item in kept} == {"phone (ada)", "bo"}
    arrive()
    for _ in range(2):
        assert [who for who in (phone, bo, late, cy) if who.can_read("/ada/note")] == [phone, bo]
        remove_old_records(call)


def test_a_password_ends_with_the_device_on_which_it_was_set(call, ada):
    phone = sign_in(call, "ada", "phone")
    log_in(call)
    reply = phone.json("DELETE", f"/devices/{ada.id}")
    assert log_in(call).status_code == 401
    assert reply["ends_password"]
    assert [item["name"] for item in reply["kept"]] == ["desktop (ada)"]
    remove_old_records(call)
    assert "revoked" in log_in(call).json()["error"]
    assert phone("PUT", "/auth/password", json={"password": NEW}).status_code == 403
    phone.json("PUT", "/auth/password", json={"password": NEW, "current": PASSWORD})
    assert log_in(call, NEW).status_code == 201


def test_a_password_outlives_other_devices_and_a_retired_one(call, ada):
    for target in (sign_in(call, "ada", "phone").id, f"{ada.id}?keep_made=true"):
        reply = call.json("DELETE", f"/devices/{target}")
        assert (reply["has_password"], reply["ends_password"]) == (True, False)
    assert log_in(call).status_code == 201


@pytest.mark.usefixtures("ada")
@pytest.mark.parametrize("second", [NEW, PASSWORD])
def test_a_password_that_two_nodes_changed_works_only_if_they_agree(call, second):
    store = call.here.node.accounts.passwords
    [(name, _)] = store.all()
    merged = merge_passwords([PasswordRecord(hash_password(text)) for text in (NEW, second)])
    store.commit(lambda records: records.put(name, merged)).result()
    if second == NEW:
        assert log_in(call, NEW).status_code == 201
    else:
        assert all("two nodes" in log_in(call, text).json()["error"] for text in (NEW, second))
    assert "is wrong" in log_in(call, "a guess").json()["error"]


def test_the_preview_of_removing_a_user_names_what_others_lose_and_keep(call):
    admin = sign_in(call, "ines", is_admin=True)
    bo = admin.invite(person="bo", sign_in=True)
    admin.share("/ines", "bo")
    rules = [{"/bo/**": "crudl---"}]
    user = admin.json("POST", "/system/users", json={"username": "scanner", "rules": rules})
    key = admin.json("POST", "/auth/keys", json={"label": "tray", "user_id": user["user_id"]})
    url = f"/system/users/{call.here.node.accounts.users.named('ines')[0].user_id}"
    plan = call.json("GET", f"{url}/removal")
    assert {item["name"] for item in plan["made"]} == {"ines", "laptop", "tray (scanner)"}
    assert {item["name"] for item in plan["kept"]} == {"bo", "laptop (bo)"}
    assert call.status("PUT", "/files/bo/a", token=key["key"], content="a") == 201
    call.json("DELETE", url)
    assert call.status("GET", "/files/bo/a", token=key["key"]) == 401
    assert bo.can_read("/bo/a")


def test_wrong_passwords_are_logged_and_do_not_block_a_new_one(call, ada):
    with capture_logs() as lines:
        assert [log_in(call, "a guess").status_code for _ in range(6)] == [401] * 5 + [429]
    sign_in(call, "ada", "phone").json("PUT", "/auth/password", json={"password": NEW})
    assert log_in(call, NEW).status_code == 201
    assert [line["user"] for line in lines if line["event"] == "wrong password"] == ["ada"] * 5
    assert ada.can_read("/ada/note")


def test_an_app_that_sends_the_password_of_the_account_is_told_what_it_needs(call):
    reply = call.run(client_of(call.here.app).get("/dav/", auth=("ada", PASSWORD)))
    assert reply.status_code == 401
    assert "app password" in reply.text


def test_a_new_role_keeps_the_expiry_of_a_share(call, ada):
    sign_in(call, "bo")
    expiry = ada.share("/ada", "bo", expires_in_days=7).json()["expires_at"]
    assert ada.share("/ada", "bo", "edit").json()["expires_at"] == expiry
    assert ada.share("/ada", "bo", expires_in_days=9).json()["expires_at"] > expiry


def test_one_owner_cannot_use_up_the_shares_of_a_person(call, ada, monkeypatch):
    monkeypatch.setattr(devices, "MAX_GRANTS", 2)
    sign_in(call, "bo")
    assert all(ada.can_write(f"/ada/{name}") for name in "abc")
    assert [ada.share(f"/ada/{name}", "bo").status_code for name in "abc"] == [201, 201, 409]
    assert sign_in(call, "cy").share("/cy", "bo").status_code == 201


def test_a_person_who_arrives_after_a_revocation_gets_their_folder_with_a_new_code(call):
    admin = sign_in(call, "ines", is_admin=True)
    _, arrive = on_another_node(call, lambda: admin.invite(person="kim", sign_in=True))
    call.json("DELETE", f"/devices/{admin.id}")
    arrive()
    assert sign_in(call, "kim").can_write("/kim/note")


def test_a_demotion_ends_only_the_administrators_that_arrive_later(call):
    admin = sign_in(call, "ines", is_admin=True)
    terms = {"sign_in": True, "is_admin": True}
    known = admin.invite(person="bo", **terms)
    late, arrive = on_another_node(call, lambda: admin.invite(person="cy", **terms))
    call.json("DELETE", "/auth/shares?path=/&person=ines")
    arrive()
    for _ in range(2):
        assert [who("GET", "/system/users").status_code for who in (known, late)] == [200, 403]
        remove_old_records(call)


def test_a_share_for_everyone_also_ends_for_a_person_who_was_added_on_another_node(call):
    owner = sign_in(call, "ines")
    assert owner.can_write("/ines/trip/plan")
    assert owner.share("/ines/trip", "everyone").is_success
    late, arrive = on_another_node(call, lambda: sign_in(call, "cy"))
    owner.json("DELETE", "/auth/shares?path=/ines/trip&person=everyone")
    arrive()
    for _ in range(2):
        assert late.can_write("/cy/note")
        assert not late.can_read("/ines/trip/plan")
        remove_old_records(call)
    assert owner.share("/ines/trip", "everyone").is_success
    assert late.can_read("/ines/trip/plan")
