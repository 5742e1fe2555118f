"""A server that was put back to an older copy, or lags behind, costs no file that is here.

The client is killed between its commit and the next thing it hears, so its cursor is one that the
older copy knows, too: nothing tells it that the server is not what it was.
"""

import asyncio
import os
import shutil
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from aeorsync.api import commits
from aeorsync.api.state.node import Node
from aeorsync.cluster.peers.records import PeerState, SyncStatus
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.reconcile import Direction
from aeorsync.folder.model.events import Outcome
from aeorsync.folder.model.options import DeleteLimit, Options
from aeorsync.folder.observe.changes import OtherClusterError
from aeorsync.folder.plan.deletion_limit import MassDeletionError
from aeorsync.folder.session import FolderSync
from tests.api.conftest import NoMember
from tests.support.hosts import Hook, Host, KilledError, Wire, pull
from tests.support.people import tree
from tests.support.repositories import get

ALL = Options(max_delete=DeleteLimit.parse("100%"))
Run = Callable[[Coroutine[Any, Any, None]], None]


@pytest.fixture
def run() -> Iterator[Run]:
    with asyncio.Runner() as runner:
        yield lambda work: runner.run(asyncio.wait_for(work, 30))


@pytest.fixture
def unnamed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Servers do not say of which cluster they are, as old ones do not."""
    monkeypatch.setattr(Node, "cluster", "")


class Folder:
    """A folder that is kept equal to a host."""

    def __init__(self, base: Path, name: str, host: Host) -> None:
        self.path = base / name
        self.path.mkdir(parents=True)
        self.ledger = base / f"{name}.ledger"
        self.host = host
        self.token: str | None = None

    async def sync(
        self, options: Options | None = None, *, dies_after: str = "", hook: Hook | None = None
    ) -> Outcome | None:
        """One pass; None when it died right after the answer to such a request."""
        wire = Wire(self.host)
        wire.hook = hook or _dies(dies_after)
        async with self.host.client(wire, self.token) as client:
            sync = FolderSync(self.path, client, "/", options or Options(), self.ledger)
            try:
                async with sync:
                    return await sync.run_once()
            except KilledError:
                return None

    def write(self, name: str, text: str) -> None:
        target = self.path / name
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)

    @property
    def texts(self) -> dict[str, str]:
        return {path.name: path.read_text() for path in self.path.rglob("*") if path.is_file()}


def _dies(after: str) -> Hook:
    answered: list[str] = []

    def hook(path: str, is_done: bool) -> None:  # noqa: FBT001 - as it is called
        if answered and not is_done:
            raise KilledError
        if is_done and path == after:
            answered.append(path)

    return hook


@asynccontextmanager
async def world(tmp_path: Path) -> AsyncIterator[tuple[Host, Folder, Folder]]:
    async with Host(tmp_path / "node", 1) as host:
        yield host, Folder(tmp_path, "a", host), Folder(tmp_path, "b", host)


async def _commit_and_lose(host: Host, folder: Folder, change: Callable[[], object]) -> None:
    """Have a change committed, the client killed, and the server put back to before it.

    The server has more to tell than the answer to the commit says.
    """
    await folder.sync()
    await host.save()
    change()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(commits._Step, "_end", lambda *_: commits._NOWHERE)
        assert await folder.sync(dies_after="/blobs/commit") is None
    await host.put_back()


def test_a_new_file_that_the_server_forgot_is_sent_again(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, b):
            a.write("old", "o")
            await _commit_and_lose(host, a, lambda: a.write("new", "n"))
            await a.sync()
            await b.sync()
            assert a.texts == b.texts == {"old": "o", "new": "n"}
            outcome = await a.sync()
            assert outcome is not None
            assert outcome.changes == 0

    run(story())


@pytest.mark.parametrize("name", ["old", "new"])
def test_what_was_heard_to_be_done_and_the_server_forgot_is_sent_again(
    tmp_path: Path, run: Run, name: str
) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, b):
            a.write("old", "o")
            a.write("gone", "g")
            await a.sync()
            await host.save()
            a.write(name, "n")
            (a.path / "gone").unlink()
            await a.sync()
            await host.put_back()
            await b.sync()
            for who in (a, b):
                await who.sync()
            assert a.texts == b.texts == {"old": "o", name: "n"}

    run(story())


def test_who_only_takes_is_asked_whether_a_server_that_forgot_is_right(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, b):
            a.write("x", "old")
            await a.sync()
            await host.save()
            a.write("x", "new")
            await a.sync()
            await b.sync(Options(direction=Direction.PULL))
            await host.put_back()
            with pytest.raises(MassDeletionError, match="1 replaced"):
                await b.sync(Options(direction=Direction.PULL))
            assert b.texts == {"x": "new"}
            await b.sync(replace(ALL, direction=Direction.PULL))
            assert b.texts == {"x": "old"}

    run(story())


@pytest.mark.usefixtures("unnamed")
@pytest.mark.parametrize("name", ["old", "new"])
def test_what_was_heard_to_be_done_and_the_server_forgot_is_not_given_up_for_it(
    tmp_path: Path, run: Run, name: str
) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, _):
            a.write("old", "o")
            await a.sync()
            await host.save()
            a.write(name, "n")
            assert await a.sync(dies_after="/blobs/commit") is not None
            await host.put_back()
            with pytest.raises(MassDeletionError):
                await a.sync()
            assert a.texts == {"old": "o", name: "n"}

    run(story())


def test_an_edit_that_the_server_forgot_is_sent_again(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, b):
            a.write("x", "before")
            await _commit_and_lose(host, a, lambda: a.write("x", "after"))
            await a.sync(ALL)
            await b.sync()
            await a.sync()
            assert a.texts == b.texts == {"x": "after"}

    run(story())


def test_an_edit_that_the_server_forgot_is_not_lost_to_one_of_another(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, b):
            a.write("x", "before")
            await _commit_and_lose(host, a, lambda: a.write("x", "after"))
            await b.sync()
            b.write("x", "by b")
            await b.sync()
            for who in (a, b, a):
                await who.sync()
            assert sorted(a.texts.values()) == sorted(b.texts.values()) == ["after", "by b"]

    run(story())


def test_an_edit_that_the_server_forgot_is_not_lost_to_a_deletion(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, b):
            a.write("x", "before")
            await _commit_and_lose(host, a, lambda: a.write("x", "after"))
            await b.sync()
            (b.path / "x").unlink()
            await b.sync()
            for who in (a, b):
                await who.sync()
            assert a.texts == b.texts == {"x": "after"}

    run(story())


def test_a_deletion_that_the_server_forgot_leaves_all_equal(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, b):
            a.write("x", "x")
            a.write("y", "y")
            await _commit_and_lose(host, a, (a.path / "x").unlink)
            for who in (a, b, a):
                await who.sync()
            assert tree(a.path) == tree(b.path)
            assert a.texts["y"] == "y"

    run(story())


def test_a_deletion_by_one_who_had_seen_the_version_is_done_here(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with world(tmp_path) as (_, a, b):
            a.write("x", "x")
            await a.sync(dies_after="/blobs/commit")
            await b.sync()
            (b.path / "x").unlink()
            await b.sync()
            await a.sync()
            assert a.texts == {}

    run(story())


def test_what_somebody_made_again_after_a_deletion_is_taken(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with world(tmp_path) as (_, a, b):
            a.write("d/x", "1")
            for who in (a, b):
                await who.sync()
            shutil.rmtree(a.path / "d")
            for who in (a, b):
                await who.sync()
            b.write("d/x", "1")
            await b.sync()
            # Rules that changed have everything listed anew.
            await a.sync(Options(exclude=("*.tmp",)))
            assert a.texts == {"x": "1"}

    run(story())


def test_who_goes_on_at_a_node_that_lags_is_not_in_conflict_with_themselves(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, _), Host(tmp_path / "late", 2) as late:
            for name in ("x", "y", "gone", "d/gone"):
                a.write(name, "before")
            await a.sync()
            await pull(late, host)
            a.write("x", "after")
            a.write("y", "after")
            a.write("new", "n")
            (a.path / "gone").unlink()
            shutil.rmtree(a.path / "d")
            await a.sync()
            a.host = late
            a.write("y", "later")
            wanted = {"x": "after", "y": "later", "new": "n"}
            for _ in range(2):
                await a.sync()
                assert a.texts == wanted
                for one, other in ((late, host), (host, late)):
                    await pull(one, other)
            assert a.texts == wanted
            fresh = Folder(tmp_path, "fresh", host)
            await fresh.sync()
            assert tree(fresh.path) == tree(a.path)

    run(story())


class Lagging(NoMember):
    """Has a peer that has more to tell, and cannot be reached just now."""

    def peers(self) -> list[object]:
        facts = {"node_id": 3, "address": "http://peer", "label": None, "state": "active"}
        facts |= {"last_sync_at": None, "sync_status": SyncStatus(), "sync_paths": None}
        return [PeerState(**facts, reason=None, since=0, behind_since=1)]  # type: ignore[arg-type]

    async def trigger(self) -> None:
        pass


@pytest.mark.parametrize("direction", Direction)
@pytest.mark.parametrize("is_named", [False, True])
def test_what_a_node_may_hear_of_yet_stays_as_it_is(
    tmp_path: Path,
    run: Run,
    monkeypatch: pytest.MonkeyPatch,
    *,
    direction: Direction,
    is_named: bool,
) -> None:
    if not is_named:
        monkeypatch.setattr(Node, "cluster", "")

    async def story() -> None:
        async with (
            world(tmp_path) as (host, a, _),
            Host(tmp_path / "late", 2, member=Lagging()) as late,
        ):
            a.write("x", "before")
            a.write("gone", "g")
            await a.sync()
            await pull(late, host)
            a.write("x", "after")
            a.write("d/new", "n")
            (a.path / "empty").mkdir()
            (a.path / "gone").unlink()
            await a.sync()
            before, a.host = tree(a.path), late
            for _ in range(2):
                await a.sync(Options(direction=direction))
                assert tree(a.path) == before
            assert get(late.repository, "/x") == b"before"

    run(story())


@pytest.mark.usefixtures("unnamed")
def test_one_of_two_servers_behind_one_address_may_lag(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, _), Host(tmp_path / "late", 2) as late:
            a.write("x", "before")
            a.write("y", "y")
            await a.sync()
            await pull(late, host)
            a.write("x", "after")
            a.write("new", "n")
            await a.sync()
            a.host = late
            with pytest.raises(MassDeletionError):
                await a.sync()
            assert a.texts == {"x": "after", "y": "y", "new": "n"}
            await pull(late, host)
            outcome = await a.sync()
            assert outcome is not None
            assert outcome.changes == 0
            assert a.texts == {"x": "after", "y": "y", "new": "n"}

    run(story())


def test_a_server_that_is_put_back_while_it_lists_is_listed_anew(
    tmp_path: Path, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aeorsync.wire.limits.MAX_PAGE", 2)

    async def story() -> None:
        async with world(tmp_path) as (host, a, b):
            for number in range(6):
                b.write(f"x{number}", f"{number}")
            await b.sync()
            (b.path / "x0").unlink()
            await b.sync()
            await host.save()
            b.write("x0", "again")
            await b.sync()
            await a.sync()
            done: list[str] = []

            async def replaced(path: str, is_done: bool) -> None:  # noqa: FBT001 - as it is called
                if is_done and path == "/sync/diff" and not done:
                    done.append(path)
                    await host.put_back()

            rules = Options(max_delete=ALL.max_delete, exclude=("*.tmp",))
            await a.sync(rules, hook=replaced)
            await a.sync(rules)
            assert done
            fresh = Folder(tmp_path, "fresh", host)
            await fresh.sync()
            assert tree(a.path) == tree(fresh.path)

    run(story())


def test_another_cluster_at_the_same_address_changes_nothing(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        key = SigningKey(bytes(range(32)))
        async with (
            world(tmp_path) as (_, a, _b),
            Host(tmp_path / "other", 2, signing_key=key) as other,
        ):
            a.write("x", "x")
            await a.sync()
            a.host = other
            a.token, _ = other.here.make_key()
            a.write("y", "y")
            for _ in range(2):
                with pytest.raises(OtherClusterError, match="another cluster"):
                    await a.sync(ALL)
            assert a.texts == {"x": "x", "y": "y"}
            assert get(other.repository, "/y") is None

    run(story())


def test_a_cluster_with_a_new_signing_key_is_the_same_one(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, b):
            for name in ("x", "y", "gone", "back"):
                a.write(name, "1")
            for who in (a, b):
                await who.sync()
            for who in (a, b):
                (who.path / "back").unlink()
                await who.sync()
            b.write("y", "by b")
            b.write("back", "by b")
            (b.path / "gone").unlink()
            await b.sync()
            await host.stop()
            host.changes = {
                "signing_key": SigningKey(bytes(range(32))),
                "seal_secret": bytes(range(32)),
                "formerly": (host.here.node.cluster,),
            }
            await host.start()
            key, _record = host.here.make_key()
            a.token = b.token = key
            a.write("x", "by a")
            for who in (a, b, a):
                await who.sync()
            assert a.texts == b.texts == {"x": "by a", "y": "by b", "back": "by b"}

    run(story())


@pytest.mark.usefixtures("unnamed")
def test_a_listing_that_we_asked_for_ourselves_is_doubted_as_well(
    tmp_path: Path, run: Run
) -> None:
    async def story() -> None:
        async with world(tmp_path) as (_host, a, _b), Host(tmp_path / "other", 2) as other:
            a.write("x", "x")
            a.write("link", "l")
            (a.path / "link").unlink()
            (a.path / "link").symlink_to("x")
            await a.sync()
            b = Folder(tmp_path, "c", other)
            (b.path / "link").symlink_to("elsewhere")
            await b.sync()
            a.host = other
            with pytest.raises(MassDeletionError, match=r"1 files .* 1 replaced"):
                await a.sync(Options(exclude=("*.tmp",)))
            assert (a.path / "link").readlink() == Path("x")
            assert a.texts["x"] == "x"

    run(story())


def test_who_may_write_and_not_read_sends_nothing_twice(tmp_path: Path, run: Run) -> None:
    async def story() -> None:
        async with world(tmp_path) as (host, a, _):
            rules = (KeyRule("/**", "c-u-----"), KeyRule("/", "c-u-----"))
            key, _record = host.here.make_key(rules=rules)
            a.token = key
            for text in ("1", "22"):
                a.write("x", text)
                outcomes = [await a.sync(), await a.sync()]
                assert outcomes[0] is not None
                assert outcomes[0].uploaded <= 2
                assert outcomes[1] is not None
                assert outcomes[1].uploaded == 0
                assert a.texts == {"x": text}
                assert get(host.repository, "/x") == text.encode()

    run(story())


def test_a_write_at_the_very_moment_we_set_the_time_of_a_file_is_seen(
    tmp_path: Path, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def story() -> None:
        async with world(tmp_path) as (_, a, b):
            for name in ("x", "y"):
                a.write(name, f"of a: {name}")
            await a.sync()
            await b.sync()
            # One gets another time; the other one another name and another time.
            (a.path / "y").rename(a.path / "z")
            for name in ("x", "z"):
                os.utime(a.path / name, ns=(10**18, 10**18))
            await a.sync()
            real = os.utime

            def late(handle: int, **fields: Any) -> None:
                if isinstance(handle, int):
                    size = os.fstat(handle).st_size
                    with Path(f"/proc/self/fd/{handle}").open("r+b") as file:
                        file.write(b"!" * size)
                real(handle, **fields)

            with monkeypatch.context() as patch:
                patch.setattr("aeorsync.folder.disk.directory.os.utime", late)
                await b.sync()
            for who in (b, a):
                await who.sync()
            assert a.texts == b.texts == {"x": "!" * 7, "z": "!" * 7}

    run(story())
