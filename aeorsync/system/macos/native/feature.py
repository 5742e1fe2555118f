"""Loads functions of macOS, and checks that they work before anything relies on them.

This code is not tested on a Mac. Each group of native calls is therefore a `NativeFeature` that
tests itself at first use, in a temporary directory and never among the user's files. If a function
is missing or misbehaves, callers use a portable fallback, and ``aeorsync check-system`` says why.

Variadic functions, such as ``fcntl``, must not be bound here: arm64 passes their arguments
differently. Python's own modules call them correctly.
"""

import ctypes
import errno
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from typing import Any, Final

from aeorsync.system import fallbacks
from aeorsync.system.interface.files import FileDescriptor, posix_error

SYSTEM_LIBRARY: Final = "/usr/lib/libSystem.B.dylib"
_TRANSIENT_ERRNOS: Final = frozenset(
    (errno.EDQUOT, errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOSPC)
)


class SelfCheckError(Exception):
    """A native function is missing, or did not behave as documented."""


class NativeFeature[Calls]:
    """A group of native calls that is used only after its self-check has passed."""

    def __init__(self, name: str, load_and_check: Callable[[], Calls]) -> None:
        """Declare a feature. Nothing is loaded before the first call of `load`."""
        self.name = name
        self._load_and_check = load_and_check
        self._calls: Calls | None = None
        self._is_decided = False
        self._lock = threading.Lock()

    def load(self) -> Calls | None:
        """Return the checked calls, or None if the caller must use its fallback."""
        if not self._is_decided:
            with self._lock:
                if not self._is_decided:
                    self._run_self_check()
        return self._calls

    def _run_self_check(self) -> None:
        try:
            self._calls = self._load_and_check()
        except Exception as error:  # noqa: BLE001 - every failure selects the fallback
            fallbacks.record(self.name, _describe(error))
            if isinstance(error, OSError) and error.errno in _TRANSIENT_ERRNOS:
                return  # a full disk says nothing about the calls, so check again next time
        self._is_decided = True


def _describe(error: Exception) -> str:
    """Return why a self-check failed, without any path."""
    if isinstance(error, SelfCheckError):
        return str(error)
    reason = error.strerror if isinstance(error, OSError) else None
    return f"its self-check failed ({reason or type(error).__name__})"


@cache
def load_library(path: str) -> ctypes.CDLL:
    """Load a system library. Raises `OSError` if it is missing."""
    return ctypes.CDLL(path, use_errno=True)


def bind(
    name: str, result: type | None, *parameters: type, library: str = SYSTEM_LIBRARY
) -> Callable[..., Any]:
    """Return a C function with the given signature. Fail the self-check if it is missing."""
    try:
        function = load_library(library)[name]
    except OSError, AttributeError:
        raise SelfCheckError(f"the system lacks {name}") from None
    function.restype = result
    function.argtypes = parameters
    return function


def last_error() -> OSError:
    """Return the error of this thread's last native call."""
    return posix_error(ctypes.get_errno())


def check_result(result: int) -> int:
    """Return the result of a call that reports an error with -1, or raise that error."""
    if result < 0:
        raise last_error()
    return result


def encode_path(path: str | os.PathLike[str]) -> bytes:
    """Encode a path for C, which would end it at a null byte."""
    encoded = os.fsencode(path)
    if b"\0" in encoded:
        raise ValueError("embedded null byte")
    return encoded


def require(condition: object, failure: str) -> None:
    """Fail a self-check unless a condition holds."""
    if not condition:
        raise SelfCheckError(failure)


@contextmanager
def scratch_directory() -> Iterator[tuple[str, int]]:
    """Create a private temporary directory, and yield its real path and its descriptor."""
    import tempfile  # noqa: PLC0415 - most commands run no self-check that needs it

    with ExitStack() as stack:
        # Without an explicit parent, `tempfile` falls back to the working directory.
        parent = os.environ.get("TMPDIR") or "/tmp"  # noqa: S108
        path = stack.enter_context(tempfile.TemporaryDirectory("", "aeorsync-check-", parent))
        directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        stack.callback(os.close, directory)
        yield os.path.realpath(path), directory


@contextmanager
def scratch_file(mode: int = 0o600) -> Iterator[int]:
    """Create an empty file in a private temporary directory, and yield its descriptor."""
    with (
        scratch_directory() as (_, directory),
        FileDescriptor(
            os.open("file", os.O_RDWR | os.O_CREAT | os.O_EXCL, mode, dir_fd=directory)
        ) as file,
    ):
        yield file
