"""``backup ls``, ``backup get`` and ``verify`` read a backup and leave it as it is."""

import random
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.storage.backup.destination import open_backup
from aeorsync.storage.backup.inspection import inspect_backup
from tests.support.backups import back_up, write_files
from tests.support.repositories import files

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
    assert not fetching.stdout
    fetched = read_tree(usb.with_name("out"))
    assert path not in fetched
    assert all(fetched[other] == CONTENTS[other] for other in CONTENTS.keys() - {path})
    assert read_tree(usb) == before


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
