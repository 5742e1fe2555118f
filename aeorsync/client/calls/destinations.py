r"""Checks the local destination of a download against names that a server chose.

A server accepts names that mean something else on some systems:

    name            meaning
    ----            -------
    ..\..\x, C:\x   a path outside the target folder
    a:b, NUL        a hidden stream of another file, a device
    README          the existing file ``readme``, on a volume that ignores case
    é               the existing file whose é is in another Unicode form
    REPORT~1.TXT    the existing file that has this short alias

Such a name is refused, and is never altered to fit. For a file or folder that the user names,
another case or Unicode form counts as the same name, unless the server has both spellings.
"""

import errno
import os
import unicodedata
from pathlib import Path
from typing import NamedTuple

from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.errors import ConflictError
from aeorsync.runtime.entries import entry_exists
from aeorsync.system import files, volumes
from aeorsync.system.interface.files import ImpossibleNameError


class NameClashError(ConflictError):
    """The disk treats the name of a download as that of another file, which was not modified."""

    listed_name: str | None = None
    """The name of that file, if it is in the same directory as the download."""


class Destination(NamedTuple):
    """The local file that a download creates.

    Attributes:
        directory: The open parent directory. If it is given, the file is created there, and the
            rest of ``path`` serves only for messages.
    """

    path: Path
    directory: int | None = None

    def sibling(self, name: str) -> str | Path:
        """Return how to refer to a name in the same directory, together with `directory`."""
        return self.path.with_name(name) if self.directory is None else name

    @property
    def entry(self) -> str | Path:
        """How to refer to the file itself, together with `directory`."""
        return self.path if self.directory is None else self.path.name


def impossible_name_reason(name: str) -> str | None:
    """Return why this system cannot store a name, or None if it can."""
    reason = volumes.name_error(name)
    return reason and f"this system cannot store the name: {reason}"


def require_safe_destination(server_path: str, to: Path) -> None:
    """Raise `ImpossibleNameError` if a local path ends with a name that this system cannot store.

    This includes a path that the caller built as ``folder / name`` from the end of
    ``server_path``. Such a path may look valid, since joining has already interpreted the name.
    """
    names = server_path.strip("/").split("/")
    for index, name in enumerate(names):
        if name and (reason := impossible_name_reason(name)):
            tail = "/".join(names[index:])
            if any(folder / tail == to for folder in (to, *to.parents)):
                raise ImpossibleNameError(errno.EINVAL, reason, str(to))
    require_possible_name(to)


def require_possible_name(to: Path) -> None:
    """Raise `ImpossibleNameError` if this system cannot store the last name of a local path."""
    if to.name not in {"", ".."} and (reason := impossible_name_reason(to.name)):
        raise ImpossibleNameError(errno.EINVAL, reason, str(to))


def find_other_spelling(name: str, directory: int, *, exact_form: bool = False) -> str | None:
    """Return the case twin or long name that ``name`` opens; None if it opens no other entry.

    Another Unicode form counts as the same name, unless ``exact_form`` is set. Blocking.
    """
    if not entry_exists(name, directory):
        return None
    normalize = str if exact_form else to_nfc
    if normalize(real := files.real_name(name, directory)) != normalize(name):
        return real
    variants = {_swap_one_letter(name), to_nfc(name), unicodedata.normalize("NFD", name)}
    if not any(entry_exists(one, directory) for one in variants - {name}):
        return None  # the volume distinguishes spellings, so no listing is needed
    folded = _fold(name)
    twins = [entry.name for entry in files.list_entries(directory) if _fold(entry.name) == folded]
    return None if normalize(name) in map(normalize, twins) else min(twins, default=None)


def other_spelling_at(to: Destination, *, exact_form: bool = False) -> str | None:
    """Return `find_other_spelling` for a destination. Blocking."""
    directory = (
        files.open_directory(to.path.parent) if to.directory is None else os.dup(to.directory)
    )
    try:
        return find_other_spelling(to.path.name, directory, exact_form=exact_form)
    finally:
        os.close(directory)


def is_variant_of(name: str, other: str) -> bool:
    """Whether two names differ at most in case and Unicode form."""
    return _fold(name) == _fold(other)


def same_entry_reason(other: str) -> str:
    """Return why a name that opens the entry ``other`` is not written."""
    return f"this disk treats the name as '{other}', which was not overwritten"


def _fold(name: str) -> str:
    return to_nfc(name).upper().casefold()


def _swap_one_letter(name: str) -> str:
    """Change the case of one letter, preferably an ASCII letter, on which all volumes agree."""
    letters = (one for one in name if one.swapcase() != one and one.swapcase().swapcase() == one)
    letter = min(letters, default="")
    return name.replace(letter, letter.swapcase(), 1)
