"""Decides what happens to a deleted directory that contains ignored files on the other side.

    deleted     the other side still has    result
    -------     ------------------------    ------
    locally     only system files           they are deleted with the directory
    locally     other ignored files         the server keeps the directory, the folder does not
    remotely    only system files           they are deleted with the directory
    remotely    other ignored files         the local directory stays (`ProblemReason.NOT_EMPTY`)

System files (`program_files.is_system_file`) describe the directory or its files, so they are
useless without it. They are on the server only if an older client uploaded them. A local one has
no other copy, so its content must show that it holds no user data. On the server, where deleted
files go to the trash, the name and size decide.

The store of a private folder appears locally as a directory with one ignore file, which ignores
itself. That file counts as a system file, so a store that was moved leaves nothing behind.

A directory that the server keeps also keeps its synced state. Each full pass therefore finds it
deleted again, and deletes it on the server once the ignored files are gone.
"""

import struct
from collections.abc import Container, Iterable
from contextlib import suppress
from itertools import chain
from typing import Final

from aeorsync.core.hashing import content_hash
from aeorsync.core.private import layout
from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.disk.root import SafeRoot, translate_disk_errors
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.local import LocalChanges
from aeorsync.device.folder.model.steps import DeleteLocal, DeleteRemote, Plan, paths_of
from aeorsync.device.folder.scan import listing, program_files
from aeorsync.device.folder.scan.ignore import PathFilter
from aeorsync.errors import AeorError

_APPLE_DOUBLE_MAGIC: Final = b"\x00\x05\x16\x07"
"""The first bytes of a ``._NAME`` file that macOS wrote (RFC 1740)."""
_RESOURCE_FORK_ENTRY_ID: Final = 2
_EMPTY_FORK_SIZE: Final = 286
_EMPTY_APPLE_DOUBLE_SIZE: Final = 4096
"""The size of a ``._NAME`` file with an empty resource fork."""
_THUMBS_DB_MAGIC: Final = b"\xd0\xcf\x11\xe0"
"""The first bytes of a ``Thumbs.db`` that Windows wrote."""
_EXPLORER_SECTIONS: Final = (b"[.shellclassinfo", b"[viewstate]", b"[localizedfilenames]")
_MARKER_HASH: Final = content_hash(layout.MARKER_CONTENT)


def paths_in_moved_private_stores(local_changes: LocalChanges, pending: Iterable[str]) -> set[str]:
    """Return the pending paths in the stores of private folders that were moved here.

    Their ignore file has moved away, but they must not be downloaded: the server moves the store
    with its marker file.
    """
    markers = {
        path + layout.SUFFIX: found.synced.fingerprint
        for path, found in local_changes.items()
        if found.fingerprint is None and found.synced and found.synced.content == _MARKER_HASH
    }
    if not markers:
        return set()
    new = [
        one.fingerprint for one in local_changes.values() if one.fingerprint and one.synced is None
    ]
    moved = {
        store
        for store, marker in markers.items()
        if store in local_changes
        and local_changes[store].fingerprint is None
        and any(map(marker.equals_ignoring_ctime, new))
    }
    return {path for path in pending if local.is_within(local.parent(path), moved)}


def adjust_remote_deletions(ledger: Ledger, selection: PathFilter, plan: Plan) -> None:
    """Adjust the directory deletions on the server to the ignored files in them. Blocking."""
    directories = {delete.path for delete in plan.remote_deletes if delete.kind is Kind.DIRECTORY}
    if not (directories and ledger.has_pending()):
        return
    outermost = (path for path in directories if local.parent(path) not in directories)
    dropped = paths_of(plan.remote_deletes)
    system_files, others = list[DeleteRemote](), list[str]()
    for path, row in chain.from_iterable(map(ledger.each_pending, sorted(outermost))):
        state = remote.decode(row)
        if state is None or selection.includes(path, is_folder=remote.is_folder(state)):
            continue
        if state.is_file and _is_remote_system_file(path, state.size, dropped):
            synced = state.to_synced_state(local.UNKNOWN_FINGERPRINT, None)
            system_files.append(DeleteRemote(path, synced, state.etag or state.base))
        else:
            others.append(path)
    kept = local.ancestor_folders(others)
    plan.remote_deletes = [delete for delete in plan.remote_deletes if delete.path not in kept]
    deleted = directories - kept
    plan.remote_deletes += [
        delete for delete in system_files if local.parent(delete.path) in deleted
    ]


