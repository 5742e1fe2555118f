"""Test helpers that simulate user actions in synced folders and failures of sync passes."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import httpx
import pytest

from aeorsync import AsyncClient
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.model.events import Outcome, PassEnded, Problem, ProblemReason
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.session import FolderSync
from aeorsync.errors import NotFoundError, UnavailableError
from tests.support.api.public_links import CURL
from tests.support.folders.synced_folders import SyncedFolder, tree
from tests.support.nodes.client_activity import folder_activity
from tests.support.nodes.hosts import Hook, HookedTransport, Host
from tests.support.nodes.idle import Activity, await_idle
from tests.support.nodes.processes import NodeProcess
from tests.support.timing.clock import FastForwardClock
from tests.support.timing.loops import until

NO_DELETE_LIMIT = Options(max_delete=DeleteLimit.parse("100%"))
PULL = Options(direction=Direction.PULL)
PUSH = Options(direction=Direction.PUSH)
BAD_KEY = "aeor_k_" + "0" * 16 + "_" + "0" * 64


class Person(SyncedFolder):
    """A user with a synced folder, who uses the root key unless ``token`` is set."""

    token: str | None = None

    def key(self) -> str | None:
        return self.token or self.node.key

    def write(self, path: str, text: str | bytes) -> None:
        (self.path / path).parent.mkdir(parents=True, exist_ok=True)
        (self.path / path).write_bytes(text.encode() if isinstance(text, str) else text)

    def create_files(self, *paths: str) -> None:
        """Write files that contain their own paths."""
        for path in paths:
            self.write(path, path)

    def delete(self, *paths: str) -> None:
        """Delete files, links and whole folders."""
        for target in (self.path / path for path in paths):
            shutil.rmtree(
                target
            ) if target.is_dir() and not target.is_symlink() else target.unlink()

    def move(self, path: str, to: str) -> None:
        (self.path / path).replace(self.path / to)

    @property
    def texts(self) -> dict[str, str]:
        """The content of each file, by path."""
        return {name: self.read(name) for name in self.names if (self.path / name).is_file()}

    @property
    def all_contents(self) -> list[str]:
        """The sorted contents of all files and conflict copies, without their names."""
        return sorted(self.texts.values())

    def root_request(self, method: str, url: str, **more: Any) -> httpx.Response:
        """Make a request with the root key, which has to succeed."""
        with self.node.client() as client:
            return client.request(method, url, **more).raise_for_status()

    def client(self) -> AsyncClient:
        return AsyncClient(self.node.url, self.key(), patience_s=0.2)

    @asynccontextmanager
    async def opened(self, client: AsyncClient | None = None) -> AsyncIterator[FolderSync]:
        """Keep the folder open for several passes."""
        async with client or self.client() as server:
            private = self.private and self.private(server)
            async with FolderSync(
                self.path, server, self.remote, self.options, self.ledger, private=private
            ) as folder:
                yield folder

    async def sync_async(self) -> Outcome:
        """Run one sync pass from an async test."""
        return await asyncio.to_thread(self.sync)

    def activity(self) -> Activity:
        """Return the outstanding work of the folder during `watching`. Use it through `idle`."""
        if self.watch_task.done():
            self.watch_task.result()
        loop = self.watch_task.get_loop()
        return asyncio.run_coroutine_threadsafe(folder_activity(self.folder), loop).result(30)

    def __str__(self) -> str:
        return f"folder {self.path.parent.name}"


class InProcessPerson(Person):
    """A user whose folder syncs with the root directory of an in-process node."""

    def __init__(self, base: Path, host: Host, options: Options, loop: asyncio.Runner) -> None:
        super().__init__(base, None, "/", options)  # type: ignore[arg-type]
        self.host = host
        self.loop = loop
        self.hook: Hook | None = None

    def client(self) -> AsyncClient:
        wire = HookedTransport(self.host)
        wire.hook = self.hook
        return self.host.client(wire, self.token)

    def sync(self, options: Options | None = None) -> Outcome:
        async def once() -> Outcome:
            async with self.opened() as folder:
                return await folder.run_once()

        if isinstance(self.host.wall, FastForwardClock):
            self.host.wall.advance_s(2)
        with patch.object(self, "options", options or self.options):
            return self.loop.run(once())


PersonFactory = Callable[..., Person]


def sync(*people: SyncedFolder) -> None:
    """Run one sync pass for each user, in the given order."""
    for who in people:
        who.sync()


def create_and_sync(a: Person, b: Person, *paths: str) -> None:
    """Create files that contain their own paths, and sync them from ``a`` to ``b``."""
    a.create_files(*paths)
    sync(a, b)


def edit_concurrently(*people: Person, path: str = "f.txt") -> None:
    """Sync a file to all users, then let each user edit it without uploading the edit."""
    people[0].write(path, "old")
    sync(*people)
    for who in people:
        who.write(path, f"by {who.path.parent.name}")


def create_conflict(*people: Person, path: str = "f.txt") -> None:
    """Let all users edit a file concurrently, and sync until all have the conflict copies."""
    edit_concurrently(*people, path=path)
    sync(*people, *people[:-1])
    assert all(len(who.copies) == len(people) - 1 for who in people)


def are_equal(*people: SyncedFolder) -> bool:
    """Return whether the folders match in names, kinds, contents, times and executable bits."""
    return all(tree(who.path) == tree(people[0].path) for who in people[1:])


def names_on_server(person: PersonFactory, options: Options = PULL) -> set[str]:
    """Return the names that a new client downloads from the server."""
    other = person("other", options)
    other.sync()
    return set(other.names)


def paths_and_reasons(problems: Iterable[Problem]) -> list[tuple[str, ProblemReason]]:
    return sorted((one.path, one.why) for one in problems)


def sync_with_failure(
    who: SyncedFolder, owner: type, name: str, error: BaseException | None = None
) -> None:
    """Run a sync pass that is killed, or fails, when it calls the given method."""
    error = error or KeyboardInterrupt()
    with patch.object(owner, name, side_effect=error), pytest.raises(type(error)):
        who.sync()


def sync_with_lost_response(
    who: SyncedFolder,
    scan_scope: ScanScope | None = None,
    *,
    server: type = SyncCalls,
    error: type[Exception] = UnavailableError,
) -> None:
    """Run a sync pass whose commit succeeds on the server but whose response is lost."""
    commit = server.commit

    async def unheard(*args: object) -> None:
        await commit(*args)
        raise error("the answer was lost")

    with patch.object(server, "commit", unheard), pytest.raises(error):
        who.sync_scope(scan_scope) if scan_scope else who.sync()


def record_calls(monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> list[Any]:
    """Return a list that records the first argument of each call to a method."""
    calls: list[object] = []
    whole = getattr(owner, name)

    def count(self: object, *args: object, **more: object) -> object:
        calls.append(args[0] if args else None)
        return whole(self, *args, **more)

    monkeypatch.setattr(owner, name, count)
    return calls


@asynccontextmanager
async def watching(
    who: Person, client: AsyncClient | None = None
) -> AsyncIterator[asyncio.Task[None]]:
    """Watch a folder for the block."""
    async with who.opened(client) as folder:
        who.events, who.folder = [], folder
        task = who.watch_task = asyncio.create_task(folder.watch(who.events.append))
        try:
            yield task
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


@asynccontextmanager
async def watching_all(*people: Person) -> AsyncIterator[list[asyncio.Task[None]]]:
    """Watch several folders, and wait until each has finished its first sync pass."""
    async with AsyncExitStack() as stack:
        tasks = [await stack.enter_async_context(watching(who)) for who in people]
        await until(lambda: all(has_event(who, PassEnded) for who in people))
        yield tasks


async def idle(*people: Person) -> None:
    """Wait until watched folders are idle, as `await_idle` does."""
    await asyncio.to_thread(await_idle, *people, seconds=40)


def has_event(who: Person, kind: type) -> bool:
    """Whether such an event was reported."""
    return any(isinstance(event, kind) for event in who.events)


async def wait_for_content(who: Person, path: str, text: str) -> None:
    """Wait until a file contains the given text."""
    await until(lambda: (who.path / path).is_file() and who.read(path) == text)


Visit = Callable[..., str | None]


def create_public_link(who: Person, path: str) -> Visit:
    """Create a public link. Return a function that reads through it (None for a 404)."""
    made = who.root_request(
        "POST", "/auth/keys", json={"public_link": {"path": f"{who.remote}/{path}"}}
    )
    home = f"{who.node.url}/s/{made.json()['url'].rpartition('/')[2]}"

    def visit(below: str = "") -> str | None:
        reply = httpx.get(f"{home}/{below}".rstrip("/"), headers=CURL, trust_env=False)
        return None if reply.status_code == 404 else reply.raise_for_status().text

    return visit


def refuse_move_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make clients rename directories file by file, as they do if the server refuses a move."""

    async def refuse(*_: object) -> None:
        raise NotFoundError("not found")

    monkeypatch.setattr(SyncCalls, "move_item", refuse)


