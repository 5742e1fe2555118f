"""Crash scenarios for the folder client: the power fails during a sync pass.

The server stays up and stores its data in memory. Its state at each moment is known. Before the
interrupted pass, the folder and the server were in sync, and then both were changed. After the
power failure:

- Each path has either its complete old content or its complete new content.
- The client continues, and both sides reach the same state as without the failure. There are no
  additional deletions, uploads, duplicates or conflicts.
- The server has no version that an uninterrupted pass would not have created.

File metadata, including inodes and change times, is the same as before the failure. This tests a
ledger that trusts the metadata.
"""

import copy
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest.mock import patch

import httpx

from aeorsync.client import AsyncClient
from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.core.hashing import content_hash
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import parse
from aeorsync.core.versions import Content, Kind, decode_entry
from aeorsync.device.folder import transfers
from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.download import local_writer
from aeorsync.device.folder.model.events import Outcome
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.session import FolderSync
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.connection import Connection
from aeorsync.runtime.concurrency import threads
from aeorsync.system import processes
from tests.support.api.nodes import running
from tests.support.cluster.cycles import random_bytes
from tests.support.folders.local import AheadClock
from tests.support.folders.synced_folders import Tree, _comparable_tree, tree
from tests.support.restricted.systems import is_marker
from tests.support.storage.memory_store import MemoryStore
from tests.support.timing.clock import FakeClock
from tests.support.timing.crews import InlineCrew
from tests.support.timing.loops import run
from tools.crashes.stories import Looks, Moment
from tools.disk.disk import RecordedDisk

NODE = 3
_LARGE = 20_000
_ID = re.compile(r"(?<=\(conflict )[0-9a-f]{6} |(?<= UTC) [0-9a-f]{6}(?=\))")
_OPTIONS = Options(max_delete=DeleteLimit.parse("100%"))
_SHARED = {"_lock", "_wall"}
_PASSES = 5
Contents = dict[str, set[object]]


@dataclass(frozen=True, eq=False)
class ServerState:
    """A copy of a server's complete state, including its files."""

    fields: dict[str, Any]
    wall_ms: int

    @classmethod
    def of(cls, store: MemoryStore, wall: FakeClock) -> ServerState:
        """What a server has now."""
        fields = {
            name: copy.copy(value) for name, value in vars(store).items() if name not in _SHARED
        }
        fields["_records"] = {space: dict(notes) for space, notes in fields["_records"].items()}
        return cls(fields, wall.now)

    def open(self) -> Server:
        """A server that has all that."""
        wall = FakeClock(self.wall_ms)
        store = MemoryStore(first_head(NODE), wall)
        for name, value in self.fields.items():
            setattr(store, name, copy.deepcopy(value) if name == "_records" else copy.copy(value))
        return Server(store, wall)


