"""Keeps what a resolved conflict was, so that versions, or all of it, can come back.

Each version that was given up is kept like a deleted file, as a tombstone of its own. So is each
side of the conflict, also the one that stayed, since the version that resolved it has another
time, node and base. The names of the latter say what a tombstone cannot, as it has its own:

    /.aeordb-system/forks/given-up/<path>/<id of the version>
    /.aeordb-system/forks/settled/<path>/<id of the resolving version>.<number of sides>
                                         .<id, stamp and node of this side>[.deleted]
    /.aeordb-system/forks/settled/<path>/<id of the resolving version>.copy.<id of the copy>
                                         a symlink to a file that was saved beside the path
    /.aeordb-system/forks/settled/<path>/<id of the resolving version>.former
                                         a symlink to the id that it had before (`keep_rest`)

So it replicates and is removed by the same rules as every deletion
(`cluster.members.tombstones`), garbage collection spares its chunks, and the live tree does not
contain it. It lies among the forks because nodes older than this feature treat it correctly there:
a link's filters exclude it if they exclude its path, and clients may still read chunks that it
shares with files. (Nodes that know only ``given-up`` send ``conflict_resolutions`` over no link
with filters.)

The draft writes the tombstone in the commit that resolves the conflict (`storage.commit.draft`).
A node that gets a resolved conflict from a peer without such a tombstone writes it, too: then an
older node resolved the conflict. All nodes write the same names.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Final, Literal, TypeAlias

import msgspec

from aeorsync.core.hashing import content_hash
from aeorsync.core.merge import (
    conflict_resolutions,
    discarded_versions,
    is_purged,
    visible_versions,
)
from aeorsync.core.paths import MAX_PATH, TreePath, from_key, to_key
from aeorsync.core.versions import Content, Dot, Entry, Kind, Version, decode_entry
from aeorsync.storage.commit.arrivals import Arrival, Arrivals, default_arrival
from aeorsync.storage.commit.path_state import State, state_of
from aeorsync.storage.tree.snapshot_records import GIVEN_UP, OF_PATHS, SETTLED
from aeorsync.storage.tree.views import View, is_system_key

Tombstone: TypeAlias = tuple[bytes | None, State]
"""Where to keep something, and its state; None for a place that is too long, or the system's."""

End: TypeAlias = Literal["replaced", "deleted", "given up", "in conflict"]
"""Why readers do not see a version."""

_COPY: Final = "copy."
_FORMER: Final = ".former"
_NUMBER: Final = "[1-9a-f][0-9a-f]{0,15}"
_ID: Final = re.compile(rf"{_NUMBER}-{_NUMBER}\Z")
_SIDE: Final = re.compile(
    rf"(?P<count>{_NUMBER})\.(?P<id>{_NUMBER}-{_NUMBER})"
    rf"\.(?P<stamp>{_NUMBER})\.(?P<node>{_NUMBER})"
    r"(?P<deleted>\.deleted)?\Z"
)


class PastVersion(msgspec.Struct, frozen=True):
    """A version of a path that was, and can be had again."""

    # Its state, with the id, time and node that it had; after a deletion, and where it was given
    # up, the time and node of that.
    version: Version
    until: int  # when it ceased to be seen, in milliseconds since the Unix epoch
    end: End
    since: int = 0  # when the one before it ceased to be seen, if that is known
    arrival: Arrival | None = None  # as recorded, see `storage.commit.arrivals`

    @property
    def written(self) -> int:
        """When its state came to the path, in milliseconds since the Unix epoch."""
        if self.arrival is not None:
            return self.arrival.when_ms
        if self.end == "replaced":
            return self.version.updated
        default = default_arrival(self.version, is_deletion=True)
        # What ended as late as this one, or later, was beside it in a conflict.
        return max(default, self.since) if self.since < self.until else default


class Settlement(msgspec.Struct, frozen=True):
    """A conflict as it was before a version resolved it."""

    # Its visible versions, with their times, nodes and bases, but with ids of no use.
    sides: list[Version]
    # Path and id of each version that was saved beside the path.
    copies: list[tuple[TreePath, str]]


def place_of(key: bytes, version_id: str) -> bytes | None:
    """Return the key of the tombstone that keeps a version of a path.

    None for records of the system, which are never brought back, and for paths so long that the
    key would exceed `MAX_PATH`.
    """
    return _place(GIVEN_UP, key, version_id)


def tombstones_of(key: bytes, before: Entry, after: Entry) -> Iterator[Tombstone]:
    """Yield what to keep of a path when a change resolves its conflict, or a part of it."""
    if is_purged(before, after):
        return
    for version in discarded_versions(before, after):
        yield tombstone_of(key, version)
    for heir, sides in conflict_resolutions(before, after):
        yield from tombstones_of_sides(key, heir, sides)


def tombstone_of(key: bytes, version: Version) -> Tombstone:
    """Return what keeps a version that was given up."""
    state = state_of(version, deleted=True, author=version.author)
    return place_of(key, version.id), state


def tombstones_of_sides(
    key: bytes, heir: Version, sides: Sequence[Version]
) -> Iterator[Tombstone]:
    """Yield what keeps the sides of a conflict that the version ``heir`` resolved."""
    for side in sides:
        name = f"{heir.id}.{len(sides):x}.{side.id}.{side.stamp:x}.{side.node:x}"
        place = _place(SETTLED, key, name + ".deleted" * side.deleted)
        yield place, state_of(side, deleted=True, author=side.author)


