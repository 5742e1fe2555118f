"""Single sign-on with a real provider: who is signed in, what that login may do, and failures."""

import time

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from aeorsync.core.auth.sso import LinkRecord, merge_links
from aeorsync.core.auth.sso_settings import GroupFolder, SsoSettings
from tests.support.api.nodes import NodeClient
from tests.support.api.people import PASSWORD, Login, sign_in
from tests.support.loopback.ports import REFUSING_URL
from tests.support.messages import assert_mentions
from tests.support.oidc.provider import CLIENT_ID, CLIENT_SECRET, authorize, running_provider
from tests.support.timing.clock import FakeClock

pytestmark = pytest.mark.starts_process

URL = "http://localhost"
DAY_MS = 86_400_000
GROUPS = (
    GroupFolder("family", "edit", "/Family"),
    GroupFolder("guests", "view", "/Family"),
    GroupFolder("family", "view", "/Missing"),
    GroupFolder("staff", "edit", "/"),
)


class Browser:
    """A browser with its own cookies."""

    def __init__(self, call: NodeClient) -> None:
        self.call, self.client = call, call.here.client("", Origin=URL)
        self.client.base_url = URL

    def __call__(self, method, url, **fields):
        return self.call.run(self.client.request(method, url, **fields))

    def json(self, method, url, **fields):
        reply = self(method, url, **fields)
        assert reply.is_success, reply.text
        return reply.json()

    def visit_provider(self, subject, *, link=False, **claims):
        started = self.json("POST", "/console/sso", json={"link": link})
        return {"ticket": started["ticket"], "query": authorize(started["url"], subject, **claims)}

    def sso(self, subject, **claims):
        return self("PUT", "/console/sso", json=self.visit_provider(subject, **claims))

    @property
    def username(self):
        return (self.json("GET", "/console/session") or {}).get("username")


@pytest.fixture(scope="module")
def settings(tmp_path_factory):
    secret = tmp_path_factory.mktemp("sso") / "secret"
    secret.write_text(f"{CLIENT_SECRET}\n")
    with running_provider(URL) as issuer:
        yield SsoSettings(
            issuer=issuer, client_id=CLIENT_ID, secret_file=str(secret), url=URL, groups=GROUPS
        )


@pytest.fixture
def start_node(start, settings, tmp_path):
    def start_with(name="node", **changes):
        (tmp_path / name).mkdir()
        wall = FakeClock(int(time.time() * 1000))
        node = start(tmp_path / name, wall=wall, sso=replace(settings, **changes))
        node.json("PUT", "/files/Family/plan.txt", content="plan")
        return node

    return start_with


@pytest.fixture
def call(start_node):
    return start_node()


def signed_in(call, subject, **claims):
    browser = Browser(call)
    reply = browser.sso(subject, **claims)
    assert reply.is_success, reply.text
    return browser


def signed_in_by_code(call, person, **terms):
    code = call.json("POST", "/invitations", json={"person": person, "sign_in": True, **terms})
    browser = Browser(call)
    browser.json("POST", "/console/session", json={"key": code["code"]})
    return browser


def user_ids(call):
    items = call.json("GET", "/system/users")["items"]
    return {user["username"]: user["user_id"] for user in items}


def test_a_new_person_has_no_access_and_the_same_id_on_every_node(call, start_node):
    ada, other = signed_in(call, "1", name="ada"), start_node("other")
    assert ada.username == "ada"
    assert ada("GET", "/files/Family/plan.txt").status_code == 404
    signed_in(other, "1", name="ada")
    assert user_ids(call) == user_ids(other)


def test_the_subject_identifies_a_person_whose_name_changes_at_the_provider(call):
    signed_in(call, "1", name="ada")
    assert signed_in(call, "1", name="countess").username == "ada"


@pytest.mark.parametrize("name", ["ada", "ADA", "\u0430da"])
def test_a_name_from_the_provider_never_takes_over_a_user(call, name):
    sign_in(call, "ada")
    before, browser = user_ids(call), Browser(call)
    reply = browser.sso("subject-2", name=name)
    assert reply.status_code == 409
    assert_mentions(reply.json()["error"], "subject-2", "Settings")
    assert (browser.username, user_ids(call)) == (None, before)