def move_on_server(who: Person, path: str, to: str) -> None:
    old, new = (f"{who.remote}/{inner}".rstrip("/") for inner in (path, to))
    who.root_request("PATCH", f"/files{old}", json={"to": new})


def sign_in_laptop(node: NodeProcess, name: str) -> str:
    """Add a person, and return the key of their laptop."""
    code = node.post("/invitations", person=name, sign_in=True)["code"]
    with httpx.Client(base_url=node.url, headers={"Origin": node.url}, trust_env=False) as browser:
        browser.post("/console/session", json={"key": code}).raise_for_status()
        return browser.post("/auth/keys", json={"label": "laptop"}).json()["key"]


def back_up_node(node: NodeProcess) -> Path:
    backup = node.data.with_name("backup")
    node.stop()
    shutil.copytree(node.data, backup)
    node.start()
    return backup


def restore_node(node: NodeProcess, backup: Path) -> None:
    node.stop()
    shutil.rmtree(node.data)
    backup.rename(node.data)
    node.start()


def deny(who: Person, path: str) -> None:
    """Give a person a key for all of the folder except one path."""
    denied = f"{who.remote}/{path}"
    rules = [{denied: "--------"}, {f"{denied}/**": "--------"}, {"**": "crudl---"}]
    made = who.root_request("POST", "/auth/keys", json={"rules": rules, "follow": [denied]})
    who.token = made.json()["key"]


def resume(who: Person) -> None:
    [path] = suspended_paths(who)
    listed = who.root_request("GET", "/auth/suspensions").json()["suspensions"]
    [holder] = [one["id"] for one in listed if one["path"] == path]
    who.root_request("POST", "/auth/suspensions/resume", json={"id": holder, "path": path})


def suspended_paths(who: Person) -> list[str]:
    """Return the paths in a folder whose lost denials have suspended someone."""
    listed = who.root_request("GET", "/auth/suspensions").json()["suspensions"]
    paths = (one["path"] for one in listed if one["reason"] == "denied_item_lost")
    return [path for path in paths if path.startswith(who.remote)]
