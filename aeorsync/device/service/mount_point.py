"""Checks and claims the directory of a mount, and finds the mount that contains a path."""

import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.config.folders import RemoteLocation, parse_local
from aeorsync.config.values import Exit, RawValue, config_error
from aeorsync.config.xdg import app_directory
from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.device.folder.ledger.registry import FolderRegistry
from aeorsync.device.folder.local_checks.private_folders import PrivateFolders
from aeorsync.device.service.mounts import (
    MountPoint,
    MountState,
    mount_points,
    mount_states,
    remove_tree,
)
from aeorsync.errors import BusyError, StartupError
from aeorsync.runtime.command_lines import forget_command
from aeorsync.system import fuse
from aeorsync.system.interface.fuse import MountError

DEFAULT_CACHE_SIZE: Final = 10 * 10**9


class MountRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The arguments of ``aeorsync mount``.

    Attributes:
        directory: The mount point, without symlinks.
        cache_size: None for the default, which depends on where the node runs.
        write_group: The id of the group of ``--write-group``.
        options: The options that advice repeats, as they were typed.
    """

    remote: RemoteLocation
    directory: Path
    cache_size: int | None
    allows_others: bool
    write_group: int | None
    max_delete: DeleteLimit
    private: bool
    profile: str | None
    key: str | None
    as_json: bool
    quiet: bool
    options: tuple[str, ...]

    def require_owner_only(self) -> None:
        """Refuse to show the plaintext of a private folder to other users."""
        if self.allows_others or self.write_group is not None:
            text = (
                f"{self.remote.path} is a private folder, which only you may read. Nothing was"
                " mounted. Mount it without --allow-other and --write-group"
            )
            raise StartupError(text, Exit.USAGE)


def parse_real_path(text: str, origin: str) -> Path:
    """Return an argument as an absolute path without symlinks. It need not exist."""
    path = parse_local(RawValue(text, origin))
    # A mount point is not examined, because its process may be suspended.
    if MountPoint.at(app_directory("XDG_STATE_HOME"), path).is_claimed:
        return path
    return Path(os.path.realpath(path))


def parse_group(text: str) -> int:
    """Return the id of a group. A number need not have a name, as for a container's group."""
    if re.fullmatch(r"[0-9]{1,9}", text):
        return int(text)
    try:
        group = fuse.find_group(text)
    except MountError as error:
        raise config_error(error.strerror or str(error)) from error
    if group is None:
        reason = f"--write-group: this computer has no group {text!r}. Nothing was mounted"
        raise StartupError(reason, Exit.USAGE)
    return group


def find_mount(text: str, origin: str) -> tuple[MountState, str]:
    """Return the latest mount that contains a path, and the path relative to that mount."""
    path = parse_real_path(text, origin)
    found = mounts_containing(path)[0]
    return found, "/".join(path.relative_to(found.directory).parts)


def mounts_containing(path: Path) -> list[MountState]:
    """Return all that was mounted at the innermost mount point above a path, the latest first."""
    states = mount_states(app_directory("XDG_STATE_HOME"))
    found = [state for state in states if path.is_relative_to(state.directory)]
    if not found:
        text = f"{path} is not in a writable mount; aeorsync mount status lists them"
        raise StartupError(text, Exit.USAGE)
    return [state for state in found if state.directory == found[-1].directory]


@contextmanager
def prepared(directory: Path) -> Iterator[MountPoint]:
    """Claim an empty directory for the block, creating it or clearing a stale mount if needed."""
    home = app_directory("XDG_STATE_HOME")
    try:
        fuse.require_support()
        with ExitStack() as stack:
            point = MountPoint.at(home, directory)
            try:
                stack.enter_context(point.claim())
            except BusyError as error:
                text = f"another aeorsync process is already mounting {directory}"
                text += "; see aeorsync mount status"
                raise StartupError(text, Exit.DATA_LOCKED) from error
            fuse.clear_stale_mount(directory)
            remove_tree(point.scratch)
            _remove_abandoned_scratch(home)
            _require_usable(directory, home)
            yield point
    except MountError as error:
        raise config_error(error.strerror or str(error)) from error


def require_outside_private_folders(directory: Path) -> None:
    """Refuse to mount an unencrypted path where the user expects files to be encrypted."""
    private = PrivateFolders(app_directory("XDG_STATE_HOME")).find_enclosing(directory)
    if private is not None:
        raise config_error(
            f"{directory} is inside the private folder {private}, and this mount is not encrypted."
            " Nothing was mounted. Choose another directory"
        )


def _remove_abandoned_scratch(home: Path) -> None:
    """Remove the temporary files of read-only mounts whose process was killed."""
    for point in mount_points(home):
        if point.scratch.exists() and not point.is_claimed:
            with suppress(BusyError, OSError), point.claim():
                remove_tree(point.scratch)


def _require_usable(directory: Path, home: Path) -> None:
    # A sync skips mount points inside its folder, so only the folder itself is refused.
    for _, stored in FolderRegistry(home).all():
        if Path(os.path.realpath(stored.local)) == directory:
            raise config_error(
                f"{directory} is a synced folder. Nothing was mounted. Choose another directory,"
                f" or stop syncing it and run `{forget_command(stored.local)}`"
            )
    if directory.is_relative_to(os.path.realpath(home)):
        text = f"{directory} is in aeorsync's state directory. Choose another directory"
        raise config_error(text)
    try:
        directory.mkdir(parents=True, exist_ok=True)
        is_empty = not any(directory.iterdir())
    except FileExistsError as error:
        text = f"{directory} is a file. Nothing was mounted. Choose an empty directory"
        raise config_error(text) from error
    except OSError as error:
        text = f"cannot use {directory} as a mount point: {error.strerror}"
        raise config_error(text) from error
    if not is_empty:
        raise config_error(
            f"{directory} is not empty, and a mount would hide its files. Nothing was mounted."
            " Choose an empty directory"
        )
