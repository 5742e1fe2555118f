"""Keeps a node that was away for long from bringing deleted files back to the cluster.

The members drop a tombstone when all have acknowledged it and it is older than the retention time
(`core.replication.knowledge`). A node that was restored from an older backup may still hold files
whose tombstones have been dropped, and its first cycle would bring these files back on all nodes.
A node cannot know that it was restored, but it knows when it last ran:

    it ran within the retention time        every tombstone that it lacks still exists: it goes on
    else, while no peer has answered        it exchanges nothing, neither with nodes nor with
                                            folder clients
    a peer has dropped no tombstone of      it goes on
    its files
    a peer has                              it waits until a person decides (`decide`)

A restored node may also run alone until those tombstones are gone. So if it meets the first node
after a start only when the retention time has passed, it asks that one, too. Until then it serves
folder clients. Nodes that call have to wait, but at most `PATIENCE_S`: it may reach none of them.

A node that joins another cluster with its files is in the same place: each side has tidied up by
itself, and the deletions of one were never meant for the other. So it looks before it exchanges
anything, however short it was away. Files that it has deleted and the cluster still has come back.
For those that the cluster has deleted and that are still here, a person decides, as above.

The list of these files is stored, so the decision stays open after a restart, or when another peer
would find fewer.

Meanwhile the node serves files and accepts writes, which are exchanged afterwards in any case.
Records of the system (keys, snapshots) that the others deleted are deleted here without asking, so
that no revoked key becomes valid again.

A peer that was away for long itself, or does not know all versions of this node, may lack the same
tombstones. Its answer is accepted only if all other members are no better, or none of them answers
within `PATIENCE_S`: for example when a whole cluster was restored.

The clock may be wrong when a node starts, and may be set later. So it is checked again before
anything is exchanged (`review`): the wall clock must not have moved by the retention time or more
beyond the time for which the node ran.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from typing import Final, TypeAlias

import msgspec

from aeorsync.cluster.members.tombstones import interval_s
from aeorsync.cluster.peers.records import LinkBook
from aeorsync.core.dots import NOBODY
from aeorsync.core.hashing import parse_hash
from aeorsync.core.hlc import wall_ms
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import from_key
from aeorsync.core.replication.deleted_elsewhere import Fate, fate_of
from aeorsync.core.replication.knowledge import Knowledge, is_within, joined_vector
from aeorsync.core.tree.diff import Descent, Difference
from aeorsync.core.versions import Dot, Entry, Vector, decode_entry
from aeorsync.errors import AeorError, AwayError, ConflictError, NotFoundError, UnavailableError
from aeorsync.remote.peer import Remote
from aeorsync.runtime import bridge
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.commit.intent import Intent
from aeorsync.storage.commit.path_state import state_of
from aeorsync.storage.records.members import Members
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.notes import FLAG, Note, packed
from aeorsync.storage.tree.views import View, is_system_key
from aeorsync.wire.tree_nodes import NodesHeader

PATIENCE_S: Final = 60.0
"""Seconds to wait for a peer with a reliable answer."""
EXAMPLES: Final = 100
"""Most paths that are listed of those that a person has to decide about."""
APART: Final = Note("life", "apart", FLAG)
"""Local record of a node that joins another cluster with its files, until it has looked there."""
UNMET: Final = Note("life", "unmet", packed(int))
"""Local record of when a node last ran before a start, until it has met another node since."""
_FOUND: Final = Note("life", "found", packed(dict[bytes, tuple[Dot, ...]]))
_LAST: Final = Note("life", "last", packed(int))
_DELETIONS: Final = Note("life", "deletions", packed(dict[bytes, Vector]))
_BATCH: Final = 1000

Entries: TypeAlias = dict[bytes, tuple[Dot, ...]]
"""Dots of the versions of this node, by tree key."""
_Judge: TypeAlias = Callable[[Entry, Entry | None, Knowledge], Fate]
"""`fate_of`, where it is known whether the two were apart."""
_NODES: Final = 128
_PASSES: Final = 10
_BREATH_S: Final = 0.05
_ALONE: Final = "if none ever will, stop this node and let it go on alone: aeorsync leave -D DATA"

_log = get_logger(__name__)


class Return(msgspec.Struct, frozen=True):
    """What a node found when it came back, as long as that is not settled.

    Attributes:
        since: When it ran last, or joined the cluster, in milliseconds since the Unix epoch.
        files: How many files, links and folders it has that the others deleted and forgot; None
            while no other node has answered.
        examples: The first of their paths.
        apart: Whether it was not away, but in another cluster.
    """

    since: int
    files: int | None
    examples: tuple[str, ...]
    apart: bool = False


@dataclass(frozen=True, slots=True)
class Found:
    """The result of comparing this node with a peer."""

    # Entries that are live here, and that the peer deleted.
    entries: Entries = field(default_factory=dict)
    # For those whose deletion it still has, what the author of that had seen.
    deletions: dict[bytes, Vector] = field(default_factory=dict)
    # Tombstones here that do not count, since the peer was in another cluster and has the files.
    outlived: list[tuple[bytes, Entry]] = field(default_factory=list)
    # Whether the answer is reliable: the peer knows every version of this node, and was not away
    # for long itself.
    is_sure: bool = True


class Absence:
    """Checks whether this node was away for long. Belongs to one event loop."""

    def __init__(self, repository: Repository, wall: WallClock, retention_s: float | None) -> None:
        """Prepare; `begin` checks. Without ``retention_s``, tombstones are never dropped."""
        self._repository = repository
        self._wall = wall
        self._retention_s = retention_s
        self._since = 0
        self._since_s = wall.monotonic()
        self._others: frozenset[int] = frozenset()
        self._unsure: set[int] = set()
        self._found: Entries | None = None
        self._is_apart = False
        self._unmet: int | None = None
        self._held_since: float | None = None  # when a calling node first had to wait
        self._began = wall.monotonic()
        self.is_over = True  # whether this node may exchange files

    async def begin(self) -> None:
        """Read when this node last ran and which decision is open, and check the clock."""
        self._is_apart = bool(await bridge.run(APART.read, self._repository))
        if self._retention_s is not None or self._is_apart:
            self._since = await bridge.run(self._last)
            await bridge.run(self._note_start)
            self._found = await bridge.run(_FOUND.read, self._repository)
            self.is_over = self._found is None and not self._is_apart
            await self.review()

    async def review(self) -> None:
        """Check by the present clock whether this node was away for long."""
        if self._found is not None or self._is_apart or self._is_late() != self.is_over:
            return  # nothing has changed, or a decision is open that no clock can make
        if not self.is_over:
            await self._end("it only seemed so, by a wrong clock")
            return
        others = await bridge.run(self._companions)
        if not others:
            await self._live()
        elif self.is_over:
            self._others, self._unsure, self._began = others, set(), self._wall.monotonic()
            self.is_over = False
            _log.warning("away for long: others are asked before anything is exchanged")

    async def run(self) -> None:
        """Store at intervals that this node is running; runs until cancelled."""
        while self._retention_s is not None:
            await self.review()
            if self.is_over:
                await self._live()
            await asyncio.sleep(interval_s(self._retention_s))

    def tell(self) -> Return | None:
        """Return what keeps this node from exchanging files; None if nothing does."""
        if self.is_over:
            return None
        since = self._unmet or self._since
        if self._found is None:
            return Return(since, None, (), self._is_apart)
        paths = [from_key(key) for key in self._found]
        return Return(since, len(paths), tuple(sorted(paths)[:EXAMPLES]), self._is_apart)

    async def require_over(self, *, for_node: bool = False) -> None:
        """Raise AwayError if this node may not exchange files yet, with a client or another node.

        The text names no path, since the caller may not be allowed to see all of them.
        """
        await self.review()
        if not self.is_over:
            raise AwayError(
                "this node was away for longer than deletions are remembered; it exchanges files"
                " again when it is settled what was deleted meanwhile: see aeorsync status there"
            )
        if for_node and self._is_overdue():
            if self._held_since is None:
                self._held_since = self._wall.monotonic()
            if self._wall.monotonic() - self._held_since < PATIENCE_S:
                raise AwayError("this node was alone for long; it first asks what was deleted")
        if for_node:
            await self.meet()

    async def look(self, node_id: int, dial: Callable[[], Remote]) -> None:
        """If this node was away, ask a peer which files it deleted, before any exchange with it.

        AwayError if a person has to decide first, or another node has to answer.
        """
        await self.review()
        if self.is_over and not self._is_overdue():
            await self.meet()
            return
        if self._found is None:
            remote = dial()
            remote.connection.look_only()
            try:
                found = await find_deleted(self._repository, remote, apart=self._is_apart)
            finally:
                await remote.close()
            await self._weigh(node_id, found)
        told = self.tell()
        if told is not None:
            raise AwayError(_meaning(told))

    async def decide(self, *, deletes: bool, author: int = NOBODY) -> int:
        """Carry out a person's decision and go on; return how many files were deleted.

        Files that the others deleted are deleted here, too, or else come back on all nodes.
        ConflictError if there is nothing to decide, or not yet.
        """
        if self.is_over:
            raise ConflictError("there is nothing to decide: this node exchanges files already")
        if deletes and self._found is None:
            raise ConflictError("no other node has answered yet, so nobody knows what was deleted")
        if self._is_apart and self._found is None:
            # Without the comparison, the deletions of each side would take files of the other.
            raise ConflictError(f"no node of the cluster has answered yet; {_ALONE}")
        if self._found is not None:
            await self.meet()
        found = self._found or {}
        count = await bridge.run(self._delete, found, author) if deletes else 0
        if not deletes:
            await bridge.run(self._keep, found)
        await self._end("settled by a person", deleted=count, returned=len(found) - count)
        return count

    async def _weigh(self, node_id: int, found: Found) -> None:
        if self._found is not None or (self.is_over and not self._is_overdue()):
            return  # another peer answered first
        system = {key: dots for key, dots in found.entries.items() if is_system_key(key)}
        files = {key: dots for key, dots in found.entries.items() if key not in system}
        self._found = files or None  # at once, so that no other peer's answer ends the absence
        self.is_over = self.is_over and not files
        try:
            await bridge.run(self._take_in, found, system, files)
        except BaseException:
            if files:
                self._found = None  # the next connection looks again
            raise
        if self._found is None:
            await self.meet()
        if self.is_over:
            return
        pending = None if self._found is None else self.tell()
        if pending is not None:  # found by this peer, or by another one meanwhile
            _log.warning("a person has to decide", why=_meaning(pending))
            return
        if not found.is_sure:
            self._unsure.add(node_id)
            is_patient = self._wall.monotonic() - self._began < PATIENCE_S
            if is_patient and not self._others <= self._unsure:
                return
        await self._end("nothing was forgotten that is here")

    async def _end(self, why: str, **counts: int) -> None:
        self.is_over, self._found, self._is_apart = True, None, False
        await bridge.run(end_absence, self._repository)
        _log.info("back after a long time", why=why, **counts)
        await self._live()

    async def _live(self) -> None:
        """Store that this node is running now."""
        self._since, self._since_s = self._wall.now_ms(), self._wall.monotonic()
        with suppress(AeorError):  # a full disk; `run` notes it later
            await bridge.run(_LAST.write, self._repository, self._since)

    async def meet(self) -> None:
        """Store that this node has met another one, and so hears of what was deleted."""
        if self._unmet is not None:
            self._unmet = None
            with suppress(AeorError):  # a full disk; at worst it asks once more
                await bridge.run(UNMET.remove, self._repository)

    def _is_overdue(self) -> bool:
        """Return whether this node was started, and has met nobody for the retention time."""
        if self._retention_s is None or self._unmet is None:
            return False
        return self._wall.now_ms() - self._unmet >= self._retention_s * 1000

    def _is_late(self) -> bool:
        """Return whether this node did not run for the retention time or longer."""
        if self._retention_s is None or not self._since:
            return False
        ran_ms = (self._wall.monotonic() - self._since_s) * 1000
        return abs(self._wall.now_ms() - self._since - ran_ms) >= self._retention_s * 1000

    # Blocking

    def _last(self) -> int:
        """Return when this node last ran; 0 for never."""
        last = _LAST.read(self._repository)
        if last is None:  # it last ran with a release that did not store this
            return wall_ms(self._repository.head.stamp)
        return last

    def _note_start(self) -> None:
        """Store that this node has yet to meet one of the others, if there are any."""
        self._unmet = UNMET.read(self._repository)
        with suppress(AeorError):  # a full disk, or a damaged record that a peer will mend
            if self._unmet is None and self._since and self._other_members():
                self._unmet = self._since
                UNMET.write(self._repository, self._since)

    def _companions(self) -> frozenset[int]:
        """Return the ids of the other members; none if this node has no links."""
        return self._other_members() if LinkBook(self._repository).links() else frozenset()

    def _other_members(self) -> frozenset[int]:
        members = Members(self._repository).all().values()
        others = (member.node_id for member in members if not member.is_removed)
        return frozenset(others) - {self._repository.head.node}

    def _take_in(self, found: Found, system: Entries, files: Entries) -> None:
        """Do what needs no decision. Store the ``files`` last: after that, no peer is asked."""
        for at in range(0, len(found.outlived), _BATCH):
            self._repository.forget(found.outlived[at : at + _BATCH]).result()
        self._delete(system)
        if files:
            _DELETIONS.write(self._repository, found.deletions)
            _FOUND.write(self._repository, files)

    def _delete(self, entries: Entries, author: int = NOBODY) -> int:
        """Delete the entries that have not changed since they were found; return how many."""
        items = list(entries.items())
        count = 0
        for at in range(0, len(items), _BATCH):
            operation = partial(_delete, items[at : at + _BATCH])
            count += self._repository.commit(operation, Intent(author)).result()
        return count

    def _keep(self, entries: Entries) -> None:
        """Let entries outlive the deletions that were found elsewhere."""
        seen = _DELETIONS.read(self._repository) or {}
        items = [(key, seen[key]) for key in entries if key in seen]
        for at in range(0, len(items), _BATCH):
            self._repository.commit(partial(_keep, items[at : at + _BATCH])).result()


def end_absence(repository: Repository) -> None:
    """Forget what a node found, and that it has to look; durable on return. Blocking."""
    for note in (APART, _FOUND, _DELETIONS):
        note.remove(repository)


def _keep(items: Sequence[tuple[bytes, Vector]], draft: Draft) -> None:
    for key, deletion in items:
        entry = draft.entry(key)
        if entry is None:
            continue
        sight = visible_versions(entry)
        context = joined_vector(entry.context, deletion)
        for version in (sight.winner, *sight.losers):
            if not version.deleted:
                draft.write(from_key(key), state_of(version), context, again=version)


def _delete(items: Sequence[tuple[bytes, tuple[Dot, ...]]], draft: Draft) -> int:
    count = 0
    for key, dots in items:
        entry = draft.entry(key)
        # An entry that was edited here since then stays.
        if entry is not None and tuple(version.dot for version in entry.versions) == dots:
            draft.write(
                from_key(key), state_of(visible_versions(entry).winner, deleted=True, base=b"")
            )
            count += 1
    return count


def _meaning(told: Return) -> str:
    """Return the sentences that tell a person what to decide, and how."""
    day = datetime.fromtimestamp(told.since / 1000, UTC).date()
    away = f"this node was away since {day}, longer than deletions are remembered"
    if told.apart:
        away = "this node was in a cluster of its own, which may have deleted other files"
    if told.files is None:
        way_on = _ALONE if told.apart else "if none is left to ask: aeorsync peers decide keep"
        return (
            f"{away}, so it exchanges nothing before another node says what was deleted since;"
            f" {way_on}"
        )
    paths = ", ".join(told.examples[:3]) + (", ..." if told.files > 3 else "")  # noqa: PLR2004
    noun = "file" if told.files == 1 else "files"
    return (
        f"{away}, and has {told.files} {noun} that the others deleted ({paths}). Nothing is"
        " exchanged until somebody decides: aeorsync peers decide delete (delete them here, too)"
        " or aeorsync peers decide keep (bring them back on all nodes)"
    )


class _MovedError(Exception):
    """The peer's trees changed meanwhile; the comparison begins again."""


