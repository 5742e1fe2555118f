"""When a synced path is moved, its settings follow, and a refilled name waits for the user."""

import shutil
import tomllib
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from aeorsync import Client
from aeorsync.config.settings import Exit
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.moves import synced_path
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.commands.machines import Machine
from tests.support.folders.synced_folders import SyncedFolder
from tests.support.nodes.processes import NodeProcess, wait_until
from tools.folders.clients import FolderProcess

__all__ = ["commands_in_one_process", "runner"]


class Office:
    """A server directory ``inbox`` with one file, and a computer that can sync it."""

    def __init__(self, node: NodeProcess, server: Client, base: Path) -> None:
        self.node = node
        self.server = server
        self.top = f"/{base.name}"
        self.machine = Machine(base / "home")
        self.folder = base / "scans"
        self.put("inbox/old", "old")

    def url(self, name: str) -> str:
        return f"{self.node.url}{self.top}/{name}"

    def run(self, *words: object, code: int = 0) -> str:
        return self.machine.run("sync", *map(str, words), code=code, AEORSYNC_KEY=self.node.key)

    def sync(self, name: str = "inbox", *flags: str, code: int = 0) -> str:
        return self.run(self.folder, self.url(name), *flags, code=code)

    def write(self, name: str) -> None:
        (self.folder / name).write_text(name)

    def put(self, path: str, text: str) -> None:
        self.server.put(f"{self.top}/{path}", text.encode())

    def move(self, old: str = "inbox", new: str = "2026") -> None:
        self.server.move(f"{self.top}/{old}", f"{self.top}/{new}")

    def remote_files(self) -> set[str]:
        files = (entry for entry in self.server.walk(self.top) if entry.kind == "file")
        return {entry.path.removeprefix(f"{self.top}/") for entry in files}

    def ledgers(self) -> list[Path]:
        return list(self.machine.home.rglob("ledger.sqlite3"))


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


@pytest.fixture
def office(node: NodeProcess, tmp_path: Path) -> Iterator[Office]:
    with Client(node.url, node.key) as server:
        yield Office(node, server, tmp_path)


@pytest.mark.parametrize("has_followed", [False, True])
@pytest.mark.parametrize(("flag", "chosen"), [("--keep-path", "inbox"), ("--follow-path", "2026")])
def test_a_refilled_path_waits_until_one_command_decides(office, has_followed, flag, chosen):
    office.sync()
    office.move()
    if has_followed:
        office.sync()
    office.put("inbox/next", "next")
    office.write("scan")
    office.sync(code=Exit.FOLDER_GONE)
    assert "waits for your decision" in office.run("status", code=Exit.FOLDER_GONE)
    assert office.remote_files() == {"2026/old", "inbox/next"}
    office.run("release", office.folder, flag)
    office.sync()
    assert office.remote_files() == {"2026/old", "inbox/next", f"{chosen}/scan"}
    assert (office.folder / "old").exists() == (chosen == "2026")
    office.run("release", office.folder, flag, code=Exit.USAGE)


@pytest.mark.real_processes
def test_an_unsent_edit_applies_to_the_copy_that_was_put_back(office):
    office.sync()
    office.move()
    office.put("inbox/old", "old")
    (office.folder / "old").write_text("edited")
    office.sync(code=Exit.FOLDER_GONE)
    office.run("release", office.folder, "--keep-path")
    office.sync()
    assert office.server.read(f"{office.top}/inbox/old") == b"edited"
    assert office.server.read(f"{office.top}/2026/old") == b"old"


@pytest.mark.real_processes
def test_a_watching_client_that_has_followed_notices_the_refill(office, tmp_path):
    with FolderProcess(tmp_path, "watched", office.url("inbox"), office.node.key) as laptop:
        laptop.start()
        wait_until((laptop.root / "old").exists, 60)
        office.move()
        wait_until(lambda: "syncing continues there" in laptop.tail(), 60)
        office.put("inbox/next", "next")
        wait_until(lambda: laptop.status()["cause"] == "moved", 60)
        (laptop.root / "scan").write_text("scan")
        assert laptop.aeorsync("sync", "release", str(laptop.root), "--keep-path").returncode == 0
        wait_until(lambda: "inbox/scan" in office.remote_files(), 90)
    assert office.remote_files() == {"2026/old", "inbox/next", "inbox/scan"}


def test_a_name_that_is_refilled_after_the_hour_asks_nothing(office, tmp_path, monkeypatch):
    monkeypatch.setattr(synced_path, "REFILL_WINDOW_MS", -60_000)
    folder = SyncedFolder(tmp_path, office.node, f"{office.top}/inbox", Options())
    folder.sync()
    office.move()
    office.put("inbox/next", "next")
    folder.sync()
    assert folder.names == ["old"]


@pytest.mark.parametrize("is_refilled", [False, True])
def test_the_setting_keeps_a_scanner_on_its_path(office, is_refilled):
    office.sync("inbox", "--keep-path")
    for year in ("2026", "2027"):
        office.move("inbox", year)
        if is_refilled:
            office.server.mkdir(f"{office.top}/inbox")
        office.write(f"after-{year}")
        office.sync("inbox", "--keep-path")
    assert office.remote_files() == {"2026/old", "2027/after-2026", "inbox/after-2027"}


