"""The user's account on Windows: local application data, DPAPI and PowerShell."""

import _winapi
import base64
import binascii
import ctypes
import errno
import getpass
import glob
import os
import re
import shlex
import socket
import sys
import winreg
import zlib
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from ctypes import wintypes
from pathlib import Path
from typing import TYPE_CHECKING, Final

from aeorsync.system.windows import native, security

if TYPE_CHECKING:
    from aeorsync.system.interface.user import DirectoryKind

assert sys.platform == "win32"  # noqa: S101  # for the type checker

_SEALED_PREFIX: Final = b"dpapi:"
_CRYPTPROTECT_UI_FORBIDDEN: Final = 0x1

_PLAIN_WORD: Final = re.compile(r"(?!-[^-].*[.:])[\w./:\\=+-]+")
"""A word that needs no quotes. PowerShell splits one like ``-a.b`` in two."""
_SPECIAL_IN_DOUBLE_QUOTES: Final = re.compile(r'[$`%!"\u201c-\u201e]|\\\Z')
_SINGLE_QUOTE: Final = re.compile(r"['\u2018-\u201b]")
"""PowerShell treats typographic quotes like plain ones."""


class _Blob(ctypes.Structure):
    """DATA_BLOB."""

    _fields_ = (("size", wintypes.DWORD), ("data", ctypes.c_void_p))


def current_id() -> int:
    return zlib.crc32(security.current_user_sid().encode()) >> 1


def name_of(user_id: int) -> str | None:
    try:
        return getpass.getuser() if user_id == current_id() else None
    except OSError:
        return None


def host_name() -> str:
    return socket.gethostname()


def machine_id() -> bytes:
    path, access = r"SOFTWARE\Microsoft\Cryptography", winreg.KEY_READ | winreg.KEY_WOW64_64KEY
    try:
        with winreg.OpenKey(winreg.HKEY_LOCAL_MACHINE, path, access=access) as key:
            return str(winreg.QueryValueEx(key, "MachineGuid")[0]).encode()
    except OSError:
        return b""


def system_name() -> str:
    return "Windows"


def has_display(environment: Mapping[str, str]) -> bool:
    return not environment.get("SSH_CONNECTION")


def default_directory(
    kind: DirectoryKind, environment: Mapping[str, str] | None = None
) -> Path | None:
    # Not the roaming profile: sync records and sealed keys belong to one machine.
    variables = os.environ if environment is None else environment
    base = Path(variables.get("LOCALAPPDATA", ""))
    if not base.is_absolute():
        base = Path(variables.get("USERPROFILE", ""), "AppData", "Local")
    if not base.is_absolute():
        return None
    return base / "aeorsync" / "data" if kind == "data" else base / "aeorsync"


def redirect_directory(link: Path, target: Path) -> None:
    with suppress(FileNotFoundError):
        link.rmdir()  # of a junction, this removes only the link
    _winapi.CreateJunction(str(target), str(link))


def installation_warning() -> str | None:
    if "\\windowsapps\\pythonsoftwarefoundation.python." not in sys.base_prefix.lower():
        return None
    return (
        "This Python is from the Microsoft Store. It keeps logins and sync records in a folder "
        "that other programs cannot see, and that is deleted when Python is uninstalled. Install "
        "aeorsync with uv, or with the Python from python.org."
    )


def seals_secrets() -> bool:
    return True


def seal(secret: bytes) -> bytes:
    return _SEALED_PREFIX + base64.b64encode(_call_dpapi("CryptProtectData", secret))


def unseal(stored: bytes) -> bytes:
    if not stored.startswith(_SEALED_PREFIX):
        return stored
    try:
        sealed = base64.b64decode(stored.removeprefix(_SEALED_PREFIX))
        return _call_dpapi("CryptUnprotectData", sealed)
    except (OSError, binascii.Error) as error:
        reason = "it is damaged, or was encrypted by another Windows account or computer"
        raise OSError(errno.EACCES, reason) from error


def _call_dpapi(name: str, data: bytes) -> bytes:
    """Call CryptProtectData or CryptUnprotectData, which take the same arguments."""
    pointer = wintypes.LPVOID
    function = native.declare(
        "crypt32", name, wintypes.BOOL, *[pointer] * 5, wintypes.DWORD, pointer
    )
    buffer = ctypes.create_string_buffer(data)
    source, result = _Blob(len(data), ctypes.addressof(buffer)), _Blob()
    flags = _CRYPTPROTECT_UI_FORBIDDEN
    native.check(function(ctypes.byref(source), *[None] * 4, flags, ctypes.byref(result)))
    try:
        return ctypes.string_at(result.data, result.size)
    finally:
        native.local_free(result.data)


def has_posix_shell() -> bool:
    return False


def quote(word: str) -> str:
    """Quote for PowerShell. Double quotes are preferred, since cmd.exe understands them too."""
    if _PLAIN_WORD.fullmatch(word):
        return word
    if not _SPECIAL_IN_DOUBLE_QUOTES.search(word):
        return f'"{word}"'
    return "'" + _SINGLE_QUOTE.sub(r"\g<0>\g<0>", word) + "'"


def join(words: Iterable[str]) -> str:
    line = " ".join(map(quote, words))
    # Without the call operator, a quoted program name is only a string.
    return f"& {line}" if line.startswith(("'", '"')) else line


def chain(commands: Sequence[str]) -> str:
    # Windows PowerShell 5 has no && operator.
    first, *rest = commands
    return f"{first}; if ($?) {{ {chain(rest)} }}" if rest else first


def with_input(command: str, file: str, *, on_own_line: bool = False) -> str:
    separator = "\n    " if on_own_line else " "
    return f"Get-Content -LiteralPath {quote(file)} |{separator}{command}"


def line_continuation() -> str:
    return "`"


def split_words(line: str) -> list[str]:
    words = shlex.shlex(line, posix=True)
    words.whitespace_split, words.commenters, words.escape = True, "", ""
    return list(words)


def expand_local_argument(argument: str) -> list[str]:
    # Only a bare ~ is the home directory: Office names its lock files ~$name.
    if argument == "~" or argument.startswith(("~/", "~\\")):
        argument = os.path.expanduser(argument)  # noqa: PTH111  # keeps a trailing separator
    drive, rest = os.path.splitdrive(argument)
    if "*" not in rest and "?" not in rest:
        return [argument]
    pattern = drive + rest.replace("[", "[[]")  # brackets are ordinary characters on Windows
    return sorted(glob.glob(pattern, include_hidden=True)) or [argument]  # noqa: PTH207
