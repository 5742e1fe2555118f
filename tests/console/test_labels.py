"""The console lists each person once, and says truly who shared or changed something."""

from collections.abc import Iterator
from contextlib import ExitStack

import httpx
import pytest
from playwright.sync_api import Page, expect

from tests.support.api.invitations import Guest, introduction
from tests.support.console.actions import choose_row_action, delete, expect_text, press, put
from tests.support.console.browser import audit_accessibility, containing, navigate, sign_in
from tests.support.nodes.processes import NodeProcess


def code_for(node: NodeProcess, person: str) -> str:
    terms = {"person": person, "sign_in": True, "is_admin": person == "Ada"}
    return node.post("/invitations", **terms)["code"]


@pytest.fixture(scope="module", autouse=True)
def laptops(node: NodeProcess) -> Iterator[dict[str, httpx.Client]]:
    """The laptops of the administrator Ada and of two members."""
    with ExitStack() as stack:
        root = stack.enter_context(node.client())

        def connect(person: str) -> httpx.Client:
            guest = Guest(
                lambda method, url, json, **_: root.request(method, url, json=json),
                code_for(node, person),
            )
            key = guest.accept_invitation(introduction(name="laptop"))["key"]
            return stack.enter_context(node.client(key))

        yield {person: connect(person) for person in ("Ada", "Bo", "Jérôme")}


@pytest.fixture
def ada_page(signed_out: Page, node: NodeProcess) -> Page:
    sign_in(signed_out, node, code_for(node, "Ada"))
    return signed_out


def share(owner: httpx.Client, path: str, person: str, role: str = "view") -> None:
    body = {"path": path, "person": person, "role": role}
    owner.post("/auth/shares", json=body).raise_for_status()


def test_the_share_dialog_lists_each_person_once_and_suggests_a_name_with_accents(
    ada_page: Page, laptops: dict[str, httpx.Client]
) -> None:
    put(laptops["Ada"], "/Ada/Trips/Rome/route.txt", b"south")
    share(laptops["Ada"], "/Ada/Trips", "Bo")
    share(laptops["Ada"], "/Ada/Trips/Rome", "Bo", "edit")
    navigate(ada_page, "files/Ada/Trips")
    choose_row_action(ada_page, "Rome", "Share")
    dialog = ada_page.get_by_role("dialog", name="Share “Rome”")
    access = dialog.get_by_role("region", name="Who has access")
    expect(access.locator("li strong")).to_have_text(["Bo", "Ada"])
    expect(access.get_by_label("Access of Bo to /Ada/Trips/Rome")).to_have_value("edit")
    expect(access).to_contain_text("Can view · through /Ada/Trips")
    dialog.get_by_label("Person").fill("jerome")
    audit_accessibility(ada_page, "labels-share-dialog")
    press(dialog, "Did you mean Jérôme?")
    press(dialog, "Share")
    expect(access.locator("li strong")).to_have_text(["Bo", "Jérôme", "Ada"])


def test_an_administrator_receives_and_can_end_a_members_share_with_everyone(
    ada_page: Page, laptops: dict[str, httpx.Client]
) -> None:
    put(laptops["Bo"], "/Bo/Recipes/soup.txt", b"leeks")
    put(laptops["Ada"], "/Ada/Family/plan.txt", b"picnic")
    share(laptops["Bo"], "/Bo/Recipes", "everyone")
    share(laptops["Ada"], "/Ada/Family", "everyone")
    navigate(ada_page, "sharing")
    received = ada_page.locator("section", has_text="Shared with you").get_by_role("listitem")
    expect(received).to_have_text([containing("From Bo")])
    expect(ada_page.get_by_label("Stop sharing Bo/Recipes with everyone")).to_be_visible()
    audit_accessibility(ada_page, "labels-sharing")
    navigate(ada_page, "files/Bo")
    choose_row_action(ada_page, "Recipes", "Share")
    expect(ada_page.get_by_label("Remove everyone")).to_be_visible()


def test_a_version_names_the_device_of_its_author(
    ada_page: Page, laptops: dict[str, httpx.Client]
) -> None:
    put(laptops["Bo"], "/Bo/list.txt", b"milk")
    put(laptops["Ada"], "/Bo/list.txt", b"milk and tea")
    navigate(ada_page, "history/Bo/list.txt")
    for author in ("Ada on laptop", "Bo on laptop"):
        expect(ada_page.get_by_role("listitem").filter(has_text=author)).to_have_count(1)
    audit_accessibility(ada_page, "labels-history")


def test_activity_marks_only_the_damage_and_names_who_restored(
    ada_page: Page, laptops: dict[str, httpx.Client]
) -> None:
    ada, bo = laptops["Ada"], laptops["Bo"]
    for name in ("draft", *"123456"):
        put(bo, f"/Bo/Work/{name}.txt", name.encode())
    for name in "123456":
        delete(bo, f"/Bo/Work/{name}.txt")
        if name == "3":
            move = {"to": "/Bo/Work/final.txt"}
            ada.patch("/files/Bo/Work/draft.txt", json=move).raise_for_status()
    ada.post("/files/restore", json={"path": "/Bo/Work/1.txt"}).raise_for_status()
    navigate(ada_page, "activity/Bo/Work")
    rows = ada_page.get_by_role("listitem")
    expect(rows.filter(has_text="renamed")).to_contain_text("Ada")
    expect(rows.filter(has_text="Possible damage")).to_have_text([containing("deleted")])
    expect(rows.filter(has_text="restored")).to_contain_text("Ada")
    audit_accessibility(ada_page, "labels-activity")


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("/Bo/Album", "Shared by Bo"),
        ("/Bo/Album/note.txt", "Shared by Bo"),
        ("/Bo/Album", "Requested by Bo"),
    ],
)
def test_a_link_page_names_the_sender(
    signed_out: Page, laptops: dict[str, httpx.Client], path: str, text: str
) -> None:
    put(laptops["Bo"], "/Bo/Album/note.txt", b"hello")
    link = {"public_link": {"path": path, "hand_in": text.startswith("Requested")}}
    signed_out.goto(laptops["Bo"].post("/auth/keys", json=link).raise_for_status().json()["url"])
    expect_text(signed_out, containing(text))


def test_the_share_dialog_says_that_a_link_shows_the_name(
    ada_page: Page, laptops: dict[str, httpx.Client]
) -> None:
    put(laptops["Ada"], "/Ada/poem.txt", b"roses")
    navigate(ada_page, "files/Ada")
    choose_row_action(ada_page, "poem.txt", "Share")
    ada_page.get_by_text("By link").click()
    expect(ada_page.get_by_text("The page also shows your name, Ada.")).to_be_visible()


def test_the_share_dialog_lists_a_later_root_key_whatever_its_label(
    ada_page: Page, node: NodeProcess, laptops: dict[str, httpx.Client]
) -> None:
    put(laptops["Ada"], "/Ada/Keys/list.txt", b"front door")
    key_id = node.post("/auth/keys", label="root")["key_id"]
    try:
        navigate(ada_page, "files/Ada")
        choose_row_action(ada_page, "Keys", "Share")
        access = ada_page.get_by_role("region", name="Who has access")
        expect(access.locator("li strong")).to_have_count(2)
    finally:
        laptops["Ada"].delete(f"/auth/keys/{key_id}").raise_for_status()
