"""A write without a read causes no conflict if it cannot come from an editor's older version."""

import os
import time
from asyncio import to_thread

import pytest

from aeorsync.system import processes
from tests.folder.scenarios import idle, sync, watching_all
from tests.support.folders.git import git

ONE, TWO, OTHER = "one\n", "one\ntwo\n", "another branch\n"


def write_earlier(who, text, seconds=20.5):
    """Write the document with a time for which neither git nor the client reads it again."""
    who.write("doc", text)
    os.utime(who.path / "doc", (time.time() - seconds,) * 2)


async def versions_after(a, b, write):
    """Let Bob's work arrive unread, let Ada write, and return the versions that both get."""
    async with watching_all(a):
        await b.sync_async()
        await idle(a)
        write()
        await idle(a)
    await to_thread(sync, a, b, a)
    return {b.read(name) for name in b.names if name.startswith("doc")}


@pytest.fixture(params=["loose", "packed"])
def repository(a, b, request):
    git(a.path, "init -q -b main --template=")
    git(a.path, "config core.trustctime false")
    git(a.path, "config core.checkStat minimal")
    a.write("doc", ONE)
    git(a.path, "add doc")
    git(a.path, "commit -qm one")
    git(a.path, "checkout -qb other")
    a.write("doc", OTHER)
    git(a.path, "commit -qam other")
    git(a.path, "checkout -q main")
    write_earlier(a, ONE, 60.5)
    git(a.path, "add doc")
    if request.param == "packed":
        git(a.path, "repack -qad")
    sync(a, b)
    write_earlier(b, TWO)
    git(b.path, "commit -qam two")


@pytest.mark.usefixtures("repository")
@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("checkout -q other", OTHER),
        ("revert --no-edit HEAD", ONE),
        ("restore --source other doc", OTHER),
    ],
)
async def test_what_git_writes_causes_no_conflict(a, b, command, expected):
    assert await versions_after(a, b, lambda: git(a.path, command)) == {expected}


@pytest.mark.usefixtures("repository")
@pytest.mark.parametrize("text", [ONE, "an edit\n"])
async def test_a_stale_save_conflicts_even_if_it_is_committed_at_once(a, b, text):
    def save_and_commit():
        (a.path / "doc").unlink()
        (a.path / "doc").write_text(text)
        time.sleep(0.02)  # a tick of the disk's clock
        git(a.path, "commit -qam stale")

    assert await versions_after(a, b, save_and_commit) == {TWO, text}


@pytest.fixture
def shared(a, b):
    write_earlier(a, TWO, 60.5)
    sync(a, b)


@pytest.mark.usefixtures("shared")
@pytest.mark.parametrize("left", ["one\n", "two\n", ""])
async def test_appending_after_someone_removed_lines_causes_no_conflict(a, b, left):
    def append():
        with (a.path / "doc").open("a") as file:
            file.write("three\n")

    write_earlier(b, left)
    assert await versions_after(a, b, append) == {left + "three\n"}


@pytest.mark.usefixtures("shared")
@pytest.mark.parametrize("text", ["one\nnew\ntwo\n", "one\ntwo, edited\n"])
async def test_a_stale_save_that_brings_a_removed_line_back_is_no_append(a, b, text):
    write_earlier(b, ONE)
    assert await versions_after(a, b, lambda: a.write("doc", text)) == {ONE, text}


@pytest.mark.usefixtures("shared")
async def test_unpacking_a_file_that_is_older_than_the_download_keeps_both(a, b):
    def unpack():
        (a.path / "unpacked").write_text(OTHER)
        os.utime(a.path / "unpacked", (1e9, 1e9))
        a.move("unpacked", "doc")

    write_earlier(b, ONE)
    assert await versions_after(a, b, unpack) == {ONE, OTHER}


@pytest.mark.usefixtures("shared")
async def test_an_editor_that_preserves_the_date_loses_no_edit(a, b):
    mtime_ns = (a.path / "doc").stat().st_mtime_ns

    def save():
        (a.path / "saved").write_text(OTHER)
        os.utime(a.path / "saved", ns=(mtime_ns, mtime_ns))
        a.move("saved", "doc")

    write_earlier(b, ONE)
    assert await versions_after(a, b, save) == {ONE, OTHER}


@pytest.mark.usefixtures("shared")
@pytest.mark.parametrize(("is_opened", "expected"), [(False, {OTHER}), (True, {ONE, OTHER})])
async def test_no_program_holds_a_version_from_before_the_computer_started(
    a, b, monkeypatch, is_opened, expected
):
    booted = time.time()
    monkeypatch.setattr(processes, "uptime_s", lambda: time.time() - booted)
    if is_opened:
        a.read("doc")
    write_earlier(b, ONE)
    assert await versions_after(a, b, lambda: a.write("doc", OTHER)) == expected
