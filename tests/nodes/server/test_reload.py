"""Reloading on SIGHUP, as sent by log rotation, certificate renewal or a closed terminal."""

import os
import pty
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

import httpx
import pytest

from aeorsync.remote.trust import load_trust
from tests.support.commands.processes import start_command
from tests.support.loopback.certificates import CertificateAuthority
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import NO_TLS, NodeProcess, wait_until

ORIGIN = "https://app.example"


def allowed(node: NodeProcess) -> str | None:
    answer = node.request("GET", "/system/health", headers={"Origin": ORIGIN})
    return answer.raise_for_status().headers.get("access-control-allow-origin")


def test_settings_reload_without_rejecting_any_request(tmp_path: Path) -> None:
    config = tmp_path / "aeorsync.toml"
    config.write_text("")
    with NodeProcess(tmp_path / "node", "--config", str(config)) as node:
        refused: list[Exception] = []
        done = threading.Event()

        def call() -> None:
            while not done.is_set():
                try:
                    allowed(node)
                except httpx.HTTPError as error:
                    refused.append(error)

        assert allowed(node) is None
        caller = threading.Thread(target=call)
        caller.start()
        try:
            config.write_text(f'[server.cors]\norigins = ["{ORIGIN}"]\n')
            node.process.send_signal(signal.SIGHUP)
            wait_until(lambda: allowed(node) == ORIGIN)
        finally:
            done.set()
            caller.join()
        assert refused == []
        config.write_text("[server]\nport = 'many'\n")
        node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "new settings rejected" in node.log)
        assert allowed(node) == ORIGIN

        # These settings parse, but a node cannot run with them.
        (tmp_path / "identity").write_text("garbage")
        config.write_text(f'[auth]\nmode = "file://{tmp_path}/identity"\n')
        node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: node.log.count('"event": "ready"') == 3)
        assert "continuing with the previous ones" in node.log
        assert allowed(node) == ORIGIN
        node.put("/a")
        assert node.stop() == 0


def test_root_key_is_shown_when_a_reload_enables_authentication(tmp_path: Path) -> None:
    config = tmp_path / "aeorsync.toml"
    config.write_text('[auth]\nmode = "disabled"\n')
    with NodeProcess(tmp_path / "node", "--config", str(config)) as node:
        assert node.key is None
        config.write_text("")
        node.process.send_signal(signal.SIGHUP)
        node.await_ready()
        node.put("/a", b"a")


@pytest.mark.parametrize("told", [signal.SIGTERM, signal.SIGHUP])
def test_signal_received_during_a_reload_is_handled(tmp_path: Path, told: int) -> None:
    config = tmp_path / "aeorsync.toml"
    config.write_text("")
    with NodeProcess(tmp_path / "node", "--config", str(config)) as node:
        with socket.create_connection(("127.0.0.1", node.port)) as slow:
            head = f"PUT /files/a HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {node.key}\r\n"
            slow.sendall(f"{head}Content-Length: 2\r\n\r\na".encode())
            config.write_text("[cluster]\nsync_interval_seconds = 99\n")
            node.process.send_signal(signal.SIGHUP)
            wait_until(lambda: '"event": "stopping"' in node.log)
            config.write_text(f'[server.cors]\norigins = ["{ORIGIN}"]\n')
            node.process.send_signal(told)
            time.sleep(0.2)
            slow.sendall(b"b")
            assert slow.recv(100).startswith(b"HTTP/1.1 201")
        if told == signal.SIGHUP:
            wait_until(lambda: allowed(node) == ORIGIN)
        else:
            assert node._finish() == 0


def test_reload_without_changes_keeps_connections_open(tmp_path: Path) -> None:
    with (
        NodeProcess(tmp_path / "node") as node,
        node.client() as client,
        client.stream("GET", "/system/events") as events,
    ):
        node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "settings reloaded" in node.log)
        client.put("/files/a", content=b"a").raise_for_status()
        assert any("entries_created" in line for line in events.iter_lines())


@pytest.mark.parametrize("closed", ["while it runs", "while it starts"])
def test_closed_terminal_does_not_stop_a_node(tmp_path: Path, closed: str) -> None:
    port = free_port()
    command = start_command(tmp_path / "node", port=port)
    ours, its = pty.openpty()
    process = subprocess.Popen(command, stdin=its, stdout=its, stderr=its, start_new_session=True)
    os.close(its)
    url = f"http://127.0.0.1:{port}/system/ready"

    def answers() -> bool:
        try:
            return httpx.get(url, trust_env=False, verify=NO_TLS).status_code == 200
        except httpx.HTTPError:
            return False

    try:
        if closed == "while it runs":
            wait_until(answers)
            wait_until(lambda: b"is ready" in os.read(ours, 4096))
        os.close(ours)
        if closed == "while it runs":
            process.send_signal(signal.SIGHUP)
            time.sleep(0.5)
        wait_until(answers)
        root_key = tmp_path / "node" / "root.key"
        wait_until(root_key.exists)
        assert process.poll() is None
        process.send_signal(signal.SIGTERM)
        assert process.wait(30) == 0
    finally:
        process.kill()
        process.wait()


def test_renewed_certificate_is_served_without_rejecting_any_connection(
    tmp_path: Path,
) -> None:
    authority = CertificateAuthority(tmp_path, "ours")
    trust = load_trust(authority.file)
    refused: list[Exception] = []
    done = threading.Event()

    def shown() -> bytes | None:
        with (
            socket.create_connection(("127.0.0.1", node.port)) as raw,
            trust.wrap_socket(raw, server_hostname="127.0.0.1") as line,
        ):
            return line.getpeercert(binary_form=True)

    def call() -> None:
        while not done.is_set():
            try:
                shown()
            except OSError as error:
                refused.append(error)

    flags = authority.issue("127.0.0.1")
    files = [Path(word) for word in flags[1::2]]
    renewed = [Path(word).read_bytes() for word in authority.issue("127.0.0.1")[1::2]]
    pairs = [[file.read_bytes() for file in files], renewed]
    with NodeProcess(tmp_path / "node", *flags) as node:
        before = shown()
        callers = [threading.Thread(target=call) for _ in range(3)]
        for caller in callers:
            caller.start()
        for count in range(1, 16):
            for file, content in zip(files, pairs[count % 2], strict=True):
                file.write_bytes(content)
            node.process.send_signal(signal.SIGHUP)
            wait_until(lambda count=count: node.log.count("settings reloaded") >= count)
        done.set()
        for caller in callers:
            caller.join()
        wait_until(lambda: shown() != before)
    assert refused == []
