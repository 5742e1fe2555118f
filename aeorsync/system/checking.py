"""Finds and runs the contract checks in `checks`, and provides their assertions."""

import errno
import inspect
import os
import pkgutil
import platform
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import StrEnum
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

from aeorsync.system import checks, files, processes, volumes
from aeorsync.system.interface.files import FileDescriptor


class CheckFailedError(Exception):
    """The system breaks a guarantee."""


class NotSupportedError(Exception):
    """The volume or the system lacks an optional feature, which aeorsync can do without."""


class Outcome(StrEnum):
    """How a check ended."""

    PASSED = "passed"
    FAILED = "failed"
    NOT_SUPPORTED = "not_supported"


class Check(NamedTuple):
    """One guarantee of a part, and the function that tests it in an empty directory."""

    part: str
    name: str
    guarantee: str
    function: Callable[[Path], None]


class Result(NamedTuple):
    """The outcome of a check and, unless it passed, the reason."""

    check: Check
    outcome: Outcome
    reason: str = ""


def require(condition: object, failure: str) -> None:
    """Fail the check unless the condition is true. ``failure`` says what happened instead."""
    if not condition:
        raise CheckFailedError(failure)


def missing_feature(consequence: str, folder: Path | None = None) -> Exception:
    """Return the error for a missing feature that is optional elsewhere, but part of Windows.

    There it means that a native call is broken, so the check fails. A feature of the volume of
    ``folder`` is certain only on a local NTFS or ReFS volume.
    """
    is_certain = processes.has_fixed_features()
    if is_certain and folder is not None:
        with opened_directory(folder) as descriptor:
            is_certain = volumes.capabilities(descriptor).has_stable_inodes
    return (CheckFailedError if is_certain else NotSupportedError)(consequence)


@contextmanager
def require_error(failure: str, *numbers: int) -> Iterator[None]:
    """Fail the check unless the block raises an `OSError` with one of the given error numbers."""
    try:
        yield
    except OSError as error:
        if error.errno not in numbers:
            raise
    else:
        raise CheckFailedError(failure)


@contextmanager
def opened_directory(path: Path, /, **contents: bytes) -> Iterator[int]:
    """Hold a directory open, after creating files with the given names and contents in it."""
    with FileDescriptor(files.open_directory(path)) as directory:
        for name, content in contents.items():
            with FileDescriptor(files.create(name, directory)) as file:
                os.write(file, content)
        yield directory


def find_checks() -> list[Check]:
    """Return all checks: parts by name, and the checks of a part in the order of their source."""
    return [
        Check(part, name.removeprefix("check_"), _first_line(function) or name, function)
        for part in sorted(module.name for module in pkgutil.iter_modules(checks.__path__))
        for name, function in vars(import_module(f"{checks.__name__}.{part}")).items()
        if name.startswith("check_")
    ]


def describe_system(directory: Path) -> dict[str, str]:
    """Return the versions of the system and of Python, and the type of a directory's volume."""
    try:
        with opened_directory(directory) as descriptor:
            volume = volumes.capabilities(descriptor)
        file_system = (volume.file_system or "unknown") + (", network" * volume.is_network)
    except Exception as error:  # noqa: BLE001  # the report matters most on such a system
        file_system = f"unknown: {_describe_error(error)}"
    return {
        "system": platform.platform(),
        "python": f"{platform.python_implementation()} {platform.python_version()}",
        "file_system": file_system,
    }


def run_checks(scratch: Path) -> Iterator[Result]:
    """Run each check in a new subdirectory of ``scratch``. No result names a file or a user."""
    for number, check in enumerate(find_checks()):
        yield _run_check(check, scratch / str(number))


def _run_check(check: Check, directory: Path) -> Result:
    try:
        directory.mkdir()
        check.function(directory)
    except NotSupportedError as error:
        return Result(check, Outcome.NOT_SUPPORTED, str(error))
    except CheckFailedError as error:
        return Result(check, Outcome.FAILED, str(error))
    except Exception as error:  # noqa: BLE001  # any error of a native call is a finding
        return Result(check, Outcome.FAILED, _describe_error(error))
    return Result(check, Outcome.PASSED)


def _describe_error(error: Exception) -> str:
    """Describe an error by its type, numbers and source lines. Its text may contain a path."""
    words = [type(error).__name__]
    if isinstance(error, OSError) and error.errno is not None:
        words.append(errno.errorcode.get(error.errno, f"errno {error.errno}"))
    if windows_code := getattr(error, "winerror", None):
        words.append(f"(Windows error {windows_code})")
    package = f"{__package__}."
    lines = [
        f"{module.removeprefix(package)}:{line}"
        for frame, line in traceback.walk_tb(error.__traceback__)
        if (module := frame.f_globals.get("__name__", "")).startswith(package)
        and module != __name__
    ]
    return " ".join(words) + (f" at {', '.join(lines)}" if lines else "")


def _first_line(function: Callable[..., object]) -> str:
    return (inspect.getdoc(function) or "").partition("\n")[0].removesuffix(".")
