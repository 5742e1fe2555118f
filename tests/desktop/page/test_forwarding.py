"""The page forwards the console's requests, and keeps the key from the browser."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.config.profiles import Profiles
from aeorsync.device.desktop.page import links
from aeorsync.device.desktop.page.links import View
from aeorsync.errors import StartupError
from aeorsync.runtime import private_marker
from tests.support.desktop.page import Computer, Folder, computer_with_page
from tests.support.nodes.processes import NodeProcess

SCRIPT = b"<script>alert(1)</script>"


@pytest.fixture(scope="module")
def computer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Computer]:
    with computer_with_page(tmp_path_factory.mktemp("laptop") / "home") as computer:
        yield computer


@pytest.fixture(scope="module")
def synced(computer: Computer, nas: NodeProcess) -> Folder:
    return computer.add_folder(nas, {"a.txt": b"hello", "page.html": SCRIPT, "x #?/b.txt": b"b"})


@pytest.fixture
def notes(computer: Computer, synced: Folder) -> Folder:
    computer.sign_in(synced)
    return synced


def test_reads_and_writes_keep_their_status_and_headers(computer: Computer, notes: Folder) -> None:
    client, url = computer.client, f"/files{notes.path}/a.txt"
    part = client.get(url, headers={"Range": "bytes=1-2"})
    assert (part.status_code, part.content) == (206, b"el")
    assert client.get(url, headers={"If-None-Match": part.headers["etag"]}).status_code == 304
    assert client.head(url).headers["content-length"] == "5"
    assert client.put(url, content=b"new", headers={"If-None-Match": "*"}).status_code == 412
    large = bytes(range(256)) * 8192
    assert client.put(f"{url}.large", content=large).is_success
    assert client.get(f"{url}.large").content == notes.read("a.txt.large") == large


def test_requests_have_only_the_rights_of_the_device(computer: Computer, notes: Folder) -> None:
    notes.node.put("/secret.txt")
    assert computer.client.get("/files/secret.txt").status_code == 404


def test_no_route_gives_the_browser_a_key_token_or_invitation(
    computer: Computer, notes: Folder
) -> None:
    client, [login] = computer.client, Profiles.for_current_user().all()[:1]
    for path, body in {
        "/auth/keys": {"label": "copy"},
        "/auth/keys?x": {"public_link": None},
        "/auth/token": {},
        "/console/links": {},
        "/console/session": {"key": login.key},
        "/invitations": {"path": notes.path},
        "/files/share-link": {"paths": [notes.path]},
        "/versions/restore/%2e%2e/%2e%2e/auth/token": {},
    }.items():
        assert client.post(path, json=body).status_code == 403, path
    for path in ("/console/session", "/auth/keys", "/desktop/overview"):
        response = client.get(path).raise_for_status()
        assert login.key not in response.text + str(response.headers)


def test_synced_html_cannot_run_on_the_origin_of_the_page(
    computer: Computer, notes: Folder
) -> None:
    response = computer.client.get(f"/files{notes.path}/page.html")
    assert response.content == SCRIPT
    assert response.headers["content-security-policy"].startswith("sandbox;")
    assert response.headers["content-disposition"] == "attachment"
    assert response.headers["cache-control"] == "no-store"


def test_a_download_url_needs_no_token_and_works_once(computer: Computer, notes: Folder) -> None:
    client = computer.client
    url, other = (
        client.post("/desktop/downloads", json={"url": target}).json()["url"]
        for target in (f"/files{notes.path}/a.txt", "/system/stats")
    )
    del client.headers["Authorization"]
    assert client.get(url).content == b"hello"
    assert client.get(url).status_code == 404
    assert client.get(other).status_code == 403


def test_each_folder_reaches_its_own_server_until_its_key_is_revoked(
    computer: Computer, notes: Folder, tmp_path: Path
) -> None:
    with NodeProcess(tmp_path / "office") as office:
        work = computer.add_folder(office, {"a.txt": b"at work"}, "work")
        assert computer.client.get(f"/files{notes.path}/a.txt").content == b"hello"
        computer.sign_in(work)
        assert computer.client.get(f"/files{work.path}/a.txt").content == b"at work"
        office.request("DELETE", f"/devices/{office.get('/devices')['items'][0]['id']}")
        for path in ("/console/session", f"/files{work.path}/a.txt"):
            response = computer.client.get(path)
            assert response.status_code == 403
            assert "ask for a new invitation" in response.json()["error"]
    assert computer.client.get(f"/files{work.path}/a.txt").status_code == 503
    assert computer.client.get("/desktop/subfolders").json()["server_problem"]


def test_links_lead_to_the_server_path_of_a_local_path(computer: Computer, notes: Folder) -> None:
    def destination(view: View, path: Path) -> str:
        return computer.redeem(links.create_link(view, path)).json()["destination"]

    shortcut = computer.home / "shortcut"
    shortcut.symlink_to(notes.local)
    history = destination(View.HISTORY, shortcut / "x #?/b.txt")
    assert history.endswith(f"#/history{notes.path}/x%20%23%3F/b.txt")
    assert destination(View.HISTORY, shortcut).endswith(f"#/history{notes.path}?timeline")
    with pytest.raises(StartupError, match="not in a synced folder"):
        links.create_link(View.SHARE, computer.home)
    (notes.local / "diary").mkdir()
    private_marker.mark(notes.local / "diary")
    assert destination(View.SHARE, notes.local / "diary/secret name") == "/?private"
