"""Builds the command lines that messages recommend.

A mount syncs a hidden *backing folder* with the same code as ``aeorsync sync``. Once a process has
called `register_mount`, its advice about that folder names the mount's directory and commands.
"""

import shlex
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from aeorsync.system import user


class MountNames(NamedTuple):
    """The names by which the user knows a mount.

    Attributes:
        backing: The backing folder, which messages must not name.
        directory: The mount point.
        url: The server and the mounted path.
        login: The options that select the login for that server.
        command: The command that mounts it.
    """

    backing: Path
    directory: Path
    url: str
    login: tuple[str, ...]
    command: str

    def server_command(self, words: Iterable[str], path: str, *options: str) -> str:
        """Return a command for the server's copy of a path in the mount."""
        from urllib.parse import quote as quote_url  # noqa: PLC0415  # most commands never need it

        url = f"{self.url.rstrip('/')}/{quote_url(path)}" if path else self.url
        return command_line(*words, url, *options, *self.login)

    def hide_backing(self, text: str) -> str:
        """Return a text with the mount point in place of the backing folder."""
        return text.replace(str(self.backing), str(self.directory))


_MOUNTS: Final[dict[Path, MountNames]] = {}


def register_mount(names: MountNames, folder: Path | None = None) -> None:
    """Make all further advice about a folder, by default the backing folder, refer to a mount."""
    _MOUNTS[folder or names.backing] = names


def find_mount(folder: str | Path) -> MountNames | None:
    """Return the registered mount of which a folder is the backing folder."""
    return _MOUNTS.get(Path(folder))


def visible_path(folder: Path) -> Path:
    """Return where the user finds the files of a synced folder or a backing folder."""
    mount = find_mount(folder)
    return folder if mount is None else mount.directory


def quote(word: str) -> str:
    """Quote one argument for the user's shell."""
    return user.quote(word)


def quote_posix(word: str) -> str:
    """Quote one argument in the same way on every system, for text that leaves this machine."""
    return shlex.quote(word)


def join(words: Iterable[str]) -> str:
    """Return a command, quoted for the user's shell."""
    return user.join(words)


def split_posix(line: str) -> list[str]:
    """Return the words of a command that a node has quoted. Raises `ValueError` if it cannot."""
    return shlex.split(line)


def command_line(*words: str | Path) -> str:
    """Return an ``aeorsync`` command, quoted for the user's shell."""
    return join(["aeorsync", *map(str, words)])


def forget_command(folder: str | Path) -> str:
    """Return the command that deletes the sync records of a local folder."""
    return folder_command("forget", folder)


def start_over_command(folder: str | Path) -> str:
    """Return the command after which the next sync merges a folder's files with the server's."""
    return folder_command("forget", folder, *(["--keep-files"] if find_mount(folder) else []))


def folder_command(verb: str, folder: str | Path, *options: str) -> str:
    """Return a subcommand of ``sync`` or ``mount`` for a synced folder or a backing folder."""
    if mount := find_mount(folder):
        return command_line("mount", verb, mount.directory, *options)
    return command_line("sync", verb, folder, *options)


def release_withheld_command(folder: Path, path: str) -> str:
    """Return the command that allows the upload of a withheld path in a folder."""
    if mount := find_mount(folder):
        return command_line("mount", "release", "--withheld", mount.directory / path)
    return command_line("sync", "release", "--withheld", folder.absolute() / path)


def delete_withheld_command(folder: Path, path: str) -> str:
    """Return the command that deletes the withheld leftovers at a path in a synced folder."""
    return command_line("sync", "release", "--delete-withheld", folder.absolute() / path)