def tombstone_of_copy(key: bytes, heir: Version, path: TreePath, copy: Version) -> Tombstone:
    """Return what tells where a copy is that was made when ``heir`` resolved a conflict."""
    return _place(SETTLED, key, f"{heir.id}.{_COPY}{copy.id}"), _link_to(path)


def tombstone_of_name(key: bytes, heir: Version, former: Version) -> Tombstone:
    """Return what tells that ``heir`` is another version, written anew."""
    return _place(SETTLED, key, heir.id + _FORMER), _link_to(former.id)


def is_kept(find: Callable[[bytes], Entry | None], key: bytes, version: Version) -> bool:
    """Whether a version was written anew when another one was deleted."""
    place = _place(SETTLED, key, version.id + _FORMER)
    return place is not None and find(place) is not None


def former_names(
    find: Callable[[bytes], Entry | None], key: bytes, version: Version, author: int | None
) -> Iterator[Dot]:
    """Yield the dots that a version had before it was written anew, the last one first.

    With an ``author``, only as far as that one has written it anew.
    """
    name = version.id
    while True:
        place = _place(SETTLED, key, name + _FORMER)
        entry = None if place is None else find(place)
        if entry is None or author not in {None, entry.versions[0].author}:
            return
        name = entry.versions[0].target
        yield _dot(name)


def _link_to(target: str) -> State:
    text = target.encode()
    content = Content(content_hash(text), len(text))
    return State(kind=Kind.SYMLINK, deleted=True, content=content, target=target)


def _place(prefix: bytes, key: bytes, name: str) -> bytes | None:
    place = prefix + key + b"\0" + name.encode()
    return None if is_system_key(key) or len(place) >= MAX_PATH else place


def is_place(key: bytes) -> bool:
    """Whether a key is that of something kept of the past of a path."""
    return key.startswith(OF_PATHS)


def given_up_at(view: View, path: TreePath) -> Iterator[PastVersion]:
    """Yield the given-up versions of a path that are still kept, in no particular order."""
    for name, tombstone in _kept(view, GIVEN_UP, path):
        if _ID.match(name):
            yield PastVersion(alive_as(tombstone, name), tombstone.updated, "given up")


def sides_inside(
    view: View, path: TreePath, arrivals: Arrivals
) -> Iterator[tuple[bytes, PastVersion]]:
    """Yield the live sides of resolved conflicts at a path and below it, each with its key.

    One that was not given up has the id of the version that goes on with it.
    """
    for place, data in kept_inside(view, SETTLED, path):
        key, _, name = place[len(SETTLED) :].rpartition(b"\0")
        heir, _, rest = name.decode().partition(".")
        side = _SIDE.match(rest)
        if side is None or side["deleted"]:
            continue
        given_up_as = place_of(key, side["id"])
        is_given_up = given_up_as is not None and view.entry(given_up_as) is not None
        version_id = side["id"] if is_given_up else heir
        if _ID.match(version_id):
            tombstone = visible_versions(decode_entry(data)).winner
            version = alive_as(as_named(tombstone, side), version_id)
            arrival = arrivals.find(key, _dot(side["id"]))
            yield key, PastVersion(version, tombstone.updated, "replaced", arrival=arrival)


def alive_as(tombstone: Version, version_id: str) -> Version:
    """Return the version that a tombstone keeps, with the id that it had."""
    incarnation, n = _dot(version_id)
    return msgspec.structs.replace(tombstone, deleted=False, incarnation=incarnation, n=n)


def _dot(version_id: str) -> Dot:
    incarnation, _, n = version_id.partition("-")
    return int(incarnation, 16), int(n, 16)


def as_named(tombstone: Version, name: re.Match[str], **changes: object) -> Version:
    """Return what a tombstone keeps, with the time and the node that its name tells."""
    # No peer can bring in a stamp from the future by a name.
    stamp = min(int(name["stamp"], 16), tombstone.stamp)
    return msgspec.structs.replace(tombstone, stamp=stamp, node=int(name["node"], 16), **changes)


def kept_inside(view: View, prefix: bytes, path: TreePath) -> Iterator[tuple[bytes, bytes]]:
    """Yield the tombstones under a prefix that keep something of a path, or of what is in it."""
    folder = from_key(prefix[:-1]) + path.rstrip("/")
    return view.tombstones(TreePath(folder), system=True)


def find_settlement(view: View, path: TreePath, version_id: str) -> Settlement | None:
    """Return the conflict that a version of a path resolved; None if it is not kept as a whole."""
    sides, copies, count = [], [], 0
    for name, tombstone in _kept(view, SETTLED, path):
        heir, _, rest = name.partition(".")
        side = _SIDE.match(rest)
        if heir != version_id:
            continue
        if side is not None:
            count = int(side["count"], 16)
            sides.append(as_named(tombstone, side, deleted=side["deleted"] is not None))
        elif rest.startswith(_COPY) and tombstone.target:
            copies.append((TreePath(tombstone.target), rest.removeprefix(_COPY)))
    # Some may not have arrived yet, or may have been forgotten already.
    return Settlement(sides, copies) if sides and len(sides) == count else None


def _kept(view: View, prefix: bytes, path: TreePath) -> Iterator[tuple[str, Version]]:
    """Yield the names and the tombstones that are kept of a path under a prefix."""
    folder = prefix + to_key(path)
    for key, data in view.tombstones(from_key(folder), system=True):
        name = key[len(folder) + 1 :]
        if b"\0" not in name:
            yield name.decode(), visible_versions(decode_entry(data)).winner
