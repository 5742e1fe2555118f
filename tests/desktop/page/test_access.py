"""The desktop's page is closed to other local users and to other web origins."""

import os
import stat
import subprocess
import sys

import httpx
import pytest

from aeorsync.device.desktop.page import access, actions, links
from aeorsync.device.desktop.page.server import PageServer
from aeorsync.errors import BusyError, StartupError
from tests.support.desktop.page import Computer


def test_every_route_with_data_requires_a_token_in_a_header(computer: Computer) -> None:
    others = [("GET", "/files/a"), ("GET", "/console/session"), ("POST", "/desktop/downloads")]
    token = computer.redeem(links.create_link()).json()["token"]
    for method, path in [*actions.ROUTES, *others]:
        for headers in ({}, {"Authorization": "Bearer wrong"}, {"Cookie": f"token={token}"}):
            response = computer.client.request(method, f"{path}?token={token}", headers=headers)
            assert response.status_code == 401, (method, path)


def test_a_link_works_once_and_sets_no_cookie(computer: Computer) -> None:
    link = links.create_link()
    assert link.startswith(f"{computer.url}/#link=")
    first = computer.redeem(link)
    assert (first.status_code, first.json()["destination"]) == (200, "/")
    assert "set-cookie" not in first.headers
    assert computer.redeem(link).status_code == 401


def test_a_link_expires(computer: Computer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(links, "LIFETIME_MS", 0)
    assert computer.redeem(links.create_link()).status_code == 401


def test_a_second_process_creates_a_link(computer: Computer) -> None:
    source = (
        "from aeorsync.device.desktop.page.links import create_link; print(create_link(), end='')"
    )
    link = subprocess.check_output([sys.executable, "-c", source], text=True)
    assert computer.redeem(link).status_code == 200


def test_another_user_can_neither_use_nor_use_up_a_link(
    computer: Computer, monkeypatch: pytest.MonkeyPatch
) -> None:
    link = links.create_link()
    with monkeypatch.context() as patch:
        patch.setattr(access.desktop, "is_own_connection", lambda _server, _client: False)
        assert computer.redeem(link).status_code == 403
    assert computer.redeem(link).status_code == 200


@pytest.mark.parametrize(
    "headers",
    [
        {"Host": "rebound.example"},
        {"Host": "localhost:{port}"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": "null"},
        {"Sec-Fetch-Site": "same-site"},
        {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "iframe"},
    ],
)
def test_another_host_or_origin_is_refused_even_with_a_token(
    computer: Computer, headers: dict[str, str]
) -> None:
    computer.sign_in()
    headers = {name: text.format(port=computer.server.port) for name, text in headers.items()}
    link = links.create_link()
    assert computer.redeem(link, headers=headers).status_code == 403
    for method, path in (("GET", "/"), ("GET", "/desktop/overview"), ("OPTIONS", "/files")):
        response = computer.client.request(method, path, headers=headers)
        assert response.status_code == 403
        assert "access-control-allow-origin" not in response.headers
    assert computer.redeem(link).status_code == 200


def test_no_response_may_be_framed(computer: Computer) -> None:
    for path in ("/", "/console/", "/console/js/main.js", "/desktop/overview"):
        headers = computer.client.get(path).headers
        assert "frame-ancestors 'none'" in headers["content-security-policy"]
        assert headers["x-frame-options"] == "DENY"


def test_signing_out_invalidates_the_token(computer: Computer) -> None:
    computer.sign_in()
    assert computer.client.delete("/console/session").status_code == 204
    assert computer.client.get("/desktop/overview").status_code == 401


def test_state_files_are_private_and_contain_no_code(computer: Computer) -> None:
    code = links.create_link().split("=")[1]
    directory = computer.home / ".local/state/aeorsync/desktop/page"
    files = list(directory.iterdir())
    assert len(files) == 3
    assert {stat.S_IMODE(one.stat().st_mode) & 0o077 for one in (directory, *files)} == {0}
    assert not any(code in one.name + one.read_text() for one in files)


def test_the_server_listens_only_on_127_0_0_1(computer: Computer) -> None:
    with open(f"/proc/{os.getpid()}/net/tcp") as table:  # noqa: PTH123
        rows = [line.split() for line in table]
    port = f":{computer.server.port:04X}"
    assert [row[1] for row in rows if row[1].endswith(port) and row[3] == "0A"] == [
        f"0100007F{port}"
    ]


def test_no_link_is_created_for_a_port_that_a_crashed_app_left_behind(computer: Computer) -> None:
    with pytest.raises(BusyError):
        PageServer().start()
    old = links.create_link()
    computer.server.stop()
    (computer.home / ".local/state/aeorsync/desktop/page/port").write_text("1")
    with pytest.raises(StartupError, match="not running"):
        links.create_link()
    with PageServer() as server:
        url, body = f"http://127.0.0.1:{server.port}/desktop/session", {"link": old.split("=")[1]}
        assert httpx.post(url, json=body, trust_env=False).status_code == 401


def test_invalid_bodies_are_rejected_and_change_nothing(computer: Computer) -> None:
    assert computer.client.post("/desktop/session", content=b"[" * 5000).status_code == 400
    computer.sign_in()
    for limit in (-1, 1.5, "5", 10**30):
        body = {"kilobytes_per_second": limit}
        assert computer.client.put("/desktop/bandwidth-limit", json=body).status_code == 400
    for address, folder in (("", ""), ("a\0b", ""), ("a", "b\nc")):
        body = {"address": address, "code": "7-river-lamp", "folder": folder}
        assert computer.client.post("/desktop/invitations", json=body).status_code == 400
    assert not computer.config.exists()
