"""A vanished item suspends its denied readers, until the owner has looked and resumes."""

import pytest

from aeorsync.node.storage.access import bound_rules, spared_folders
from aeorsync.node.storage.access.accounts import KEY_SCHEMA
from aeorsync.node.storage.access.json_records import RecordStore
from tests.support.api.bindings import (
    NONE,
    READ,
    WRITE,
    Holder,
    delete,
    move,
    now,
    put,
    suspensions,
)
from tests.support.api.people import sign_in
from tests.support.api.public_links import CURL

DAY_MS = 86_400_000
HR, MENU = "/docs/hr", "/docs/menu"
LOST = [(HR, "denied_item_lost")]


@pytest.fixture
def eve(call):
    """A key that may read /docs, except /docs/hr."""
    put(call, f"{HR}/pay", MENU)
    now(call)
    return Holder(call, {HR: NONE, "/docs": READ}, [HR])


@pytest.fixture
def bo(call):
    """A person with an own folder, who may edit /docs, except /docs/hr."""
    put(call, f"{HR}/pay", MENU)
    login = sign_in(call, "bo")
    assert login.can_write("/bo/diary")
    call.json("POST", "/auth/shares", json={"path": "/docs", "person": "bo", "role": "edit"})
    now(call)
    edit_user(call, "bo", hide=[HR])
    return login


def find_user(call, name):
    users = call.json("GET", "/system/users")["items"]
    return next(user for user in users if user["username"] == name)


def edit_user(call, name, **fields):
    return call.json("PATCH", f"/system/users/{find_user(call, name)['user_id']}", json=fields)


def report(call, *paths, is_behind=False, **fields):
    body = {"items": dict.fromkeys(paths, 0), "is_behind": is_behind}
    assert call.json("POST", "/sync/vanished", json=body, **fields) == {}


def only_suspension(call):
    [item] = call.json("GET", "/auth/suspensions")["suspensions"]
    return item


def review(call):
    return call.json("GET", f"/auth/suspensions/{only_suspension(call)['id']}/uploads")


def listed(call):
    return {item["path"]: item["files"] for item in review(call)["uploads"]}


def resume(call, **fields):
    item = only_suspension(call)
    body = {"id": item["id"], "path": item["path"], **fields}
    return call("POST", "/auth/suspensions/resume", json=body)


def make_link(login, path):
    made = login.json("POST", "/auth/keys", json={"public_link": {"path": path}})
    return "/s/" + made["url"].rpartition("/")[2]


def link_works(call, link):
    return call("GET", link, token="", headers=CURL).is_success


# The report


def test_a_report_suspends_only_those_who_are_denied_the_item(call, eve):
    other = Holder(call, {MENU: NONE, "/docs": READ}, [MENU])
    report(call, HR, f"{HR}/pay")
    assert eve.read(MENU) is None
    assert other.read(f"{HR}/pay") == f"{HR}/pay"
    assert suspensions(call) == LOST
    assert resume(call).json()["is_still_suspended"] is False
    assert eve.read(MENU) == MENU
    assert eve.read(f"{HR}/pay") is None


@pytest.mark.parametrize(
    "rules", [{"/docs": READ}, {HR: NONE, "/docs": WRITE}, {"/elsewhere": WRITE}]
)
def test_only_a_writer_who_can_read_the_item_can_suspend(call, eve, rules):
    reporter = Holder(call, rules, [])
    report(call, HR, is_behind=True, headers=reporter.headers)
    assert eve.read(MENU) == MENU


def explanation(call):
    [entry] = (
        one for one in call.json("GET", "/attention")["items"] if one["kind"] == "suspension"
    )
    return entry["text"]


@pytest.mark.parametrize(
    "body", [{"items": {}, "is_behind": True}, {"items": {"/docs/new": 2**50}}]
)
def test_the_owner_reads_that_a_node_lacked_changes_if_nothing_else_was_reported(call, eve, body):
    for _ in range(2):
        call.json("POST", "/sync/vanished", json=body)
    assert eve.read(MENU) is None
    assert suspensions(call) == LOST
    assert "a node lacked changes" in explanation(call)
    assert "deleted" not in explanation(call)
    assert resume(call).json()["is_still_suspended"] is False
    assert eve.read(MENU) == MENU
    assert eve.read(f"{HR}/pay") is None


