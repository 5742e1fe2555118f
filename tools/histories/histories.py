"""Runs and checks histories of a few files in three folders and two servers, with faults.

Folders 0 and 1 sync with server 0, and folder 2 syncs with server 1, until they switch servers.
The real sync engine is used. Only the network and the crashes are simulated. A history is a list
of steps, so it can be printed, replayed, shrunk and saved:

    write F P, delete F P       a user writes new content to path P of folder F, or deletes it
    rename F P Q, drop F P      a user renames P over Q, or deletes a conflict copy of P
    sync F                      a sync pass
    kill F N                    a pass that is killed at its N-th interruption point
    lose F N                    a pass that loses a response, if its N-th point is a response
    turn F                      folder F switches to the other server
    during F N [step]           a pass during which a user changes the folder at the N-th point
    cut, heal, exchange         the servers are disconnected, are reconnected, or sync
    restart S                   server S restarts
    save S, back S              server S is backed up, or is restored from the backup

Every content is written only once, so the test knows which version a user saw. Each write,
deletion or rename is a version that has seen only the version that was in that folder. A history
is *explained* if, once everything is idle, exactly those versions are visible that no other
version has seen. A missing version was lost. An extra version was resurrected or is a false
conflict. A version that a renamer had not seen may move with the file. A file that two users
rename at the same time must have at least one of the two names.

A version that a server no longer shows was replaced, deleted or discarded. All such versions are
less than an hour old, so they must be readable on every server. The clock then advances by several
hours, and the last version of each ten-minute interval must remain. So must every content that was
replaced or deleted only in folders other than the one that wrote it. Each folder has its own key.
"""

import asyncio
import itertools
import json
import shutil
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, Self

import httpx

from aeorsync.core.paths import from_key
from aeorsync.core.thinning import HOUR_MS
from aeorsync.core.versions import Kind, decode_entry
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.model.events import Outcome
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.session import FolderSync
from aeorsync.errors import AeorError
from aeorsync.node.storage.commit.replaced_versions import MIN_LIFETIME_MS, past_versions
from aeorsync.node.storage.commit.resolved_conflicts import PastVersion
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.peer_states import PeerState, SyncStatus
from tests.support.api.nodes import StandaloneMember
from tests.support.nodes.hosts import HookedTransport, Host, KilledError, pull
from tools.folders.trees import Seen, digest, exchange, leaf_at, look, move_new, original_of
from tools.histories.steps import FOLDERS, SERVERS, Step

_ROUNDS: Final = 12
TEN_MINUTES_MS: Final = HOUR_MS // 6
type Place = tuple[str, str]
"""A content and its path."""


