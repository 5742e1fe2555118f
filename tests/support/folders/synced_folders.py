"""Folders that sync with a real node, and a model of users who edit them at random."""

import os
import random
import re
from collections.abc import Iterator
from pathlib import Path

from aeorsync import AsyncClient
from aeorsync.client.call import RETRY_TIMEOUT_S
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import (
    Event,
    Outcome,
)
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.plan import leftover_answers
from aeorsync.device.folder.session import FolderSync
from aeorsync.device.folder.status import Status
from tests.support.nodes.processes import NodeProcess
from tests.support.timing.loops import run

_CONFLICT_SUFFIX = re.compile(r" \(conflict [^)]*\)( \d+)?")
Tree = dict[str, tuple[str, object]]


class SyncedFolder:
    """One user's synced folder, with its ledger and the events of its last sync pass."""

    def __init__(self, base: Path, node: NodeProcess, remote: str, options: Options) -> None:
        self.path = base / "folder"
        self.path.mkdir(parents=True, exist_ok=True)
        self.node = node
        self.remote = remote
        self.options = options
        self.ledger = base / "ledger.sqlite3"
        self.events: list[Event] = []
        self.consistency: str | None = None
        self.private = None  # makes the `PrivateServer` of a client, if the folder is private

    def sync(self, options: Options | None = None) -> Outcome:
        """Run one sync pass."""
        return run(self._sync(options or self.options), 60)

    def sync_scope(self, scope: ScanScope) -> Outcome:
        """Run a sync pass over part of the folder, as a watching client does."""
        return run(self._sync(self.options, scope), 60)

    def key(self) -> str | None:
        """Return the API key that the folder syncs with."""
        return self.node.key

    def status(self) -> Status:
        """Return the folder's sync status."""
        assert self.node.key is not None
        client = AsyncClient(self.node.url, self.node.key)
        return FolderSync(self.path, client, self.remote, self.options, self.ledger).status()

    async def _sync(self, options: Options, scope: ScanScope | None = None) -> Outcome:
        self.events = []
        patience_s = RETRY_TIMEOUT_S if self.consistency is None else 0
        async with AsyncClient(
            self.node.url, self.key(), consistency=self.consistency, patience_s=patience_s
        ) as client:
            private = self.private and self.private(client)
            sync = FolderSync(
                self.path, client, self.remote, options, self.ledger, private=private
            )
            async with sync:
                if scope is not None:
                    return await sync._run_until_done(scope, self.events.append)
                return await sync.run_once(self.events.append)

    def write(self, path: str, text: str) -> None:
        """Write a file as an editor does."""
        target = self.path / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)

    def read(self, path: str) -> str:
        """Return the text of a file."""
        return (self.path / path).read_text()

    @property
    def names(self) -> list[str]:
        """The sorted paths of all entries in the folder."""
        return sorted(tree(self.path))

    @property
    def copies(self) -> list[str]:
        """The paths of the conflict copies in the folder."""
        return [name for name in self.names if "(conflict" in name]


def tree(folder: Path) -> Tree:
    """Return the kind and content of every entry in a folder, by path."""
    return normalize_tree(dict(_walk(folder, "")))


def normalize_tree(found: Tree) -> Tree:
    """Return a tree unchanged. `restricted.selection` replaces this function."""
    return found


def _walk(folder: Path, head: str) -> Iterator[tuple[str, tuple[str, object]]]:
    with os.scandir(folder) as entries:
        for entry in sorted(entries, key=lambda entry: entry.name):
            path = head + entry.name
            if entry.is_symlink():
                yield path, ("link", Path(entry.path).readlink().as_posix())
            elif entry.is_dir():
                yield path, ("folder", None)
                yield from _walk(Path(entry.path), f"{path}/")
            else:
                found = entry.stat()
                is_executable = bool(found.st_mode & 0o100)
                held = Path(entry.path).read_bytes()
                yield path, ("file", (held, is_executable, found.st_mtime_ns))


def _comparable_tree(some: Tree) -> list[tuple[str, object]]:
    """Summarize a tree without the timestamps in conflict copy names, which edited copies keep."""
    shape = [
        (_CONFLICT_SUFFIX.sub(" (conflict)", path), _summarize_state(state))
        for path, state in some.items()
    ]
    return sorted(shape, key=repr)


def _summarize_state(state: tuple[str, object]) -> object:
    match state[1]:
        case (bytes(held), is_executable, mtime):
            return state[0], held[:12], len(held), is_executable, mtime
        case other:
            return state[0], other