@pytest.mark.parametrize("name", ["root", "Everyone", "<b>", "x" * 65])
def test_an_invalid_name_is_replaced(call, name):
    assert signed_in(call, "1", name=name).username.startswith("user-")


def test_a_person_links_and_unlinks_their_account(call):
    ada = signed_in_by_code(call, "ada")
    assert ada.sso("1", link=True, name="other").is_success
    assert ada.json("GET", "/console/sso")["is_linked"]
    elsewhere = signed_in(call, "1")
    assert elsewhere("PUT", "/files/ada/note", content="x").status_code == 201
    ada.json("PUT", "/auth/sso-link", json={"subject": None})
    assert (ada.username, elsewhere.username) == ("ada", None)
    assert Browser(call).sso("1", name="ada").status_code == 409


@pytest.mark.parametrize("successor", [None, "2"])
def test_the_account_that_created_a_person_stays_out_once_it_is_unlinked(call, successor):
    browser = signed_in(call, "1", name="ada")
    ada = {"user_id": user_ids(call)["ada"]}
    for _ in range(2):  # the second time, an administrator has linked it again
        call.json("PUT", "/auth/sso-link", json={**ada, "subject": successor})
        assert (browser.username, Browser(call).sso("1").status_code) == (None, 409)
        call.json("PUT", "/auth/sso-link", json={**ada, "subject": "1"})
        browser = signed_in(call, "1")
        assert browser.username == "ada"


def test_an_account_that_moved_to_another_person_outlives_the_one_it_created(call):
    sign_in(call, "ada")
    signed_in(call, "1", name="duplicate")
    ids = user_ids(call)
    call.json("PUT", "/auth/sso-link", json={"user_id": ids["duplicate"], "subject": None})
    call.json("PUT", "/auth/sso-link", json={"user_id": ids["ada"], "subject": "1"})
    call.json("DELETE", f"/system/users/{ids['duplicate']}")
    assert signed_in(call, "1").username == "ada"


def test_signing_in_while_signed_in_links_nothing(call):
    browser = signed_in_by_code(call, "ada")
    assert browser.sso("1", name="bo").json()["username"] == "bo"


def test_a_link_needs_the_login_that_started_it(call):
    assert Browser(call)("POST", "/console/sso", json={"link": True}).status_code == 403
    response = signed_in_by_code(call, "ada").visit_provider("1", link=True)
    for other in (Browser(call), signed_in_by_code(call, "bo")):
        assert other("PUT", "/console/sso", json=response).status_code == 403


def test_only_root_links_by_subject_and_an_account_has_one_user(call):
    ada, _ = sign_in(call, "ada"), sign_in(call, "bo")
    ada_link, bo_link = ({"user_id": id_, "subject": "1"} for id_ in user_ids(call).values())
    assert ada("PUT", "/auth/sso-link", json=ada_link).status_code == 403
    for user_id in user_ids(call).values():
        expected = 200 if user_id == user_ids(call)["ada"] else 403
        body = {"user_id": user_id, "subject": None}
        assert ada("PUT", "/auth/sso-link", json=body).status_code == expected
    call.json("PUT", "/auth/sso-link", json=ada_link)
    assert call.status("PUT", "/auth/sso-link", json=bo_link) == 409
    assert user_ids(call)[signed_in(call, "1").username] == ada_link["user_id"]
    assert call.status("PUT", "/auth/sso-link", json={"subject": "2"}) == 404  # root itself


def test_an_account_that_two_nodes_linked_to_different_users_signs_in_as_neither(call, settings):
    links = [LinkRecord(call.here.make_user().user_id) for _ in range(2)]
    name, store = str(settings.account_id("1")), call.here.node.accounts.sso_links
    store.commit(lambda records: records.put(name, merge_links(links))).result(30)
    assert Browser(call).sso("1").status_code == 409
    call.json("PUT", "/auth/sso-link", json={"user_id": str(links[0].user_id), "subject": "1"})
    assert Browser(call).sso("1").is_success