async def find_deleted(repository: Repository, remote: Remote, *, apart: bool = False) -> Found:
    """Compare this node with a peer.

        knowledge     request the peer's knowledge vector, without entries
        live tree     find entries that only this node has; if the two were in different clusters,
                      also those that only the peer has and this node has deleted
        tombstones    find out which of these the peer has deleted

    `core.replication.deleted_elsewhere` decides about each. The vector is requested first, so
    every version it covers is in the trees that are compared afterwards. Nothing is taken over.
    Each request is marked as a *look*, which a peer answers even while it exchanges nothing
    itself. ``apart`` says that the two were in different clusters until now.
    """
    for attempt in range(_PASSES):
        await asyncio.sleep(attempt * _BREATH_S)
        try:
            return await _look(repository, remote, apart=apart)
        except _MovedError:
            continue
        except NotFoundError:
            return Found(is_sure=False)  # the peer has no tree nodes to give, or filters them
    raise UnavailableError(f"{remote.address} writes faster than can be read here")


async def _look(repository: Repository, remote: Remote, *, apart: bool) -> Found:
    header = (await remote.nodes([])).header
    head = repository.head
    if (head.root, head.graves) == _roots(header):
        return Found(is_sure=not header.away)
    known = await _knowledge(remote, _roots(header))
    if known is None:
        return Found(is_sure=False)
    header = (await remote.nodes([])).header
    lives, graves = _roots(header)
    ours = repository.known()
    is_sure = not header.away and (apart or is_within(ours, known))
    found = Found(is_sure=is_sure)
    judge = partial(fate_of, apart=apart)
    await _descend(repository, remote, lives, partial(_add, found, known, ours, judge), which=0)
    if found.entries or apart:
        take = partial(_add_deleted, found, known, judge)
        await _descend(repository, remote, graves, take, which=1)
    return found


