"""``backup ls``, ``backup get`` and ``verify`` read a backup and leave it as it is."""

import errno
import os
import random
import re
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from tempfile import gettempdir
from unittest.mock import patch

import pytest

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath
from aeorsync.errors import StartupError
from aeorsync.node.storage.backup.destination import open_backup
from aeorsync.node.storage.backup.inspection import inspect_backup
from tests.support.storage.backups import back_up, leave_to_other_nodes, opened, write_files
from tests.support.storage.repositories import files

pytestmark = pytest.mark.starts_process

LARGE = random.Random(1).randbytes(9_000_000)
CONTENTS = {"/a": b"first", "/docs/b": b"second file", "/docs/large": LARGE}


@pytest.fixture
def usb(tmp_path: Path) -> Path:
    back_up(write_files(tmp_path / "data", CONTENTS), tmp_path / "usb")
    return tmp_path / "usb"


def run(*words: object) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "aeorsync", *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)


def read_tree(top: Path) -> dict[str, bytes]:
    paths = filter(Path.is_file, top.rglob("*"))
    return {f"/{path.relative_to(top).as_posix()}": path.read_bytes() for path in paths}


def damage(backup: Path, content: bytes) -> None:
    (pack,) = backup.glob("packs/*.pack")
    pack.write_bytes(pack.read_bytes().replace(content, bytes(len(content))))


def test_an_export_of_a_node_in_its_first_sync_has_a_warning(usb: Path) -> None:
    data = usb.with_name("data")
    assert "may lack files" not in run("export", usb.with_name("first"), "-D", data).stderr
    with opened(data) as repository:
        repository.set_record("votes", "joining", b"1")
    assert "may lack files" in run("export", usb.with_name("all"), "-D", data).stderr


def test_reading_a_backup_changes_no_byte_of_it(usb: Path) -> None:
    (usb / "lock").unlink()
    before = read_tree(usb)
    assert run("backup", "ls", usb).stdout.split() == ["docs/", "a"]
    assert run("backup", "get", usb, "/", "-o", usb.with_name("out")).returncode == 0
    assert read_tree(usb.with_name("out")) == CONTENTS
    assert "no damage" in run("verify", "-D", usb).stdout
    assert run("backup", "get", usb, "/a", "-o", usb / "lock").returncode == 2
    assert read_tree(usb) == before


@pytest.mark.parametrize(
    ("path", "content"),
    [("/docs/b", b"second file"), ("/docs/large", LARGE[-99:-80])],
    ids=["small", "large"],
)
def test_a_damaged_file_is_named_and_the_rest_is_fetched(
    usb: Path, path: str, content: bytes
) -> None:
    damage(usb, content)
    before = read_tree(usb)
    fetching = run("backup", "get", usb, "/", "-o", usb.with_name("out"))
    assert fetching.returncode != 0
    assert path in fetching.stderr
    assert "server" not in fetching.stderr
    assert not fetching.stdout
    fetched = read_tree(usb.with_name("out"))
    assert path not in fetched
    assert all(fetched[other] == CONTENTS[other] for other in CONTENTS.keys() - {path})
    assert read_tree(usb) == before


def test_a_truncated_pack_costs_only_the_files_at_its_end(usb: Path) -> None:
    back_up(write_files(usb.with_name("data"), {"/last": LARGE[:2000]}), usb)
    pack = max(usb.glob("packs/*.pack"))
    os.truncate(pack, pack.stat().st_size - 50)
    fetching = run("backup", "get", usb, "/", "-o", usb.with_name("out"))
    assert fetching.returncode == 1
    assert "/last: it is damaged" in fetching.stderr
    assert read_tree(usb.with_name("out")) == CONTENTS


