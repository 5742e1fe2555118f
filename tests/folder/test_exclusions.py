"""Paths that are not synced: mounts, outside symlinks, placeholders and aeorsync's data."""

import os
import shutil
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.core import internal_files
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.local_checks import exclusions
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.scan.scan import Scan
from tests.folder.scenarios import (
    Person,
    PersonFactory,
    are_equal,
    create_and_sync,
    idle,
    names_on_server,
    paths_and_reasons,
    sync,
    sync_with_failure,
    watching_all,
)
from tests.support.disks.mounts import mounted
from tests.support.nodes.processes import NodeProcess, wait_until

KEY = "aeor_k_" + "0" * 16 + "_" + "1" * 64


# Mount points inside the folder
@pytest.fixture(params=["disk", "bind"])
def source(request: pytest.FixtureRequest, tmp_path: Path) -> Path | None:
    """The source of the mount: a separate disk, or a directory of the same disk."""
    return None if request.param == "disk" else tmp_path / "elsewhere"


def test_an_unmounted_disk_inside_the_folder_deletes_nothing_for_others(
    a: Person, b: Person, person: PersonFactory, source: Path | None
) -> None:
    create_and_sync(a, b, "films/one", "notes")
    with mounted(b.path / "films", source):
        b.create_files("films/own")
        (problem,) = b.sync().problems
        assert (problem.path, problem.why) == ("films", ProblemReason.SPECIAL)
        assert "sync that on its own" in problem.message
    a.create_files("films/two")
    a.sync()
    b.delete("films/one")
    for _ in range(2):
        (problem,) = b.sync().problems
        assert "is not mounted now" in problem.message
    assert b.names == ["films", "notes"]
    b.delete("films")
    b.sync()
    assert names_on_server(person) == {"films", "films/one", "films/two", "notes"}


def test_nothing_is_written_onto_a_disk_that_is_mounted_in_the_folder(
    a: Person, b: Person, person: PersonFactory, source: Path | None
) -> None:
    (b.path / "media/films").mkdir(parents=True)
    with mounted(b.path / "media/films", source):
        create_and_sync(a, b, "media/films/one", "media/song")
        create_and_sync(a, b, "media/films/two")
        assert b.names == ["media", "media/films", "media/song"]
    b.sync()
    assert b.all_contents == ["media/song"]
    assert {"media/films/one", "media/films/two"} <= names_on_server(person)


def test_a_directory_that_contains_a_mount_point_can_be_renamed(a: Person, b: Person) -> None:
    create_and_sync(a, b, "media/films/one", "media/song")
    with mounted(a.path / "media/films"):
        a.sync()
        a.move("media", "video")
        for _ in range(2):
            assert {problem.why for problem in a.sync().problems} == {ProblemReason.SPECIAL}
    b.sync()
    assert b.names == ["media", "media/films", "media/films/one", "video", "video/song"]


def test_deletions_beside_a_former_mount_point_survive_a_failed_pass(a: Person, b: Person) -> None:
    create_and_sync(a, b, "media/films/one", "media/song")
    with mounted(a.path / "media/films"):
        a.sync()
    a.delete("media")
    sync_with_failure(a, SyncCalls, "commit")
    sync(a, a, b)
    assert b.names == ["media", "media/films", "media/films/one"]


def test_a_mount_skipped_by_an_older_client_stays_excluded_when_unmounted(
    a: Person, person: PersonFactory
) -> None:
    a.create_files("films/one")
    a.sync()
    with Ledger(a.ledger) as ledger:
        text = "films is on another file system; sync that on its own"
        ledger.journal.problems = [("films", "special", text)]
        ledger.journal.knows_exclusions = False
    a.delete("films/one")
    a.sync()
    assert names_on_server(person) == {"films", "films/one"}


def test_conflict_copies_on_an_unmounted_disk_are_kept(a: Person, b: Person) -> None:
    a.write("films/plan", "a")
    b.write("films/plan", "b")
    sync(a, b)
    with mounted(b.path / "films"):
        b.sync()
        assert b.status().conflicts == ()
    (copy,) = b.copies
    b.delete("films/plan", copy)
    sync(b, a)
    assert a.all_contents == ["a", "b"]


# Symlinks that replace directories
def test_a_directory_replaced_by_a_symlink_to_another_disk_is_kept_for_others(
    a: Person, b: Person, tmp_path: Path
) -> None:
    create_and_sync(a, b, "films/one", "docs/x")
    (a.path / "films").rename(tmp_path / "large")
    (a.path / "films").symlink_to(tmp_path / "large")
    for _ in range(2):
        assert paths_and_reasons(a.sync().problems) == [("films", ProblemReason.CLASH)]
    create_and_sync(b, a, "films/two")
    assert b.all_contents == ["docs/x", "films/one", "films/two"]
    assert [path.name for path in (tmp_path / "large").iterdir()] == ["one"]
    # The directory is back. Both sides are merged, and nothing is deleted.
    a.delete("films")
    (tmp_path / "large").rename(a.path / "films")
    assert not a.sync().problems
    assert a.names == b.names


