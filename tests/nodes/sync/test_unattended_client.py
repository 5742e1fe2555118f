"""A watching client waits out temporary failures, shows them in its status, and resumes."""

import asyncio
import json
import os
import re
import resource
import shlex
import shutil
import signal
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from aeorsync import Client as Library
from aeorsync.cli.sync.command import FolderFlags, folder_from_arguments
from aeorsync.cli.sync.held_deletions import put_commands_on_own_lines
from aeorsync.cli.sync.status import show_status
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.ledger import heartbeat, pause
from aeorsync.device.folder.ledger.lock import PairLock, lock_path
from aeorsync.device.folder.ledger.registry import FolderRecord, FolderRegistry
from aeorsync.device.folder.model.events import Noted
from aeorsync.device.service.folder_group import run_until_first_done
from aeorsync.device.service.folder_status import ClientState, FolderStatus, read_status
from aeorsync.device.service.status_writer import StatusWriter
from aeorsync.device.service.watcher import Watcher
from tests.support.disks.small_disk import tmpfs
from tests.support.loopback.relay import Relay
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess, wait_until
from tools.folders.clients import FolderProcess


@pytest.fixture
def laptop(node: NodeProcess, tmp_path: Path) -> Iterator[FolderProcess]:
    with FolderProcess(tmp_path, "my docs", f"{node.url}/{tmp_path.name}", node.key or "") as one:
        yield one


def record_of(laptop: FolderProcess) -> FolderRecord:
    return FolderRegistry(laptop.state / "aeorsync").all()[0][0]


def await_client(laptop: FolderProcess, client: ClientState, cause: str = "") -> FolderStatus:
    seen: list[FolderStatus | None] = []

    def is_reached() -> bool:
        assert laptop.is_running, laptop.tail()
        seen[:] = [read_status(one) for one, _ in FolderRegistry(laptop.state / "aeorsync").all()]
        return [(one.client, one.status_record.cause) for one in seen if one] == [(client, cause)]

    wait_until(is_reached, 60)
    return next(one for one in seen if one)


def uploads(node: NodeProcess, laptop: FolderProcess, name: str) -> None:
    """Save a file, and wait until the server has it and the client reports a completed pass."""
    (laptop.root / name).write_text(name)
    wait_until(lambda: name in on_server(node, laptop), 60)
    await_client(laptop, ClientState.WATCHING)


def on_server(node: NodeProcess, laptop: FolderProcess) -> list[str]:
    with Library(node.url, node.key) as library:
        top = "/" + laptop.url.rpartition("/")[2]
        return sorted(one.name for one in library.list(top)) if library.exists(top) else []


def status_text(laptop: FolderProcess, code: int) -> str:
    done = laptop.aeorsync("sync", "status")
    assert done.returncode == code, done.stdout + done.stderr
    assert "in sync;" not in done.stdout
    return done.stdout


def recommended(text: str, word: str) -> list[str]:
    """Return the arguments of the first command in a message that contains a word."""
    lines = re.findall(r"aeorsync (sync .*)$", text, re.MULTILINE)
    return shlex.split(next(line for line in lines if word in line))


def follow(laptop: FolderProcess, text: str, word: str) -> None:
    done = laptop.aeorsync(*recommended(text, word))
    assert done.returncode == 0, done.stdout + done.stderr


def note_of_forgotten_folder(laptop: FolderProcess) -> str:
    wait_until(lambda: "was forgotten" in laptop.tail())
    (event,) = (one for one in laptop.events() if "was forgotten" in str(one))
    return put_commands_on_own_lines(event["message"])


def reported(laptop: FolderProcess) -> list[str]:
    names = {"offline", "online", "blocked", "resumed"}
    return [one["event"] for one in laptop.events() if one["event"] in names]


# The folder


