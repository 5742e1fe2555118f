"""The user's account on Unix: XDG directories, secrets guarded by file modes, a POSIX shell."""

import os
import shlex
import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from aeorsync.system.interface.user import DirectoryKind

assert sys.platform != "win32"  # noqa: S101  # for the type checker

_BASE_DIRECTORIES: Final = {"config": ".config", "data": ".local/share", "state": ".local/state"}


def current_id() -> int:
    return os.geteuid()


def name_of(user_id: int) -> str | None:
    import pwd  # noqa: PLC0415  # needed only for messages

    try:
        return pwd.getpwuid(user_id).pw_name
    except KeyError, OverflowError:
        return None


def host_name() -> str:
    return os.uname().nodename


def machine_id() -> bytes:
    try:
        return Path("/etc/machine-id").read_bytes()
    except OSError:
        return b""


def system_name() -> str:
    if hasattr(sys, "getandroidapilevel"):
        return "Android"
    kernel = os.uname().sysname
    return "macOS" if kernel == "Darwin" else kernel


def has_display(environment: Mapping[str, str]) -> bool:
    has_server = bool(environment.get("DISPLAY") or environment.get("WAYLAND_DISPLAY"))
    return has_server or system_name() == "macOS"


def default_directory(
    kind: DirectoryKind, environment: Mapping[str, str] | None = None
) -> Path | None:
    try:
        home = Path.home() if environment is None else environment.get("HOME")
    except RuntimeError:
        return None
    return Path(home, _BASE_DIRECTORIES[kind], "aeorsync") if home else None


def redirect_directory(link: Path, target: Path) -> None:
    with suppress(FileNotFoundError, NotADirectoryError):
        link.rmdir()
    staged = link.with_suffix(".new-link")
    staged.unlink(missing_ok=True)
    staged.symlink_to(target)
    staged.replace(link)


def installation_warning() -> str | None:
    return None


def seals_secrets() -> bool:
    return False


def seal(secret: bytes) -> bytes:
    return secret


def unseal(stored: bytes) -> bytes:
    return stored


def has_posix_shell() -> bool:
    return True


def quote(word: str) -> str:
    return shlex.quote(word)


def join(words: Iterable[str]) -> str:
    return shlex.join(words)


def chain(commands: Sequence[str]) -> str:
    return " && ".join(commands)


def with_input(command: str, file: str, *, on_own_line: bool = False) -> str:
    separator = " \\\n    " if on_own_line else " "
    return f"{command}{separator}< {shlex.quote(file)}"


def line_continuation() -> str:
    return "\\"


def split_words(line: str) -> list[str]:
    return shlex.split(line)


def expand_local_argument(argument: str) -> list[str]:
    return [argument]