async def _knowledge(remote: Remote, roots: tuple[bytes, bytes]) -> Knowledge | None:
    """Return the peer's knowledge vector; None if it is too long to be sent."""
    # The peer sends no entries to a node that claims to have the same trees.
    page = await remote.diff(None, None, None, knowledge=True, held=roots)
    if page.end.more or page.parts:
        raise _MovedError
    return None if page.end.knowledge is None else dict(page.end.knowledge)


def _roots(header: NodesHeader) -> tuple[bytes, bytes]:
    return parse_hash(header.root_hash), parse_hash(header.graves_hash)


def _add(  # bound one after the other
    found: Found,
    known: Knowledge,
    ours: Knowledge,
    judge: _Judge,
    view: View,
    differences: Iterable[Difference],
) -> None:
    """Add the entries that only one of the two has, as if the other had no tombstones.

    Only of this node's tombstones is it known already whether they count.
    """
    for key, here, there in differences:
        if here is not None and there is None:
            entry = decode_entry(here)
            if judge(entry, None, known) is Fate.ASKED:
                found.entries[key] = _dots(entry)
        elif here is None and there is not None and not is_system_key(key):
            buried = view.entry(key)
            if buried is not None and judge(decode_entry(there), buried, ours) is Fate.ASKED:
                found.outlived.append((key, buried))


