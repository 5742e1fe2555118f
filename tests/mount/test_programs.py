"""Real programs work in a mount, on new and online-only files, and the server gets the result."""

import mmap
import os
import random
import shutil
import sqlite3
import stat
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import count, islice
from pathlib import Path
from typing import BinaryIO

import pytest

from tests.support.folders.mounted import TIMEOUT_S, MountProcess
from tests.support.nodes.processes import NodeProcess

_ROOTS = (f"/area{number}" for number in count())
_GIT_ENVIRONMENT = {
    "GIT_CONFIG_GLOBAL": os.devnull,
    "GIT_CONFIG_NOSYSTEM": "1",
    **dict.fromkeys(("GIT_AUTHOR_NAME", "GIT_COMMITTER_NAME"), "Ada"),
    **dict.fromkeys(("GIT_AUTHOR_EMAIL", "GIT_COMMITTER_EMAIL"), "ada@example.org"),
}
_MAX_RANDOM_SIZE = 1 << 20


class Area:
    """A new folder on a node."""

    def __init__(self, node: NodeProcess, base: Path) -> None:
        self.node = node
        self.root = next(_ROOTS)
        self._bases = (base / f"device{number}" for number in count())

    @contextmanager
    def new_mount(self) -> Iterator[Path]:
        """Mount as a new device, where all files are online-only. Upload everything at the end."""
        with MountProcess(next(self._bases), self.node.url + self.root, self.node.key) as mount:
            yield mount.path
            assert mount.await_in_sync()["state"] == "in-sync"
            assert mount.stop() == 0, mount.output


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


@pytest.fixture
def area(node: NodeProcess, tmp_path: Path) -> Area:
    return Area(node, tmp_path)


def run(program: str, *words: str | Path) -> str:
    if shutil.which(program) is None:
        pytest.skip(f"needs {program}")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    done = subprocess.run(
        [program, *words],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        env=inherited | _GIT_ENVIRONMENT,
        timeout=TIMEOUT_S,
        check=False,
    )
    assert done.returncode == 0, (words, done.stdout, done.stderr)
    return done.stdout


def read_files(root: Path) -> dict[str, bytes]:
    return {str(at.relative_to(root)): at.read_bytes() for at in root.rglob("*") if at.is_file()}


def test_vim_saves_in_place_and_by_renaming(area: Area) -> None:
    for method in ("yes", "no"):
        area.node.put(f"{area.root}/online-{method}.txt", b"first\n")
    names = [f"{kind}-{method}.txt" for kind in ("online", "new") for method in ("yes", "no")]
    with area.new_mount() as mount:
        for name in names:
            method = Path(name).stem.partition("-")[2]
            options = f"set nocompatible writebackup backupskip= backupcopy={method}"
            edits = ("-c", "$s/$/ second/", "-c", "w", "-c", "$s/$/ third/", "-c", "wq")
            run("vim", "-u", "NONE", "-i", "NONE", "-es", "--cmd", options, *edits, mount / name)
    with area.new_mount() as mount:
        assert read_files(mount) == {
            name: b"first" * name.startswith("online") + b" second third\n" for name in names
        }


def test_git_repository_stays_intact_across_devices(area: Area, tmp_path: Path) -> None:
    def commit(repository: Path, text: str) -> None:
        for number in range(10):
            (repository / f"d{number % 3}").mkdir(exist_ok=True)
            (repository / f"d{number % 3}" / f"f{number}").write_text(f"{text} {number}\n" * 100)
        run("git", "-C", repository, "add", ".")
        run("git", "-C", repository, "commit", "-m", text)

    origin = tmp_path / "origin"
    run("git", "init", "-b", "main", origin)
    commit(origin, "one")
    with area.new_mount() as mount:
        run("git", "clone", origin, mount / "work")
        commit(mount / "work", "two")
    with area.new_mount() as mount:
        work = mount / "work"
        assert not run("git", "-C", work, "status", "--porcelain")
        run("git", "-C", work, "checkout", "-b", "other", "HEAD~")
        assert read_files(work / "d0") == read_files(origin / "d0")
        commit(work, "three")
        run("git", "-C", work, "gc", "--prune=now")
    with area.new_mount() as mount:
        work = mount / "work"
        run("git", "-C", work, "fsck", "--full", "--strict")
        assert not run("git", "-C", work, "status", "--porcelain")
        subjects = run("git", "-C", work, "log", "--all", "--format=%s").split()
        assert sorted(subjects) == ["one", "three", "two"]


