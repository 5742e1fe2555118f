"""Refuses to sync two folders that would copy each other endlessly.

This happens if the local folders are nested and so are their paths on one cluster: each pass
copies what the other folder has just copied. These cases are allowed:

    the remote paths are not nested           no change comes back
    both only upload, or both only download   no change comes back
    the outer folder ignores the inner one    includes a disk with its own synced folder
    the inner folder is private               the outer one skips it

A user's own synced folders and mounts are found in their records. Other users' folders are found
by a *marker*, an extended attribute on the folder. A client checks the markers of all parent
folders before it starts and after each pass, so the order of starts does not matter. File systems
without extended attributes have no markers. A marker contains only hashes of the cluster and the
remote path.
"""

import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.config.folders import SyncFolder
from aeorsync.config.values import config_error
from aeorsync.core.hashing import content_hash
from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import (
    FolderRecord,
    FolderRegistry,
    StatusRecord,
    StoredOptions,
)
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.service.mounts import mounts_around
from aeorsync.errors import DECODE_ERRORS, AeorError, BadRequestError
from aeorsync.runtime.command_lines import forget_command
from aeorsync.runtime.redact import redact
from aeorsync.system import files, user, volumes

_XATTR_PREFIX: Final = "user.aeorsync.pair."
_PATH_HASH_BYTES: Final = 8


def refuse_overlaps(
    registry: FolderRegistry, folder: SyncFolder, own_record: FolderRecord, stored: StatusRecord
) -> None:
    """Refuse a folder that overlaps with one that is or was synced. Blocking."""
    # The record has no options before the first pass.
    stored = replace(stored, options=StoredOptions(home=folder.home))
    here = volumes.physical_location(stored.local)
    mounts = mounts_around(own_record.state_directory, folder.local)
    for record, other in (*registry.all(), *mounts) if here else ():
        if record.folder == own_record.folder or not _remote_paths_overlap(stored, other):
            continue
        if record.is_mount:  # a mount does not check for overlaps itself
            raise config_error(_nested_folders_message(stored, other))
        there = volumes.physical_location(other.local)
        if here is None or there is None or here[0] != there[0]:
            continue
        if not (
            record.is_running or identity.is_ledger_folder_at(record.ledger, Path(other.local))
        ):
            continue
        if (here[1], stored.current_path) == (there[1], other.current_path):
            continue  # the same pair under another name: only one process syncs it at a time
        inner, outer = PurePosixPath(there[1]), PurePosixPath(here[1])
        if inner.is_relative_to(outer):
            is_skipped = other.is_private and inner != outer
            is_apart = is_skipped or _ignores_inner_folder(
                folder, own_record, str(inner.relative_to(outer))
            )
        elif outer.is_relative_to(inner):
            below = str(outer.relative_to(inner))
            is_apart = stored.is_private or _excludes_inner_folder(record, other, below)
        else:
            continue
        if not is_apart:
            raise config_error(_nested_folders_message(stored, other))


def _remote_paths_overlap(one: StatusRecord, other: StatusRecord) -> bool:
    """Whether files uploaded by one folder could be downloaded by the other."""
    if one.cluster and other.cluster:
        is_same = one.cluster == other.cluster
    else:
        is_same = other.has_address(one.url)
    is_inside = (
        one.scope.relative(other.current_path) is not None
        or other.scope.relative(one.current_path) is not None
    )
    is_one_way = one.direction == other.direction != "both"
    return is_same and is_inside and not is_one_way


def _ignores_inner_folder(folder: SyncFolder, own_record: FolderRecord, inner: str) -> bool:
    """Whether the folder to be synced ignores an inner folder."""
    if inner == ".":
        return False
    apart = dict[str, str]()
    if own_record.has_ledger:
        with suppress(AeorError), Ledger(own_record.ledger) as ledger:
            apart = ledger.journal.exclusions.all()
    rules = Ignore.parse(folder.include, folder.exclude).with_exclusions(apart)
    with SafeRoot(folder.local, "0" * 8) as root:
        return not PathFilter(root, rules).may_sync_inside(inner)


def _excludes_inner_folder(record: FolderRecord, stored: StatusRecord, inner: str) -> bool:
    """Whether a previously synced folder excludes an inner folder."""
    if inner == "." or not stored.last_pass:
        return False
    with suppress(AeorError), Ledger(record.ledger) as ledger:
        return (
            ledger.synced_state(inner) is None and next(ledger.synced_below(inner), None) is None
        )
    return False


def _nested_folders_message(one: StatusRecord, other: StatusRecord) -> str:
    return redact(
        f"{one.local} and {other.local} are nested, and so are {one.current_path} and "
        f"{other.current_path} on the server, so each would copy the other endlessly. Nothing was "
        "changed. Use separate remote paths, or ignore the inner folder in the outer one. If "
        f"{other.local} is no longer synced: {forget_command(other.local)}"
    )