class RandomEditModel:
    """Simulates users who each edit a synced folder, and tracks which contents must survive.

    Every content is written only once, so it identifies its write. A content may disappear only if
    a user who has it overwrites or deletes it.
    """

    FOLDERS = ("", "d0/", "d1/", "d1/e/")
    FILES = ("f0.txt", "f1.txt", "f2", "f3.bin")

    def __init__(self, people: list[SyncedFolder], seed: int) -> None:
        self.people = people
        self.random = random.Random(seed)
        self.count = 0
        self.written: set[bytes] = set()
        self.gone: set[bytes] = set()
        self.moved: set[bytes] = set()
        self.log: list[str] = []

    def step(self) -> None:
        """Let a random user perform a random action."""
        who = self.random.choice(self.people)
        act = self.random.choice(
            (
                self.write,
                self.write,
                self.write,
                self.delete,
                self.delete_folder,
                self.move,
                self.move_folder,
                self.chmod,
                self.sync,
                self.sync,
                self.sync,
            )
        )
        act(who)

    def sync_until_stable(self) -> None:
        """Sync all folders until nothing changes."""
        outcomes: list[Outcome] = []
        for _ in range(8):
            outcomes = [who.sync() for who in self.people]
            if not any(outcome.changes or outcome.failures for outcome in outcomes):
                return
        raise AssertionError(f"the folders never converge: {outcomes}")

    def check_edits(self) -> None:
        """Assert that all folders are equal and that no content was lost or resurrected."""
        first, *others = [tree(who.path) for who in self.people]
        for other in others:
            assert _comparable_tree(first) == _comparable_tree(other)
        held = {state[1][0] for state in first.values() if isinstance(state[1], tuple)}
        assert self.written - self.gone <= held, "a content is lost"
        assert not (self.gone - self.moved) & held, "a deleted content reappeared"

    def sync(self, who: SyncedFolder) -> None:
        outcome = who.sync()
        self._log_action(who, f"sync {outcome}")
        assert not outcome.failures

    def write(self, who: SyncedFolder) -> None:
        path = who.path / (self.random.choice(self.FOLDERS) + self.random.choice(self.FILES))
        if self.random.random() < 0.2:
            path = self.pick_file(who) or path
        self.count += 1
        size = self.random.choice((1, 10, 1000, 100_000))
        data = f"{self.count} ".encode() * size
        path.parent.mkdir(parents=True, exist_ok=True)
        if path.exists():
            self.gone.add(path.read_bytes())
        path.write_bytes(data)
        self.written.add(data)
        self._log_action(who, f"write {path.name} {self.count}")

    def delete(self, who: SyncedFolder) -> None:
        path = self.pick_file(who)
        if path is not None:
            self.gone.add(path.read_bytes())
            path.unlink()
            self._log_action(who, f"delete {path.name}")

    def delete_folder(self, who: SyncedFolder) -> None:
        folder = who.path / self.random.choice(self.FOLDERS[1:])
        if self.random.random() < 0.3 and folder.is_dir():
            for path in sorted(folder.rglob("*"), reverse=True):
                if path.is_dir():
                    path.rmdir()
                else:
                    self.gone.add(path.read_bytes())
                    path.unlink()
            folder.rmdir()
            self._log_action(who, f"delete folder {folder.name}")

    def move(self, who: SyncedFolder) -> None:
        path = self.pick_file(who)
        target = who.path / (self.random.choice(self.FOLDERS) + self.random.choice(self.FILES))
        if path is None or not target.parent.is_dir() or path == target:
            return
        if target.exists():
            self.gone.add(target.read_bytes())
        self.moved.add(path.read_bytes())
        path.rename(target)
        self._log_action(who, f"move {path.name} to {target.name}")

    def move_folder(self, who: SyncedFolder) -> None:
        source, target = (who.path / name for name in self.random.sample(self.FOLDERS[1:], 2))
        is_inside = target.is_relative_to(source) or source.is_relative_to(target)
        if not source.is_dir() or target.exists() or is_inside or not target.parent.is_dir():
            return
        for path in source.rglob("*"):
            if path.is_file():
                self.moved.add(path.read_bytes())
        source.rename(target)
        self._log_action(who, f"move folder {source.name} to {target.name}")

    def chmod(self, who: SyncedFolder) -> None:
        path = self.pick_file(who)
        # A mode change alone is not uploaded for a conflict copy.
        if path is not None and "(conflict" not in path.name:
            # A user who deletes the file elsewhere has not seen this version, so it survives.
            self.moved.add(path.read_bytes())
            path.chmod(path.stat().st_mode ^ 0o111)
            self._log_action(who, f"chmod {path.name}")

    def pick_file(self, who: SyncedFolder) -> Path | None:
        """Return a random file of a user, which may be a conflict copy."""
        files = sorted(who.path / name for name in who.names if (who.path / name).is_file())
        return self.random.choice(files) if files else None

    def _log_action(self, who: SyncedFolder, text: str) -> None:
        self.log.append(f"{self.people.index(who)} {text}")


def delete_leftovers(who: SyncedFolder, path: str = "") -> leftover_answers.DeletedLeftovers:
    """Do what ``sync release --delete-withheld`` does."""
    with Ledger(who.ledger) as ledger:
        return leftover_answers.delete_leftovers(who.path, ledger, path)


def delete_ledger(who: SyncedFolder) -> None:
    for file in who.ledger.parent.glob("ledger.sqlite3*"):
        file.unlink()
