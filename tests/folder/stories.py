"""Short words for what people do to their folders, and for what happens to a pass."""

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
from aeorsync.client.calls.syncing import SyncCalls
from aeorsync.core.reconcile import Direction
from aeorsync.errors import UnavailableError
from aeorsync.folder.model.events import Outcome, PassEnded, Problem, ProblemReason
from aeorsync.folder.model.options import DeleteLimit, Options
from aeorsync.folder.pair import ScanScope
from aeorsync.folder.session import FolderSync
from tests.support.clock import PassingClock
from tests.support.hosts import Hook, Host, Wire
from tests.support.loops import until
from tests.support.people import Synced, tree

ANY = Options(max_delete=DeleteLimit.parse("100%"))
PULL = Options(direction=Direction.PULL)
PUSH = Options(direction=Direction.PUSH)
BAD_KEY = "aeor_k_" + "0" * 16 + "_" + "0" * 64


class Person(Synced):
    """Somebody with a folder, who comes with the root key unless they have a ``token``."""

    token: str | None = None

    def key(self) -> str | None:
        return self.token or self.node.key

    def write(self, path: str, text: str | bytes) -> None:
        (self.path / path).parent.mkdir(parents=True, exist_ok=True)
        (self.path / path).write_bytes(text.encode() if isinstance(text, str) else text)

    def make(self, *paths: str) -> None:
        """Write files that hold their own paths."""
        for path in paths:
            self.write(path, path)

    def delete(self, *paths: str) -> None:
        """Delete files, links and whole folders."""
        for place in (self.path / path for path in paths):
            shutil.rmtree(place) if place.is_dir() and not place.is_symlink() else place.unlink()

    def move(self, path: str, to: str) -> None:
        (self.path / path).replace(self.path / to)

    @property
    def texts(self) -> dict[str, str]:
        """What each file holds."""
        return {name: self.read(name) for name in self.names if (self.path / name).is_file()}

    @property
    def held(self) -> list[str]:
        """What the files and conflict copies hold, whatever their names; sorted."""
        return sorted(self.texts.values())

    def ask(self, method: str, url: str, **more: Any) -> httpx.Response:
        """Make a request with the root key, which has to succeed."""
        with self.node.client() as client:
            return client.request(method, url, **more).raise_for_status()

    def client(self) -> AsyncClient:
        return AsyncClient(self.node.url, self.key(), patience_s=0.2)

    @asynccontextmanager
    async def opened(self, client: AsyncClient | None = None) -> AsyncIterator[FolderSync]:
        """Keep the folder open for several passes."""
        async with (
            client or self.client() as server,
            FolderSync(self.path, server, self.remote, self.options, self.ledger) as folder,
        ):
            yield folder

    async def synced(self) -> Outcome:
        """One pass, for a test that is a coroutine."""
        return await asyncio.to_thread(self.sync)


class Hosted(Person):
    """Somebody whose folder is equal to all of a node in this process."""

    def __init__(self, base: Path, host: Host, options: Options, loop: asyncio.Runner) -> None:
        super().__init__(base, None, "/", options)  # type: ignore[arg-type]
        self.host = host
        self.loop = loop
        self.hook: Hook | None = None

    def client(self) -> AsyncClient:
        wire = Wire(self.host)
        wire.hook = self.hook
        return self.host.client(wire, self.token)

    def sync(self, options: Options | None = None) -> Outcome:
        async def once() -> Outcome:
            async with self.opened() as folder:
                return await folder.run_once()

        if isinstance(self.host.wall, PassingClock):
            self.host.wall.pass_s(2)
        with patch.object(self, "options", options or self.options):
            return self.loop.run(once())


Make = Callable[..., Person]


def sync(*people: Synced) -> None:
    """One pass each, in this order."""
    for who in people:
        who.sync()


def share(a: Person, b: Person, *paths: str) -> None:
    """Both have these files, which hold their own paths, and have agreed on them."""
    a.make(*paths)
    sync(a, b)


def edit_at_once(*people: Person, path: str = "f.txt") -> None:
    """All of them know a file and edit it; nobody has sent that yet."""
    people[0].write(path, "old")
    sync(*people)
    for who in people:
        who.write(path, f"by {who.path.parent.name}")


def contend(*people: Person, path: str = "f.txt") -> None:
    """All of them edit a file at once, and see what the others made of it."""
    edit_at_once(*people, path=path)
    sync(*people, *people[:-1])
    assert all(len(who.copies) == len(people) - 1 for who in people)


def are_equal(*people: Synced) -> bool:
    """Whether the folders are the same in names, kinds, contents, times and the bit to run."""
    return all(tree(who.path) == tree(people[0].path) for who in people[1:])


def on_server(person: Make, options: Options = PULL) -> set[str]:
    """What somebody sees who takes everything."""
    other = person("other", options)
    other.sync()
    return set(other.names)


def told(problems: Iterable[Problem]) -> list[tuple[str, ProblemReason]]:
    return sorted((one.path, one.why) for one in problems)


def interrupt(who: Synced, owner: type, name: str, error: BaseException | None = None) -> None:
    """A pass that is killed, or fails, when it calls a method."""
    error = error or KeyboardInterrupt()
    with patch.object(owner, name, side_effect=error), pytest.raises(type(error)):
        who.sync()


def lose_answer(
    who: Synced,
    look: ScanScope | None = None,
    *,
    server: type = SyncCalls,
    error: type[Exception] = UnavailableError,
) -> None:
    """A pass whose commit is done, but never answered."""
    commit = server.commit

    async def unheard(*given: object) -> None:
        await commit(*given)
        raise error("the answer was lost")

    with patch.object(server, "commit", unheard), pytest.raises(error):
        who.look(look) if look else who.sync()


def counted(monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> list[Any]:
    """What each call of a method was given first."""
    calls: list[object] = []
    whole = getattr(owner, name)

    def count(self: object, *given: object, **more: object) -> object:
        calls.append(given[0] if given else None)
        return whole(self, *given, **more)

    monkeypatch.setattr(owner, name, count)
    return calls


@asynccontextmanager
async def watching(
    who: Person, client: AsyncClient | None = None
) -> AsyncIterator[asyncio.Task[None]]:
    """Watch a folder for the block."""
    async with who.opened(client) as folder:
        who.events, who.folder = [], folder
        task = asyncio.create_task(folder.watch(who.events.append))
        try:
            yield task
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


@asynccontextmanager
async def watched(*people: Person) -> AsyncIterator[list[asyncio.Task[None]]]:
    """Watch some folders; all have done their first pass."""
    async with AsyncExitStack() as stack:
        tasks = [await stack.enter_async_context(watching(who)) for who in people]
        await until(lambda: all(has(who, PassEnded) for who in people))
        yield tasks


def has(who: Person, kind: type) -> bool:
    """Whether such an event was reported."""
    return any(isinstance(event, kind) for event in who.events)


async def arrives(who: Person, path: str, text: str) -> None:
    """Wait until a file holds a text."""
    await until(lambda: (who.path / path).is_file() and who.read(path) == text)
