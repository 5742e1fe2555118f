"""Pauses, the bandwidth limit, reloading `aeorsync.toml` and freeing space, with real clients."""

import asyncio
import json
import os
import random
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from aeorsync import Client as Library
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.config import folders
from aeorsync.config.values import Exit
from aeorsync.core.private.slots import Kdf
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.download.free_space import FreedSpace
from aeorsync.device.folder.ledger.registry import FolderState
from aeorsync.device.service.folder_list import list_folders, user_pauses
from aeorsync.device.service.folder_status import ClientState, FolderStatus
from aeorsync.device.service.free_space import free_space
from aeorsync.errors import ConflictError, DeniedError
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.private.fast_kdf import derive_keys
from tests.support.processes.patches import FAST_KDF, patched
from tests.support.seeded import seeded_bytes
from tests.support.storage.rot import rot
from tools.folders.clients import FolderProcess


class Service(FolderProcess):
    """`aeorsync sync --all`, with folders that have the same names on both sides."""

    def __init__(self, work: Path, node: NodeProcess) -> None:
        super().__init__(work, "home", f"{node.url}/{work.name}", node.key or "")
        self.node, self.top = node, f"/{work.name}"
        self.config = Path(self.environment["XDG_CONFIG_HOME"], "aeorsync", "aeorsync.toml")
        self.config.parent.mkdir(parents=True)

    def command(self, *more: str) -> list[str]:
        return [sys.executable, "-m", "aeorsync", "sync", "--all", *more]

    def configure(self, first_line: str = "", **tables: str) -> None:
        text = "".join(
            f'\n[[sync]]\nlocal = "{self.root / name}"\nremote = "{self.url}/{name}"\n{more}\n'
            for name, more in tables.items()
        )
        self.config.write_text(first_line + text)

    def save(self, path: str, content: bytes = b"text") -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_bytes(content)
        os.utime(self.root / path, (1_700_000_000, 1_700_000_000))

    def is_on_server(self, path: str) -> bool:
        with Library(self.node.url, self.node.key) as library:
            return library.exists(f"{self.top}/{path}")

    def status_of(self, name: str) -> FolderStatus:
        return next(one.status for one in list_folders().folders if one.local.name == name)

    def wait_for(self, name: str, state: FolderState, client: ClientState) -> None:
        def is_reached() -> bool:
            assert self.is_running, self.tail()
            status = self.status_of(name)
            return (status.status_record.state, status.client) == (state, client)

        wait_until(is_reached, 60)

    def wait_in_sync(self, name: str) -> None:
        self.wait_for(name, FolderState.SYNCED, ClientState.WATCHING)

    def sync(self, *words: str, code: int = 0) -> str:
        done = self.aeorsync("sync", *words)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def free(self, name: str, *, dry_run: bool = False) -> FreedSpace:
        (folder,) = (one for one in folders.load(self.config) if one.local.name == name)
        return asyncio.run(free_space(folder, dry_run=dry_run))

    def files(self) -> list[str]:
        found = (one for one in self.root.rglob("*") if not one.is_dir())
        return sorted(one.relative_to(self.root).as_posix() for one in found)


@pytest.fixture
def service(
    node: NodeProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Service]:
    with Service(tmp_path, node) as one:
        for name in ("AEORSYNC_KEY", "XDG_STATE_HOME", "XDG_CONFIG_HOME"):
            monkeypatch.setenv(name, one.environment[name])
        yield one