class Server:
    """An in-process node, which restarts for each sync pass.

    Attributes:
        listener: Called after each commit.
        few: The number of files that the client treats as few.
    """

    def __init__(self, store: MemoryStore, wall: FakeClock) -> None:
        self.store = store
        self.wall = wall
        self.listener: Callable[[object], None] = lambda _: None
        self.few = 4

    def state(self) -> ServerState:
        """What it has now."""
        return ServerState.of(self.store, self.wall)

    @contextmanager
    def repository(self) -> Iterator[Repository]:
        """To change what it has."""
        with (
            threads.use_worker_pool(InlineCrew()),
            closing(Repository(self.store, self.wall)) as repository,
        ):
            yield repository

    def tree(self) -> dict[str, object]:
        """What readers see of it, and the names of all versions."""
        with self.repository() as repository, repository.view() as view:
            entries = {key: decode_entry(data) for key, data in view.walk()}
        shown: dict[str, object] = {}
        for key, entry in entries.items():
            sight = visible_versions(entry)
            if sight.is_live:
                winner = sight.winner
                # Folders have no times that anybody sees.
                mtime = winner.mtime if winner.kind != Kind.DIRECTORY else 0
                text = winner.kind, winner.content.hash, winner.executable, mtime
                shown[key.replace(b"\0", b"/").decode()] = text, len(sight.losers)
        return shown

    def dots(self) -> dict[str, frozenset[object]]:
        """The names of all versions at each path."""
        with self.repository() as repository, repository.view() as view:
            items = [*view.walk(), *view.tombstones()]
        return {
            key.replace(b"\0", b"/").decode(): frozenset(
                version.dot for version in decode_entry(data).versions
            )
            for key, data in items
        }

    def sync(self, base: Path, *, uses_threads: bool = False) -> Outcome:
        """Make a folder equal to it, as a client does in one pass.

        Only the pass that is interrupted needs real threads. The others are faster without.
        """
        with ExitStack() as stack:
            if not uses_threads:
                stack.enter_context(threads.use_worker_pool(InlineCrew()))
            stack.enter_context(patch.object(local_writer, "MAX_INDIVIDUAL_FSYNCS", self.few))
            for name in ("MIN_REQUEST_BYTES", "MAX_REQUEST_BYTES", "INITIAL_REQUEST_BYTES"):
                stack.enter_context(patch.object(transfers, name, _LARGE))
            return run(self._sync(base), 60)

    async def _sync(self, base: Path) -> Outcome:
        repository = Repository(self.store, self.wall)
        repository.add_commit_listener(self.listener)
        async with running(base, wall=self.wall, repository=repository) as node:
            token = node.token
            transport = httpx.ASGITransport(node.app)
            connection = Connection("http://node", lambda: token, transport)
            async with AsyncClient("http://node", connection=connection) as client:
                folder, ledger = base / "folder", base / "ledger.sqlite3"
                async with FolderSync(
                    folder, client, "/", _OPTIONS, ledger, clock=AheadClock()
                ) as sync:
                    return await sync.run_once()


@contextmanager
def as_before(looks: Looks) -> Iterator[None]:
    """Have the system say of files what it said before they were copied."""

    def told(found: os.stat_result) -> os.stat_result:
        was = looks.get((found.st_dev, found.st_ino))
        if was is None:
            return found
        made, inode, changed = was
        shape: Any = found.__reduce__()
        kind, (values, more) = shape
        ctime = changed if found.st_ctime_ns == made else found.st_ctime_ns
        times = {"st_ctime_ns": ctime, "st_ctime": ctime / 1e9}
        seen: os.stat_result = kind((values[0], inode, *values[2:]), {**more, **times})
        return seen

    def telling(real: Callable[..., os.stat_result]) -> Callable[..., os.stat_result]:
        return lambda *args, **options: told(real(*args, **options))

    with ExitStack() as stack:
        for name in ("stat", "lstat", "fstat"):
            stack.enter_context(patch.object(os, name, telling(getattr(os, name))))
        yield


@dataclass
class Expected:
    """The result of a scenario without a power failure.

    Attributes:
        contents: All contents that each path may have at any time.
        always: The paths that exist at all times.
        folder: The final state of the folder.
        server: The final state of the server.
        dots: The versions of the paths that the client must not write.
    """

    contents: Contents = field(default_factory=dict)
    always: set[str] = field(default_factory=set)
    folder: Tree = field(default_factory=dict)
    server: dict[str, object] = field(default_factory=dict)
    dots: dict[str, frozenset[object]] = field(default_factory=dict)