class SyncMarker(msgspec.Struct, frozen=True):
    """The extended attribute that tells other users that a folder is synced.

    Attributes:
        user: The id of the user who syncs the folder.
        inode: The folder's inode number, which differs in a copy.
        places: Hashes of the remote path and its ancestors, root first.
        direction: The direction of the sync.
        include: Globs of the included files. Empty for all.
        exclude: Globs of the excluded files.
    """

    user: int
    inode: int
    places: tuple[str, ...]
    direction: str
    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()

    def overlaps_with(self, other: SyncMarker) -> bool:
        """Whether one folder's uploads can reach the other folder."""
        is_inside = self.places[-1] in other.places or other.places[-1] in self.places
        return is_inside and not self.direction == other.direction != "both"


def write_sync_marker(folder: SyncFolder, own_record: FolderRecord, stored: StatusRecord) -> None:
    """Mark a folder as synced, for other users. Blocking."""
    with suppress(OSError):
        data = msgspec.json.encode(_make_sync_marker(folder, stored))
        if _read_marker_attribute(folder.local, own_record.folder.name) != data:
            files.set_attribute(folder.local, _XATTR_PREFIX + own_record.folder.name, data)


def remove_sync_marker(own_record: FolderRecord, stored: StatusRecord) -> None:
    """Remove the marker of a folder that is no longer synced. Blocking."""
    with suppress(OSError):
        files.remove_attribute(stored.local, _XATTR_PREFIX + own_record.folder.name)


def refuse_other_users_overlaps(
    folder: SyncFolder, stored: StatusRecord, own: Collection[str]
) -> None:
    """Reject a folder inside another user's synced folder if their remote paths overlap.

    Blocking. ``own`` holds the names of this user's records, which `refuse_overlaps` checks.
    """
    ours, here = _make_sync_marker(folder, stored), Path(os.path.realpath(folder.local))
    for top in _folder_and_ancestors(here):
        for marker in _read_other_markers(top, own):
            inner = here.relative_to(top).as_posix()
            is_same = inner == "." and marker.places == ours.places
            is_skipped = inner != "." and stored.is_private
            if (
                not (is_same or is_skipped)
                and ours.overlaps_with(marker)
                and _includes_inner_folder(top, marker, inner)
            ):
                raise config_error(_other_user_overlap_message(here, top, marker))


def _make_sync_marker(folder: SyncFolder, stored: StatusRecord) -> SyncMarker:
    # Any path may be shared into a home.
    paths = [] if folder.home else stored.scope.prefix.split("/")[1:]
    above = ["/".join(paths[:count]) for count in range(len(paths) + 1)]
    server = stored.cluster or stored.url
    places = (content_hash(f"{server}\0{path}".encode(errors="surrogateescape")) for path in above)
    inode = 0
    with suppress(OSError):
        inode = files.stat(folder.local, follow_symlinks=True).st_ino
    return SyncMarker(
        user.current_id(),
        inode,
        tuple(own_record[:_PATH_HASH_BYTES].hex() for own_record in places),
        stored.direction,
        folder.include,
        folder.exclude,
    )


def _folder_and_ancestors(folder: Path) -> Iterator[Path]:
    """Yield a folder and its ancestors on the same mount, whose scans would reach it."""
    mount = None
    for top in (folder, *folder.parents):
        with suppress(OSError):
            found = volumes.mount_id(top)
            if found != (mount or found):
                return
            mount = found
        yield top


def _read_other_markers(top: Path, own: Collection[str]) -> Iterator[SyncMarker]:
    """Yield the readable markers that other users have set on a folder."""
    for name in files.list_attributes(top):
        if name.startswith(_XATTR_PREFIX) and name.removeprefix(_XATTR_PREFIX) not in own:
            with suppress(OSError, BadRequestError):
                marker = parse_sync_marker(
                    _read_marker_attribute(top, name.removeprefix(_XATTR_PREFIX))
                )
                if marker.inode == files.stat(top, follow_symlinks=True).st_ino:
                    yield marker


def parse_sync_marker(data: bytes) -> SyncMarker:
    """Parse a marker, which any user may have written."""
    try:
        marker = msgspec.json.decode(data, type=SyncMarker)
    except DECODE_ERRORS as error:
        raise BadRequestError("another user's sync marker cannot be read") from error
    if not marker.places:
        raise BadRequestError("another user's sync marker contains no path")
    return marker


def _read_marker_attribute(folder: Path, name: str) -> bytes:
    return files.get_attribute(folder, _XATTR_PREFIX + name) or b""


def _includes_inner_folder(top: Path, marker: SyncMarker, inner: str) -> bool:
    """Whether another user's synced folder includes an inner folder."""
    if inner != ".":
        with suppress(AeorError), SafeRoot(top, "0" * 8) as root:
            return PathFilter(root, Ignore.parse(marker.include, marker.exclude)).may_sync_inside(
                inner
            )
    return True


def _other_user_overlap_message(here: Path, top: Path, marker: SyncMarker) -> str:
    who = user.name_of(marker.user) or f"user {marker.user}"
    return redact(
        f"{here} is inside {top}, which {who} syncs, and their paths on the server are also "
        "nested, so each would copy the other endlessly. Nothing was changed. Choose a "
        f"separate remote path, or ask {who} to ignore this folder. If {top} is no longer "
        f"synced, {who} can run: {forget_command(top)}"
    )