@pytest.mark.parametrize("is_parent", [False, True], ids=["itself", "its parent"])
def test_a_folder_that_is_renamed_and_renamed_back_resumes(
    node: NodeProcess, laptop: FolderProcess, *, is_parent: bool
) -> None:
    renamed = laptop.root
    laptop.root = renamed / "inner" if is_parent else renamed
    laptop.root.mkdir(exist_ok=True)
    laptop.start()
    uploads(node, laptop, "one")
    renamed.rename(renamed.with_name("elsewhere"))
    since = await_client(laptop, ClientState.WAITING, "folder").status_record.since
    assert "resumes automatically" in status_text(laptop, Exit.FOLDER_GONE)
    facts = laptop.status()
    assert (facts["state"], facts["client"], facts["since"]) == ("stopped", "waiting", since)
    assert not renamed.exists()
    renamed.with_name("elsewhere").rename(renamed)
    uploads(node, laptop, "two")
    assert on_server(node, laptop) == ["one", "two"]
    assert reported(laptop)[-1] == "resumed"


@pytest.mark.parametrize("loses_records", [False, True], ids=["records kept", "records deleted"])
def test_empty_mount_point_is_never_mistaken_for_the_folder(
    node: NodeProcess, laptop: FolderProcess, tmp_path: Path, *, loses_records: bool
) -> None:
    with tmpfs(tmp_path / "disk", "2m") as disk:
        mount = ["mount", "--bind", disk, laptop.root]
        unmount = ["umount", "--lazy", laptop.root]
        subprocess.run(mount, check=True)
        try:
            (laptop.root / "one").write_text("one")
            assert laptop.once().returncode == 0
            subprocess.run(unmount, check=True)
            laptop.start()
            for name in ("late", "unplugged"):
                await_client(laptop, ClientState.WAITING, "folder")
                if loses_records:
                    laptop.state.rename(tmp_path / f"deleted-{name}")
                    wait_until(lambda: "records are gone" in laptop.note()["reason"])
                assert list(laptop.root.iterdir()) == []
                subprocess.run(mount, check=True)
                uploads(node, laptop, name)
                subprocess.run(unmount, check=True)
        finally:
            subprocess.run(unmount, check=False, capture_output=True)
    assert on_server(node, laptop) == ["late", "one", "unplugged"]


def test_a_client_that_starts_without_its_ledger_does_not_create_the_missing_folder(
    laptop: FolderProcess,
) -> None:
    (laptop.root / "one").write_text("one")
    laptop.once()
    record_of(laptop).ledger.unlink()
    shutil.rmtree(laptop.root)
    laptop.start()
    await_client(laptop, ClientState.WAITING, "folder")
    assert not laptop.root.exists()


