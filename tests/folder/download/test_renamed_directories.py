"""The user renames or deletes a directory while its files are being downloaded."""

from collections.abc import Callable
from random import Random

import pytest

from aeorsync.device.folder.download.large_files import LargeDownload
from aeorsync.device.folder.download.local_writer import DownloadBatch
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.pair import ScanScope
from tests.folder.scenarios import (
    Person,
    are_equal,
    create_and_sync,
    create_public_link,
    sync,
)


def act_before(
    monkeypatch: pytest.MonkeyPatch, owner: type, name: str, act: Callable[[], object]
) -> None:
    """Call ``act`` before the first call of a method."""
    method, acts = getattr(owner, name), [act]

    def call(*args: object, **more: object) -> object:
        if acts:
            acts.pop()()
        return method(*args, **more)

    monkeypatch.setattr(owner, name, call)


@pytest.mark.usefixtures("big")
@pytest.mark.parametrize("late", ["late", "day/late"])
@pytest.mark.parametrize(
    ("owner", "method", "size"),
    [(DownloadBatch, "write_temp_files", 10), (LargeDownload, "transfer_piece", 1_000_000)],
    ids=["small", "large"],
)
def test_files_that_are_still_arriving_move_with_their_directory(
    a: Person,
    b: Person,
    monkeypatch: pytest.MonkeyPatch,
    owner: type,
    method: str,
    size: int,
    late: str,
) -> None:
    create_and_sync(a, b, "Album/first")
    a.write(f"Album/{late}", Random(0).randbytes(size))
    a.sync()
    act_before(monkeypatch, owner, method, lambda: b.move("Album", "Rome"))
    sync(b, b, a)
    assert (b.path / "Rome" / late).stat().st_size == size
    assert not (b.path / "Album").exists()
    assert are_equal(a, b)


def test_a_rename_during_downloads_is_a_move_even_before_the_watcher_reports_it(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "Album/first", "other", "another")
    a.write("Album/late", "late")
    a.sync()
    visit = create_public_link(a, "Album")
    b.move("Album", "Rome")
    b.sync_scope(ScanScope("local", frozenset({"Album/late"}), remote=True))
    sync(b, a)
    assert sorted(a.names) == ["Rome", "Rome/first", "Rome/late", "another", "other"]
    assert visit("late") == "late"


@pytest.mark.parametrize("delete_remote", [True, False])
def test_a_new_file_arrives_even_if_its_directory_is_deleted_during_the_download(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, *, delete_remote: bool
) -> None:
    create_and_sync(a, b, "Album/first", "other", "another")
    a.write("Album/late", "late")
    a.sync()
    act_before(monkeypatch, DownloadBatch, "write_temp_files", lambda: b.delete("Album"))
    assert b.sync(Options(delete_remote=delete_remote)).failures == ()
    assert b.read("Album/late") == "late"