@pytest.mark.usefixtures("eve")
@pytest.mark.parametrize("reports", [[(), (HR,)], [(HR,), ()], [(HR,)]])
def test_a_node_that_is_behind_does_not_hide_that_the_item_itself_was_reported(call, reports):
    for paths in reports:
        report(call, *paths, is_behind=True)
    assert f"{HR} was deleted or replaced" in explanation(call)


@pytest.mark.usefixtures("eve")
def test_a_report_that_concerns_nobody_commits_nothing(call):
    head = call.repository.head
    report(call, MENU, f"{HR}/pay", headers={"idempotency-key": "report"})
    assert call.repository.head == head


def test_a_report_finds_the_denial_under_a_later_name_and_in_another_unicode_form(call):
    put(call, "/docs/cafe\u0301/pay", MENU)
    eve = Holder(call, {"/docs/caf\u00e9": NONE, "/docs": READ}, ["/docs/caf\u00e9"])
    report(call, "/docs/cafe\u0301")
    assert eve.read(MENU) is None


@pytest.mark.usefixtures("eve")
@pytest.mark.parametrize("is_renamed", [False, True])
def test_the_report_of_a_folder_covers_all_inside_it_even_after_a_rename(call, is_renamed):
    put(call, "/other/file")
    call.json("POST", "/sync/vanished", json={"items": {}, "folders": ["/other"]})
    assert suspensions(call) == []
    if is_renamed:
        move(call, "/docs", "/papers")
    call.json("POST", "/sync/vanished", json={"items": {}, "folders": ["/docs"]})
    assert suspensions(call) == [("/papers/hr" if is_renamed else HR, "denied_item_lost")]


def test_a_mark_is_not_shown_as_a_rule_and_survives_an_edit_of_a_key(call, eve):
    def rules():
        keys = call.json("GET", "/auth/keys")
        return next(key["rules"] for key in keys if key["key_id"] == eve.id)

    before = rules()
    report(call, HR)
    assert rules() == before
    call.json("PATCH", f"/auth/keys/{eve.id}", json={"rules": [*before, {"/more/**": READ}]})
    assert eve.read(MENU) is None
    assert resume(call).is_success
    assert len(rules()) == len(before) + 1
    assert eve.read(MENU) == MENU


@pytest.mark.parametrize(
    "edit",
    [
        {"hide": ["/docs/other"]},
        {"rules": [], "hide": [HR]},
        {"rules": [{HR: NONE}, {f"{HR}/**": NONE}, {"**": WRITE}], "follow": [HR]},
        {"rules": [{"**": WRITE}]},
        {"email": "bo@example.org"},
    ],
)
def test_a_mark_survives_an_edit_of_a_person(call, bo, edit):
    report(call, HR)
    edited = edit_user(call, "bo", **edit)
    globs = [rule["glob"] for rules in (edited["rules"], *edited["bounds"]) for rule in rules]
    assert len(globs) == len(set(globs))
    assert not bo.can_read(MENU)
    assert resume(call).is_success
    assert bo.can_read(MENU)


def test_concurrent_marks_are_all_kept_in_one_list(call, eve):
    store = RecordStore(call.repository, KEY_SCHEMA)
    unmarked = store.get(eve.id)
    report(call, HR)
    marked = store.get(eve.id)
    assert KEY_SCHEMA.join([unmarked, marked]) == marked
    assert KEY_SCHEMA.join([marked, unmarked]) == marked


# The own folder


def test_a_suspension_spares_the_own_folder_and_nothing_else(call, bo):
    report(call, HR)
    assert bo.can_read("/bo/diary")
    assert bo.can_write("/bo/new")
    assert not bo.can_read(MENU)
    assert not bo.can_write("/docs/new")
    assert [item["name"] for item in bo.json("GET", "/files/")["items"]] == ["bo"]
    assert bo("PROPFIND", "/dav/docs/", headers={"depth": "1"}).status_code == 404
    assert bo("GET", "/dav/bo/diary").is_success


