"""The server keeps a renamed and edited file under its old name until it has the new one."""

import asyncio
import os

import pytest

from aeorsync.device.folder.model.events import Problem, ProblemReason
from aeorsync.device.folder.stages import planning
from tests.folder.scenarios import (
    Person,
    create_and_sync,
    create_public_link,
    idle,
    paths_and_reasons,
    refuse_move_requests,
    watching_all,
)
from tests.support.folders.synced_folders import SyncedFolder
from tests.support.nodes.processes import NodeProcess
from tests.support.private.folders import PrivateFolderSetup
from tests.support.timing.loops import until

TOO_LARGE = 101 << 30


def rename_and_resize(who: SyncedFolder, path: str, to: str, size: int) -> None:
    (who.path / path).rename(who.path / to)
    os.truncate(who.path / to, size)


def test_a_key_that_cannot_create_files_deletes_none_by_renaming_and_editing_it(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "docs/old", "unwanted")
    rules = [{"**": "-rudl---"}]
    b.token = a.root_request("POST", "/auth/keys", json={"rules": rules}).json()["key"]
    rename_and_resize(b, "docs/old", "new", 4)
    b.delete("docs", "unwanted")
    assert paths_and_reasons(b.sync().problems) == [("new", ProblemReason.REFUSED)]
    a.sync()
    assert a.texts == {"docs/old": "docs/old"}

    b.token = a.token
    assert b.sync().problems == ()
    a.sync()
    assert a.names == ["new"]
    assert a.texts == {"new": "docs"}


def test_a_renamed_file_that_outgrows_the_limit_during_the_pass_stays_on_the_server(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    create_and_sync(a, b, "old")
    a.move("old", "new")
    read = planning.hash_possibly_moved_files

    def grow_and_read(*arguments):
        if (a.path / "new").stat().st_size != TOO_LARGE:
            os.truncate(a.path / "new", TOO_LARGE)
        return read(*arguments)

    monkeypatch.setattr(planning, "hash_possibly_moved_files", grow_and_read)
    a.sync()
    b.sync()
    assert b.all_contents == ["old"]


def test_a_private_folder_replaces_the_old_name_only_after_a_large_upload(
    node: NodeProcess, tmp_path, big: bytes
) -> None:
    diary = PrivateFolderSetup(node, f"/{tmp_path.name}", tmp_path)
    a, b = diary.add_device(), diary.add_device()
    a.write("old", "entry")
    a.sync()
    rename_and_resize(a, "old", "new", TOO_LARGE)
    assert paths_and_reasons(a.sync().problems) == [("new", ProblemReason.REFUSED)]
    b.sync()
    assert b.names == ["old"]

    (a.path / "new").write_bytes(big)
    assert a.sync().problems == ()
    b.sync()
    assert b.names == ["new"]


@pytest.mark.parametrize("remedy", ["shrink", "delete"])
async def test_a_watcher_removes_the_old_name_once_the_refusal_has_ended(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, remedy: str
) -> None:
    is_deleted = remedy == "delete"
    refuse_move_requests(monkeypatch)
    await asyncio.to_thread(create_and_sync, a, b, "old")
    visit = create_public_link(a, "old")
    rename_and_resize(a, "old", "new", TOO_LARGE)
    async with watching_all(a):
        await until(lambda: any(isinstance(event, Problem) for event in a.events))
        await idle(a)
        assert visit() == "old"
        if is_deleted:
            a.delete("new")
        else:
            os.truncate(a.path / "new", 2)
        await until(lambda: visit() != "old")
        await idle(a)
    await asyncio.to_thread(b.sync)
    assert b.texts == ({} if is_deleted else {"new": "ol"})
    assert visit() == (None if is_deleted else "ol")