def test_an_outside_link_that_replaces_a_directory_is_reported_once(
    a: Person, b: Person, tmp_path: Path
) -> None:
    a.create_files("films/one")
    a.sync()
    (tmp_path / "large").mkdir()
    (b.path / "films").symlink_to(tmp_path / "large")
    for _ in range(2):
        outcome = b.sync()
        assert (paths_and_reasons(outcome.problems), outcome.bytes_received) == (
            [("films", ProblemReason.CLASH)],
            0,
        )
    assert not list((tmp_path / "large").iterdir())
    a.sync()
    assert a.names == ["films", "films/one"]


def test_a_directory_replaced_by_an_internal_link_is_synced(a: Person, b: Person) -> None:
    create_and_sync(a, b, "old/x")
    a.move("old", "new")
    (a.path / "old").symlink_to("new")
    assert not a.sync().problems
    b.sync()
    assert b.names == ["new", "new/x", "old"]
    assert (b.path / "old").is_symlink()


async def test_a_directory_that_replaces_an_outside_link_is_synced_immediately(
    a: Person, b: Person, tmp_path: Path
) -> None:
    a.create_files("films/one")
    await a.sync_async()
    (a.path / "films").rename(tmp_path / "large")
    (a.path / "films").symlink_to(tmp_path / "large")
    async with watching_all(a, b):
        b.write("films/two", "2")
        a.create_files("x")
        await idle(a, b)
        assert b.read("x") == "x"
        a.delete("films")
        (tmp_path / "large/three").write_text("3")
        (tmp_path / "large").rename(a.path / "films")
        await idle(a, b)
        assert a.read("films/two") == "2"
        assert b.read("films/three") == "3"
    assert a.names == b.names == ["films", "films/one", "films/three", "films/two", "x"]