def test_a_key_that_is_limited_to_less_gains_nothing_from_the_spared_folder(call, bo):
    put(call, "/bo/open/a")
    made = bo.json("POST", "/auth/keys", json={"rules": [{"/bo/open/**": READ}]})
    report(call, HR)
    assert call("GET", "/files/bo/open/a", token=made["key"]).is_success
    assert call("GET", "/files/bo/diary", token=made["key"]).status_code == 404
    assert not call("PUT", "/files/bo/open/b", token=made["key"], content="b").is_success


@pytest.mark.parametrize("folder", ["/bo", "/bob"])
def test_the_own_folder_is_not_spared_from_a_denial_inside_it(call, bo, folder):
    put(call, "/bo/gifts/list")
    edit_user(call, "bo", hide=["/bo/gifts"])
    report(call, "/bo/gifts")
    if folder != "/bo":
        move(call, "/bo", folder)
    assert not bo.can_read(f"{folder}/diary")
    assert resume(call).is_success
    assert bo.can_read(f"{folder}/diary")


def test_a_denial_inside_the_spared_folder_still_applies(call, bo):
    put(call, "/bo/gifts/list")
    edit_user(call, "bo", hide=["/bo/gifts"])
    report(call, HR)
    assert bo.can_read("/bo/diary")
    assert not bo.can_read("/bo/gifts/list")


def test_links_and_shares_of_the_own_folder_work_while_their_maker_is_suspended(call, bo):
    di, cy = sign_in(call, "di"), sign_in(call, "cy")
    assert bo.share("/bo/diary", "di").is_success
    own_link, other_link = make_link(bo, "/bo/diary"), make_link(bo, MENU)
    report(call, HR)
    assert bo.share("/bo/diary", "cy").is_success
    assert di.can_read("/bo/diary")
    assert cy.can_read("/bo/diary")
    assert link_works(call, own_link)
    assert not link_works(call, other_link)
    assert not any(share["is_suspended"] for share in bo.json("GET", "/auth/shares")["items"])
    assert only_suspension(call)["label"] == "bo"
    assert resume(call).is_success
    assert link_works(call, other_link)
    assert suspensions(call) == []


def test_the_folder_of_a_person_is_not_spared_for_a_guest_from_whom_they_hide_something(call):
    put(call, f"{HR}/pay")
    ada = sign_in(call, "ada", is_admin=True)
    rules = [{HR: NONE}, {f"{HR}/**": NONE}, {"/docs/**": READ}, {"/ada/**": READ}]
    guest = ada.json("POST", "/auth/keys", json={"rules": rules, "follow": [HR]})["key"]
    report(call, HR)
    put(call, "/ada/people/pay")
    assert call("GET", "/files/ada/people/pay", token=guest).status_code == 404


def test_a_link_in_the_spared_folder_is_resumed_as_usual(call, bo):
    link = make_link(bo, "/bo/diary")
    report(call, HR)
    bo.json("DELETE", "/files/bo/diary")
    put(call, "/bo/diary", text="another diary")
    [item] = bo.json("GET", "/auth/suspensions")["suspensions"]
    body = {"id": item["id"], "path": item["path"]}
    assert bo.json("POST", "/auth/suspensions/resume", json=body)["is_still_suspended"] is False
    assert link_works(call, link)


def test_too_many_rules_spare_the_own_folder(call, bo, monkeypatch):
    for module in (bound_rules, spared_folders):
        monkeypatch.setattr(module, "MAX_FOLLOWED_RULES", 4)
    move(call, HR, "/docs/people")
    assert not bo.can_read(MENU)
    assert bo.can_read("/bo/diary")


def test_the_suspended_person_is_told_why_they_wait_but_not_which_item_vanished(call, bo):
    report(call, HR)
    [entry] = bo.json("GET", "/attention")["items"]
    assert "suspended until an administrator resumes it" in entry["text"]
    assert HR not in str(entry)
    resume(call)
    assert bo.json("GET", "/attention")["items"] == []


def test_nobody_can_resume_themselves(call, bo):
    report(call, HR)
    item = only_suspension(call)
    assert bo.json("GET", "/auth/suspensions")["suspensions"] == []
    assert bo("GET", f"/auth/suspensions/{item['id']}/uploads").status_code == 404
    body = {"id": item["id"], "path": HR}
    assert bo("POST", "/auth/suspensions/resume", json=body).status_code == 404


# The list of uploads