def test_a_pause_interrupts_a_limited_upload_survives_a_restart_and_loses_nothing(
    service: Service,
) -> None:
    content = random.Random(1).randbytes(20_000_000)  # more than half an hour at this limit
    service.configure("bandwidth_limit = 10", docs="")
    service.save("docs/large", content)
    service.start()
    wait_until(lambda: service.status_of("docs").status_record.late, 60)
    service.save("docs/small")
    wait_until(lambda: service.is_on_server("docs/small"), 60)

    assert "docs: paused until 20" in service.sync("pause", "--for", "2h")
    (facts,) = json.loads(service.sync("status", "--json", code=Exit.PAUSED))["folders"]
    assert (facts["state"], facts["client"]) == ("paused", "paused")
    assert facts["pause"]["until"] - facts["pause"]["since"] == 7_200_000
    assert not list_folders().folders[0].record.is_running

    service.kill()
    service.configure(docs="")
    service.start()
    service.wait_for("docs", FolderState.PAUSED, ClientState.PAUSED)
    assert "aeorsync sync resume" in service.sync("--all", code=Exit.PAUSED)
    assert not service.is_on_server("docs/large")

    assert "docs: resumed" in service.sync("resume", str(service.root / "docs"))
    service.wait_in_sync("docs")
    with Library(service.node.url, service.node.key) as library:
        assert library.read(f"{service.top}/docs/large") == content


def test_the_service_applies_changed_settings_and_keeps_the_old_ones_after_a_mistake(
    service: Service,
) -> None:
    # Without the limit at first, or it could hold up a pass of `old` until that folder is removed.
    service.configure(old="")
    service.save("docs/large", random.Random(2).randbytes(2_000_000))
    service.save("new/file")
    service.start()
    service.wait_in_sync("old")
    service.configure("bandwidth_limit = 1", docs="", old="")
    wait_until(lambda: service.status_of("docs").status_record.late, 60)
    started_at = service.status_of("docs").status_record.started_at

    service.configure(docs="", new="")
    service.wait_in_sync("new")
    service.wait_in_sync("docs")
    assert service.is_on_server("new/file")
    assert service.is_on_server("docs/large")
    old = service.status_of("old")
    assert (old.client, old.status_record.state) == (ClientState.NONE, FolderState.SYNCED)

    service.configure(docs="exclude = [", new="")
    wait_until(lambda: service.status_of("docs").status_record.settings_problem, 60)
    service.save("docs/later")
    wait_until(lambda: service.is_on_server("docs/later"), 60)
    service.wait_in_sync("docs")
    assert "previous settings stay in force" in service.sync("status", code=Exit.CONFIG)

    service.configure(docs="", new="")
    wait_until(lambda: not service.status_of("docs").status_record.settings_problem, 60)
    assert service.status_of("docs").status_record.started_at == started_at
    assert service.stop() == 0


@pytest.mark.parametrize("is_paused", [False, True], ids=["running", "paused"])
def test_files_that_were_removed_while_excluded_are_downloaded_and_never_deleted(
    service: Service, *, is_paused: bool
) -> None:
    service.configure(docs="")
    service.save("docs/photos/one")
    service.start()
    service.wait_in_sync("docs")
    if is_paused:
        user_pauses().pause()
        service.wait_for("docs", FolderState.PAUSED, ClientState.PAUSED)
        wait_until(lambda: '"event":"paused"' in service.tail().replace(" ", ""))
    seen = len(list(service.events()))

    def has_reopened() -> bool:
        names = {one["event"] for one in list(service.events())[seen:]}
        status = service.status_of("docs").status_record
        is_excluded = status.options and status.options.exclude and not status.is_starting
        return bool("paused" in names or is_excluded)

    service.configure(docs='exclude = ["/photos/"]')
    wait_until(has_reopened, 60)
    assert service.files() == ["docs/photos/one"]
    shutil.rmtree(service.root / "docs/photos")
    service.stop()
    service.configure(docs="")
    user_pauses().resume()
    service.sync("--all")
    assert service.files() == ["docs/photos/one"]
    assert service.is_on_server("docs/photos/one")


