"""Access that was given without a lifetime never expires, and a chosen lifetime is kept."""

import json
from types import SimpleNamespace

import pytest

from tests.support.api.people import Login, sign_in

DAY_MS = 86_400_000
TEN_YEARS_MS = 3650 * DAY_MS


def store_as_released(call):
    """Rewrite all records with the expiry of version 0.3.0, which was at most ten years."""

    def rewrite(keys):
        for name in keys.names():
            fields = json.loads(keys.get(name).to_json())
            fields.pop("is_expiry_chosen", None)
            latest = fields["created_at"] + TEN_YEARS_MS
            if fields.get("login"):
                latest -= 1234  # it counted from an earlier moment, or from an older login
            fields["expires_at"] = min(fields["expires_at"], latest)
            keys.put(name, SimpleNamespace(to_json=json.dumps(fields).encode))

    call.here.node.accounts.keys.commit(rewrite).result()


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_household_keeps_its_access_after_ten_years(call, is_upgraded):
    ada = sign_in(call, "ada", is_admin=True)
    bob = sign_in(call, "bob")
    for path in ("/ada/lasting/file", "/ada/brief/file", "/bob/file"):
        assert ada.can_write(path)
    ada.share("/ada/lasting", "bob").raise_for_status()
    ada.share("/ada/brief", "bob", expires_in_days=3600).raise_for_status()
    guest = Login(call, call.json("POST", "/invitations", json={"path": "/bob"})["code"])
    app = bob.json("POST", "/auth/keys", json={})["key"]
    brief_app = bob.json("POST", "/auth/keys", json={"expires_in_days": 3600})["key"]
    if is_upgraded:
        store_as_released(call)
    call.here.wait(2 * TEN_YEARS_MS)
    call.here.node.accounts.remove_expired(call.here.node.wall.now_ms()).result()
    assert ada("GET", "/sync/status").status_code == 200
    assert bob.can_write("/bob/file")
    assert bob.can_read("/ada/lasting/file")
    assert not bob.can_read("/ada/brief/file")
    assert guest.can_read("/bob/file")
    assert call.status("GET", "/dav/bob/file", token=app) == 200
    assert call.status("GET", "/dav/bob/file", token=brief_app) == 401


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_the_first_root_key_outlasts_the_keys_that_it_made(call, is_upgraded):
    root, _ = call.here.node.accounts.reset_root(call.here.node.wall.now_ms())
    other = call.json("POST", "/auth/keys", json={"expires_in_days": 3650}, token=root)["key"]
    if is_upgraded:
        store_as_released(call)
    call.here.wait(2 * TEN_YEARS_MS)
    assert call.status("GET", "/sync/status", token=root) == 200
    assert call.status("GET", "/sync/status", token=other) == 401


def test_an_expiry_chosen_for_a_ten_year_old_share_is_kept(call):
    ada = sign_in(call, "ada")
    bob = sign_in(call, "bob")
    assert ada.can_write("/ada/trip/plan")
    ada.share("/ada/trip", "bob").raise_for_status()
    call.here.wait(TEN_YEARS_MS)
    ada.share("/ada/trip", "bob", expires_in_days=1).raise_for_status()
    assert bob.can_read("/ada/trip/plan")
    call.here.wait(2 * DAY_MS)
    assert not bob.can_read("/ada/trip/plan")
