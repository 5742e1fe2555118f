"""On macOS, what a program writes to a replaced or deleted file becomes a conflict copy."""

import asyncio
import errno
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from aeorsync.device.folder import conflicts
from aeorsync.device.folder.disk.directory import StagedFile
from aeorsync.device.folder.saves import replaced_files
from tests.folder.scenarios import Person, create_and_sync, sync, wait_for_content, watching_all
from tests.support.messages import assert_mentions
from tests.support.restricted.layer import restricting
from tests.support.restricted.systems import MACOS
from tests.support.timing.loops import until


@pytest.fixture(autouse=True)
def b_is_a_mac(b: Person) -> Iterator[None]:
    with restricting(MACOS, b.path):
        yield


def count_open_deleted_files(who: Person) -> int:
    links = (os.path.realpath(link) for link in Path("/proc/self/fd").iterdir())
    return sum(link.startswith(str(who.path)) and link.endswith("(deleted)") for link in links)


async def test_a_watcher_uploads_continuing_writes_as_one_version(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replaced_files, "MIN_RESCUE_INTERVAL_S", 0)
    await asyncio.to_thread(create_and_sync, a, b, "log")
    with (b.path / "log").open("ab", buffering=0) as log:
        async with watching_all(a, b):
            a.write("log", "theirs")
            await wait_for_content(b, "log", "theirs")
            for line, expected in ((b" 1", "log 1"), (b" 2", "log 1 2")):
                log.write(line)
                await until(lambda text=expected: has_only(a, "theirs", text))
            await until(lambda: has_only(b, "theirs", "log 1 2"))
    assert a.read("log") == b.read("log") == "theirs"
    assert count_open_deleted_files(b) == 0


async def test_a_write_during_the_upload_of_a_copy_replaces_its_version(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def push_and_write(*arguments: Any) -> None:
        await push(*arguments)
        log.write(next(lines, b""))

    push, lines = conflicts._push_copy_edit, iter([b" 2"])
    monkeypatch.setattr(conflicts, "_push_copy_edit", push_and_write)
    monkeypatch.setattr(replaced_files, "MIN_RESCUE_INTERVAL_S", 0)
    monkeypatch.setattr(replaced_files, "_INTERVAL_TO_WORK_RATIO", 0)
    await asyncio.to_thread(create_and_sync, a, b, "log")
    a.write("log", "theirs")
    await a.sync_async()
    with (b.path / "log").open("ab", buffering=0) as log:
        async with b.opened() as folder:
            await folder.run_once()
            log.write(b" 1")
            await folder.run_once()
            await folder.run_once()
    await a.sync_async()
    assert (a.read("log"), a.all_contents) == ("theirs", ["log 1 2", "theirs"])


def has_only(who: Person, *contents: str) -> bool:
    try:
        return who.all_contents == sorted(contents)
    except FileNotFoundError:  # a pass is at work
        return False


async def test_a_write_to_a_deleted_file_is_rescued_when_the_client_stops(
    a: Person, b: Person
) -> None:
    await asyncio.to_thread(create_and_sync, a, b, "logs/log")
    (b.path / "logs/log").chmod(0o600)
    await asyncio.to_thread(sync, b, a)
    a.delete("logs")
    await a.sync_async()
    with (b.path / "logs/log").open("ab", buffering=0) as log:
        async with b.opened() as folder:
            await folder.run_once()
            assert b.names == []
            log.write(b" 1")
    await asyncio.to_thread(sync, b, a)
    assert a.texts == b.texts == {"logs/log": "logs/log 1"}
    assert (a.path / "logs/log").stat().st_mode & 0o777 == 0o600


async def test_few_files_stay_open_and_an_unwritten_one_leaves_no_copy(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replaced_files, "MAX_FILES", 3)
    await asyncio.to_thread(create_and_sync, a, b, *"abcdef")
    (b.path.parent / "backup").hardlink_to(b.path / "f")
    a.delete(*"abcdef")
    await a.sync_async()
    async with b.opened() as folder:
        await folder.run_once()
        assert 0 < count_open_deleted_files(b) <= 3
        (b.path.parent / "backup").write_text("this file still has a name")
    assert (b.names, count_open_deleted_files(b)) == ([], 0)


@pytest.mark.parametrize("path", ["team/log", "team/logs/log"])
@pytest.mark.parametrize("is_archived", [True, False])
async def test_a_late_write_does_not_enter_a_new_directory_of_the_same_name(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, path: str, *, is_archived: bool
) -> None:
    monkeypatch.setattr(replaced_files, "MIN_RESCUE_INTERVAL_S", 0)
    monkeypatch.setattr(replaced_files, "_INTERVAL_TO_WORK_RATIO", 0)
    await asyncio.to_thread(create_and_sync, a, b, path, "bystander")
    with (b.path / path).open("ab", buffering=0) as log:
        async with b.opened() as folder:
            for change in (
                lambda: a.write(path, "theirs"),
                lambda: a.move("team", "archive") if is_archived else a.delete("team"),
                lambda: a.create_files("team/new"),
            ):
                change()
                await a.sync_async()
                await folder.run_once()
            for line in (b" 1", b" 2"):
                log.write(line)
                await folder.run_once()
    await asyncio.to_thread(sync, b, a)
    assert [name for name in a.names if name.startswith("team/")] == ["team/new"]
    written = [text for text in b.all_contents if text.startswith(f"{path} 1")]
    assert written == [f"{path} 1 2"]
    assert (written[0] in a.all_contents) == is_archived


async def test_a_rescue_that_fails_when_the_client_stops_is_logged(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    await asyncio.to_thread(create_and_sync, a, b, "minutes")
    a.write("minutes", "theirs")
    await a.sync_async()
    with (b.path / "minutes").open("ab", buffering=0) as minutes:
        async with b.opened() as folder:
            await folder.run_once()
            minutes.write(b" 1")
            monkeypatch.setattr(StagedFile, "write", refuse)
    assert_mentions(caplog.text, str(b.path / "minutes"), "under another name")
