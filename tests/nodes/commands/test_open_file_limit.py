"""Commands work under the low limits on open files that systems set by default."""

import os
import resource
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.nodes.processes import NodeProcess

SUBFOLDERS = 260
"""More than the 256 files that macOS lets a program open."""


def run_with_limits(soft: int, hard: int, *words: object, **environment: str) -> str:
    """Run a command, which must succeed, and return its soft limit at the end."""
    program = (
        "import atexit, resource, runpy;"
        f"resource.setrlimit(resource.RLIMIT_NOFILE, ({soft}, {hard}));"
        "atexit.register(lambda: print(resource.getrlimit(resource.RLIMIT_NOFILE)[0]));"
        "runpy.run_module('aeorsync', run_name='__main__')"
    )
    done = subprocess.run(
        [sys.executable, "-c", program, *map(str, words)],
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, (done.stdout + done.stderr)[-2000:]
    return done.stdout.splitlines()[-1]


def test_every_command_raises_its_open_file_limit() -> None:
    hard = min(4096, resource.getrlimit(resource.RLIMIT_NOFILE)[1])
    assert run_with_limits(256, hard, "--version") == str(hard)


def notes_in(folder: Path) -> dict[str, str]:
    return {
        file.relative_to(folder).as_posix(): file.read_text() for file in folder.rglob("*.txt")
    }


@pytest.mark.timeout(300)
def test_many_subfolders_are_transferred_and_moved_under_a_low_hard_limit(tmp_path: Path) -> None:
    sender, receiver = tmp_path / "sender", tmp_path / "receiver"
    for number in range(SUBFOLDERS):
        (sender / f"old/{number:03}").mkdir(parents=True)
        (sender / f"old/{number:03}/note.txt").write_text(f"note {number}")
    # With this second file, a move finds room for its source directory but not for its target.
    (sender / "old/000/other.txt").write_text("other")
    with NodeProcess(tmp_path / "node") as node:
        environment = {"AEORSYNC_KEY": node.key or "", "XDG_STATE_HOME": str(tmp_path / "state")}

        def run(*words: object) -> None:
            run_with_limits(128, 128, *words, **environment)

        def sync_both() -> None:
            for folder in (sender, receiver):
                run("sync", folder, f"{node.url}/projects", "--max-delete", "100%")
            assert notes_in(receiver) == notes_in(sender)
            assert len(notes_in(sender)) == SUBFOLDERS + 1

        sync_both()
        (sender / "old").rename(sender / "new")
        (sender / "new/000/other.txt").rename(sender / "new/0.txt")
        inodes = {file.read_text(): file.stat().st_ino for file in receiver.rglob("*.txt")}
        sync_both()
        assert {file.read_text(): file.stat().st_ino for file in receiver.rglob("*.txt")} == inodes
        run("get", f"{node.url}/projects", "-o", tmp_path / "copy")
        assert notes_in(tmp_path / "copy") == notes_in(sender)
        run("put", sender, f"{node.url}/copy")