def test_the_setting_brings_back_a_folder_that_has_followed(office):
    office.sync()
    office.move()
    office.sync()
    office.put("inbox/next", "next")
    office.write("scan")
    office.sync("inbox", "--keep-path")
    assert office.remote_files() == {"2026/old", "inbox/next", "inbox/scan"}


def test_the_settings_file_follows_every_move_and_keeps_its_comments(office, tmp_path):
    file = tmp_path / "aeorsync.toml"
    file.write_text(f"[[sync]]\nlocal = '{office.folder}'\nremote = '{office.url('inbox')}' # x\n")
    office.run("--all", "--config", file)
    for old, new in [("inbox", "2026"), ("2026", "archive")]:
        office.move(old, new)
        office.run("--all", "--config", file)
        assert tomllib.loads(file.read_text())["sync"][0]["remote"] == office.url(new)
    assert "# x" in file.read_text()
    office.sync("2026")
    assert len(office.ledgers()) == 1


@pytest.mark.parametrize("has_noticed", [False, True])
def test_correcting_the_path_by_hand_keeps_the_ledger(office, has_noticed):
    office.sync()
    office.move()
    office.put("inbox/next", "next")
    if has_noticed:
        office.sync(code=Exit.FOLDER_GONE)
    (office.folder / "old").unlink()
    office.sync("2026")
    office.sync("2026")
    assert office.remote_files() == {"inbox/next"}
    assert len(office.ledgers()) == 1


@pytest.mark.parametrize("loss", ["forget", "forget before following", "ledger"])
def test_a_fresh_start_does_not_return_to_the_old_name(office, loss):
    office.sync()
    office.move()
    if loss != "forget before following":
        office.sync()
    if loss == "ledger":
        office.ledgers()[0].unlink()
    else:
        office.run("forget", office.folder)
    office.put("inbox/next", "next")
    for name in ("first", "second"):
        office.write(name)
        office.sync()
    assert office.remote_files() == {"2026/old", "2026/first", "2026/second", "inbox/next"}


def test_a_fresh_start_sends_nothing_while_its_stored_origin_is_damaged(office):
    office.sync()
    office.move()
    office.run("forget", office.folder)
    office.put("inbox/next", "next")
    [origin] = office.machine.home.rglob("forgotten/*.json")
    origin.write_bytes(bytes(100))
    assert origin.name in office.sync(code=Exit.DAMAGED)
    assert office.remote_files() == {"2026/old", "inbox/next"}
    origin.unlink()
    office.write("scan")
    office.sync("2026")
    assert office.remote_files() == {"2026/old", "2026/scan", "inbox/next"}


def test_a_new_local_folder_gets_the_path_that_it_names(office):
    office.sync()
    office.move()
    office.run("forget", office.folder)
    shutil.rmtree(office.folder)
    office.put("inbox/next", "next")
    office.sync()
    assert (office.folder / "next").exists()


def test_a_fresh_start_does_not_follow_to_more_readers_unasked(office):
    office.sync()
    office.put("public/flyer", "flyer")
    office.node.post("/auth/keys", public_link={"path": f"{office.top}/public"})
    office.move("inbox", "public/inbox")
    office.write("secret")
    office.run("forget", office.folder)
    office.sync(code=Exit.FOLDER_GONE)
    assert office.remote_files() == {"public/flyer", "public/inbox/old"}
    office.sync("public/inbox")
    assert "public/inbox/secret" in office.remote_files()


@pytest.mark.parametrize("shared", ["2026", "inbox"])
def test_a_folder_follows_without_asking_if_either_directory_is_shared(office, shared):
    office.sync()
    office.move()
    office.put("inbox/next", "next")
    office.node.post("/auth/keys", public_link={"path": f"{office.top}/{shared}"})
    office.sync()
    office.write("scan")
    office.sync()
    assert office.remote_files() == {"2026/old", "2026/scan", "inbox/next"}


def test_the_deletion_guard_applies_to_a_folder_that_stays(office):
    office.sync()
    office.move()
    office.put("inbox/next", "next")
    office.sync(code=Exit.FOLDER_GONE)
    office.run("release", office.folder, "--keep-path")
    office.sync("inbox", "--max-delete=0", code=Exit.MASS_DELETION)
    office.run("release", office.folder)
    office.sync("inbox", "--max-delete=0")
    assert not (office.folder / "old").exists()


@pytest.mark.parametrize("is_refilled", [False, True])
def test_a_restore_changes_nothing_until_the_folder_has_followed(office, is_refilled):
    office.sync()
    restore = "restore", str(office.folder), "--at", datetime.now(UTC).isoformat(), "--yes"
    office.sync()
    office.put("inbox/old", "damaged")
    office.move()
    if is_refilled:
        office.put("inbox/next", "next")
        office.sync(code=Exit.FOLDER_GONE)
        office.run("release", office.folder, "--follow-path")
    before = office.remote_files()
    office.machine.run(*restore, code=Exit.FOLDER_GONE, AEORSYNC_KEY=office.node.key)
    assert office.remote_files() == before
    office.sync()
    office.machine.run(*restore, AEORSYNC_KEY=office.node.key)
    assert office.remote_files() == before
    assert (office.folder / "old").read_text() == "old"
