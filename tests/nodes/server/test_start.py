"""How a real node starts, refuses to start, and stops."""

import json
import os
import shlex
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from aeorsync.config.settings import Exit
from aeorsync.node.storage.store.database import Database
from tests.support.commands.processes import aeorsync, refused_start, start_command
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import NodeProcess, is_active, service, wait_until


def test_the_root_key_is_printed_once_and_the_data_folder_is_private(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as node:
        first = node.key
        assert first is not None
        assert first not in node.log
        assert node.data.stat().st_mode & 0o777 == 0o700
        assert (node.data / "signing.key").stat().st_mode & 0o777 == 0o600
        token = node.post("/auth/token", api_key=first)["token"]
        assert node.request("GET", "/files/", token).status_code == 200
        assert node.stop() == Exit.OK
        node.key = None
        node.start()
        assert node.key is None
        assert node.request("GET", "/files/", first).status_code == 200


def test_the_root_key_is_not_printed_into_the_journal(tmp_path: Path) -> None:
    reading, writing = os.pipe()
    found = os.fstat(writing)
    command = start_command(tmp_path / "a", "--log-format", "json")
    with os.fdopen(reading) as journal, (tmp_path / "log").open("wb") as log:
        stream = f"{found.st_dev}:{found.st_ino}"
        process = subprocess.Popen(
            command, stdout=writing, stderr=log, env={**os.environ, "JOURNAL_STREAM": stream}
        )
        os.close(writing)
        line = journal.readline()
        process.send_signal(signal.SIGTERM)
        assert process.wait(30) == Exit.OK
        text = line + journal.read() + (tmp_path / "log").read_text()
    kept = Path(json.loads(line)["root_key_file"])
    assert kept.stat().st_mode & 0o777 == 0o600
    key = kept.read_text().strip()
    assert key not in text
    with NodeProcess(tmp_path / "a") as node, node.client(key) as client:
        assert client.get("/files/").status_code == 200


def test_start_banner_shows_the_next_steps(tmp_path: Path) -> None:
    command = start_command(tmp_path / "a")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        shown = ""
        for line in process.stdout:
            shown += line
            if "invite --node" in line:
                process.terminate()

    assert process.returncode == Exit.OK
    for word in ("is ready on http://localhost:", "aeor_k_", "curl", "invite --node"):
        assert word in shown


def test_a_second_process_on_the_same_folder_is_refused(node: NodeProcess) -> None:
    refused_start(Exit.DATA_LOCKED, node.data)


def test_a_port_in_use_is_refused_before_anything_is_made(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        refused_start(Exit.PORT_IN_USE, tmp_path / "a", port=taken.getsockname()[1])
    assert not (tmp_path / "a").exists()


def test_a_folder_with_other_files_and_a_file_are_left_alone(tmp_path: Path) -> None:
    folder = tmp_path / "photos"
    folder.mkdir()
    (folder / "cat.jpg").write_bytes(b"cat")
    refused_start(Exit.DATA_UNUSABLE, folder)
    assert [entry.name for entry in folder.iterdir()] == ["cat.jpg"]
    refused_start(Exit.DATA_UNUSABLE, folder / "cat.jpg")


def test_a_folder_that_cannot_be_written_is_refused() -> None:
    # Not even root can create a folder in /proc.
    done = aeorsync(*start_command(Path("/proc/aeorsync"))[1:], code=Exit.DATA_UNUSABLE)
    refused = "/proc/aeorsync" if os.geteuid() == 0 else "/proc"
    assert done.stderr.startswith(f"error: {refused} cannot be")
    assert len(done.stderr.splitlines()) == 1


def test_a_wrong_join_token_is_refused_and_leaves_no_folder(
    node: NodeProcess, tmp_path: Path
) -> None:
    key = (node.key or "")[:-8] + "0" * 8
    said = refused_start(
        Exit.JOIN_REFUSED, tmp_path / "b", "--join", node.url, "--join-token", key
    )

    assert not (tmp_path / "b").exists()
    assert key not in said
    assert node.peers() == []


def test_unreachable_join_target_leaves_no_folder(tmp_path: Path) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    flags = ("--join", url, "--join-token", "aeor_k_x")

    assert url in refused_start(Exit.JOIN_UNREACHABLE, tmp_path / "b", *flags)
    assert not (tmp_path / "b").exists()


def test_service_retries_the_join_until_the_cluster_is_reachable(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as a:
        a.stop()
        token = {"AEORSYNC_JOIN_TOKEN": a.key or ""}
        log = tmp_path / "log"
        with service(tmp_path / "b", "--join", a.url, log=log, **token):
            wait_until(lambda: "retrying" in log.read_text())
            a.start()
            wait_until(lambda: is_active(a))


def test_a_node_starts_without_any_standard_stream(tmp_path: Path) -> None:
    command = f"exec {shlex.join(start_command(tmp_path / 'a'))} <&- >&- 2>&-"
    process = subprocess.Popen(["sh", "-c", command])
    try:
        wait_until(lambda: process.poll() is not None or (tmp_path / "a" / "root.key").exists())
        assert process.poll() is None
    finally:
        process.terminate()
        assert process.wait(60) == 0


def test_a_bad_certificate_is_refused(tmp_path: Path) -> None:
    (tmp_path / "cert.pem").write_text("not a certificate")
    flags = ("--tls-cert", f"{tmp_path}/cert.pem", "--tls-key", f"{tmp_path}/cert.pem")
    refused_start(Exit.TLS, tmp_path / "a", *flags)
    assert not (tmp_path / "a").exists()


def test_a_damaged_database_is_named(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as node:
        node.stop()
        (tmp_path / "a" / "meta.sqlite3").write_bytes(b"damaged " * 10_000)
    assert "meta.sqlite3" in refused_start(Exit.DATA_UNUSABLE, node.data)


def test_interrupted_first_start_is_completed_by_the_next(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    Database(tmp_path / "a" / "meta.sqlite3").close()
    with NodeProcess(tmp_path / "a") as node:
        assert node.node_id > 0
        assert node.key is not None


def test_an_open_node_needs_no_key_and_stays_on_loopback(tmp_path: Path) -> None:
    with (
        NodeProcess(tmp_path / "a", "--auth", "disabled") as node,
        httpx.Client(base_url=node.url) as client,
    ):
        assert client.put("/files/x", content=b"x").status_code == 201
        assert client.get("/files/x").content == b"x"
    refused_start(Exit.CONFIG, tmp_path / "b", "--auth", "disabled", "--host", "192.0.2.1")
    assert not (tmp_path / "b").exists()


def test_an_identity_file_holds_the_keys(tmp_path: Path) -> None:
    identity = tmp_path / "identity.json"
    with NodeProcess(tmp_path / "a", "--auth", f"file://{identity}") as node:
        assert identity.stat().st_mode & 0o777 == 0o600
        assert node.key is not None
        assert node.key not in identity.read_text()
        assert node.request("GET", "/files/").status_code == 200
    with NodeProcess(tmp_path / "b", "--auth", f"file://{identity}") as other:
        assert other.key is None
        assert other.request("GET", "/files/", node.key).status_code == 200


def test_stop_finishes_requests_in_progress_and_ends_event_streams(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as node, node.client() as client:
        with client.stream("GET", "/system/events") as events:
            lines = events.iter_lines()
            assert next(lines)

            def body() -> Iterator[bytes]:
                yield b"first half, "
                node.process.send_signal(signal.SIGTERM)
                wait_until(lambda: '"event": "stopping"' in node.log)
                yield b"second half"

            answer = node.request("PUT", "/files/slow", content=body())
            assert answer.status_code == 201
            list(lines)
        began = time.monotonic()
        assert node.stop() == Exit.OK
        assert time.monotonic() - began < 10
        node.start()
        assert client.get("/files/slow").content == b"first half, second half"


@pytest.mark.parametrize("has_identity", [False, True])
def test_the_root_key_of_a_first_start_that_failed_is_shown_by_the_next(
    tmp_path: Path, *, has_identity: bool
) -> None:
    flags = ("--auth", f"file://{tmp_path}/identity") if has_identity else ()
    failing = "import aeorsync.node.server.node as n, os; n.NodeTls = lambda *_: os._exit(9);"
    command = [sys.executable, "-c", f"{failing} import aeorsync.__main__ as m; m.main()", "start"]
    command += ["-D", str(tmp_path / "a"), "--host", "127.0.0.1", "--port", "0", *flags]
    assert subprocess.run(command, check=False, capture_output=True).returncode == 9
    with NodeProcess(tmp_path / "a", *flags) as node:
        assert node.key is not None
        assert node.request("GET", "/files/").status_code == 200
        assert node.stop() == Exit.OK
    assert not list((tmp_path / "a").glob("root.key*"))
