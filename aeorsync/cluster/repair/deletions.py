"""Finds files of this node that a peer has deleted, and about which somebody has to decide.

`cluster.members.absence` asks for these before this node exchanges anything:

    knowledge     request the peer's knowledge vector, without entries
    live tree     find entries that only this node has; and, if the two were in different clusters,
                  those that only the peer has and this node has deleted
    tombstones    find out which of these the peer has deleted

`core.replication.deleted_elsewhere` decides about each. The vector is requested first, so every
version it covers is in the trees that are compared afterwards. Nothing is taken over. Each request
is marked as a *look*, which a peer answers even while it exchanges nothing itself.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Final, TypeAlias

from aeorsync.core.hashing import parse_hash
from aeorsync.core.merge import visible_versions
from aeorsync.core.replication.deleted_elsewhere import Fate, fate_of
from aeorsync.core.replication.knowledge import Knowledge, is_within
from aeorsync.core.tree.diff import Descent, Difference
from aeorsync.core.versions import Dot, Entry, Vector, decode_entry
from aeorsync.errors import NotFoundError, UnavailableError
from aeorsync.remote.peer import Remote
from aeorsync.runtime import bridge
from aeorsync.storage.repository import Repository
from aeorsync.storage.tree.views import View, is_system_key
from aeorsync.wire.tree_nodes import NodesHeader

Entries: TypeAlias = dict[bytes, tuple[Dot, ...]]
"""Dots of the versions of this node, by tree key."""

_Judge: TypeAlias = Callable[[Entry, Entry | None, Knowledge], Fate]
"""`fate_of`, where it is known whether the two were apart."""

_BATCH: Final = 128
_PASSES: Final = 10
_BREATH_S: Final = 0.05


class _MovedError(Exception):
    """The peer's trees changed meanwhile; the comparison begins again."""


@dataclass(frozen=True, slots=True)
class Found:
    """The result of comparing this node with a peer.

    Attributes:
        entries: Entries that are live here, and that the peer deleted.
        deletions: For those whose deletion it still has, what the author of that had seen.
        outlived: Tombstones here that do not count, since the peer was in another cluster and has
            the files.
        is_sure: Whether the answer is reliable: the peer knows every version of this node, and was
            not away for long itself.
    """

    entries: Entries = field(default_factory=dict)
    deletions: dict[bytes, Vector] = field(default_factory=dict)
    outlived: list[tuple[bytes, Entry]] = field(default_factory=list)
    is_sure: bool = True


async def find_deleted(repository: Repository, remote: Remote, *, apart: bool = False) -> Found:
    """Compare this node with a peer.

    Args:
        repository: This node's files.
        remote: The peer.
        apart: Whether the two were in different clusters until now.

    Raises:
        AeorError: The peer does not answer, or its trees change faster than they can be read.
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

    Args:
        repository: This node's files.
        remote: The peer.
        root: Root of the peer's tree.
        take: Called in a thread with a view of this node and the differences.
        which: 0 for the live tree, 1 for tombstones.
    """
    descent = Descent(root)

    def compare(bodies: dict[bytes, bytes]) -> None:
        with repository.view() as view:
            ours = repository.trees.ours(view.head)[which]
            if not bodies:
                take(view, descent.begin(ours))
            for name, body in bodies.items():
                take(view, descent.take(name, body, ours))

    await bridge.run(compare, {})
    async for bodies in _nodes(remote, descent):
        await bridge.run(compare, bodies)


async def _nodes(remote: Remote, descent: Descent) -> AsyncIterator[dict[bytes, bytes]]:
    while names := descent.wanted(_BATCH):
        answer = await remote.nodes(names)
        if answer.missing:
            raise _MovedError
        yield answer.bodies
