"""A user who follows only the printed messages gets a folder back after five disasters.

Each test has a real node with twelve days of history, and two laptops with their own home
directories. Ada syncs by hand, and Bob runs a watching client.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random

import pytest

from tests.support.commands.command_runner import CommandRunner, runner
from tests.support.nodes import probed_client
from tests.support.nodes.idle import Activity, await_idle
from tests.support.nodes.processes import NodeProcess
from tests.support.timing.clock import SKEW, skewed

__all__ = ["runner"]

DAY_S = 86_400
Files = dict[str, bytes]


class Laptop:
    """A home directory with the folder ``docs``, in which all commands run."""

    def __init__(self, home: Path, url: str, runner: CommandRunner) -> None:
        self.home, self.url, self.folder, self.runner = home, url, home / "docs", runner
        self.folder.mkdir(parents=True)
        self.days_ago = 0

    def _environment(self) -> dict[str, str]:
        inherited = {name: value for name, value in os.environ.items() if "XDG_" not in name}
        own = {"HOME": str(self.home), "COLUMNS": "80", SKEW: str(-self.days_ago * DAY_S)}
        return inherited | own

    @contextmanager
    def running(self, *words: str) -> Iterator[subprocess.Popen[str]]:
        """Start a command, and end it afterwards if it still runs."""
        module = probed_client.MODULE if "--watch" in words else "aeorsync"
        with subprocess.Popen(
            [sys.executable, "-m", module, *words],
            cwd=self.folder,
            env=self._environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process:
            self._process = process
            try:
                yield process
            finally:
                process.kill()

    def run(self, *words: str, code: int | None = 0, typed: str = "") -> str:
        """Run a command that must end with ``code`` (None for any); return its output."""
        module = "tests.support.timing.skewed_clock" if self.days_ago else "aeorsync"
        done = self.runner.run(
            [sys.executable, "-m", module, *words],
            input=typed.encode(),
            cwd=self.folder,
            env=self._environment(),
            umask=0o022,
            timeout=120,
        )
        output = (done.stdout + done.stderr).decode()
        assert code in {None, done.returncode}, output
        return output

    def activity(self) -> Activity:
        return probed_client.read_activity(self._process)

    def sync(self) -> str:
        return self.run("sync", str(self.folder), self.url)

    @contextmanager
    def watching(self) -> Iterator[None]:
        with self.running("sync", str(self.folder), self.url, "--watch", "--quiet"):
            await_idle(self)
            assert "; watching;" in self.run("sync", "status", code=None)
            yield

    def write(self, name: str, text: str) -> None:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        os.utime(path, (time.time() - self.days_ago * DAY_S,) * 2)

    def files(self) -> Files:
        found = {}
        for parent, _, names in os.walk(self.folder):
            for path in (Path(parent, name) for name in names):
                with suppress(FileNotFoundError):  # a watching client is at work
                    found[str(path.relative_to(self.folder))] = path.read_bytes()
        return found


@dataclass
class World:
    node: NodeProcess
    ada: Laptop
    bob: Laptop
    backup: Path  # a copy of the folder from its first day

    def check(self, good: Files, watcher: Laptop | None = None) -> None:
        """Check that the server and both disks have exactly the good files."""
        watcher = watcher or self.bob
        self.ada.sync()
        assert self.ada.files() == good
        await_idle(watcher)
        assert watcher.files() == good
        assert "  in sync; watching" in watcher.run("sync", "status", code=None)
        stored = {path.removeprefix("/docs/"): self.node.read(path) for path in self.node.paths()}
        assert stored == good


def printed(output: str, command: str) -> list[str]:
    """Return the arguments of the first such command that some output recommends."""
    found = re.search(rf"aeorsync ({command} .*)", output)
    assert found, output
    return shlex.split(found[1])


@pytest.fixture
def world(tmp_path: Path, runner: CommandRunner) -> Iterator[World]:
    with NodeProcess(tmp_path / "node", **skewed(-12 * DAY_S)) as node:
        ada, bob = (Laptop(tmp_path / name, f"{node.url}/docs", runner) for name in ("ada", "bob"))

        def go_to(days_ago: int) -> None:
            node.environment, ada.days_ago = skewed(-days_ago * DAY_S), days_ago
            node.restart()

        ada.days_ago = 12
        ada.run("login", node.url, typed=node.key or "")
        made = ada.run("keys", "create", "bob-laptop", "--write", "/docs", "--json")
        bob.run("login", node.url, typed=json.loads(made)["key"])
        for parent in ("letters", "photos", "photos/2025", "taxes"):
            for number in range(10):
                ada.write(f"{parent}/{number}.txt", f"{parent} {number}\n" * 20)
        ada.sync()
        shutil.copytree(ada.folder, tmp_path / "backup")
        go_to(9)
        ada.write("taxes/2.txt", "a careless edit\n")
        ada.sync()
        go_to(2)
        for number in range(7):
            ada.write(f"letters/{number}.txt", f"second draft {number}\n")
        ada.write("taxes/new.txt", "a new file\n")
        (ada.folder / "taxes/9.txt").unlink()
        ada.sync()
        go_to(0)
        bob.sync()
        yield World(node, ada, bob, tmp_path / "backup")


def test_the_command_in_the_status_undoes_ransomware_that_renames(world: World) -> None:
    bob, good = world.bob, world.ada.files()
    for name in good:
        (bob.folder / name).write_bytes(Random(name).randbytes(200))
        (bob.folder / name).rename(bob.folder / f"{name}.locked")
    bob.write("READ_ME.txt", "pay")
    with bob.watching():
        assert len(world.node.paths()) == 2 * len(good) + 1
        world.ada.sync()
        bob.run(*printed(bob.run("sync", "status", code=None), "restore"))
        assert bob.files() == good
        world.check(good)


def test_the_command_in_the_timeline_brings_back_a_deleted_subfolder(world: World) -> None:
    ada, good = world.ada, world.ada.files()
    with world.bob.watching():
        shutil.rmtree(ada.folder / "taxes")
        ada.sync()
        await_idle(world.bob)
        assert not (world.bob.folder / "taxes").exists()
        ada.run(*printed(ada.run("history", ".", "--commands"), "restore"))
        world.check(good)


def test_the_command_in_the_timeline_undoes_an_old_backup_copied_over_the_folder(
    world: World,
) -> None:
    ada, good = world.ada, world.ada.files()
    with world.bob.watching():
        for path in world.backup.rglob("*.txt"):  # as a file manager does
            shutil.copy2(path, ada.folder / path.relative_to(world.backup))
        ada.run("sync", str(ada.folder), ada.url, code=30)  # the newer edits are kept as conflicts
        await_idle(world.bob)
        assert sorted(world.bob.files().values()) == sorted(ada.files().values())
        timeline = ada.run("history", ".")
        assert "replaced by older ones" in timeline
        ada.run(*printed(timeline, "restore"))
        world.check(good)

        # This also copies the folder's own attributes, by which a sync recognizes the backup.
        shutil.copytree(world.backup, ada.folder, dirs_exist_ok=True)
        assert "older than its records" in ada.run("sync", str(ada.folder), ada.url, code=31)
        ada.run("sync", "release", "--delete-withheld", str(ada.folder))
        world.check(good)


def test_a_bad_edit_is_undone_after_nine_days_and_later_edits_survive(world: World) -> None:
    bob, name = world.bob, "taxes/2.txt"
    good = bob.files() | {name: (world.backup / name).read_bytes()}
    with bob.watching():
        assert "undoes all later changes" in bob.run("history", ".", "--commands")
        timeline = bob.run("history", ".")
        assert f"1 changed  ({name})" in timeline
        assert printed(timeline, "history") == ["history", "FILE"]
        versions = bob.run("history", name)
        values = {"PATH": name, "ID": re.findall(r"^ +(\w+-\w+)$", versions, re.MULTILINE)[1]}
        diff, restore = (
            [values.get(word, word) for word in printed(versions, command)]
            for command in ("diff", "restore")
        )
        assert "+a careless edit" in bob.run(*diff)
        bob.run(*restore)
        world.check(good)


def test_a_new_laptop_replaces_a_dead_one_whose_key_is_revoked(
    world: World, tmp_path: Path
) -> None:
    ada, bob = world.ada, world.bob
    new, good = Laptop(tmp_path / "new", ada.url, ada.runner), ada.files()
    with ada.running("invite", ".", "--no-service") as invite:
        assert invite.stdout is not None
        line = next(line for line in invite.stdout if "aeorsync accept" in line)
        accepted = new.run(*printed(line, "accept"), "--no-service")
        assert invite.wait(60) == 0
    assert "bob-laptop" in ada.run("keys", "list")
    ada.run("keys", "revoke", "bob-laptop")
    shutil.rmtree(bob.folder / "taxes")
    assert "access was revoked" in bob.run("sync", ".", bob.url, code=None)
    with new.running(*printed(accepted, "sync"), "--quiet"):
        world.check(good, new)
