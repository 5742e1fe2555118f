"""The console of real nodes, as called by browsers and by malicious pages."""

import json
import os
import pty
import re
import signal
import subprocess
from pathlib import Path

import httpx

from aeorsync.config.settings import Exit
from tests.support.commands.processes import aeorsync, start_command
from tests.support.loopback.certificates import CertificateAuthority
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import NodeProcess, wait_until

PAGE = {"Sec-Fetch-Site": "same-origin"}


def browser(node: NodeProcess, **fields: str) -> httpx.Client:
    """A client that keeps cookies, and has no key."""
    return httpx.Client(
        base_url=node.url, headers=fields, timeout=60, trust_env=False, verify=node.trust
    )


def sign_in(node: NodeProcess, client: httpx.Client) -> httpx.Response:
    return client.post("/console/session", json={"key": node.key}, headers=PAGE)


def test_a_browser_finds_the_console_signs_in_works_and_signs_out(node: NodeProcess) -> None:
    with browser(node) as client:
        page = client.get("/", follow_redirects=True)
        assert page.url.path == "/console/"
        assert page.headers["content-type"] == "text/html; charset=utf-8"
        assert client.get("/console/session").json() is None
        assert client.get("/files/").status_code == 401
        assert sign_in(node, client).json()["username"] == "root"
        assert client.put("/files/a.txt", content=b"1", headers=PAGE).status_code == 201
        assert client.get("/files/a.txt").content == b"1"
        elsewhere = {"Sec-Fetch-Site": "same-site", "Origin": "http://127.0.0.1:1"}
        assert client.put("/files/a.txt", content=b"2", headers=elsewhere).status_code == 403
        kept = dict(client.cookies)
        assert client.delete("/console/session", headers=PAGE).status_code == 204
        assert not client.cookies
        client.cookies.update(kept)
        assert client.get("/files/a.txt").status_code == 401


def test_event_stream_ends_on_sign_out(node: NodeProcess) -> None:
    with browser(node) as client:
        sign_in(node, client)
        with client.stream("GET", "/system/events") as events:
            lines = events.iter_lines()
            assert next(lines)
            assert client.delete("/console/session", headers=PAGE).status_code == 204
            list(lines)  # ends


def test_cookie_is_secure_over_tls_and_behind_a_trusted_proxy(tmp_path: Path) -> None:
    flags = CertificateAuthority(tmp_path, "ours").issue("127.0.0.1")
    with NodeProcess(tmp_path / "a", *flags) as node:
        node.trust.check_hostname = False
        with httpx.Client(base_url=node.url, verify=False, trust_env=False) as client:  # noqa: S501
            assert sign_in(node, client).headers["set-cookie"].startswith("__Host-aeorsync-")
            assert client.get("/files/").status_code == 200
    proxied = {
        "X-Forwarded-Proto": "https",
        "X-Forwarded-For": "192.0.2.1",
        "Host": "files.example",
    }
    with NodeProcess(tmp_path / "b", "--trusted-proxies", "127.0.0.1") as node:
        with browser(node, **proxied) as client:
            told = sign_in(node, client)
        assert told.headers["set-cookie"].startswith("__Host-aeorsync=")
        assert "; Secure" in told.headers["set-cookie"]
        assert told.json()["node_url"] == "https://files.example"


def test_without_auth_the_console_works_only_from_the_local_machine(tmp_path: Path) -> None:
    flags = ("--auth", "disabled", "--advertise-url", "http://a.example")
    with NodeProcess(tmp_path / "a", *flags) as node, browser(node) as client:
        told = client.get("/console/session").json()
        assert (told["is_root"], told["node_url"]) == (True, "http://a.example")
        assert client.put("/files/a", content=b"1", headers=PAGE).status_code == 201
        rebound = {"Host": f"evil.example:{node.port}"}
        assert client.get("/console/session", headers=rebound).status_code == 403