def test_single_sign_on_never_makes_an_administrator(call):
    assert signed_in_by_code(call, "bo", is_admin=True).sso("2", link=True).status_code == 403
    ada = signed_in(call, "1", name="ada", group="staff")
    assert ada("GET", "/system/users").status_code == 403
    call.json("POST", "/auth/shares", json={"path": "/", "person": "ada", "role": "own"})
    assert ada("GET", "/system/users").status_code == 401
    assert Browser(call).sso("1").status_code == 403


def test_rules_that_allow_everything_make_no_administrator(call):
    ada = signed_in(call, "ada")
    rules = {"rules": [{"**": "crudlify"}]}
    call.json("PATCH", f"/system/users/{user_ids(call)['ada']}", json=rules)
    assert ada("GET", "/files/Family/plan.txt").status_code == 200
    assert ada("GET", "/system/users").status_code == 403


def test_a_suspended_person_cannot_sign_in(call):
    ada = signed_in(call, "ada")
    call.json("PATCH", f"/system/users/{user_ids(call)['ada']}", json={"is_active": False})
    assert ada.username is None
    assert Browser(call).sso("ada").status_code == 403


def test_the_login_creates_no_key_password_or_link_to_another_account(call):
    ada = signed_in(call, "ada", group="family")
    replies = (
        ada("POST", "/auth/keys", json={}),
        ada("POST", "/auth/keys", json={"rules": [{"/Family/**": "-r------"}]}),
        ada("PUT", "/auth/password", json={"password": PASSWORD}),
        ada("POST", "/console/sso", json={"link": True}),
    )
    for reply in replies:
        assert reply.status_code == 403
        assert_mentions(reply.json()["error"], "single sign-on")


@pytest.mark.parametrize("signs_out", [False, True])
def test_the_login_lasts_a_day_and_what_it_approved_lasts_longer(call, signs_out):
    ada = signed_in(call, "ada", group="family")
    code = ada.json("POST", "/invitations", json={"person": "ada", "sign_in": True})["code"]
    keys = [Login(call, code).key]
    for path in (None, "/Family"):
        flow = call.json("POST", "/index.php/login/v2", token="")
        secret = flow["login"].rpartition("/")[2]
        ada.json("POST", f"/auth/app-logins/{secret}", json={"path": path})
        token = {"token": flow["poll"]["token"]}
        keys.append(call.json("POST", "/index.php/login/v2/poll", data=token)["appPassword"])
    link = ada.json("POST", "/auth/keys", json={"public_link": {"path": "/Family/plan.txt"}})
    if signs_out:
        ada("DELETE", "/console/session")
    call.here.wait(DAY_MS - 60_000)
    assert ada.username == (None if signs_out else "ada")
    call.here.wait(60_000)
    assert ada.username is None
    for _ in range(3):
        call.here.node.accounts.remove_expired(call.here.node.wall.now_ms()).result(30)
        assert [call.read("/Family/plan.txt", token=key) for key in keys] == [b"plan"] * 3
        call.here.wait(100 * DAY_MS)
    assert link["expires_at"] - link["created_at"] > DAY_MS


def test_each_sign_in_updates_the_shares_of_groups(call):
    def access(*groups):
        ada = signed_in(call, "ada", group=groups)
        read = ada("GET", "/files/Family/plan.txt")
        return read.is_success, ada("PUT", "/files/Family/new", content="x").is_success

    assert access("family", "guests") == (True, True)
    assert access("guests") == (True, False)
    assert access("strangers") == (False, False)
    assert access("family") == (True, True)
    call.json("POST", "/auth/shares", json={"path": "/Family", "person": "ada", "role": "view"})
    assert access("family") == access() == (True, False)


def test_leaving_a_group_ends_the_links_to_its_folder(call):
    ada = signed_in(call, "ada", group="family")
    link = ada.json("POST", "/auth/keys", json={"public_link": {"path": "/Family/plan.txt"}})
    signed_in(call, "ada")
    keys = {key["key_id"]: key for key in call.json("GET", "/auth/keys/admin")["items"]}
    assert keys[link["key_id"]]["is_revoked"]