def test_the_recommended_commands_adopt_a_replaced_folder_while_the_client_waits(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    laptop.flags = ("--exclude", "*.key")
    laptop.start()
    uploads(node, laptop, "one")
    laptop.root.rename(laptop.root.with_name("old"))
    laptop.root.mkdir()
    (laptop.root / "secret.key").write_text("secret")
    wait_until(lambda: "forget" in laptop.note()["reason"])
    follow(laptop, status_text(laptop, Exit.FOLDER_GONE), "forget")
    follow(laptop, note_of_forgotten_folder(laptop), "http")
    uploads(node, laptop, "two")
    assert on_server(node, laptop) == ["one", "two"]
    assert (laptop.root / "one").exists()


def test_a_backup_with_another_folder_id_copied_over_a_watched_folder_stops_the_sync(
    node: NodeProcess, laptop: FolderProcess, tmp_path: Path
) -> None:
    backup = tmp_path / "backup"
    backup.mkdir()
    os.setxattr(backup, identity.ID_ATTRIBUTE, b"0" * 32)
    laptop.start()
    uploads(node, laptop, "one")
    subprocess.run(["/bin/cp", "-a", f"{backup}/.", laptop.root], check=True)
    await_client(laptop, ClientState.WAITING, "folder")
    follow(laptop, status_text(laptop, Exit.FOLDER_GONE), "forget")
    follow(laptop, note_of_forgotten_folder(laptop), "http")
    uploads(node, laptop, "two")
    assert on_server(node, laptop) == ["one", "two"]


def test_a_folder_that_is_forgotten_while_its_client_waits_is_no_longer_synced(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    laptop.start()
    uploads(node, laptop, "one")
    away = laptop.root.rename(laptop.root.with_name("away"))
    await_client(laptop, ClientState.WAITING, "folder")
    done = laptop.aeorsync("sync", "forget", str(laptop.root))
    assert done.returncode == 0, done.stderr
    away.rename(laptop.root)
    wait_until(lambda: "was forgotten" in laptop.tail() or "resumed" in reported(laptop))
    assert "resumed" not in reported(laptop)
    assert "no longer syncs it" in done.stdout
    (laptop.root / "one").unlink()
    assert "No synced folders" in status_text(laptop, Exit.OK)
    assert on_server(node, laptop) == ["one"]


def test_a_folder_that_is_forgotten_during_a_retry_is_not_opened(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    (laptop.root / "one").write_text("one")
    laptop.once()
    record = record_of(laptop)
    folder = folder_from_arguments(str(laptop.root), laptop.url, FolderFlags())
    noted = asyncio.Event()
    watcher = Watcher(
        folder,
        FolderRegistry(laptop.state / "aeorsync"),
        StatusWriter(record, folder, is_real=True),
        lambda: TargetNode(node.url, node.key),
        lambda event: noted.set() if isinstance(event, Noted) else None,
    )

    async def sync(_node: TargetNode) -> None:
        record.forget(dismiss_watchers=True)
        await watcher.on_folder_opened()
        pytest.fail("a pass would start")

    async def until_noted() -> None:
        await noted.wait()

    asyncio.run(run_until_first_done(watcher.run(sync), until_noted()))
    assert not record.folder.exists()


# The server


@contextmanager
def login_page(status: int, tls: ssl.SSLContext | None = None) -> Iterator[tuple[int, list[str]]]:
    """Serve a page for every request; yield the port and the paths that were requested."""
    requests: list[str] = []

    class Page(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            requests.append(self.path)
            body = b"<html>Welcome to our hotel</html>"
            self.send_response(status)
            self.send_header("Location", "/welcome")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_PUT = do_GET  # noqa: N815 - named by http.server

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Page) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_port, requests
        finally:
            server.shutdown()


def redirect(relay: Relay, port: int) -> None:
    relay.target = port
    relay.cut()
    relay.restore()


@pytest.mark.parametrize("status", [200, 302, 404, 511])
def test_a_login_page_is_waited_out(node: NodeProcess, laptop: FolderProcess, status: int) -> None:
    with Relay(node.port) as relay, login_page(status) as (port, requests):
        laptop.url = laptop.url.replace(node.url, relay.url)
        laptop.start()
        uploads(node, laptop, "one")
        redirect(relay, port)
        (laptop.root / "hotel").write_text("hotel")
        wait_until(lambda: len(requests) > 3 and str(status) * (status > 200) in laptop.tail())
        await_client(laptop, ClientState.WAITING, "server")
        redirect(relay, node.port)
        uploads(node, laptop, "two")
    assert on_server(node, laptop) == ["hotel", "one", "two"]
    assert "/welcome" not in requests


def test_nothing_is_sent_to_a_foreign_certificate_and_the_client_keeps_waiting(
    laptop: FolderProcess, tmp_path: Path
) -> None:
    key, certificate = tmp_path / "hotel.key", tmp_path / "hotel.crt"
    make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=hotel"
    subprocess.run([*make.split(), "-keyout", key, "-out", certificate], check=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with login_page(200, tls) as (port, requests), Relay(port) as relay:
        laptop.url = relay.url.replace("http", "https") + "/docs"
        laptop.start()
        await_client(laptop, ClientState.WAITING, "untrusted")
        passed = relay.bytes_forwarded
        wait_until(lambda: relay.bytes_forwarded > passed)
        assert "login page" in status_text(laptop, Exit.NODE_UNREACHABLE)
    assert requests == []


def test_a_live_query_of_the_library_outlasts_a_login_page(node: NodeProcess) -> None:
    node.put("/live/one")
    with (
        Relay(node.port) as relay,
        login_page(511) as (port, requests),
        Library(relay.url, node.key) as library,
    ):
        changes = library.watch("/live", type="file")
        assert [next(changes).kind for _ in range(2)] == ["enter", "ready"]
        redirect(relay, port)

        def come_home() -> None:
            wait_until(lambda: requests)
            node.put("/live/two")
            redirect(relay, node.port)

        thread = threading.Thread(target=come_home)
        thread.start()
        assert next(one.entry.path for one in changes if one.entry) == "/live/two"
        thread.join()


def test_another_cluster_gets_nothing_until_the_recommended_commands_are_run(
    tmp_path: Path,
) -> None:
    with (
        NodeProcess(tmp_path / "ours", "--auth", "disabled") as ours,
        NodeProcess(tmp_path / "other", "--auth", "disabled") as other,
        Relay(ours.port) as relay,
        FolderProcess(tmp_path, "docs", f"{relay.url}/docs", "") as laptop,
    ):
        laptop.start()
        uploads(ours, laptop, "one")
        redirect(relay, other.port)
        await_client(laptop, ClientState.WAITING, "other-cluster")
        redirect(relay, ours.port)
        uploads(ours, laptop, "two")
        redirect(relay, other.port)
        wait_until(lambda: "first run" in laptop.note()["reason"])
        follow(laptop, status_text(laptop, Exit.FOLDER_GONE), "forget")
        note = note_of_forgotten_folder(laptop)
        assert on_server(other, laptop) == []
        follow(laptop, note, "http")
        uploads(other, laptop, "three")
        assert on_server(other, laptop) == ["one", "three", "two"]


def test_a_user_who_is_disabled_at_start_up_resumes_when_enabled(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    guest = {"username": "guest", "rules": [{"/**": "crudlify"}]}
    user = node.request_json("POST", "/system/users", json=guest)["user_id"]
    made = node.request("POST", "/auth/keys", json={"user_id": user}).json()
    laptop.environment["AEORSYNC_KEY"] = made["key"]
    node.request_json("PATCH", f"/system/users/{user}", json={"is_active": False})
    laptop.start()
    await_client(laptop, ClientState.WAITING, "refused")
    assert "aeorsync login" in status_text(laptop, Exit.NODE_REFUSED)
    node.request_json("PATCH", f"/system/users/{user}", json={"is_active": True})
    uploads(node, laptop, "one")
    assert reported(laptop) == ["offline", "online"]


# This machine


def test_a_busy_folder_is_waited_for_but_a_second_watching_client_exits(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    laptop.once()
    lock = PairLock(lock_path(record_of(laptop).ledger))
    laptop.start()
    await_client(laptop, ClientState.WAITING, "busy")
    lock.release()
    uploads(node, laptop, "one")
    assert laptop.once("--watch").returncode == Exit.DATA_LOCKED
    await_client(laptop, ClientState.WATCHING)


def test_a_damaged_ledger_is_waited_for_until_it_is_moved_away(
    node: NodeProcess, laptop: FolderProcess, tmp_path: Path
) -> None:
    laptop.once()
    ledger = record_of(laptop).ledger
    ledger.write_text("no database " * 100)
    laptop.start()
    await_client(laptop, ClientState.WAITING, "damaged")
    assert "move it away" in status_text(laptop, Exit.DAMAGED)
    ledger.rename(tmp_path / "damaged")
    uploads(node, laptop, "one")


def test_a_client_without_file_descriptors_deletes_nothing_and_resumes(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    laptop.start()
    uploads(node, laptop, "one")
    pid = laptop.note()["pid"]
    limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (3, limits[1]))
    (laptop.root / "one").write_text("edited")
    await_client(laptop, ClientState.NOT_RESPONDING)  # it cannot write its status file
    resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)
    uploads(node, laptop, "two")
    wait_until(lambda: node.read(f"/{laptop.root.parent.name}/one") == b"edited")


def test_a_read_only_state_directory_is_reported_and_waited_for(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    with tmpfs(laptop.state, "4m"):
        laptop.once()
        subprocess.run(["mount", "-o", "remount,ro", laptop.state], check=True)
        laptop.start()
        wait_until(lambda: reported(laptop) == ["blocked"])
        assert "is read-only or full" in status_text(laptop, Exit.PROBLEMS)
        subprocess.run(["mount", "-o", "remount,rw", laptop.state], check=True)
        uploads(node, laptop, "one")
        laptop.stop()


def test_a_pause_releases_the_folder_and_ends_with_a_full_pass(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    laptop.start()
    before = await_client(laptop, ClientState.WATCHING).status_record.started_at
    record = record_of(laptop)
    with pause.request_pause(record.folder):
        wait_until(lambda: not record.is_running)
        assert "paused" in status_text(laptop, Exit.PROBLEMS)
        assert laptop.once().returncode == 0
        (laptop.root / "one").write_text("one")
    assert await_client(laptop, ClientState.WATCHING).status_record.started_at > before
    wait_until(lambda: on_server(node, laptop) == ["one"])


def test_a_client_under_nohup_outlasts_its_terminal(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    command = ["nohup", *laptop.command("--watch", "--json")]
    with laptop.log_file.open("wb") as log, laptop.errors_file.open("wb") as errors:
        laptop.process = subprocess.Popen(
            command, env=laptop.environment, stdout=log, stderr=errors
        )
    await_client(laptop, ClientState.WATCHING)
    laptop.process.send_signal(signal.SIGHUP)
    uploads(node, laptop, "one")


def test_status_recognizes_a_hung_and_a_dead_client_and_its_advice_works(
    node: NodeProcess,
    laptop: FolderProcess,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    laptop.start()
    uploads(node, laptop, "one")
    laptop.freeze()
    with monkeypatch.context() as patch:
        patch.setattr(heartbeat, "MAX_AGE_S", 0)
        patch.setenv("XDG_STATE_HOME", str(laptop.state))
        await_client(laptop, ClientState.NOT_RESPONDING)
        assert show_status(None, as_json=True) == Exit.FAILED
    (facts,) = json.loads(capsys.readouterr().out)["folders"]
    assert facts["state"] == "stopped"
    os.kill(int(re.findall(r"kill -9 (\d+)", facts["advice"])[0]), signal.SIGKILL)
    wait_until(lambda: not laptop.is_running)

    text = status_text(laptop, Exit.FAILED)
    assert "the watching client has exited" in text
    command = [*laptop.command()[:3], *recommended(text, "--watch")]
    laptop.process = subprocess.Popen(command, env=laptop.environment, stdout=subprocess.DEVNULL)
    uploads(node, laptop, "two")
    laptop.stop()
    follow(laptop, status_text(laptop, Exit.FAILED), "forget")
    assert "No synced folders" in status_text(laptop, Exit.OK)


def test_after_ctrl_c_the_status_is_that_of_the_last_pass(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    laptop.start()
    uploads(node, laptop, "one")
    laptop.await_in_sync()
    assert laptop.interrupt() == Exit.INTERRUPTED
    assert_mentions(status_text(laptop, Exit.OK), "in sync", "last pass", "no client")
    facts = laptop.status()
    assert (facts["state"], facts["is_running"]) == ("in-sync", False)

    laptop.root.rename(laptop.root.with_name("away"))
    laptop.start()
    await_client(laptop, ClientState.WAITING, "folder")
    laptop.interrupt()
    assert "stopped; no client is running" in status_text(laptop, Exit.FOLDER_GONE)


def test_an_offline_client_counts_only_paths_that_have_changed(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    with Relay(node.port) as relay:
        laptop.url = laptop.url.replace(node.url, relay.url)
        laptop.once()
        relay.cut()
        laptop.start()
        await_client(laptop, ClientState.WAITING, "server")
        for name in ("one", "two"):
            (laptop.root / name).write_text(name)
        wait_until(lambda: laptop.note()["waiting"] >= 2)
        assert "2 paths not synced" in status_text(laptop, Exit.NODE_UNREACHABLE)


def test_the_command_that_status_recommends_for_conflicts_lists_them(
    node: NodeProcess, laptop: FolderProcess
) -> None:
    node.put(f"/{laptop.root.parent.name}/plan.txt", b"theirs")
    (laptop.root / "plan.txt").write_text("ours")
    laptop.once()
    command = status_text(laptop, Exit.CONFLICTS).rpartition(": aeorsync ")[2]
    assert "plan.txt" in laptop.aeorsync(*shlex.split(command)).stdout
