"""The desktop on Linux: freedesktop.org entries, Nautilus scripts and a Dolphin service menu."""

import html
import os
import re
import shlex
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.system.interface.desktop import FILE_ACTIONS, EntrySettings, FileAction
from aeorsync.system.posix.desktop import entry_command, program_command, write_entry

_ENTRY_NAME: Final = "aeorsync.desktop"
_SOCKET_TABLES: Final = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
_LOOPBACK: Final = bytes((127, 0, 0, 1))
_MAPPED_LOOPBACK: Final = bytes(10) + b"\xff\xff" + _LOOPBACK


def install_entries(settings: EntrySettings) -> None:
    for file, text, mode in _entries(settings):
        write_entry(file, os.fsencode(text), mode)


def remove_entries(settings: EntrySettings) -> None:
    for file, _, _ in _entries(settings):
        with suppress(FileNotFoundError, NotADirectoryError):
            file.unlink()


def has_login_entry(settings: EntrySettings) -> bool:
    return _login_file(settings).exists()


def _login_file(settings: EntrySettings) -> Path:
    return settings.config_home / "autostart" / _ENTRY_NAME


def _entries(settings: EntrySettings) -> Iterator[tuple[Path, str, int]]:
    """Yield the path, content and mode of each entry. The login entry is the last."""
    data = settings.data_home
    yield data / "applications" / _ENTRY_NAME, _application(settings, "desktop", "open"), 0o644
    # Dolphin ignores a service menu that is not executable.
    yield data / "kio" / "servicemenus" / _ENTRY_NAME, _service_menu(settings), 0o755
    for action in FILE_ACTIONS:
        yield data / "nautilus" / "scripts" / action.label, _script(settings, action), 0o755
    yield _login_file(settings), _application(settings, "desktop"), 0o644


def _application(settings: EntrySettings, *arguments: str) -> str:
    return (
        "[Desktop Entry]\n"
        "Type=Application\n"
        "Name=aeorsync\n"
        "Comment=Show the state of your synced folders\n"
        f"Icon={_escape_value(str(settings.icon))}\n"
        f"TryExec={_escape_value(sys.executable)}\n"
        f"Exec={_format_exec(entry_command(settings, arguments))}\n"
        "Terminal=false\n"
        "Categories=Network;FileTransfer;\n"
    )


def _service_menu(settings: EntrySettings) -> str:
    header = (
        "[Desktop Entry]\n"
        "Type=Service\n"
        "MimeType=application/octet-stream;inode/directory;\n"
        "X-KDE-Protocols=file\n"
        "X-KDE-RequiredNumberOfUrls=1\n"
        f"Actions={''.join(f'{action.name};' for action in FILE_ACTIONS)}\n"
    )
    return header + "".join(
        f"\n[Desktop Action {action.name}]\n"
        f"Name={action.label}\n"
        f"Icon={_escape_value(str(settings.icon))}\n"
        f"Exec={_format_exec(entry_command(settings, action.arguments))} %f\n"
        for action in FILE_ACTIONS
    )


def _script(settings: EntrySettings, action: FileAction) -> str:
    return (
        "#!/bin/sh\n"
        "# In a folder, Nautilus passes relative names. In search results it sets only the\n"
        "# variable, which cannot hold a name with a line break.\n"
        'path=$(printf %s "$NAUTILUS_SCRIPT_SELECTED_FILE_PATHS" | head -n 1)\n'
        'if [ -n "$1" ] && [ -e "./$1" ]; then path=$PWD/$1; fi\n'
        f'exec {shlex.join(entry_command(settings, action.arguments))} "${{path:-$PWD}}"\n'
    )


def _format_exec(command: Iterable[str]) -> str:
    """Return a command as the Desktop Entry Specification spells it."""
    words = (
        word
        if re.fullmatch(r"[\w=./-]+", word)
        else '"' + re.sub(r'["`$\\]', r"\\\g<0>", word) + '"'
        for word in command
    )
    return _escape_value(" ".join(words)).replace("%", "%%")


def _escape_value(text: str) -> str:
    return text.replace("\\", "\\\\").replace("\n", "\\n").replace("\r", "\\r")


def run_without_windows() -> None:
    """Do nothing, because only a window would appear in the task bar."""


def qt_advice() -> str:
    return (
        "On Debian and Ubuntu, install the packages libxcb-cursor0, libxcb-icccm4, "
        "libxcb-keysyms1, libxcb-shape0, libxkbcommon-x11-0 and libegl1"
    )


def escape_notification(text: str) -> str:
    return html.escape(text, quote=False)


def notification_command(title: str, text: str) -> list[str] | None:  # noqa: ARG001
    return None


def is_own_connection(server_port: int, client_port: int) -> bool:
    owners = _read_socket_owners()
    if not owners:  # not even the server's socket is listed, as on WSL 1
        return True
    # Root can read the keys anyway, and relays the connections of a Windows browser on WSL 2.
    return any(
        owners.get((_format_address(host, client_port), _format_address(host, server_port)))
        in {os.geteuid(), 0}
        for host in (_LOOPBACK, _MAPPED_LOOPBACK)
    )


def _read_socket_owners() -> dict[tuple[str, str], int]:
    """Return the user of each open TCP socket, by its local and remote address."""
    owners = {}
    for table in _SOCKET_TABLES:
        with suppress(FileNotFoundError, PermissionError):
            for line in table.read_text("ascii").splitlines()[1:]:
                _, local, remote, _, _, _, _, user, _, inode, *_ = line.split()
                if inode != "0":  # a closed socket has none, and is listed as root's
                    owners[local, remote] = int(user)
    return owners


def _format_address(host: bytes, port: int) -> str:
    words = (int.from_bytes(host[at : at + 4], sys.byteorder) for at in range(0, len(host), 4))
    return "".join(f"{word:08X}" for word in words) + f":{port:04X}"