@dataclass
class Explanation:
    """The versions that must be visible, derived from what each user saw.

    Who deletes one version of several gives it up, and states the one that is shown again: what
    others decide about that one at the same moment contradicts it, and then one version stays
    that somebody wanted gone. So nothing is judged to be back at such a path; nothing may be lost.
    The same holds once a folder syncs with a server that has not heard of a version which a
    newcomer stated again to keep it in sight, or of the folder's own commit that got no answer.
    It also holds for a version that a newcomer states again after another server has replaced it.

    Attributes:
        alive: Versions that no other has seen.
        ended: Versions that another version has seen.
        unsure: Versions that were written twice. The two copies may end independently.
        contested: Versions at paths where one of several versions was discarded.
        replaced: The contents that each version has overwritten, directly or not.
        known: All contents.
        renames: The content, old path and new path of each rename.
        renamed_twice: Contents that two users have given different names at the same time.
    """

    alive: set[Place] = field(default_factory=set)
    ended: set[Place] = field(default_factory=set)
    unsure: set[Place] = field(default_factory=set)
    contested: set[Place] = field(default_factory=set)
    replaced: dict[Place, set[str]] = field(default_factory=dict)
    known: set[str] = field(default_factory=set)
    renames: list[tuple[str, str, str]] = field(default_factory=list)
    renamed_twice: set[str] = field(default_factory=set)

    def renamed(self, content: str, source: str, target: str) -> None:
        """Record a rename, before its version ends at the old path.

        If another rename has already ended it there, the name that reaches the server first wins.
        The file then moves from the other name to that one.
        """
        rivals = {new for moved, old, new in self.renames if (moved, old) == (content, source)}
        self.renames.append((content, source, target))
        if (content, source) in self.alive:
            return
        for rival in sorted(rivals - {target}):
            self.renamed_twice.add(content)
            self.renames += [(content, target, rival), (content, rival, target)]

    def follow(self, place: Place) -> None:
        """Expect a version at this place only, if a rename of another one can have carried it."""
        if place in self.alive or place in self.ended:
            return
        content, path = place
        sources = {path}
        for renamed, source, target in reversed(self.renames):
            if renamed != content and target in sources:
                sources.add(source)
                if (content, source) in self.alive:
                    self.alive ^= {(content, source), place}
                    if renamed in self.replaced.get((content, source), ()):
                        self.unsure.add((renamed, path))
                    return

    def born(self, place: Place) -> None:
        """A version was made."""
        if place in self.ended or place in self.alive:
            self.unsure.add(place)
        self.known.add(place[0])
        self.alive.add(place)

    def end(self, place: Place, successor: str | None = None) -> None:
        """Somebody who saw it deleted it, or replaced it by another one."""
        self.follow(place)
        self.alive.discard(place)
        self.ended.add(place)
        if successor is not None:
            self.replaced[successor, place[1]] = {place[0], *self.replaced.get(place, ())}
        here = {(content, path) for content, path in self.alive if path == place[1]}
        if successor is None and here:
            self.contested |= here | {one for one in self.ended if one[1] == place[1]}

    def wrong(self, seen: Seen, *, may_return: bool) -> list[str]:
        """What is shown and cannot be explained, or is not shown though it must be."""
        shown = {(leaf.content, original_of(path)) for path, leaf in seen.tree.items()}
        shown |= {(content, path) for path, some in seen.copies.items() for content in some}
        for place in sorted(shown):
            self.follow(place)
        present = self.renamed_twice & self._with_replaced({content for content, _ in shown})
        lost = {place for place in self.alive - shown - self.unsure if place[0] not in present}
        back = set() if may_return else shown - self.alive - self.unsure - self.contested
        return [
            *(f"lost: {content[:8]} of {path}" for content, path in sorted(lost)),
            *(f"unexplained: {content[:8]} of {path}" for content, path in sorted(back)),
            *(f"foreign: {c[:8]} of {path}" for c, path in sorted(shown) if c not in self.known),
            *(f"left: {path}" for path in seen.temps),
        ]

    def _with_replaced(self, contents: set[str]) -> set[str]:
        """Return some contents, and those that they have overwritten."""
        older = (old for (content, _), old in self.replaced.items() if content in contents)
        return contents.union(*older)


class Hours(SystemClock):
    """The servers' clock, which advances by at least a second between requests."""

    ahead_ms = 0

    def now_ms(self) -> int:
        """See `WallClock`."""
        return super().now_ms() + self.ahead_ms


class Past:
    """Tracks the versions that the servers had, and which of them must be retained."""

    def __init__(self) -> None:
        self.had: set[Place] = set()
        self.writers: dict[str, int] = {}  # the folder that wrote each content
        self.ended_by: dict[str, set[int]] = {}  # the folders that replaced or deleted it

    def note(self, host: Host) -> None:
        """Note what a server shows now."""
        self.had |= _shown(host)

    def wrong(self, host: Host, hosts: Sequence[Host]) -> list[str]:
        """What any server had, and one neither shows nor can bring back from any."""
        kept = {
            place
            for place, one in _kept(host)
            if any(
                not other.repository.chunks_to_fetch([one.version.content])[0] for other in hosts
            )
        }
        gone = self.had - _shown(host) - kept
        return [f"past lost: {content[:8]} of {path}" for content, path in sorted(gone)]

    def wrong_later(self, host: Host) -> list[str]:
        """What is not as it must be once hours have passed."""
        before = [(path, one) for (_, path), one in _kept(host)]
        remove_surplus_versions(host.repository)
        after = {(path, one.version.id) for (_, path), one in _kept(host)}
        latest: dict[tuple[str, int], PastVersion] = {}
        for path, one in before:
            if one.end != "given up":
                place = path, one.arrived_ms // TEN_MINUTES_MS
                latest[place] = max(latest.get(place, one), one, key=lambda one: one.arrived_ms)
        remaining = {content for content, _ in _shown(host) | {place for place, _ in _kept(host)}}
        return [
            *(
                f"past thinned too much: {one.version.id} of {path}"
                for (path, _), one in latest.items()
                if (path, one.version.id) not in after
            ),
            *(
                f"someone else's work thinned out: {content[:8]} of {path}"
                for content, path in sorted(self.had)
                if content not in remaining
                and self.writers.get(content) not in self.ended_by.get(content, ())
            ),
        ]