def test_free_space_removes_only_excluded_files_that_the_server_holds_unchanged(
    service: Service,
) -> None:
    service.configure(docs="")
    for path in ("note", "old/same", "old/deep/same", "old/edited", "old/replaced", "old/deleted"):
        service.save(f"docs/{path}")
    service.save("docs/old/.aeorsyncignore", b"secret\n")
    service.save("docs/old/secret")
    (service.root / "docs/old/link").symlink_to("../note")
    service.start()
    service.wait_in_sync("docs")
    user_pauses().pause()
    service.wait_for("docs", FolderState.PAUSED, ClientState.PAUSED)
    service.save("docs/old/edited", b"TEXT")
    service.save("docs/old/unsent")
    with Library(service.node.url, service.node.key) as library:
        library.put(f"{service.top}/docs/old/replaced", b"newer")
        library.delete(f"{service.top}/docs/old/deleted")
    service.configure(docs='exclude = ["/old/"]')
    before = service.files()

    planned = service.free("docs", dry_run=True)
    assert service.files() == before
    assert service.free("docs") == planned
    kept = [".aeorsyncignore", "deleted", "edited", "replaced", "secret", "unsent"]
    assert [one.path for one in planned.kept] == [f"old/{name}" for name in kept]
    assert (planned.files, planned.size) == (3, 8)
    assert service.files() == ["docs/note", *(f"docs/old/{name}" for name in kept)]
    assert not (service.root / "docs/old/deep").exists()


@pytest.mark.parametrize("confirms_reads", [True, False], ids=["node reads", "node of 0.6.0"])
def test_free_space_removes_a_file_that_has_rotted_on_the_server_only_after_repairing_it(
    service: Service, monkeypatch: pytest.MonkeyPatch, *, confirms_reads: bool
) -> None:
    photo = seeded_bytes(300_000)
    service.configure(docs="")
    service.save("docs/old/photo", photo)
    service.save("docs/old/intact", seeded_bytes(300_000))
    service.sync("--all")
    rot(service.node.data, photo, 200_000)
    service.configure(docs='exclude = ["/old/"]')
    if not confirms_reads:
        monkeypatch.setattr("aeorsync.client.calls.sync.CHUNKS_HEADER", "X-Unknown")
    assert [one.path for one in service.free("docs", dry_run=True).kept] == ["old/photo"]
    with monkeypatch.context() as patches:
        patches.setattr(SyncCalls, "send_chunks", AsyncMock(side_effect=DeniedError("read-only")))
        assert [one.path for one in service.free("docs").kept] == ["old/photo"]
    assert service.files() == ["docs/old/photo"]
    assert service.free("docs").files == 1
    assert service.node.read(f"{service.top}/docs/old/photo") == photo


@pytest.mark.parametrize("flags", ["", "private = true"], ids=["plain", "private"])
def test_after_a_crash_in_free_space_a_client_with_the_old_settings_deletes_nothing(
    service: Service, monkeypatch: pytest.MonkeyPatch, flags: str
) -> None:
    service.environment["AEORSYNC_PASSPHRASE"] = "correct horse battery staple"
    service.environment |= patched(FAST_KDF)
    monkeypatch.setattr(Kdf, "derive_keys", derive_keys)
    service.configure(docs=flags)
    for name in "abc":
        service.save(f"docs/old/{name}", name.encode())
    service.sync("--all")
    before = service.files()
    service.configure(docs=f'{flags}\nexclude = ["old"]')
    discard, calls = Directory._discard, []

    def crash(folder: Directory, temp: str) -> None:
        calls.append(temp)
        if len(calls) == 2:
            raise RuntimeError
        discard(folder, temp)

    monkeypatch.setattr(Directory, "_discard", crash)
    with pytest.raises(RuntimeError):
        service.free("docs")
    service.configure(docs=flags)
    assert "deleted" not in service.aeorsync("sync", "--all").stdout
    # The file that was about to go is kept under another name, as after any interrupted deletion.
    assert service.files() == [*before, "docs/old/left by aeorsync"]


def test_free_space_closes_the_folder_of_a_running_service_and_spares_other_synced_folders(
    service: Service,
) -> None:
    service.configure(docs='exclude = ["/inner/"]')
    service.save("docs/inner/file")
    with Library(service.node.url, service.node.key) as library:
        library.put(f"{service.top}/docs/inner/file", b"text")
    service.sync(str(service.root / "docs/inner"), f"{service.url}/elsewhere")
    with pytest.raises(ConflictError, match="never been synced"):
        service.free("docs")
    service.start()
    service.wait_in_sync("docs")
    assert [one.why for one in service.free("docs").kept] == ["it is synced separately"]
    assert service.files() == ["docs/inner/file"]
    service.save("docs/later")
    wait_until(lambda: service.is_on_server("docs/later"), 60)