# The data, keys and ledgers of aeorsync itself
@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The data folder of a killed node: it has the files of a running one, but never changes."""
    with NodeProcess(tmp_path_factory.mktemp("own") / "node") as node:
        wait_until(lambda: not (node.data / "root.key.new").exists())  # removed once shown
        node.kill()
    return node.data


def test_the_data_keys_and_ledgers_of_aeorsync_are_never_uploaded(
    a: Person, b: Person, data: Path
) -> None:
    state, profiles = ".local/state/aeorsync/folders/ab", ".config/aeorsync/profiles.json"
    shutil.copytree(data, a.path / "data.aeorsync")
    shutil.copy(data / "signing.key", a.path / "kept.txt")
    a.create_files("notes")
    a.write(f"{state}/ledger.sqlite3.lock", "")
    Ledger(a.path / state / "ledger.sqlite3").close()
    a.write(profiles, '{"profiles": {"x": {"url": "http://h"}}}')
    outcome = a.sync()
    assert {one.path for one in outcome.problems} == {"data.aeorsync", "kept.txt", state, profiles}
    assert not outcome.failures
    b.sync()
    assert b.all_contents == ["notes"]
    assert "data.aeorsync" not in b.names


@pytest.mark.parametrize("name", ["draft", "new"], ids=["saved over", "taken for a move"])
def test_a_key_file_is_not_uploaded_over_a_synced_file_of_the_same_size(
    a: Person, b: Person, data: Path, name: str
) -> None:
    key = (data / "signing.key").read_text()
    a.write("draft", "x" * len(key))
    a.create_files("notes", "more")
    a.sync()
    a.delete("draft")
    a.write(name, key)
    assert [one.path for one in a.sync().problems] == [name]
    b.sync()
    assert key not in b.all_contents


def test_a_note_that_once_held_only_a_key_syncs_again(a: Person, b: Person) -> None:
    a.write("note", KEY)
    assert [one.path for one in a.sync().problems] == ["note"]
    assert [one.path for one in a.sync().problems] == ["note"]
    a.write("note", "the key is in the safe")
    sync(a, b)
    assert b.texts == {"note": "the key is in the safe"}


@pytest.mark.parametrize(
    "printed",
    [f"Root key, shown only this once. Keep it safe:\n\n{KEY}\n", f'{{"root_key": "{KEY}"}}\n'],
    ids=["text", "json"],
)
def test_a_log_with_a_printed_root_key_is_never_uploaded(
    a: Person, b: Person, printed: str
) -> None:
    create_and_sync(a, b, "nohup.out")
    a.write("nohup.out", "a line of the log\n" * 1000 + printed)
    for _ in range(2):
        assert [one.path for one in a.sync().problems] == ["nohup.out"]
    b.sync()
    assert b.texts == {"nohup.out": "nohup.out"}


def test_a_data_folder_uploaded_by_an_older_client_survives_remote_deletion(
    a: Person, b: Person, c: Person, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.copytree(data, a.path / "data.aeorsync")
    with monkeypatch.context() as older:
        older.setattr(Scan, "_exclude_own_files", lambda *_: False)
        older.setattr(internal_files, "classify_content", lambda _: None)
        older.setattr(exclusions, "find_remote_own_data", lambda *_, **__: {})
        sync(a, b)
    a.create_files("data/other")
    a.sync()
    assert paths_and_reasons(c.sync().problems) == [("data.aeorsync", ProblemReason.REMOTE_CHANGE)]
    c.sync_scope(ScanScope("remote", frozenset()))
    assert c.names == ["data", "data/other"]
    a.root_request("DELETE", f"/files{a.remote}/data.aeorsync?recursive=true")
    sync(a, b)
    assert all("data.aeorsync/signing.key" in who.names for who in (a, b))


def test_syncing_a_data_folder_directly_uploads_nothing(
    a: Person, person: PersonFactory, data: Path
) -> None:
    shutil.copytree(data, a.path, dirs_exist_ok=True)
    assert "signing.key" in {problem.path for problem in a.sync().problems}
    assert names_on_server(person) == set()


# Placeholders for files that another sync client has moved to its cloud
PLACEHOLDERS = {
    "nextcloud": ("docs/report.txt.nextcloud", " "),
    "owncloud": ("docs/report.txt.owncloud", " "),
    "icloud": ("docs/.report.txt.icloud", "bplist00" + "x" * 150),
    "odrive": ("docs/report.txt.cloud", ""),
}


@pytest.mark.parametrize(("stand_in", "text"), PLACEHOLDERS.values(), ids=PLACEHOLDERS)
def test_a_cloud_placeholder_is_not_uploaded_and_deletes_nothing(
    a: Person, b: Person, stand_in: str, text: str
) -> None:
    create_and_sync(a, b, "docs/report.txt")
    a.delete("docs/report.txt")
    a.write(stand_in, text)
    assert not a.sync().problems
    b.write("docs/report.txt", "2")
    create_and_sync(b, a, "docs/new.txt")
    assert b.texts == {"docs/new.txt": "docs/new.txt", "docs/report.txt": "2"}
    assert a.texts == {"docs/new.txt": "docs/new.txt", stand_in: text}
    # The other sync client restores its old version of the file.
    a.delete(stand_in)
    a.create_files("docs/report.txt")
    a.sync()
    assert a.texts == b.texts


def test_a_renamed_or_deleted_placeholder_deletes_nothing_remotely(a: Person, b: Person) -> None:
    create_and_sync(a, b, "report.txt")
    a.delete("report.txt")
    a.write("report.txt.nextcloud", " ")
    a.sync()
    a.move("report.txt.nextcloud", "plan.txt.nextcloud")
    sync(a, b)
    assert (a.names, b.names) == (["plan.txt.nextcloud", "report.txt"], ["report.txt"])


def test_a_directory_named_like_a_cloud_placeholder_syncs_and_is_deleted(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "hetzner.cloud/notes", "other")
    (a.path / "empty.rsls").mkdir()
    a.delete("hetzner.cloud")
    sync(a, b)
    assert a.names == b.names == ["empty.rsls", "other"]


def test_a_name_of_one_character_can_have_a_placeholder(a: Person, b: Person) -> None:
    create_and_sync(a, b, "1/report.txt")
    a.delete("1")
    a.write("1.cloudf", "")
    sync(a, b)
    assert b.names == ["1", "1/report.txt"]


def test_a_real_file_named_like_a_placeholder_is_synced(a: Person, b: Person) -> None:
    create_and_sync(a, b, "compose.yml", "compose.yml.nextcloud")
    assert are_equal(a, b)
    a.delete("compose.yml")
    sync(a, b)
    assert b.names == ["compose.yml.nextcloud"]


def test_a_placeholder_uploaded_by_an_older_client_survives_remote_deletion(
    a: Person, b: Person
) -> None:
    a.write("report.txt.nextcloud", " ")
    with patch(
        "aeorsync.device.folder.local_checks.placeholders.program_files._PLACEHOLDER_SUFFIXES", ()
    ):
        sync(a, b)
        b.delete("report.txt.nextcloud")
        b.sync()
    a.sync()
    assert a.names == ["report.txt.nextcloud"]


@pytest.mark.parametrize("encoding", ["latin-1", "cp850", "ascii"])
def test_a_name_in_another_encoding_is_not_treated_as_a_deletion(
    a: Person, b: Person, encoding: str
) -> None:
    create_and_sync(a, b, "größe.txt", "Übung/plan.txt", "Übung/grün.txt")
    today = {
        name: os.fsdecode(name.encode(encoding, "replace")) for name in ("größe.txt", "Übung")
    }
    for name, other in today.items():
        a.move(name, other)
    a.sync()
    b.write("größe.txt", "2")
    b.delete("Übung/grün.txt")
    sync(b, a)
    assert "größe.txt" not in a.names
    for name, other in today.items():
        a.move(other, name)
    sync(a, b)
    assert a.texts == b.texts
    assert (a.read("größe.txt"), a.read("Übung/plan.txt")) == ("2", "Übung/plan.txt")
