"""Identifies the private folders in a tree, so that a node never modifies them on its own.

Clients of a private folder treat anything written without the key as a forgery, including a
restored old state. A private folder exists as long as its store has ``kdf.json``. Its *root* is
the path of its marker file (`core.private.layout`).
"""

from collections.abc import Iterable, Mapping
from functools import cache, partial

from aeorsync.core.equivalent_paths import private_store_path, split_store_path
from aeorsync.core.paths import TreePath, ancestors, name, to_key
from aeorsync.core.private.layout import KDF_FILE, SUFFIX, is_marker_type
from aeorsync.core.versions import Version
from aeorsync.errors import ConflictError
from aeorsync.node.storage.tree.views import View


def private_root(view: View, path: TreePath) -> TreePath | None:
    """Return the root of the private folder whose marker file or store is or contains a path."""
    return _private_roots_by_path(view, [path]).get(path)


def is_in_private_store(view: View, path: TreePath) -> bool:
    """Whether a path is or is inside a private folder's store. Most paths need no lookup."""
    return SUFFIX in path and private_root(view, path) not in {None, path}


def has_private_store(view: View, root: TreePath) -> bool:
    """Whether a path is a private folder, or a deleted one: protections also cover the trash."""
    return view.entry_at(TreePath(f"{private_store_path(root)}/{KDF_FILE}")) is not None


def enclosing_private_root(view: View, path: TreePath) -> TreePath | None:
    """Return the present or former private folder that a plaintext path is, or is in."""
    return next(filter(partial(has_private_store, view), (path, *ancestors(path))), None)


def is_private_part(view: View, path: TreePath, version: Version | None) -> bool:
    """Whether an entry is the marker file of a private folder, its store, or in the store."""
    if version is not None and is_marker_type(version.media_type):
        return True
    in_store = split_store_path(path)
    return in_store is not None and has_private_store(view, in_store[0])


def reject_private_restore(view: View, path: TreePath) -> None:
    """Raise `ConflictError` if a path belongs to a private folder."""
    if root := private_root(view, path):
        raise ConflictError(
            f"{root} is private: nodes cannot restore its files, and nothing was changed. "
            f"With its passphrase, aeorsync restore brings back the files below {root}/"
        )


def paths_to_skip(
    view: View, changes: Mapping[TreePath, bool]
) -> tuple[set[TreePath], list[TreePath]]:
    """Return the paths that a restore must skip, and the private folders responsible.

    ``changes`` maps each path that the restore would change to whether it would then be a folder.
    The ancestors of a private folder must remain folders.
    """
    inside = _private_roots_by_path(view, changes)
    roots = sorted(set(inside.values()))
    above = {path for root in roots for path in ancestors(root) if not changes.get(path, True)}
    return {*inside, *above}, roots


def _private_roots_by_path(view: View, paths: Iterable[TreePath]) -> dict[TreePath, TreePath]:
    root_at = cache(partial(private_root_at, view))
    return {
        path: root
        for path in paths
        for candidate in (path, *ancestors(path))
        if (root := root_at(candidate))
    }


def private_root_at(view: View, path: TreePath) -> TreePath | None:
    """Return the root of the private folder whose marker file or store is exactly this path."""
    for root in {path, path if name(path) == SUFFIX else TreePath(path.removesuffix(SUFFIX))}:
        if (
            name(root)
            and view.live_data(to_key(TreePath(f"{root}{SUFFIX}/{KDF_FILE}"))) is not None
        ):
            return root
    return None
