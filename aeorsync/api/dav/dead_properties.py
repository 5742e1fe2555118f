"""Keeps what WebDAV clients note on files, and nobody else understands: "dead" properties.

They are local records of this node, one for each file or folder that has any. The name of a record
says when its path came to be. Edits and moves keep that, and a new file at an old path has another
one, so nobody finds the notes of what was deleted there.

A move copies the records before its commit, and removes the old ones afterwards. Wherever the node
is killed, the file has its notes at one of the places, and nothing else has them.
"""

from typing import Final, TypeAlias

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, is_inside
from aeorsync.errors import FullError
from aeorsync.storage.store.notes import Notes, NoteStore, as_json
from aeorsync.storage.tree.views import View
from aeorsync.wire.limits import KIB, MIB

Properties: TypeAlias = dict[str, str]
"""Properties by name (`documents`), each as the XML that prints it."""

MAX_SIZE: Final = 64 * KIB
"""Characters of the properties of one path."""
MAX_TOTAL: Final = 8 * MIB
"""Characters of all of them: every request that asks for one reads them all."""
_RECORDS: Final = Notes("webdav properties", as_json(Properties))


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

    def tidy(self, view: View, *folders: TreePath) -> None:
        """Remove those of what is no longer there, in some folders."""
        for name in list(self._all):
            created, path = _split(name)
            is_asked = any(is_inside(path, folder) for folder in folders)
            if is_asked and _created(view, path) != created:
                _RECORDS.at(name).remove(self._store)
                del self._all[name]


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