def adjust_local_deletions(
    root: SafeRoot, ledger: Ledger, selection: PathFilter, plan: Plan
) -> None:
    """Also delete the system files that alone would keep a deleted directory here. Blocking."""
    directories = [step.path for step in plan.local_deletes if step.fingerprint.is_folder]
    deleted = paths_of(plan.local_deletes)
    if directories and plan.conflict_updates:
        deleted.update(at for at, copy in ledger.conflict_copies().items() if copy.path in deleted)
    for path in sorted(directories, reverse=True):  # a directory comes after its contents
        deleted.remove(path)
        # An unreadable directory stays as it is; the scan reports it.
        with suppress(AeorError), root.open_directory(path) as folder, translate_disk_errors(path):
            found = listing.read(folder.handle)
            names = (*found.folders, *found.non_folders, *found.non_utf8_names)
            left = {local.join(path, name) for name in names} - deleted
            steps = [
                step
                for one in sorted(left)
                if (step := _system_file_deletion(folder, one))
                and selection.ignores(one, is_folder=False)
            ]
            if len(steps) == len(left):
                plan.local_deletes += steps
                deleted.add(path)


def split_at_conflicts(plan: Plan) -> tuple[Plan, Plan]:
    """Split the local steps into those before and after conflict copies are removed.

    A directory can be deleted or replaced only when the conflict copies in it are gone.
    """
    above = local.ancestor_folders(plan.conflict_updates)
    first, last = Plan(), Plan()
    for step in plan.local_deletes:
        (last if step.path in above else first).local_deletes.append(step)
    for download in plan.downloads:
        is_replaced = download.path in above and not remote.is_folder(download.remote)
        (last if is_replaced else first).downloads.append(download)
    return first, last


def _is_remote_system_file(path: str, size: int, deleted: Container[str]) -> bool:
    """Whether a file on the server is a system file that the deleted paths make useless."""
    name = local.name(path)
    if name.startswith("._"):
        return size <= _EMPTY_APPLE_DOUBLE_SIZE and local.sibling(path, name[2:]) in deleted
    return program_files.is_system_file(name)


def _system_file_deletion(folder: Directory, path: str) -> DeleteLocal | None:
    """Return the step that deletes a system file; None if the path is something else."""
    name = local.name(path)
    is_in_store = path.endswith(f"{layout.SUFFIX}/{layout.IGNORE_FILE}")
    fingerprint = (
        folder.fingerprint(name) if is_in_store or program_files.is_system_file(name) else None
    )
    if fingerprint is None or not fingerprint.is_file:
        return None
    head = folder.read_first_bytes(name, _EMPTY_APPLE_DOUBLE_SIZE)
    is_useless = head == b"*\n" if is_in_store else _has_system_content(name, head)
    return DeleteLocal(path, fingerprint) if is_useless else None


def _has_system_content(name: str, head: bytes) -> bool:
    """Whether the first bytes of a file that is named like a system file show that it is one."""
    if name.startswith("._"):
        return head.startswith(_APPLE_DOUBLE_MAGIC) and not _has_resource_fork(head)
    if name.lower() == "thumbs.db":
        return head.startswith(_THUMBS_DB_MAGIC)
    if name.lower() == "desktop.ini":
        text = head.replace(b"\0", b"").lower()  # it may be UTF-16
        return any(section in text for section in _EXPLORER_SECTIONS)
    return name == ".DS_Store" or (name == "Icon\r" and not head)


def _has_resource_fork(head: bytes) -> bool:
    """Whether an AppleDouble file has a resource fork, as old fonts and text clippings do."""
    table = head[26:][: 12 * int.from_bytes(head[24:26])]
    entries = struct.iter_unpack(">III", table[: len(table) // 12 * 12])
    return any(
        kind == _RESOURCE_FORK_ENTRY_ID and size > _EMPTY_FORK_SIZE for kind, _, size in entries
    )