def test_a_response_works_once_and_only_with_its_own_ticket(call):
    ada, other = Browser(call), Browser(call)
    response, own = ada.visit_provider("ada"), other.visit_provider("bo")
    code = response["query"].partition("&")[0]
    assert code.startswith("code=")
    for query, status in ((response["query"], 400), (f"{own['query']}&{code}", 503), ("", 400)):
        assert other("PUT", "/console/sso", json=own | {"query": query}).status_code == status
    response = ada.visit_provider("ada")
    assert ada("PUT", "/console/sso", json=response).is_success
    assert other("PUT", "/console/sso", json=response).status_code == 503
    assert other.username is None


def test_a_sign_in_that_took_too_long_or_was_declined_says_so(call):
    browser = Browser(call)
    assert_mentions(browser.sso("").json()["error"], "no account was chosen")
    response = browser.visit_provider("ada")
    call.here.wait(15 * 60_000)
    assert browser("PUT", "/console/sso", json=response).status_code == 400
    assert user_ids(call) == {}


@pytest.mark.parametrize("fault", ["down", "path", "issuer", "no secret", "wrong secret"])
def test_a_failing_provider_is_reported_and_affects_no_login(
    start_node, settings, tmp_path, fault
):
    (tmp_path / "wrong").write_text("wrong")
    changes, fact = {
        "down": ({"issuer": REFUSING_URL}, REFUSING_URL),
        "path": ({"issuer": f"{settings.issuer}/realm"}, "404"),
        "issuer": ({"issuer": settings.issuer.replace("localhost", "127.0.0.1")}, settings.issuer),
        "no secret": ({"secret_file": str(tmp_path / "none")}, "client_secret_file"),
        "wrong secret": ({"secret_file": str(tmp_path / "wrong")}, "invalid_client"),
    }[fault]
    ada = signed_in_by_code(start_node(**changes), "ada")
    with capture_logs() as logs:
        reply = ada.sso("1") if fault == "wrong secret" else ada("POST", "/console/sso", json={})
    assert reply.status_code == 503
    assert_mentions(reply.json()["error"], fact)
    assert any(fact in line.get("reason", "") for line in logs)
    assert ada.username == "ada"


def test_a_node_without_a_provider_offers_nothing(start):
    browser = Browser(start())
    assert browser.json("GET", "/console/sso") is None
    assert browser("POST", "/console/sso", json={}).status_code == 409


@pytest.mark.parametrize("link", [False, True])
def test_the_provider_is_told_to_ask_who_is_there(call, link):
    started = signed_in_by_code(call, "ada").json("POST", "/console/sso", json={"link": link})
    assert "prompt=login" in started["url"]


def test_only_its_person_is_shown_whose_account_was_linked(call):
    ada = signed_in_by_code(call, "ada")
    ada.sso("1", link=True, name="kim")
    assert ada.json("GET", "/console/sso")["account"] == "kim"
    for other in (Browser(call), signed_in_by_code(call, "bo")):
        assert other.json("GET", "/console/sso")["account"] is None


@pytest.mark.parametrize("is_linked", [False, True])
def test_a_removed_person_stays_out_until_an_administrator_links_the_account(call, is_linked):
    if is_linked:
        signed_in_by_code(call, "ada").sso("1", link=True)
    signed_in(call, "1", name="ada")
    call.json("DELETE", f"/system/users/{user_ids(call)['ada']}")
    reply = Browser(call).sso("1", name="ada", group="family")
    assert (reply.status_code, user_ids(call)) == (409, {})
    user = call.json("POST", "/system/users", json={"username": "ada"})
    call.json("PUT", "/auth/sso-link", json={"user_id": user["user_id"], "subject": "1"})
    assert signed_in(call, "1").username == "ada"


def rename_and_reuse_the_name(call):
    call.json("PATCH", "/files/Family", json={"to": "/Home"})
    call.json("PUT", "/files/Family/plan.txt", content="another plan")


def readable_folders(call, name, group):
    browser = signed_in(call, name, group=group)
    return [
        top for top in ("Family", "Home") if browser("GET", f"/files/{top}/plan.txt").is_success
    ]


