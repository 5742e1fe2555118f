"""Prints what PROPFIND tells of files and folders, and keeps what clients note on them.

A question without names gets what most clients want to know. That is kept short on purpose:
Explorer reads at most a million bytes of a listing, so the length of a row decides how many names
a folder may have there.

Notes that only clients understand are "dead" properties: local records of this node, one for each
file or folder that has any. The name of a record says when its path came to be. Edits and moves
keep that, and a new file at an old path has another one, so nobody finds the notes of what was
deleted there. A move copies the records before its commit, and removes the old ones afterwards.
Wherever the node is killed, the file has its notes at one of the places, and nothing else has
them.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property, lru_cache
from typing import Final, TypeAlias
from xml.etree.ElementTree import Element
from xml.sax.saxutils import escape

from aeorsync.api.dav.documents import DAV, print_name, print_status
from aeorsync.api.dav.locks import Lock, Locks
from aeorsync.api.dav.resources import NS_PER_S, Resource, print_address, tag
from aeorsync.api.state.node import Node
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath, is_inside
from aeorsync.errors import BadRequestError, FullError
from aeorsync.storage.store.notes import Notes, NoteStore, as_json
from aeorsync.storage.tree.views import View
from aeorsync.wire.dates import print_date
from aeorsync.wire.limits import KIB, MIB

EXECUTABLE: Final = "{http://apache.org/dav/props/}executable"
FOUND: Final = "200 OK"
_MISSING: Final = "404 Not Found"
_LOCK_KINDS: Final = "".join(
    f"<D:lockentry><D:lockscope><D:{scope}/></D:lockscope>"
    "<D:locktype><D:write/></D:locktype></D:lockentry>"
    for scope in ("exclusive", "shared")
)
_MAX_NAMES: Final = 16 * KIB
"""Characters of all names in a question: each row of the answer repeats them."""
_UNLIMITED: Final = 1 << 62
_LAST_S: Final = 253_402_300_799
"""The last second of the year 9999."""


_date = lru_cache(4096)(print_date)


Properties: TypeAlias = dict[str, str]
"""Properties by name (`documents`), each as the XML that prints it."""

MAX_SIZE: Final = 64 * KIB
"""Characters of the properties of one path."""
MAX_TOTAL: Final = 8 * MIB
"""Characters of all of them: every request that asks for one reads them all."""
_RECORDS: Final = Notes("webdav properties", as_json(Properties))


# Dead properties


class DeadProperties:
    """All of them, as they were when this was made. Blocking."""

    def __init__(self, store: NoteStore) -> None:
        self._store = store
        self._all = _RECORDS.all(store)

    def of(self, path: TreePath, created: int) -> Properties:
        """Return those of what is at a path, and came to be at that time."""
        return dict(self._all.get(_name(path, created), {})) if self._all else {}

    def write(self, path: TreePath, created: int, properties: Properties) -> None:
        """Replace those of a path; durable on return."""
        record, size = _RECORDS.at(_name(path, created)), _size(properties)
        others = sum(_size(one) for name, one in self._all.items() if name != record.name)
        if size > MAX_SIZE or size + others > MAX_TOTAL:
            raise FullError("there is no room for more properties; nothing was changed")
        if properties:
            record.write(self._store, properties)
        else:
            record.remove(self._store)

    def carry(self, path: TreePath, to: TreePath) -> None:
        """Copy those of a path, and of all in it, to where that is about to be."""
        for name, properties in self._all.items():
            created, old = _split(name)
            if is_inside(old, path):
                new = TreePath(to + old[len(path) :])
                _RECORDS.at(_name(new, created)).write(self._store, properties)

    def copy(self, view: View, path: TreePath, to: TreePath) -> None:
        """Give a copy that was just made the properties of the original, if there is room."""
        room = MAX_TOTAL - sum(map(_size, self._all.values()))
        for name, properties in self._all.items():
            created, old = _split(name)
            if is_inside(old, path) and _created(view, old) == created:
                new = TreePath(to + old[len(path) :])
                made = _created(view, new)
                if made is not None and _size(properties) <= room:
                    room -= _size(properties)
                    _RECORDS.at(_name(new, made)).write(self._store, properties)

    def tidy(self, view: View, folder: TreePath) -> None:
        """Remove those of what is no longer there, at a path and inside it."""
        self._remove(self._unused(view, folder))

    def tidy_all(self, view: View) -> None:
        """Do so everywhere, but leave the copies that a move under way may have made."""
        unused = self._unused(view, ROOT)
        marks = {name: (_split(name)[0], *one.values()) for name, one in self._all.items()}
        used = {mark for name, mark in marks.items() if name not in unused}
        self._remove(name for name in unused if marks[name] not in used)

    def _unused(self, view: View, folder: TreePath) -> set[str]:
        return {
            name
            for name in self._all
            for created, path in [_split(name)]
            if is_inside(path, folder) and _created(view, path) != created
        }

    def _remove(self, names: Iterable[str]) -> None:
        for name in names:
            _RECORDS.at(name).remove(self._store)
            del self._all[name]


@contextmanager
def changing_dead(node: Node) -> Iterator[tuple[DeadProperties, View]]:
    """Yield all dead properties while nobody else changes any, and a tree that is no older."""
    with node.files.locking, node.tree.view() as view:
        yield DeadProperties(node.repository), view


def _name(path: TreePath, created: int) -> str:
    return f"{created:x}{path}"


def _split(name: str) -> tuple[int, TreePath]:
    created, _, rest = name.partition("/")
    return int(created, 16), TreePath(f"/{rest}")


def _size(properties: Properties) -> int:
    return sum(len(name) + len(text) for name, text in properties.items())


def _created(view: View, path: TreePath) -> int | None:
    """Return when what is at a path came to be; None if nothing is there."""
    entry = view.live_entry(path)
    if entry is None:
        return 0 if view.is_folder(path) else None
    return visible_versions(entry).winner.created


# What PROPFIND tells


@dataclass(frozen=True, slots=True)
class Question:
    """What a client wants to know."""

    names: tuple[str, ...] = ()  # names of properties; those beside the usual ones if ``is_usual``
    is_usual: bool = True  # whether it wants the usual ones, and all dead ones
    has_values: bool = True  # whether it wants values, not only names

    @classmethod
    def read(cls, root: Element | None) -> "Question":
        """Read the body of a PROPFIND."""
        if root is None:
            return cls()
        if sum(len(one.tag) for one in root.iter()) > _MAX_NAMES:
            raise BadRequestError("the body asks for too many properties")
        if root.tag == f"{DAV}propfind":
            for part in root:
                if part.tag == f"{DAV}prop":
                    return cls(tuple(dict.fromkeys(one.tag for one in part)), is_usual=False)
                if part.tag == f"{DAV}propname":
                    return cls(has_values=False)
                if part.tag == f"{DAV}allprop":
                    more = root.find(f"{DAV}include")
                    return cls(tuple(one.tag for one in more) if more is not None else ())
        raise BadRequestError("the body asks for no properties; see RFC 4918, 9.1")


class Describer:
    """Prints rows for one answer; what other records say is read when it is first needed."""

    def __init__(self, node: Node, access: Access, question: Question) -> None:
        self._node = node
        self._access = access
        self._question = question
        self._live: dict[str, Callable[[Resource], str | None]] = {
            f"{DAV}resourcetype": lambda one: "<D:collection/>" if one.is_folder else "",
            f"{DAV}getcontentlength": _length,
            f"{DAV}getlastmodified": _modified,
            f"{DAV}creationdate": _creation,
            f"{DAV}getetag": _tag,
            f"{DAV}getcontenttype": _media_type,
            f"{DAV}supportedlock": self._lock_kinds,
            f"{DAV}lockdiscovery": self._locks_at,
            f"{DAV}quota-available-bytes": lambda one: self._room(one, 0),
            f"{DAV}quota-used-bytes": lambda one: self._room(one, 1),
            f"{DAV}quota": lambda one: self._room(one, 0),
            f"{DAV}quotaused": lambda one: self._room(one, 1),
            EXECUTABLE: _executable,
        }

    def print(self, resource: Resource, path: TreePath) -> str:
        """Return the row of what the client finds at a path."""
        question = self._question
        dead = self._dead_of(resource)
        if not question.has_values:
            return _row(
                resource, path, [*map(print_name, _usual_names(resource)), *map(print_name, dead)]
            )
        found = [_usual(resource), *dead.values()] if question.is_usual else []
        lacking = []
        for name in question.names:
            text = self._live[name](resource) if name in self._live else None
            if text is not None:
                found.append(print_name(name, text))
            elif name in dead:
                found.append(dead[name])
            else:
                lacking.append(print_name(name))
        return _row(resource, path, found, lacking)

    def _dead_of(self, resource: Resource) -> Properties:
        is_asked = self._question.is_usual or any(
            name not in self._live for name in self._question.names
        )
        return self._dead.of(resource.home, resource.created) if is_asked else {}

    @cached_property
    def _dead(self) -> DeadProperties:
        return DeadProperties(self._node.repository)

    @cached_property
    def _locks(self) -> Locks:
        return Locks(self._node.repository, self._node.wall.now_ms())

    @cached_property
    def _disk(self) -> tuple[int, int]:
        """The free and the used bytes of the disk."""
        room = self._node.repository.store.room
        free = room.spare()
        return free, max(0, room.total() - free)

    def _room(self, resource: Resource, which: int) -> str | None:
        # How full a disk is tells what others do.
        if not resource.is_folder or not self._access.may(ROOT, Op.CONFIGURE):
            return None
        return None if self._disk[0] > _UNLIMITED else str(self._disk[which])

    def _lock_kinds(self, resource: Resource) -> str | None:
        return _LOCK_KINDS if self._access.may(resource.home, Op.UPDATE) else None

    def _locks_at(self, resource: Resource) -> str:
        now_ms = self._node.wall.now_ms()
        return "".join(print_lock(one, now_ms) for one in self._locks.at(resource.home))


def print_lock(lock: Lock, now_ms: int) -> str:
    """Return a lock as answers tell it."""
    scope = "shared" if lock.is_shared else "exclusive"
    root = print_address(lock.path, is_folder=False)
    return (
        f"<D:activelock><D:locktype><D:write/></D:locktype>"
        f"<D:lockscope><D:{scope}/></D:lockscope>"
        f"<D:depth>{'infinity' if lock.is_deep else 0}</D:depth>{lock.owner}"
        f"<D:timeout>Second-{max(0, -((now_ms - lock.until_ms) // 1000))}</D:timeout>"
        f"<D:locktoken><D:href>{escape(lock.token)}</D:href></D:locktoken>"
        f"<D:lockroot><D:href>{root}</D:href></D:lockroot></D:activelock>"
    )


def _row(
    resource: Resource, path: TreePath, found: Iterable[str], lacking: Iterable[str] = ()
) -> str:
    address = print_address(path, is_folder=resource.is_folder)
    told = print_status(found, FOUND) + print_status(lacking, _MISSING)
    return f"<D:response><D:href>{address}</D:href>{told or print_status(' ', FOUND)}</D:response>"


def _usual_names(resource: Resource) -> list[str]:
    """Return the names of what `_usual` tells."""
    names = ["resourcetype"]
    if resource.version is not None:
        of_file = [] if resource.is_folder else ["getcontentlength", "getetag"]
        names += [*of_file, "getlastmodified", "creationdate"]
    return [f"{DAV}{name}" for name in names]


def _usual(resource: Resource) -> str:
    """Return what is told without being asked for; long folders have many such rows."""
    version = resource.version
    if version is None:
        return "<D:resourcetype><D:collection/></D:resourcetype>"
    dates = (
        f"<D:getlastmodified>{_date(version.mtime // NS_PER_S)}</D:getlastmodified>"
        f"<D:creationdate>{_iso_date(version.created // 1000)}</D:creationdate>"
    )
    if resource.is_folder:
        return f"<D:resourcetype><D:collection/></D:resourcetype>{dates}"
    return (
        f"<D:resourcetype/><D:getcontentlength>{version.content.size}</D:getcontentlength>"
        f"<D:getetag>{tag(version)}</D:getetag>{dates}"
    )


@lru_cache(4096)
def _iso_date(seconds: int) -> str:
    return datetime.fromtimestamp(min(seconds, _LAST_S), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _tag(resource: Resource) -> str | None:
    return None if resource.version is None or resource.is_folder else tag(resource.version)


def _length(resource: Resource) -> str | None:
    if resource.version is None or resource.is_folder:
        return None
    return str(resource.version.content.size)


def _media_type(resource: Resource) -> str | None:
    if resource.version is None or resource.is_folder:
        return None
    return escape(resource.version.media_type) or None


def _modified(resource: Resource) -> str | None:
    version = resource.version
    return None if version is None else _date(version.mtime // NS_PER_S)


def _creation(resource: Resource) -> str | None:
    return None if resource.version is None else _iso_date(resource.version.created // 1000)


def _executable(resource: Resource) -> str | None:
    if resource.version is None or resource.is_folder:
        return None
    return "T" if resource.version.executable else "F"