@dataclass(eq=False)
class FolderStory:
    """A crash scenario that consists of one sync pass.

    Attributes:
        before: Fills the folder before the initial sync. None if there is no initial sync.
        here: Changes the folder.
        there: Changes the server.
        few: The number of files that the client treats as few.
    """

    name: str
    before: Callable[[Path], None] | None
    here: Callable[[Path], None]
    there: Callable[[Repository], None]
    few: int = 4
    expected: Expected = field(default_factory=Expected)
    server: Server = field(init=False)

    def prepare(self, folder: Path) -> None:
        """See `crashes.Story`."""
        base = folder
        wall = FakeClock()
        server = Server(MemoryStore(first_head(NODE), wall), wall)
        server.few = self.few
        folder = base / "folder"
        folder.mkdir()
        if self.before is not None:
            self.before(folder)
            server.sync(base)
            assert server.sync(base).changes == 0
        self._note(folder)
        self.here(folder)
        with server.repository() as repository:
            self.there(repository)
        self._note(folder)
        self.server = server

    def play(self, disk: RecordedDisk) -> None:
        """See `crashes.Story`."""
        base = disk.folder
        server = self.server
        dots = server.dots()
        disk.mark(server.state())
        server.listener = lambda _: disk.mark(server.state())
        outcome = server.sync(base, uses_threads=True)
        assert not outcome.failures
        server.listener = lambda _: None
        self._note(base / "folder")
        self.expected.folder = tree(base / "folder")
        self.expected.server = server.tree()
        after = server.dots()
        self.expected.dots = {path: seen for path, seen in dots.items() if after[path] == seen}

    def judge(self, moment: Moment) -> None:
        """See `crashes.Story`."""
        base = moment.folder
        self.require_old_or_new(base / "folder")
        server: Server = moment.reached.open()
        server.few = self.few
        with as_before(moment.looks), patch.object(processes, "boot_id", lambda: "rebooted"):
            self.make_up(server, base)

    def make_up(self, server: Server, base: Path, *, may_have_markers: bool = False) -> None:
        """Make more passes, and see that all is as if the first had not been cut off.

        ``may_have_markers`` allows the files that replace extended attributes of the folder.

        Raises:
            AssertionError: It is not.
        """
        folder, expected = base / "folder", self.expected
        self._settle(server, base)
        entries = {
            path: state
            for path, state in tree(folder).items()
            if not (may_have_markers and is_marker(path))
        }
        _require_same(dict(_comparable_tree(entries)), dict(_comparable_tree(expected.folder)))
        _require_same(server.tree(), expected.server)
        dots = server.dots()
        _require_same({path: dots.get(path) for path in expected.dots}, expected.dots)
        litter = [path for path in entries if temp_names.is_temp(path.rpartition("/")[2])]
        assert not litter, litter

    def _settle(self, server: Server, base: Path) -> None:
        outcomes = []
        for _ in range(_PASSES):
            outcomes.append(server.sync(base))
            assert not outcomes[-1].failures, outcomes
            if not outcomes[-1].changes:
                return
        raise AssertionError(f"it never comes to rest: {outcomes}")

    def require_old_or_new(self, folder: Path) -> None:
        """See that each path holds something that it had, or was to have, whole."""
        found = _named(folder)
        for path, state in found.items():
            if not temp_names.is_temp(path.rpartition("/")[2]):
                assert _content(state) in self.expected.contents[path], f"{path} is torn"
        assert self.expected.always <= set(found), "a file is missing that nobody deleted"

    def _note(self, folder: Path) -> None:
        found = _named(folder)
        if self.expected.contents:
            self.expected.always &= set(found)
        else:
            self.expected.always = set(found)
        for path, state in found.items():
            self.expected.contents.setdefault(path, set()).add(_content(state))


def _named(folder: Path) -> Tree:
    """Everything in it; copies without the id of their version, which each run makes anew."""
    return {_ID.sub("", path): state for path, state in tree(folder).items()}


def _content(state: tuple[str, object]) -> object:
    kind, held = state
    return kind, held[0] if isinstance(held, tuple) else held


def _require_same(found: Mapping[str, object], wanted: Mapping[str, object]) -> None:
    differ = {path for path in {*found, *wanted} if found.get(path) != wanted.get(path)}
    assert not differ, [(path, found.get(path), wanted.get(path)) for path in sorted(differ)]


# The stories


def _put(repository: Repository, path: str, data: bytes, **state: object) -> None:
    content = repository.store_bytes(data)
    file = operations.FileState(content, "text/plain", **state)  # type: ignore[arg-type]
    repository.commit(lambda draft: operations.put_file(draft, parse(path), file)).result(30)


def _write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    _date(path, len(data))