def test_a_damaged_tree_node_costs_only_the_files_that_it_lists(tmp_path: Path) -> None:
    notes = {f"/note-{number:03}": b"%d" % number for number in range(150)}
    usb = tmp_path / "usb"
    back_up(write_files(tmp_path / "data", notes), usb)
    with closing(sqlite3.connect(usb / "meta.sqlite3")) as database, database:
        query = "SELECT body FROM nodes WHERE instr(body, ?)"
        ((leaf,),) = database.execute(query, (b"note-100",))
        database.execute("UPDATE nodes SET body = ? WHERE body = ?", (leaf[:-1], leaf))
    lost = {path for path in notes if path[1:].encode() in leaf}
    before = read_tree(usb)
    fetching = run("backup", "get", usb, "/", "-o", tmp_path / "out")
    assert fetching.returncode == 1
    assert f"to {max(lost)}" in fetching.stderr
    assert read_tree(tmp_path / "out") == {path: notes[path] for path in notes.keys() - lost}
    assert run("backup", "get", usb, "/note-000", "-o", tmp_path / "first").returncode == 0
    assert read_tree(usb) == before


def test_a_damaged_list_of_chunks_costs_only_its_file(usb: Path) -> None:
    with inspect_backup(usb) as backup, backup.repository.view() as view:
        content = visible_versions(view.live_entry(TreePath("/docs/large"))).winner.content
    assert content.depth
    with closing(sqlite3.connect(usb / "meta.sqlite3")) as database, database:
        database.execute("UPDATE chunks SET at = at + 1 WHERE id = ?", (content.refs[:32],))
    fetching = run("backup", "get", usb, "/", "-o", usb.with_name("out"))
    assert fetching.returncode == 1
    assert "/docs/large: " in fetching.stderr
    assert read_tree(usb.with_name("out")) == {"/a": b"first", "/docs/b": b"second file"}


def test_a_missing_file_gets_a_hint_about_earlier_times(usb: Path) -> None:
    assert "--at" in run("backup", "get", usb, "/gone", "-o", usb.with_name("out")).stderr


def test_a_full_temporary_folder_is_named(usb: Path) -> None:
    full = OSError(errno.ENOSPC, "No space left on device")
    with (
        patch("aeorsync.node.storage.backup.database_copies._copy_file", side_effect=full),
        pytest.raises(StartupError, match=f"temporary folder {re.escape(gettempdir())} is full"),
        inspect_backup(usb),
    ):
        pass


def test_a_repair_reports_a_truncated_database_as_damage(usb: Path) -> None:
    os.truncate(usb / "meta.sqlite3", 5000)
    repairing = run("verify", "--repair", "-D", usb)
    assert "damaged" in repairing.stderr
    assert "bug" not in repairing.stderr


def test_verify_advises_to_update_a_damaged_backup(usb: Path) -> None:
    damage(usb, b"second file")
    for flags in ([], ["--repair"]):
        checking = run("verify", "-D", usb, *flags)
        assert checking.returncode == 20
        assert "update the backup" in checking.stdout.lower()


def test_a_reader_and_an_update_do_not_disturb_each_other(usb: Path) -> None:
    with closing(open_backup(usb)), inspect_backup(usb) as backup:
        assert files(backup.repository) == CONTENTS
    with inspect_backup(usb) as backup:
        assert not backup.has_changed()
        back_up(write_files(usb.with_name("data"), {"/a": b"newer"}), usb)
        assert backup.has_changed()
        assert files(backup.repository) == CONTENTS


def test_the_released_sample_yields_its_files(tmp_path: Path) -> None:
    archive = Path(__file__).parents[2] / "samples" / "backup-1.tar.xz"
    subprocess.run(["tar", "xf", archive, "-C", tmp_path], check=True)
    assert run("backup", "get", tmp_path / "sample", "/", "-o", tmp_path / "out").returncode == 0
    expected = {"/notes/plan.txt": b"final", "/large": bytes(range(256)) * 2000}
    assert read_tree(tmp_path / "out") == expected


def test_a_file_that_only_other_nodes_store_is_named_and_the_rest_is_fetched(
    tmp_path: Path,
) -> None:
    data = write_files(tmp_path / "data", {"/films/here": b"here", "/films/away": b"away"})
    leave_to_other_nodes(data, "/films/away")
    back_up(data, tmp_path / "usb")
    fetching = run("backup", "get", tmp_path / "usb", "/", "-o", tmp_path / "out")
    assert fetching.returncode == 1
    assert "/films/away" in fetching.stderr
    assert read_tree(tmp_path / "out") == {"/films/here": b"here"}