def test_second_rsync_copies_nothing_in_either_direction(area: Area, tmp_path: Path) -> None:
    def rsync(origin: Path, target: Path, *options: str) -> str:
        return run("rsync", "-a", "--itemize-changes", *options, f"{origin}/", f"{target}/")

    source, copy = tmp_path / "source", tmp_path / "copy"
    (source / "sub" / "empty").mkdir(parents=True)
    modes = {"plain": 0o644, "script": 0o755, "secret": 0o600, "sub/large": 0o644}
    for name, mode in modes.items():
        (source / name).write_bytes(random.Random(name).randbytes(len(name) * 100_000))
        (source / name).chmod(mode)
        os.utime(source / name, ns=(0, 1_600_000_000_123_456_789))
    (source / "link").symlink_to("plain")
    with area.new_mount() as mount:
        rsync(source, mount / "tree")
        assert not rsync(source, mount / "tree")
    with area.new_mount() as mount:
        rsync(mount / "tree", copy)
        assert not rsync(mount / "tree", copy)
        assert read_files(copy) == read_files(source)
        assert {name: stat.S_IMODE((copy / name).stat().st_mode) for name in modes} == modes
    with area.new_mount() as mount:
        assert not rsync(source, mount / "tree", "--omit-dir-times", "--omit-link-times")
        (source / "plain").write_text("edited")
        (source / "script").unlink()
        rsync(source, mount / "tree", "--delete", "--no-whole-file")
    with area.new_mount() as mount:
        assert read_files(mount / "tree") == read_files(source)


@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_sqlite_keeps_committed_rows_across_devices(area: Area, journal: str) -> None:
    for device in range(3):
        with (
            area.new_mount() as mount,
            closing(sqlite3.connect(mount / "rows.db")) as writer,
            closing(sqlite3.connect(mount / "rows.db")) as reader,
        ):
            assert writer.execute(f"PRAGMA journal_mode = {journal}").fetchone() == (journal,)
            writer.execute("CREATE TABLE IF NOT EXISTS items (data)")
            for batch in range(5):
                writer.executemany("INSERT INTO items VALUES (randomblob(?))", [(3000,)] * 40)
                (writer.rollback if batch == 2 else writer.commit)()
            assert reader.execute("SELECT count(*) FROM items").fetchone() == (160 * (device + 1),)
            assert reader.execute("PRAGMA integrity_check").fetchone() == ("ok",)


def apply_random_operation(file: BinaryIO, seed: int) -> bytes:
    """Read, write or truncate, directly or through a mapping. Return what was read."""
    source, descriptor = random.Random(seed), file.fileno()
    size, length = os.fstat(descriptor).st_size, source.randrange(1, 1 << source.randrange(1, 19))
    offset = source.randrange(_MAX_RANDOM_SIZE)
    operation = source.choice(["read", "write", "truncate", "read map", "write map", "drop pages"])
    if operation == "read":
        return os.pread(descriptor, length, offset)
    if operation == "write":
        os.pwrite(descriptor, source.randbytes(length), offset)
    elif operation == "truncate":
        os.ftruncate(descriptor, offset)
    elif operation == "drop pages":
        getattr(os, "posix_fadvise")(descriptor, 0, 0, getattr(os, "POSIX_FADV_DONTNEED"))  # noqa: B009
    elif size:
        start = offset % size
        stop = min(size, start + length)
        with mmap.mmap(descriptor, size) as mapped:
            if operation == "read map":
                return mapped[start:stop]
            mapped[start:stop] = source.randbytes(stop - start)
    return b""


def test_random_reads_and_writes_match_a_local_file(area: Area, tmp_path: Path) -> None:
    local, seeds = tmp_path / "local", count()
    local.mkdir()
    for number in range(8):
        content = random.Random(number).randbytes(number * _MAX_RANDOM_SIZE // 8)
        (local / str(number)).write_bytes(content)
        area.node.put(f"{area.root}/{number}", content)
    with area.new_mount() as mount:
        for model in sorted(local.iterdir()) * 3:
            with model.open("r+b", 0) as expected, (mount / model.name).open("r+b", 0) as actual:
                for seed in islice(seeds, 60):
                    found = apply_random_operation(actual, seed)
                    assert found == apply_random_operation(expected, seed), seed
            assert (mount / model.name).read_bytes() == model.read_bytes()
    with area.new_mount() as mount:
        assert read_files(mount) == read_files(local)