def _shown(host: Host) -> set[Place]:
    """The contents that a server shows, conflicts included."""
    with host.repository.view() as view:
        entries = [(from_key(key), decode_entry(data)) for key, data in view.walk()]
    return {
        (version.content.hash.hex(), path.strip("/"))
        for path, entry in entries
        for version in entry.versions
        if version.kind == Kind.FILE and not version.deleted
    }


def _stated_again(host: Host) -> set[Place]:
    """The contents in conflict that were written over themselves."""
    with host.repository.view() as view:
        entries = [(from_key(key), decode_entry(data)) for key, data in view.walk()]
    return {
        (version.content.hash.hex(), path.strip("/"))
        for path, entry in entries
        for version in entry.versions
        if len(entry.versions) > 1 and not version.deleted and version.base == version.content.hash
    }


def _kept(host: Host) -> Iterator[tuple[Place, PastVersion]]:
    """What can be had again on a server."""
    with host.repository.view() as view:
        paths = {from_key(key) for key, _ in (*view.walk(), *view.tombstones())}
        for path in sorted(paths):
            for one in past_versions(view, path):
                yield (one.version.content.hash.hex(), path.strip("/")), one


class Folder:
    """One synced folder with its users and its client."""

    def __init__(self, base: Path, number: int, host: Host, world: World) -> None:
        self.number = number
        self.path = base / f"folder{number}"
        self.aside = base / f"aside{number}"
        for made in (self.path, self.aside):
            made.mkdir()
        self.ledger = base / f"ledger{number}"
        self.host = host
        self.world = world
        self.options = Options()
        self.key = world.hosts[0].here.make_key()[0]
        self._unanswered: set[Place] = set()

    # People

    def work(self, kind: str, path: str, target: str = "") -> None:
        """Do what somebody does at once."""
        if kind == "write":
            self._put(self._new(), path)
        elif kind == "delete":
            self._end_all(self._take(path), path)
        elif kind == "drop":
            copies = [entry.name for entry in self.path.iterdir()]
            for name in sorted(name for name in copies if original_of(name) == path != name)[:1]:
                self._end_all(self._take(name), path)
        elif path != target and (came := self._take(path)) is not None:
            self.world.truth.renamed(digest(came.read_bytes()), path, target)
            self._end_all(came, path)
            self._put(came, target)

    def _new(self) -> Path:
        made = self.aside / f"new{next(self.world.numbers)}"
        made.write_text(f"{self.number} {made.name}")
        self.world.past.writers[digest(made.read_bytes())] = self.number
        return made

    def _put(self, made: Path, path: str) -> None:
        content = digest(made.read_bytes())
        self.world.tell(f"folder {self.number}: {path} = {content[:8]}")
        while not move_new(made, self.path / path):
            if exchange(made, self.path / path):
                self._end_all(made, path, successor=content)
                break
        self.world.truth.born((content, path))

    def _take(self, path: str) -> Path | None:
        gone = self.aside / f"gone{next(self.world.numbers)}"
        return gone if move_new(self.path / path, gone) else None

    def _end_all(self, gone: Path | None, path: str, successor: str | None = None) -> None:
        leaf = None if gone is None else leaf_at(gone)
        if leaf is not None:
            self.world.tell(f"folder {self.number}: {path} was {leaf.content[:8]}")
            self.world.truth.end((leaf.content, path), successor)
            self.world.past.ended_by.setdefault(leaf.content, set()).add(self.number)

    # Its client

    async def sync(self, hook: Callable[[int, bool], None] | None = None) -> Outcome | None:
        """One pass; None when it broke off."""
        wire, world = HookedTransport(self.host), self.world
        anywhere = set().union(*map(_stated_again, world.hosts))
        world.truth.contested |= anywhere - _stated_again(self.host)
        before = _shown(self.host)
        replaced_elsewhere = before & {place for host in world.hosts for place, _ in _kept(host)}
        world.truth.contested |= self._unanswered - before - {one for one, _ in _kept(self.host)}
        moments = itertools.count()
        ours = asyncio.current_task()
        assert ours is not None

        def moment(_: str, is_done: bool) -> None:  # noqa: FBT001 - as it is called
            world.clock.ahead_ms += MIN_LIFETIME_MS
            world.past.note(self.host)
            if hook is not None:
                _end_with(ours, lambda: hook(next(moments), is_done))

        wire.hook = moment
        async with self.host.client(wire, self.key) as client:
            sync = FolderSync(self.path, client, "/", self.options, self.ledger)
            try:
                async with sync:
                    outcome = await sync.run_once()
            except MassDeletionError as error:
                # A person is asked, and finds that what is here must not go.
                self.world.tell(f"folder {self.number}: {error}")
                for file in self.ledger.parent.glob(f"{self.ledger.name}*"):
                    file.unlink()
                return None
            except (AeorError, KilledError, asyncio.CancelledError) as error:
                ours.uncancel()
                self._unanswered |= _shown(self.host) - before
                self.world.tell(f"folder {self.number}: broke off: {error!r}")
                return None
            finally:
                world.truth.contested |= replaced_elsewhere & _stated_again(self.host)
        self._unanswered.clear()
        self.world.tell(f"folder {self.number}: {outcome}")
        return outcome


