r"""Distinguishes local paths from server paths by their spelling alone.

    argument                 meaning
    --------                 -------
    ., ./a, ../a             local
    C:\a, C:/a, \\nas\a      local, where paths have drives
    .\a, docs\a              local, where a backslash separates names
    /a, //a                  on the server, where local absolute paths begin with a drive

Any other argument may be either; `cli.local_paths` decides.
"""

import os
from pathlib import Path

from aeorsync.system import user


def is_url(text: str) -> bool:
    """Whether an argument is the URL of a server."""
    return text.startswith(("http://", "https://"))


def is_local_spelling(text: str) -> bool:
    """Whether an argument can only be a local path."""
    if text.startswith("/") or is_url(text):
        return False
    has_local_separator = os.sep != "/" and os.sep in text
    return text.partition("/")[0] in {".", ".."} or has_local_separator or bool(Path(text).drive)


def is_server_spelling(text: str) -> bool:
    """Whether an argument can only be a path on a server."""
    return is_url(text) or (text.startswith("/") and not Path("/").is_absolute())


def ends_with_separator(text: str) -> bool:
    """Whether a local path is written as a folder."""
    return text.endswith(("/", os.sep))


def expand_home(path: Path) -> Path:
    """Return a local path with a leading ``~`` expanded, if the shell has not done so."""
    return (
        Path(*user.expand_local_argument("~"), *path.parts[1:])
        if path.parts[:1] == ("~",)
        else path
    )


def expand_local_paths(*arguments: str | Path) -> list[Path]:
    """Return local paths with ``~`` and wildcards expanded, if the shell has not done so."""
    return [Path(one) for text in arguments for one in user.expand_local_argument(str(text))]