@pytest.mark.usefixtures("eve")
def test_the_list_has_what_the_reader_could_read_by_its_topmost_new_folder(call):
    put(call, "/docs/before/a")  # another disk can upload before the report
    now(call)
    report(call, HR)
    put(call, "/docs/people/2025/pay", "/docs/people/contract", "/docs/note")
    put(call, f"{HR}/new", "/private/plan")
    assert listed(call) == {"/docs/people": 2, "/docs/note": 1, "/docs/before": 1}


@pytest.mark.usefixtures("eve")
def test_the_list_starts_a_day_before_the_first_report(call):
    put(call, "/docs/old/a", "/docs/old/b", "/docs/old/c")
    call.here.wait(2 * DAY_MS)
    report(call, HR)
    put(call, "/docs/old/new")
    put(call, "/docs/old/a", text="overwritten")
    move(call, "/docs/old/b", "/docs/moved")
    call.here.wait(2 * DAY_MS)
    report(call, HR)
    uploads = [(item["path"], item["is_new"]) for item in review(call)["uploads"]]
    assert sorted(uploads[:2]) == [("/docs/moved", True), ("/docs/old/new", True)]
    assert uploads[2:] == [("/docs/old/a", False)]


@pytest.mark.usefixtures("eve")
def test_the_list_is_bounded_and_counts_the_rest(call):
    report(call, HR)
    put(call, *(f"/docs/{number}" for number in range(53)))
    reply = review(call)
    assert (len(reply["uploads"]), reply["more"]) == (50, 3)


@pytest.mark.usefixtures("bo")
def test_the_list_of_a_person_covers_their_shares(call):
    report(call, HR)
    put(call, "/docs/people/pay", "/private/plan")
    assert listed(call) == {"/docs/people": 1}


def test_the_list_omits_the_own_folder_that_a_suspended_person_can_read(call, bo):
    report(call, HR)
    assert bo.can_write("/bo/essay")
    assert listed(call) == {}


@pytest.mark.parametrize(
    ("moved_to", "is_deleted", "expected"),
    [
        (None, True, {"/docs/back": True}),
        ("/docs/other", False, {"/docs/other": False}),
        ("/docs/other", True, {"/docs/other": True}),
        ("/private", False, {"/docs/back": True}),
        (f"{HR}/back", False, {}),
    ],
)
def test_denying_the_listed_paths_hides_an_upload_that_has_gone_again(
    call, eve, moved_to, is_deleted, expected
):
    report(call, HR)
    put(call, "/docs/back/2025/pay", "/docs/back/contract")
    now(call)
    call.json("POST", "/versions/snapshots", json={"name": "then"})
    if moved_to:
        move(call, "/docs/back", moved_to)
    if is_deleted:
        delete(call, moved_to or "/docs/back")
    uploads = review(call)["uploads"]
    assert {one["path"]: one["is_deleted"] for one in uploads} == expected
    assert all((one["is_folder"], one["files"]) == (True, 2) for one in uploads)
    assert resume(call, deny=list(expected)).is_success
    assert eve.read(MENU, snapshot="then") == MENU
    assert eve.read("/docs/back/contract", snapshot="then") is None
    trash = call.json("GET", "/files/deleted", params={"path": "/docs"}, headers=eve.headers)
    assert trash["items"] == []


@pytest.mark.usefixtures("eve")
def test_a_deleted_file_is_listed_by_itself_and_only_if_it_was_written_since(call):
    put(call, "/docs/old/untouched", "/docs/old/overwritten", "/docs/old/kept")
    call.here.wait(2 * DAY_MS)
    report(call, HR)
    put(call, "/docs/old/overwritten", "/docs/new/pay", "/docs/new/kept", text="secret")
    now(call)
    for path in ("/docs/old/untouched", "/docs/old/overwritten", "/docs/new/pay"):
        delete(call, path)
    assert listed(call) == {"/docs/old/overwritten": 1, "/docs/new/pay": 1, "/docs/new": 1}


# Resuming


def test_one_commit_resumes_and_denies_also_what_is_not_uploaded_yet(call, bo):
    report(call, HR)
    put(call, "/docs/people/pay")
    seq = call.repository.head.seq
    assert resume(
        call, deny=["/docs/people", "/docs/later"], state=review(call)["state"]
    ).is_success
    assert call.repository.head.seq == seq + 1
    put(call, "/docs/later/pay")
    move(call, "/docs/people", "/docs/staff")
    move(call, "/docs/later", "/docs/latest")
    assert bo.can_read(MENU)
    assert not bo.can_read("/docs/staff/pay")
    assert not bo.can_read("/docs/latest/pay")