@pytest.mark.parametrize("share", ["kept", "stopped", "changed", "older"])
def test_a_group_follows_its_renamed_folder(call, share):
    signed_in(call, "ada", group="family")
    if share == "stopped":
        call.json("DELETE", "/auth/shares?path=/Family&person=ada")
    elif share == "changed":
        call.json("POST", "/auth/shares", json={"path": "/Family", "person": "ada"})
    call.here.wait(1000)
    rename_and_reuse_the_name(call)
    if share == "older":  # as version 0.3.0 stores it
        accounts = call.here.node.accounts
        [record] = [key for key in accounts.all() if key.is_share]
        rules = [
            replace(rule, item=rule.item and replace(rule.item, former=()))
            for rule in record.rules
        ]
        accounts.save(replace(record, label=None, rules=tuple(rules))).result(30)
    for name, group in (("bo", "guests"), ("ada", "family"), ("cy", "family")):
        assert readable_folders(call, name, group) == ["Home"]
    assert readable_folders(call, "cy", "strangers") == []


@pytest.mark.parametrize(
    ("group", "expected"), [("new", ["Family"]), ("family", ["Family", "Home"])]
)
def test_the_setting_can_give_out_the_next_folder_of_a_name(call, settings, group, expected):
    signed_in(call, "ada", group="family")
    rename_and_reuse_the_name(call)
    groups = GroupFolder("family", "edit", "/Home"), GroupFolder(group, "edit", "/Family")
    object.__setattr__(call.here.node, "sso", replace(settings, groups=groups))
    for _ in range(2):
        assert readable_folders(call, "bo", group) == expected


def test_a_folder_that_replaces_that_of_a_group_is_not_shared(call):
    signed_in(call, "ada", group="family")
    call.json("DELETE", "/files/Family/plan.txt")
    call.json("DELETE", "/files/Family")
    call.here.wait(1000)
    call.json("PUT", "/files/Family/plan.txt", content="another plan")
    assert readable_folders(call, "bo", "family") == readable_folders(call, "ada", "guests") == []


def test_a_group_matches_by_its_path_and_the_log_explains_the_rest(call):
    assert readable_folders(call, "ada", "/family") == ["Family"]
    with capture_logs() as logs:
        assert readable_folders(call, "ada", "/other/family") == []
    assert_mentions(str(logs), "/other/family", "/Family")


def test_only_admitted_accounts_become_people(start_node):
    call = start_node(admit=("family",), groups=())
    assert Browser(call).sso("eve", group="strangers").status_code == 403
    signed_in(call, "ada", group="/family")
    assert list(user_ids(call)) == ["ada"]


@pytest.mark.parametrize("is_shared_first", [False, True])
def test_a_share_by_hand_is_marked_while_a_group_would_bring_it_back(call, is_shared_first):
    def is_marked():
        [share] = [key for key in call.here.node.accounts.all() if key.is_share]
        return bool(share.label)

    signed_in(call, "ada", group=[] if is_shared_first else "family")
    call.json("POST", "/auth/shares", json={"path": "/Family", "person": "ada"})
    if is_shared_first:
        signed_in(call, "ada", group="family")
    assert is_marked()
    signed_in(call, "ada")
    assert not is_marked()


def test_endings_name_the_linked_account_that_still_signs_in(call):
    laptop, phone = sign_in(call, "ada"), sign_in(call, "ada", "phone")
    assert signed_in_by_code(call, "ada").sso("1", link=True, name="stranger").is_success
    body = {"password": "a long new password", "sign_out_others": True}
    assert "stranger" in laptop("DELETE", f"/devices/{phone.id}").text
    assert "stranger" in laptop("PUT", "/auth/password", json=body).text


def test_an_own_folder_is_made_once_and_never_takes_a_name_that_is_in_use(start_node):
    call = start_node(own_folders=True)
    call.json("PUT", "/files/Taxes/2020", content="sums")
    folders = {"ada": "/ada", "Taxes": "/Taxes 2", "Missing": "/Missing 2"}
    for name in (*folders, "ada"):
        person = signed_in(call, name, name=name).json("GET", "/auth/person")
        assert person["owned"] == [folders[name]]


def test_single_sign_on_gives_the_folders_of_groups_and_not_those_for_everyone(call):
    call.json("PUT", "/files/Photos/beach", content="sand")
    call.json("POST", "/auth/shares", json={"path": "/Photos", "person": "everyone"})
    person = signed_in(call, "1", name="ada", group="guests").json("GET", "/auth/person")
    assert (person["folder"], person["shared"]) == (None, ["/Family"])
