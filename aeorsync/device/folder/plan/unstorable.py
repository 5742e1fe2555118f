"""Finds the downloads that this disk cannot store.

    the server has                          problem
    --------------                          -------
    a name that the system cannot hold      `ProblemReason.NAME`, once for a whole directory
    a symlink, and the disk has none        `ProblemReason.DISK`
    an ignore file at a colliding path      `ProblemReason.CLASH`
    a synced name in another Unicode form   `ProblemReason.CLASH`, once for a whole directory

Nothing is renamed or escaped. The remote change stays pending, so each full pass reports it again.
The path gets no synced state, so it never counts as deleted.

This precedes `ignore_files_first`, which would wait forever for an ignore file that cannot arrive.
"""

from collections.abc import Container, Iterator
from contextlib import suppress

from aeorsync.core.equivalent_paths import unicode_forms
from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.disk.directory import (
    NO_SYMLINKS,
    NameCollisionError,
    collision_message,
)
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.steps import Download, Plan, paths_of
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME
from aeorsync.errors import AeorError


def find_unstorable(root: SafeRoot, ledger: Ledger, plan: Plan) -> Iterator[Wait]:
    """Yield a wait for each download that cannot succeed. Blocking."""
    deleted = paths_of(plan.local_deletes)
    for download in plan.downloads:
        wait = _find_obstacle(root, download, deleted)
        if wait is None and download.fingerprint is None and not root.preserves_names:
            wait = _find_other_form(root, ledger, download.path, deleted)
        if wait is not None:
            yield wait


def _find_obstacle(root: SafeRoot, download: Download, deleted: set[str]) -> Wait | None:
    path = download.path
    if impossible := names.find_impossible_name(path):
        top, reason = impossible
        is_folder = top != path or download.remote.is_folder
        what = "It and its contents stay" if is_folder else "It stays"
        text = f"{reason} {what} on the server. Rename it there to sync it."
        return Wait(waits.IMPOSSIBLE_NAME, top, text, [path])
    if root.volume.has_symlinks is False and download.remote.kind == Kind.SYMLINK:
        text = f"it stays on the server, because this disk {NO_SYMLINKS}"
        return Wait(waits.UNSUPPORTED_LINK, path, text)
    if download.fingerprint is None and path.endswith(IGNORE_FILE_NAME):
        return _find_collision(root, path, deleted)
    return None


def _find_other_form(
    root: SafeRoot, ledger: Ledger, path: str, deleted: Container[str]
) -> Wait | None:
    """Return the wait of a path that leads to an entry that is synced in another Unicode form.

    The disk cannot tell, because it may list the entry in either form.
    """
    for ancestor in () if path.isascii() else local.paths_down_to(path):
        for form in unicode_forms(local.name(ancestor))[1:]:
            other = local.sibling(ancestor, form)
            if other in deleted or not ledger.synced_state(other) or ledger.synced_state(ancestor):
                continue
            with suppress(AeorError, OSError), root.open_parent(ancestor) as (folder, name):
                if names.is_same_entry(folder.handle, name, form):
                    return Wait(
                        waits.COLLIDING_NAME, ancestor, collision_message(ancestor), [path]
                    )
    return None


def _find_collision(root: SafeRoot, path: str, deleted: Container[str]) -> Wait | None:
    """Return the wait of a path that leads to an entry with another name."""
    for ancestor in local.paths_down_to(path):
        with suppress(AeorError), root.open_parent(ancestor) as (folder, name):
            try:
                folder.require_exact_name(name, in_any_form=True)
            except NameCollisionError as error:
                listed = names.find_listed_variant(folder.handle, name) or name
                if local.join(folder.path, listed) in deleted:
                    return None  # it was renamed on the server (`download.respelling`)
                return Wait(waits.COLLIDING_NAME, ancestor, error.message, [path])
    return None