@pytest.mark.parametrize("bad", ["/", "/docs/../x", "/docs/\0", "/" + "a/" * 3000])
@pytest.mark.usefixtures("eve")
def test_a_bad_path_changes_nothing(call, bad):
    report(call, HR)
    head = call.repository.head
    assert resume(call, deny=["/docs/people", bad]).status_code == 400
    assert call.repository.head == head


@pytest.mark.parametrize("route", ["resume", "new key"])
def test_a_denial_does_not_tell_its_maker_where_a_hidden_item_went(call, route):
    bo = sign_in(call, "bo")
    put(call, "/secret/plan/a", "/bo/gifts/a")
    denied = "/bo/gifts" if route == "resume" else "/secret/plan"
    rules = [{denied: NONE}, {f"{denied}/**": NONE}, {"/bo/**": READ}]
    key = bo.json("POST", "/auth/keys", json={"rules": rules, "follow": [denied]})
    if route == "resume":
        report(call, denied)
        body = {"id": key["key_id"], "path": denied, "deny": ["/secret/plan"]}
        bo.json("POST", "/auth/suspensions/resume", json=body)
    move(call, "/secret/plan", "/secret/layoffs")
    assert "layoffs" not in bo("GET", "/auth/keys").text


def test_all_marks_of_a_reader_are_one_entry_and_one_resume(call, bo):
    edit_user(call, "bo", hide=["/docs/legal"])
    report(call, is_behind=True)
    entries = call.json("GET", "/attention")["items"]
    [entry] = [entry for entry in entries if entry["kind"] == "suspension"]
    assert HR in entry["text"]
    assert "/docs/legal" in entry["text"]
    assert resume(call).is_success
    assert bo.can_read(MENU)


@pytest.mark.parametrize("later", [HR, "/docs/legal"])
def test_a_resume_does_not_cover_a_report_that_came_after_the_list(call, bo, later):
    edit_user(call, "bo", hide=["/docs/legal"])
    report(call, HR)
    state = review(call)["state"]
    report(call, later)
    assert resume(call, state=state).status_code == 409
    assert not bo.can_read(MENU)


def test_a_key_that_inherited_the_denial_is_resumed_with_its_maker_and_the_new_denial(call, eve):
    child = call.json("POST", "/auth/keys", json={}, headers=eve.headers)["key"]
    stranger = Holder(call, {HR: NONE, "/docs": READ}, [HR])
    report(call, HR)
    put(call, "/docs/people/pay")
    assert len(suspensions(call)) == 2
    body = {"id": eve.id, "path": HR, "deny": ["/docs/people"]}
    call.json("POST", "/auth/suspensions/resume", json=body)
    assert call("GET", f"/files{MENU}", token=child).is_success
    assert call("GET", "/files/docs/people/pay", token=child).status_code == 404
    assert stranger.read(MENU) is None


def test_a_share_that_inherited_the_denial_is_resumed_with_its_giver(call, bo):
    call.json("POST", "/auth/shares", json={"path": "/docs", "person": "bo", "role": "own"})
    di = sign_in(call, "di")
    assert bo.share("/docs", "di").is_success
    report(call, HR)
    put(call, "/docs/people/pay")
    assert not di.can_read("/docs/people/pay")
    assert resume(call, deny=["/docs/people"]).is_success
    assert di.can_read(MENU)
    assert not di.can_read("/docs/people/pay")


@pytest.mark.usefixtures("bo")
def test_the_reply_says_if_the_user_of_a_resumed_key_is_still_suspended(call):
    rules = [{HR: NONE}, {f"{HR}/**": NONE}, {"/docs/**": READ}]
    body = {"user_id": find_user(call, "bo")["user_id"], "rules": rules, "follow": [HR]}
    key = call.json("POST", "/auth/keys", json=body)
    report(call, HR)
    reply = call.json("POST", "/auth/suspensions/resume", json={"id": key["key_id"], "path": HR})
    assert reply["is_still_suspended"] is True