def _end_with(task: asyncio.Task[Any], act: Callable[[], None]) -> None:
    """Have the client die as a whole, also when something dies that travels beside its pass."""
    try:
        act()
    except KilledError:
        if asyncio.current_task() is not task:
            task.cancel()
        raise


class Link(StandaloneMember):
    """A stand-in for a server's peer connection, which reports and pulls pending changes."""

    def __init__(self, world: World, number: int) -> None:
        self._world = world
        self._number = number

    def peers(self) -> list[object]:
        now_ms = self._world.hosts[self._number].wall.now_ms()
        state = PeerState(
            node_id=2 - self._number,
            address="http://peer",
            label=None,
            state="disconnected" if self._world.is_cut else "active",
            last_sync_at=None,
            sync_status=SyncStatus(),
            sync_paths=None,
            reason=None,
            since=now_ms,
            behind_since=now_ms if self._world.is_cut else None,
        )
        return [state]

    async def trigger_sync(self) -> None:
        if not self._world.is_cut:
            await pull(self._world.hosts[self._number], self._world.hosts[1 - self._number])


class World:
    """All folders and servers of a history. Enter this context manager in an event loop."""

    def __init__(self, base: Path) -> None:
        self.base = base
        self.truth = Explanation()
        self.past = Past()
        self.clock = Hours()
        self.numbers = itertools.count()
        self.log: list[str] = []
        self.is_cut = self.went_back = False
        self.saved: set[int] = set()
        self._stack = AsyncExitStack()
        self._acts: dict[str, Callable[..., Awaitable[None]]] = {
            "sync": self._sync,
            "turn": self._turn,
            "kill": self._kill,
            "lose": self._lose,
            "during": self._during,
            "cut": self._cut,
            "heal": self._heal,
            "exchange": self.exchange,
            "restart": self._restart,
            "save": self._save,
            "back": self._back,
        }

    def tell(self, line: str) -> None:
        """Write down what happened."""
        self.log.append(line)

    async def __aenter__(self) -> Self:
        self.hosts = [
            await self._stack.enter_async_context(
                Host(
                    self.base / f"node{number}", number + 1, self.clock, member=Link(self, number)
                )
            )
            for number in range(SERVERS)
        ]
        homes = (0, 0, 1)
        self.folders = [
            Folder(self.base, number, self.hosts[homes[number]], self) for number in range(FOLDERS)
        ]
        await self.exchange()  # the keys
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    async def play(self, step: Step) -> None:
        """Do one step."""
        self.tell(json.dumps(step))
        kind, *rest = step
        if kind in self._acts:
            await self._acts[kind](*rest)
        else:
            folder, *paths = rest
            self.folders[folder].work(kind, *paths)

    async def _cut(self) -> None:
        self.is_cut = True

    async def _heal(self) -> None:
        self.is_cut = False

    async def _sync(self, folder: int) -> None:
        await self.folders[folder].sync()

    async def _turn(self, folder: int) -> None:
        one = self.folders[folder]
        one.host = self.hosts[1 - self.hosts.index(one.host)]

    async def _kill(self, folder: int, moment: int) -> None:
        await self._broken(folder, moment, KilledError())

    async def _lose(self, folder: int, moment: int) -> None:
        await self._broken(folder, moment, httpx.ReadError("lost"))

    async def _restart(self, server: int) -> None:
        await self.hosts[server].stop()
        await self.hosts[server].start()

    async def _save(self, server: int) -> None:
        await self.hosts[server].back_up()
        self.saved.add(server)

    async def _back(self, server: int) -> None:
        if server in self.saved:
            self.went_back = True
            await self.hosts[server].restore_backup()

    async def exchange(self) -> None:
        """Let the servers meet, if they can."""
        if not self.is_cut:
            for one, other in itertools.permutations(self.hosts, 2):
                await pull(one, other)

    async def _broken(self, number: int, moment: int, how: BaseException) -> None:
        folder = self.folders[number]

        def hook(count: int, is_done: bool) -> None:  # noqa: FBT001 - as it is called
            if count == moment and (is_done or isinstance(how, KilledError)):
                raise how

        await folder.sync(hook)

    async def _during(self, number: int, moment: int, work: Step) -> None:
        folder = self.folders[number]

        def hook(count: int, _: bool) -> None:  # noqa: FBT001 - as it is called
            if count == moment:
                self.tell(json.dumps(work))
                folder.work(work[0], *work[2:])

        await folder.sync(hook)

    async def settle(self) -> None:
        """Heal everything and wait until nothing changes any more.

        Raises:
            AssertionError: It never does.
        """
        self.is_cut = False
        outcomes: list[Outcome | None] = []
        for _ in range(_ROUNDS):
            await self.exchange()
            before = self._trees()
            outcomes = [await folder.sync() for folder in self.folders]
            after = self._trees()
            done = [outcome for outcome in outcomes if outcome is not None]
            is_quiet = not any(one.changes or one.failures for one in done)
            if before == after and len(after) == 1 and is_quiet and len(done) == FOLDERS:
                return
        raise AssertionError(f"it never settles: {outcomes}")

    def _trees(self) -> set[tuple[bytes, bytes]]:
        return {
            (host.repository.head.root, host.repository.head.tombstone_root) for host in self.hosts
        }

    def wrong(self) -> list[str]:
        """What is not as it must be, when all is quiet."""
        first, *others = [look(folder.path) for folder in self.folders]
        found = self.truth.wrong(first, may_return=self.went_back)
        for number, other in enumerate(others, 1):
            if (_contents(other), other.copies) != (_contents(first), first.copies):
                found.append(f"folder {number} is not like folder 0: {other} is not {first}")
        if not self.went_back:
            found += itertools.chain(*(self.past.wrong(host, self.hosts) for host in self.hosts))
            self.clock.ahead_ms += 3 * HOUR_MS
            found += itertools.chain(*map(self.past.wrong_later, self.hosts))
        return found


def _contents(seen: Seen) -> dict[str, tuple[str, int]]:
    return {path: (leaf.content, leaf.mtime_ns) for path, leaf in seen.tree.items()}


@dataclass(frozen=True)
class Verdict:
    """The result of a history.

    Attributes:
        wrong: The failed checks. Empty if the history is explained.
        log: The log of the run.
    """

    wrong: list[str]
    log: list[str]


def judge(base: Path, history: Sequence[Step]) -> Verdict:
    """Play a history in an empty folder, which is removed, and say what came of it."""

    async def play() -> Verdict:
        async with World(base) as world:
            try:
                for step in history:
                    await world.play(step)
                await world.settle()
            except (AssertionError, AeorError) as error:
                return Verdict([f"{type(error).__name__}: {error}"], world.log)
            return Verdict(world.wrong(), world.log)

    base.mkdir(parents=True)
    try:
        return asyncio.run(asyncio.wait_for(play(), 60))
    except TimeoutError:
        return Verdict(["it hangs"], [])
    finally:
        shutil.rmtree(base, ignore_errors=True)