def test_a_session_outlives_a_restart_unless_the_console_is_turned_off(tmp_path: Path) -> None:
    (tmp_path / "a.toml").write_text('[server]\nconsole = "off"\n')
    with NodeProcess(tmp_path / "a") as node, browser(node) as client:
        sign_in(node, client)
        node.restart()
        assert client.get("/files/").status_code == 200

        node.restart("--config", str(tmp_path / "a.toml"))
        urls = ("/", "/console/", "/console/session", "/files/")
        assert [client.get(url).status_code for url in urls] == [404, 404, 404, 401]
        assert node.paths() == set()
        assert "has no web console" in run(node, code=Exit.NOT_FOUND).stderr


# Links


def run(
    node: NodeProcess, *flags: str, code: int = 0, **variables: str
) -> subprocess.CompletedProcess[str]:
    return aeorsync(
        "console", node.url, *flags, code=code, AEORSYNC_KEY=node.key or "", **variables
    )


def code_of(text: str) -> str:
    """Return the sign-in code from the first link in a text."""
    found = re.search(r"#sign-in=([0-9a-f]+)", text)
    assert found
    return found[1]


def test_the_command_prints_a_link_that_signs_in_once(node: NodeProcess) -> None:
    link = run(node, "--no-open").stdout.splitlines()[0]
    assert link.startswith(f"{node.url}/console/#sign-in=")
    with browser(node) as client:
        codes = [
            client.post("/console/session", json={"link": code_of(link)}).status_code
            for _ in range(2)
        ]
    assert codes == [200, 401]
    assert code_of(link) not in node.log


def test_the_command_opens_a_browser_only_if_there_is_a_display(
    node: NodeProcess, tmp_path: Path
) -> None:
    opener, opened = tmp_path / "xdg-open", tmp_path / "opened"
    opener.write_text(f'#!/bin/sh\necho "$1" > {opened}.new && mv {opened}.new {opened}\n')
    opener.chmod(0o755)
    path = f"{tmp_path}:{os.environ['PATH']}"
    no_screen = {"DISPLAY": "", "WAYLAND_DISPLAY": "", "PATH": path}
    run(node, **no_screen)
    run(node, "--no-open", **{**no_screen, "DISPLAY": ":9"})
    assert not opened.exists()
    shown = run(node, **{**no_screen, "DISPLAY": ":9"})
    wait_until(opened.exists)
    assert opened.read_text().strip() == shown.stdout.splitlines()[0]


def test_start_on_a_terminal_shows_a_sign_in_link_but_not_the_root_key(tmp_path: Path) -> None:
    port = free_port()
    command = start_command(tmp_path / "a", port=port)
    screen, terminal = pty.openpty()
    with (tmp_path / "log").open("wb") as log:
        process = subprocess.Popen(command, stdout=terminal, stderr=log)
    os.close(terminal)
    try:
        shown = ""
        while "invite --node" not in shown:
            shown += os.read(screen, 4096).decode()
        code = code_of(shown)
        reply = httpx.post(f"http://127.0.0.1:{port}/console/session", json={"link": code})
        assert reply.json()["is_root"] is True
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait(30)
        os.close(screen)
    key = (tmp_path / "a/root.key").read_text().strip()
    assert key.startswith("aeor_k_")
    assert "aeor_k_" not in shown
    assert code not in (tmp_path / "log").read_text()


def test_start_with_json_output_prints_the_root_key_but_no_sign_in_link(tmp_path: Path) -> None:
    command = start_command(tmp_path / "a", "--log-format", "json")
    with (tmp_path / "log").open("wb") as log:
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
    assert process.stdout is not None
    line = process.stdout.readline()
    process.send_signal(signal.SIGTERM)
    rest, _ = process.communicate(timeout=30)
    facts = json.loads(line)
    assert facts["root_key"].startswith("aeor_k_")
    assert facts["console"] == f"{facts['url']}/console/"
    assert "sign-in" not in line + rest + (tmp_path / "log").read_text()


def test_a_sign_in_through_an_untrusted_proxy_names_the_flag(node: NodeProcess) -> None:
    reply = httpx.post(f"{node.url}/index.php/login/v2", headers={"X-Forwarded-Proto": "https"})
    assert reply.status_code == 403
    status = aeorsync("status", AEORSYNC_URL=node.url, AEORSYNC_KEY=node.key or "").stdout
    assert "--trusted-proxies 127.0.0.1" in status
