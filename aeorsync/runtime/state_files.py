"""Reads the small files in which aeorsync keeps its state. Blocking; safe from any thread.

Only a file that does not exist is absent. A damaged or unreadable one raises `StateFileError`, and
the caller decides what follows:

    without the file                       the caller
    ----------------                       ----------
    some work is repeated (a cache)        rebuilds it silently
    a setting or a record does not apply   continues, after `StateFileError.warn`
    data could be lost or leaked           stops, and says what was kept and what to do
"""

from collections.abc import Callable
from functools import cache
from pathlib import Path

import msgspec

from aeorsync.errors import DECODE_ERRORS, BadRequestError, CorruptError
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.system import files


class StateFileError(CorruptError):
    """A state file is damaged or unreadable. The message names it, and never quotes from it."""

    def __init__(self, file: Path, os_error: OSError | None = None) -> None:
        problem = "is damaged" if os_error is None else f"cannot be read: {os_error.strerror}"
        super().__init__(f"{file} {problem}")
        self.os_error = os_error  # None if the file was read, but is damaged

    def warn(self, consequence: str) -> None:
        """Log the problem, with what follows and what to do. A process logs each text once."""
        _warn_once(f"{self.message}. {consequence}")


def read[T](file: Path, parse: Callable[[bytes], T], *, max_bytes: int = -1) -> T | None:
    """Return what ``parse`` makes of a file, or None if the file does not exist.

    ``parse`` rejects damaged content with `BadRequestError` or one of `DECODE_ERRORS`.
    """
    try:
        with files.open_reader(file) as reader:
            return parse(reader.read(max_bytes))
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError as error:
        raise StateFileError(file, error) from error
    except (BadRequestError, *DECODE_ERRORS) as error:
        raise StateFileError(file) from error


def read_json[T](file: Path, shape: type[T]) -> T | None:
    """Like `read`, for JSON of a given shape."""
    return read(file, lambda data: msgspec.json.decode(data, type=shape))


def read_ascii(file: Path) -> str | None:
    """Like `read`, for a key or other ASCII text. Surrounding white space is removed."""
    return read(file, lambda data: data.decode("ascii").strip())


@cache
def _warn_once(message: str) -> None:
    import logging  # noqa: PLC0415  # slow to import, and every command loads this module

    # A command has no log handler, so Python prints the warning to standard error.
    logging.getLogger(__name__).warning("%s", escape_unprintable(message))
