"""A full btrfs or XFS disk does not kill a process that uses a database."""

import signal
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from aeorsync.runtime import databases
from tests.support.disks import mounts
from tests.support.disks.small_disk import fill_flushed_disk
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import wait_until

pytestmark = pytest.mark.starts_process

PROGRAM = """
import sqlite3, sys
from aeorsync.runtime import databases

database = databases.connect(sys.argv[1], isolation_level=None)
for line in sys.stdin:
    try:
        for statement in line.strip().split("; "):
            rows = database.execute(statement).fetchall()
        print(rows, flush=True)
    except sqlite3.Error as error:
        database.rollback()
        print(error.sqlite_errorname, flush=True)
database.close()
"""
INSERT = "BEGIN IMMEDIATE; INSERT INTO rows VALUES (1); COMMIT"
COUNT = "SELECT count(*) FROM rows"


class DatabaseProcess:
    """A process that runs statements."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process

    def send(self, statements: str) -> None:
        print(statements, file=self.process.stdin, flush=True)

    def read_line(self) -> str:
        assert self.process.stdout is not None
        return self.process.stdout.readline().strip()

    def run(self, statements: str) -> str:
        self.send(statements)
        return self.read_line()


@contextmanager
def opened(path: Path) -> Iterator[DatabaseProcess]:
    with subprocess.Popen(
        [sys.executable, "-c", PROGRAM, path],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        try:
            yield DatabaseProcess(process)
        finally:
            process.kill()


@contextmanager
def new_database(kind: str, base: Path) -> Iterator[Path]:
    with mounts.disk(kind, base) as disk:
        path = disk.path / "data.sqlite3"
        with closing(sqlite3.connect(path)) as database:
            database.executescript("PRAGMA journal_mode=WAL; CREATE TABLE rows (number)")
        yield path


@pytest.fixture(params=["btrfs", "xfs"])
def path(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path]:
    with new_database(request.param, tmp_path) as made:
        yield made


@pytest.fixture
def on_btrfs(tmp_path: Path) -> Iterator[Path]:
    with new_database("btrfs", tmp_path) as made:
        yield made


def share_blocks_and_fill_disk(path: Path) -> Path:
    """Make a snapshot or reflink copy of a database, fill its disk, and return the filler."""
    copy = path.with_name("copy")
    if mounts.run("stat", "--file-system", "--format=%T", path).strip() == "btrfs":
        mounts.run("btrfs", "subvolume", "snapshot", path.parent, copy)
    else:
        copy.mkdir()
        mounts.run("cp", "--reflink=always", *path.parent.glob(f"{path.name}*"), copy)
    fill_flushed_disk(path.with_name("filler"))
    return path.with_name("filler")


def test_a_write_after_a_snapshot_fails_until_there_is_space_and_reads_go_on(path: Path) -> None:
    with opened(path) as writer, opened(path) as reader:
        assert writer.run(INSERT) == "[]"
        filler = share_blocks_and_fill_disk(path)
        assert reader.run(COUNT) == "[(1,)]"
        assert writer.run("PRAGMA wal_checkpoint(PASSIVE)") == "SQLITE_FULL"
        assert writer.run(INSERT) == "SQLITE_FULL"
        filler.unlink()
        wait_until(lambda: writer.run(INSERT) == "[]")
        assert reader.run(COUNT) == "[(2,)]"


def test_a_write_to_the_index_that_no_check_precedes_waits_for_space(path: Path) -> None:
    with opened(path) as user:
        assert user.run("INSERT INTO rows VALUES (1)") == "[]"
        filler = share_blocks_and_fill_disk(path)
        assert_mentions(user.run(COUNT), "disk is full", path.name)
        filler.unlink()
        assert user.read_line() == "[(1,)]"


def test_a_database_closes_on_a_full_disk_and_keeps_its_rows(path: Path) -> None:
    with opened(path) as user:
        user.run(INSERT)
        filler = share_blocks_and_fill_disk(path)
        assert user.process.communicate(timeout=60)[0] == ""
        assert user.process.returncode == 0
    filler.unlink()
    with opened(path) as user:
        wait_until(lambda: user.run(COUNT) == "[(1,)]")


def test_ctrl_c_ends_a_process_that_waits_for_space(on_btrfs: Path) -> None:
    with opened(on_btrfs) as user:
        user.run("INSERT INTO rows VALUES (1)")
        share_blocks_and_fill_disk(on_btrfs)
        assert_mentions(user.run(COUNT), "disk is full")
        user.process.send_signal(signal.SIGINT)
        assert user.process.wait(60) == 130


def test_a_bus_error_that_free_space_cannot_cure_still_ends_the_process(on_btrfs: Path) -> None:
    with opened(on_btrfs) as user:
        user.run(INSERT)
        Path(f"{on_btrfs}-shm").write_bytes(b"")
        user.send(COUNT)
        assert user.process.wait(60) == -signal.SIGBUS


def test_an_index_that_a_killed_program_left_on_btrfs_loses_copy_on_write(on_btrfs: Path) -> None:
    program = (
        "import os, sqlite3, sys; database = sqlite3.connect(sys.argv[1]);"
        "database.executescript('INSERT INTO rows VALUES (1)'); os._exit(0)"
    )
    mounts.run(sys.executable, "-c", program, on_btrfs)
    with opened(on_btrfs) as user:
        assert user.run(COUNT) == "[(1,)]"
        assert "C" in mounts.run("lsattr", f"{on_btrfs}-shm").split()[0]
        assert "C" not in mounts.run("lsattr", on_btrfs).split()[0]  # it keeps its checksums


def test_another_connection_leaves_the_index_and_its_locks_alone(on_btrfs: Path) -> None:
    with closing(databases.connect(on_btrfs, isolation_level=None)) as first:
        first.execute("BEGIN IMMEDIATE")
        first.execute("INSERT INTO rows VALUES (1)")
        with closing(databases.connect(on_btrfs, "ro")), opened(on_btrfs) as other:
            assert other.run(f"PRAGMA busy_timeout=0; {INSERT}") == "SQLITE_BUSY"
            first.execute("COMMIT")
            assert other.run(COUNT) == "[(1,)]"
