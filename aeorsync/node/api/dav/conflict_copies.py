"""Shows the losing versions of a conflict as files, under the names that synced folders use.

A conflict copy is not an entry of the tree. It behaves like a file nevertheless:

    GET, PROPFIND, COPY from it       read the losing version
    DELETE                            discards that version, which stays in the history
    PUT, MOVE, COPY or MOVE onto it   first make it a real file, which takes it out of the conflict
"""

from collections.abc import Iterator
from dataclasses import dataclass

from aeorsync.core import paths
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.copy_names import (
    conflict_copy_name,
    looks_like_copy,
    looks_like_copy_of,
    original_name,
)
from aeorsync.core.paths import TreePath, from_key, join, parent, to_key
from aeorsync.core.versions import Version
from aeorsync.errors import DeniedError
from aeorsync.node.api.dav.resources import Resource
from aeorsync.node.api.device_names import device_of
from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.changes.permissions import require_move
from aeorsync.node.storage.changes.resolve import discard_version
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import live_versions, state_of
from aeorsync.node.storage.tree.move_records import EntryReader
from aeorsync.node.storage.tree.views import View

_MAYBE_TRUNCATED_LENGTH = paths.MAX_NAME - 4
"""Name length in bytes from which a copy's name may contain a truncated original name."""


@dataclass(frozen=True, slots=True)
class ConflictCopy:
    """A losing version, shown beside its file."""

    path: TreePath
    original: TreePath
    version: Version

    @property
    def resource(self) -> Resource:
        """The file that clients see."""
        return Resource(self.path, self.path, self.version, is_folder=False)

    def discard(self, draft: Draft, access: Access) -> None:
        """Discard the losing version from the conflict."""
        if not access.may(self.original, Op.UPDATE):
            raise DeniedError(f"this key may not resolve the conflict of {self.original}")
        discard_version(draft, self.original, self.version.id)

    def materialize(self, draft: Draft, access: Access) -> None:
        """Turn the copy into a file of its own."""
        require_move(draft, self.original, self.path, access)
        self.discard(draft, access)
        draft.write(self.path, state_of(self.version, base=b""))


@dataclass(frozen=True, slots=True)
class _ExistingFolderNames:
    entries: EntryReader
    folder: TreePath

    def __contains__(self, name: object) -> bool:
        return live_versions(self.entries.entry(to_key(join(self.folder, str(name))))) is not None


def conflict_copies_of(node: Node, entries: EntryReader, path: TreePath) -> list[ConflictCopy]:
    """Return the conflict copies of the file at a path."""
    visible = live_versions(entries.entry(to_key(path)))
    if visible is None or not visible.winner.is_file:
        return []
    folder, name = parent(path), paths.name(path)
    used = _ExistingFolderNames(entries, folder)

    def copy_of(one: Version) -> ConflictCopy:
        device = device_of(node, one)
        copy_name = conflict_copy_name(name, one.id, one.updated, used, device=device)
        return ConflictCopy(join(folder, copy_name), path, one)

    return [
        copy_of(one)
        for one in node.repository.apply_conflict_policy(path, visible).losers
        if one.is_live_file
    ]


def with_conflict_copies(
    node: Node, view: View, resource: Resource, access: Access
) -> list[Resource]:
    """Return a listed resource, followed by its conflict copies that the key may see."""
    copies = conflict_copies_of(node, view, resource.path) if resource.has_conflict else []
    return [resource, *(one.resource for one in copies if access.may_know_exists(one.path))]


def find_conflict_copy(
    node: Node, tree: View | Draft, path: TreePath, access: Access
) -> ConflictCopy | None:
    """Return the conflict copy at a path, or None if there is none that the key may see."""
    if (
        path == paths.ROOT
        or not looks_like_copy(paths.name(path))
        or not access.may_know_exists(path)
    ):
        return None
    view = tree.view if isinstance(tree, Draft) else tree
    originals = filter(access.may_know_exists, _possible_originals(view, path))
    copies = (copy for one in originals for copy in conflict_copies_of(node, tree, one))
    return next((copy for copy in copies if copy.path == path), None)


def _possible_originals(view: View, path: TreePath) -> Iterator[TreePath]:
    folder, name = parent(path), paths.name(path)
    yield join(folder, original_name(name))
    if len(name.encode()) >= _MAYBE_TRUNCATED_LENGTH:
        prefix = to_key(join(folder, name[: name.rindex(" (conflict ")]))
        for key, _ in view.live_items(prefix, prefix + b"\xff"):
            other = from_key(key)
            if parent(other) == folder and looks_like_copy_of(name, paths.name(other)):
                yield other
