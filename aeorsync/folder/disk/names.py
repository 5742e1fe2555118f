"""Checks which names may travel.

A local name that the server would refuse, and a server's name that the disk cannot hold, are
reported: the client never renames, shortens or guesses.
"""

import sys

from aeorsync.core import paths
from aeorsync.core.versions import MAX_TARGET
from aeorsync.errors import BadRequestError, NotFoundError, StartupError
from aeorsync.folder.disk import temp_names
from aeorsync.runtime import randomness


def flaw(path: str) -> str | None:
    """Return what is wrong with a path, as a sentence for the user; None when nothing is.

    The path is relative to the folder; a name that is not UTF-8 has lone surrogates in it.
    """
    if temp_names.is_temp(path.rpartition("/")[2]):
        return "The name is reserved for temporary files."
    try:
        if paths.parse("/" + path) != "/" + path:
            return "The path contains an empty name."
    except NotFoundError:
        return "The name is reserved for the server's own records."
    except BadRequestError as error:
        if any("\udc80" <= char <= "\udcff" for char in path):
            return "The name is not UTF-8."
        return error.message
    return None


def target_flaw(target: str) -> str | None:
    """Return what is wrong with the target of a symlink; None when nothing is."""
    try:
        size = len(target.encode())
    except UnicodeEncodeError:
        return "The target of the link is not UTF-8."
    if not 0 < size <= MAX_TARGET:
        return f"The target of the link is empty, or longer than {MAX_TARGET} bytes."
    return "The target of the link contains a NUL." if "\0" in target else None


def rescued(name: str) -> str:
    """Return another name to use beside ``name``, short enough for the disk."""
    mark = f" (rescued {randomness.token_hex(2)})"
    stem, dot, suffix = name.rpartition(".")
    if not stem or len(suffix.encode()) > paths.MAX_NAME // 4:
        stem, dot, suffix = name, "", ""
    room = paths.MAX_NAME - len(f"{mark}{dot}{suffix}".encode())
    short = stem.encode()[:room].decode(errors="ignore")
    return f"{short}{mark}{dot}{suffix}"


def require_utf8() -> None:
    """Refuse to look at a folder where Python reads names in another encoding.

    The command line sees to that itself; another program that keeps folders has to.
    """
    encoding = sys.getfilesystemencoding()
    if encoding != "utf-8":
        text = (
            f"this program reads the names of files as {encoding}, so files would seem renamed or"
            " deleted; nothing was changed. Start Python with -X utf8"
        )
        raise StartupError(text, 1)
