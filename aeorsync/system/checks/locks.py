"""Contract checks of the ``locks`` part."""

import os
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from aeorsync.system import files, locks
from aeorsync.system.checking import (
    CheckFailedError,
    missing_feature,
    require,
)
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.system.interface.locks import DirectoryClaimedError

_CHILD_TIMEOUT_S: Final = 60
_RELEASE_TIMEOUT_S: Final = 10
_CHILD: Final = """
import os, pathlib, sys
from aeorsync.system import locks
file = locks.open_lock_file(pathlib.Path(sys.argv[1]))
print(*map(int, [{}]), flush=True)
os._exit(0)
"""


def check_file_locks(folder: Path) -> None:
    """An exclusive lock excludes all others; shared ones coexist."""
    with (
        FileDescriptor(locks.open_lock_file(folder / "lock")) as one,
        FileDescriptor(locks.open_lock_file(folder / "lock", create=False)) as other,
    ):
        require(locks.try_lock(one), "a new file is locked")
        require(not locks.try_lock(other), "a file was locked twice")
        require(not locks.try_lock(other, shared=True), "a locked file took a shared lock")
        locks.unlock(one)
        locks.unlock(one)
        require(locks.try_lock(one, shared=True), "an unlocked file is still locked")
        require(not locks.try_lock(other), "a shared lock did not exclude an exclusive one")
        require(locks.try_lock(other, shared=True), "two shared locks conflict")


def check_locked_file_is_usable(folder: Path) -> None:
    """Others can read, write and delete a locked file."""
    with FileDescriptor(locks.open_lock_file(folder / "lock")) as holder:
        require(locks.try_lock(holder), "a new file is locked")
        with FileDescriptor(files.open_to_update(folder / "lock")) as other:
            os.write(other, b"text")
            require(files.read_at(other, 10, 0) == b"text", "the content differs")
        files.remove(folder / "lock")


def check_byte_locks(folder: Path) -> None:
    """Another process sees exactly which bytes are locked."""
    with FileDescriptor(locks.open_lock_file(folder / "lock")) as file:
        held = locks.byte_locks(file)
        require(all(map(held.try_lock, (0, 5, 5, 9))), "a byte could not be locked")
        for offset in (9, 9):
            held.unlock(offset)
        seen = _evaluate_in_child(
            folder / "lock",
            "*(locks.is_byte_locked(file, at) for at in (0, 1, 5, 9))",
            "*(locks.is_byte_locked(file, at, or_later=True) for at in (1, 6))",
            "*map(locks.byte_locks(file).try_lock, (5, 9))",
        )
    require(seen == "1 0 1 0 1 0 0 1", f"the other process saw {seen}")


def check_locks_end_with_process(folder: Path) -> None:
    """The locks of a process end when it exits without cleanup."""
    held = _evaluate_in_child(folder / "lock", "locks.try_lock(file)")
    require(held == "1", "a new file is locked")
    with FileDescriptor(locks.open_lock_file(folder / "lock")) as file:
        require(_becomes_true(lambda: locks.try_lock(file)), "the file is still locked")


def check_directory_lock(folder: Path) -> None:
    """A directory is locked once, even after it was renamed."""
    files.make_directory(folder / "before")
    try:
        first = locks.try_lock_directory(folder / "before")
    except OSError as error:
        raise missing_feature("the volume cannot lock directories") from error
    if first is None:
        raise CheckFailedError("a new directory is locked")
    with ExitStack() as stack:
        stack.callback(first.release)
        files.rename_no_replace(folder / "before", folder / "after")
        if second := locks.try_lock_directory(folder / "after"):
            stack.callback(second.release)
        require(second is None, "a directory was locked twice")
    if third := locks.try_lock_directory(folder / "after"):
        third.release()
    require(third, "a released directory is still locked")


def check_directory_claims(folder: Path) -> None:
    """Claims on a directory conflict only if their keys are equal."""
    key, other_key = b"1" * 32, b"2" * 32
    try:
        claim = locks.claim_directory(folder, key)
    except OSError as error:
        raise missing_feature("the system cannot claim directories") from error
    try:
        locks.claim_directory(folder, other_key).release()
        try:
            locks.claim_directory(folder, key).release()
        except DirectoryClaimedError as error:
            require(error.user is None, "this user's claim was taken for another user's")
        else:
            raise CheckFailedError("a directory was claimed twice")
    finally:
        claim.release()
    locks.claim_directory(folder, key).release()


def _evaluate_in_child(path: Path, *expressions: str) -> str:
    """Return truth values, as digits, from a process that has ``path`` open as ``file``."""
    command = [sys.executable, "-P", "-c", _CHILD.format(", ".join(expressions)), str(path)]
    done = subprocess.run(  # noqa: S603 - our own interpreter and source
        command, capture_output=True, check=True, timeout=_CHILD_TIMEOUT_S
    )
    return done.stdout.decode().strip()


def _becomes_true(condition: Callable[[], bool]) -> bool:
    """Wait for a condition. Windows may release the locks of a process some time after its end."""
    for _ in range(_RELEASE_TIMEOUT_S * 10):
        if condition():
            return True
        time.sleep(0.1)
    return False