def _add_deleted(
    found: Found, known: Knowledge, judge: _Judge, view: View, differences: Iterable[Difference]
) -> None:
    """Decide about the entries for which the peer still has a tombstone."""
    for key, _, there in differences:
        if there is None:
            continue
        found.entries.pop(key, None)
        deletion, entry = decode_entry(there), view.entry(key)
        if entry is None or not visible_versions(entry).is_live:
            continue
        if judge(entry, deletion, known) is Fate.ASKED:
            found.entries[key] = _dots(entry)
            found.deletions[key] = deletion.context


def _dots(entry: Entry) -> tuple[Dot, ...]:
    return tuple(version.dot for version in entry.versions)


async def _descend(
    repository: Repository,
    remote: Remote,
    root: bytes,
    take: Callable[[View, Iterable[Difference]], None],
    *,
    which: int,
) -> None:
    """Pass all differences between one of this node's trees and the peer's to ``take``.

    That is called in a thread. ``which`` is 0 for the live tree, and 1 for tombstones.
    """
    descent = Descent(root)

    def compare(bodies: dict[bytes, bytes]) -> None:
        with repository.view() as view:
            ours = repository.trees.ours(view.head)[which]
            if not bodies:
                take(view, descent.begin(ours))
            for name, body in bodies.items():
                take(view, descent.queue_acknowledgement(name, body, ours))

    await bridge.run(compare, {})
    async for bodies in _nodes(remote, descent):
        await bridge.run(compare, bodies)


async def _nodes(remote: Remote, descent: Descent) -> AsyncIterator[dict[bytes, bytes]]:
    while names := descent.wanted(_NODES):
        answer = await remote.nodes(names)
        if answer.missing:
            raise _MovedError
        yield answer.bodies