def _date(path: Path, seconds: int) -> None:
    """The same times whenever the story is played."""
    time_ns = (1_650_000_000 + seconds) * 1_000_000_000
    os.utime(path, ns=(time_ns, time_ns), follow_symlinks=False)


def _fill(folder: Path) -> None:
    for number in range(3):
        _write(folder / f"d/{number}", random_bytes(600 + number, number))
    for name in ("replaced", "touched", "run", "gone", "moved", "edited", "both"):
        _write(folder / name, name.encode() * 90)
    _write(folder / "away/inner", b"in a folder that goes")
    _write(folder / "large", random_bytes(3 * _LARGE, 50))
    (folder / "link").symlink_to("replaced")
    _date(folder / "link", 0)


def _nothing(_: object) -> None:
    pass


def _remote(repository: Repository) -> None:
    """New, replaced, touched, deleted and moved files, links and folders."""
    _put(repository, "/new", b"new" * 300, mtime=1_600_000_000_000_000_000)
    _put(repository, "/deep/er/new", b"deep", executable=True)
    _put(repository, "/replaced", random_bytes(5000, 9))
    _put(repository, "/touched", b"touched" * 90, mtime=1_500_000_000_000_000_000)
    _put(repository, "/run", b"run" * 90, executable=True)
    _put(repository, "/large", random_bytes(3 * _LARGE, 51))
    for number in range(2):
        _put(repository, f"/d/{number}", random_bytes(700, 20 + number))
    commit = repository.commit
    commit(lambda draft: operations.delete(draft, parse("/gone"))).result(30)
    commit(lambda draft: operations.delete(draft, parse("/away"), recursive=True)).result(30)
    commit(lambda draft: operations.rename(draft, parse("/moved"), parse("/deep/moved"))).result(
        30
    )
    commit(lambda draft: operations.delete(draft, parse("/link"))).result(30)
    link = operations.SymlinkState(
        "new", Content(content_hash(b"new"), 3), 1_400_000_000_000_000_000
    )
    commit(lambda draft: operations.put_symlink(draft, parse("/other"), link)).result(30)


def _local(folder: Path) -> None:
    """The same on the disk."""
    _write(folder / "new", b"new here" * 300)
    _write(folder / "deep/er/new", b"deep here")
    _write(folder / "replaced", random_bytes(5000, 10))
    (folder / "run").chmod(0o755)
    os.utime(folder / "touched", ns=(5, 1_500_000_000_000_000_000))
    _write(folder / "large", random_bytes(3 * _LARGE, 52))
    (folder / "gone").unlink()
    (folder / "away/inner").unlink()
    (folder / "away").rmdir()
    (folder / "moved").rename(folder / "deep/moved")
    (folder / "link").unlink()
    (folder / "other").symlink_to("new")
    _date(folder / "other", 0)


def _edit_here(folder: Path) -> None:
    _write(folder / "both", b"edited here")
    _write(folder / "d/0", b"here")
    (folder / "gone").unlink()
    (folder / "edited").unlink()
    _write(folder / "added", b"added here")


def _edit_there(repository: Repository) -> None:
    _put(repository, "/both", b"edited there")
    _put(repository, "/d/0", b"there")
    _put(repository, "/gone", b"edited there, deleted here")
    _put(repository, "/added", b"added there")
    _put(repository, "/d/1", b"there")


def _fill_there(repository: Repository) -> None:
    _put(repository, "/replaced", b"another")
    _put(repository, "/run", b"run" * 90)
    _put(repository, "/only/there", random_bytes(4000, 30))


def _deep(repository: Repository) -> None:
    """One file, in folders that nobody has made."""
    _put(repository, "/deep/er/new", b"deep")


STORIES = (
    FolderStory("deep", _fill, _nothing, _deep),
    FolderStory("download", _fill, _nothing, _remote, few=100),
    FolderStory("many", _fill, _nothing, _remote, few=0),
    FolderStory("upload", _fill, _local, _nothing),
    FolderStory("conflicts", _fill, _edit_here, _edit_there),
    FolderStory("first", None, _fill, _fill_there),
)
