"""People sign in to the console through a real OpenID Connect provider."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Page, expect

from tests.support.console.actions import expect_text, press, put
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    check_layout,
    containing,
    navigate,
    sign_in,
)
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import NodeProcess
from tests.support.oidc.provider import CLIENT_ID, CLIENT_SECRET, running_provider


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """A node on 127.0.0.1, for which the provider on localhost is another site."""
    folder, port = tmp_path_factory.mktemp("sso"), free_port()
    (folder / "secret").write_text(CLIENT_SECRET)
    url = f"http://127.0.0.1:{port}"
    with (
        running_provider(url) as issuer,
        NodeProcess(
            folder / "data",
            port=port,
            AEORSYNC_OIDC_ISSUER=issuer,
            AEORSYNC_OIDC_CLIENT_ID=CLIENT_ID,
            AEORSYNC_OIDC_CLIENT_SECRET_FILE=str(folder / "secret"),
            AEORSYNC_OIDC_URL=url,
            AEORSYNC_OIDC_GROUPS="family=edit:/Family",
        ) as node,
        node.client() as client,
    ):
        put(client, "/Family/plan.txt", b"plan")
        yield node


def allow(page: Page, account: str, group: str = "family") -> None:
    page.get_by_label("Group").fill(group)
    page.get_by_label("Account").fill(account)
    press(page, "Allow")


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_signing_in_returns_to_the_approval_of_an_app(
    signed_out: Page, node: NodeProcess, client: httpx.Client, host: str
) -> None:
    page = signed_out
    flow = client.post("/index.php/login/v2", headers={"Host": f"{host}:{node.port}"}).json()
    page.goto(flow["login"])
    expect(page.get_by_role("button", name="Use single sign-on")).to_be_visible()
    audit_accessibility(page, "sign-in-sso")
    press(page, "Use single sign-on")
    allow(page, "Ada")
    press(page, "Approve")
    expect_text(page, containing("The app is connected"))
    assert "code=" not in page.url
    app = client.post("/index.php/login/v2/poll", data={"token": flow["poll"]["token"]}).json()
    with node.client(app["appPassword"]) as phone:
        assert phone.get("/files/Family/plan.txt").content == b"plan"
    navigate(page, "settings")
    expect_text(page, containing("signed in for a day"))
    expect(page.get_by_role("button", name="New app password")).to_have_count(0)
    check_layout(page, "settings-sso")


def test_the_webdav_dialog_leads_a_single_sign_on_browser_to_an_app_password(
    signed_out: Page, node: NodeProcess
) -> None:
    page = signed_out
    page.goto(f"{node.url}/console/?sso")
    allow(page, "Wes")
    expect(page.locator("#account")).to_contain_text("Wes")
    navigate(page, "files/Family")
    press(page, "Connect")
    expect_text(page, containing("first sign in with a code from Devices"))
    expect(page.get_by_role("link", name="create an app password")).to_have_count(0)
    navigate(page, "devices")
    press(page, "Add device")
    code = page.get_by_label("Invitation link").inner_text().partition("#sign-in=")[2]
    with httpx.Client(base_url=node.url, headers={"Origin": node.url}) as other_browser:
        other_browser.post("/console/session", json={"key": code}).raise_for_status()
        assert other_browser.post("/auth/keys", json={"label": "Scanner"}).status_code == 201


def test_a_person_without_folders_is_told_so_and_sees_the_first_share(
    signed_out: Page, node: NodeProcess, client: httpx.Client, browser_errors: PageErrors
) -> None:
    for status in ("403", "404"):
        browser_errors.expect(status)
    signed_out.goto(f"{node.url}/console/?sso")
    allow(signed_out, "Eve", group="")
    expect_text(signed_out, "Nothing is shared with you yet")
    check_layout(signed_out, "files-nothing-shared")
    expect(signed_out.get_by_text(containing("Permission denied"))).to_have_count(0)
    client.post("/auth/shares", json={"path": "/Family", "person": "Eve"}).raise_for_status()
    expect_text(signed_out, "Family")


def test_a_taken_name_is_explained_and_its_owner_links_the_account(
    signed_out: Page, node: NodeProcess, client: httpx.Client, browser_errors: PageErrors
) -> None:
    page, invitation = signed_out, {"person": "Bo", "sign_in": True}
    browser_errors.expect("409")
    code = client.post("/invitations", json=invitation).json()["code"]
    put(client, "/Bo/diary.txt", b"dear diary")
    page.goto(f"{node.url}/console/")
    press(page, "Use single sign-on")
    allow(page, "Bo")
    expect_text(page, containing("The name Bo is taken"))
    check_layout(page, "sign-in-sso-refused")
    page.goto("about:blank")
    sign_in(page, node, code)
    navigate(page, "settings")
    press(page, "Link account")
    allow(page, "Bo")
    expect(page.get_by_role("button", name="Unlink account")).to_be_visible()
    expect_text(page, containing("The account “Bo”"))
    check_layout(page, "settings-sso-linked")
    # Linking has scheduled a refresh of these lists, which may cross the end of the session.
    browser_errors.expect("401.*/(attention|sync/conflicts)")
    press(page, "Sign out")
    press(page, "Use single sign-on")
    allow(page, "Bo")
    expect(page.locator("#account")).to_contain_text("Bo")
    navigate(page, "files/Bo")
    expect_text(page, "diary.txt")


def test_signing_in_again_uses_a_new_window_and_keeps_the_page(
    signed_out: Page, node: NodeProcess, client: httpx.Client, browser_errors: PageErrors
) -> None:
    page = signed_out
    browser_errors.expect("401")
    page.goto(f"{node.url}/console/?sso#/settings")
    allow(page, "Cy")
    expect_text(page, containing("signed in for a day"))
    [login] = [item for item in client.get("/devices").json()["items"] if item["username"] == "Cy"]
    client.delete(f"/auth/keys/{login['id']}").raise_for_status()
    dialog = page.get_by_role("dialog", name="Sign in again")
    with page.context.expect_page() as opened:
        press(dialog, "Use single sign-on")
    allow(opened.value, "Cy")
    expect(dialog).to_be_hidden()


def test_a_misconfigured_provider_is_explained_in_the_browser_and_the_log(
    signed_out: Page, node: NodeProcess, browser_errors: PageErrors
) -> None:
    browser_errors.expect("503")
    secret = Path(node.environment["AEORSYNC_OIDC_CLIENT_SECRET_FILE"])
    secret.write_text("wrong")
    try:
        signed_out.goto(f"{node.url}/console/?sso")
        allow(signed_out, "Dana")
        expect_text(signed_out, containing("invalid_client"))
    finally:
        secret.write_text(CLIENT_SECRET)
    assert "invalid_client" in node.log


def test_an_administrator_links_an_account_by_its_subject(
    signed_out: Page, node: NodeProcess, client: httpx.Client, tmp_path: Path
) -> None:
    client.post("/system/users", json={"username": "Flo"}).raise_for_status()
    environment = {"AEORSYNC_URL": node.url, "AEORSYNC_KEY": node.key, "HOME": str(tmp_path)}
    command = [sys.executable, "-m", "aeorsync", "users", "set", "Flo", "--sso-subject", "f-17"]
    subprocess.run(command, env=os.environ | environment, check=True)
    signed_out.goto(f"{node.url}/console/?sso")
    allow(signed_out, "f-17")
    expect(signed_out.locator("#account")).to_contain_text("Flo")
    signed_out.goto(f"{node.url}/console/icon.svg")  # the promotion ends this session
    command[-2:] = ["--admin"]
    promoted = subprocess.run(
        command, env=os.environ | environment, check=True, capture_output=True
    )
    assert b"cannot use single sign-on" in promoted.stderr
