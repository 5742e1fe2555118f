"""Renames without replacing, and exchanges two names, with ``renameatx_np`` of ``<stdio.h>``."""

import os
from contextlib import suppress
from ctypes import c_char_p, c_int, c_uint
from pathlib import Path
from typing import Final

from aeorsync.system.interface.files import StrPath
from aeorsync.system.macos.native.feature import (
    NativeFeature,
    bind,
    encode_path,
    last_error,
    require,
    scratch_directory,
)
from aeorsync.system.posix.files import UNSUPPORTED_ERRNOS

RENAME_SWAP: Final = 0x2
RENAME_EXCL: Final = 0x4
_AT_FDCWD: Final = -2


class RenameCalls:
    """The bound function."""

    def __init__(self) -> None:
        """Bind the function."""
        self._renameatx_np = bind("renameatx_np", c_int, c_int, c_char_p, c_int, c_char_p, c_uint)

    def try_rename(
        self,
        path: StrPath,
        to_path: StrPath,
        directory: int | None,
        to_directory: int | None,
        flags: int,
    ) -> bool:
        """Rename an entry. Return False if the volume does not support the flags."""
        source, target = (_AT_FDCWD if one is None else one for one in (directory, to_directory))
        if not self._renameatx_np(source, encode_path(path), target, encode_path(to_path), flags):
            return True
        error = last_error()
        if error.errno in UNSUPPORTED_ERRNOS:
            return False
        raise OSError(error.errno, error.strerror, os.fspath(path), None, os.fspath(to_path))


def _load_and_check() -> RenameCalls:
    calls = RenameCalls()
    with scratch_directory() as (path, directory):

        def rename(name: str, to_name: str, flags: int) -> dict[str, bytes]:
            with suppress(FileExistsError):
                calls.try_rename(name, to_name, directory, directory, flags)
            return {file.name: file.read_bytes() for file in Path(path).iterdir()}

        Path(path, "a").write_bytes(b"1")
        Path(path, "b").write_bytes(b"2")
        require(rename("a", "b", RENAME_EXCL) == {"a": b"1", "b": b"2"}, "it replaced a file")
        require(rename("a", "c", RENAME_EXCL) == {"c": b"1", "b": b"2"}, "it did not rename")
        require(rename("b", "c", RENAME_SWAP) == {"b": b"1", "c": b"2"}, "it did not exchange")
    return calls


FEATURE: Final = NativeFeature("renameatx_np", _load_and_check)
