r"""Files that belong to a program on one machine, though they lie in a folder that several share.

There are four kinds, recognised by names that nothing else has:

    marks of open files         take no part (`is_mark`), unless an ignore file takes them in
        .~lock.NAME#            LibreOffice has NAME open
        ~$NAME                  Microsoft Office has NAME open
        .NAME.swp, swo, swn     Vim has NAME open; holds what was not saved yet
        *.lock in `.git`        git is writing there; no branch can have such a name
        .#NAME                  Emacs has NAME open
        NAME.crdownload         Chrome is downloading NAME

    system files                are ignored in the same way (`is_system_file`)
        .DS_Store, ._NAME       Finder's view settings; the extended attributes of NAME on macOS
        Thumbs.db, desktop.ini  thumbnails and view settings of Windows

    git's own records           travel, but are never in conflict: one version stands (`is_note`)
        index                   what is staged, and how files looked. Without it the next commit at
                                the other end would take back what was committed here
        logs                    what each branch was on this machine; its commits stay all the same
                                But that of the stash is its only list, and keeps all versions
        refs/remotes            what the last fetch saw. A conflict copy there would break the next
        FETCH_HEAD, the lists that `git gc` writes, and the like

    stand-ins                   of other sync clients: NAME is in their cloud and not here. They
                                never travel, and NAME is not deleted (`observe.placeholders`)
        NAME.nextcloud          of one byte; likewise NAME.owncloud
        .NAME.icloud            some hundred bytes
        NAME.cloud, .cloudf     empty: odrive, for files and for folders
        NAME.rsls               empty: Resilio Sync
"""

import re
from collections.abc import Iterator
from typing import Final

GIT: Final = ".git"
_SWAPS: Final = (".swp", ".swo", ".swn")
_SYSTEM_FILES: Final = frozenset((".ds_store", "thumbs.db", "desktop.ini"))
_NOTE: Final = re.compile(
    r"((?:.*/)?\.git/(?:(?:modules|worktrees)/(?:(?!(?:refs|objects)/)[^/]+/)+)?)"
    r"(?:index|[A-Z]+_(?:HEAD|EDITMSG)|logs/(?:HEAD|refs/(?!stash\Z).+)|refs/remotes/.+"
    r"|info/refs|objects/info/(?:packs|commit-graph)|gc\.(?:log|pid))"
)
_STAND_INS: Final = (
    ("", ".nextcloud", 1),
    ("", ".owncloud", 1),
    (".", ".icloud", 4096),
    ("", ".cloud", 0),
    ("", ".cloudf", 0),
    ("", ".rsls", 0),
)
"""Beginning and end of their names, and the most bytes that they have."""
_ENDS: Final = tuple(end for _, end, _ in _STAND_INS)


def is_stand_in(name: str, size: int) -> bool:
    """Whether a file of so many bytes only stands for one that is in another program's cloud."""
    return name.endswith(_ENDS) and any(
        size <= most and name.startswith(begin) and name[len(begin) + 1 :].endswith(end)
        for begin, end, most in _STAND_INS
    )


def stand_ins_of(name: str) -> Iterator[str]:
    """Yield the names that stand-ins of a file or a folder have."""
    return (f"{begin}{name}{end}" for begin, end, _ in _STAND_INS)


def is_ignored_by_default(name: str, *, is_in_git: bool) -> bool:
    """Whether a file is not synced unless an ignore file includes it with ``!``."""
    return is_mark(name, is_in_git=is_in_git) or is_system_file(name)


def is_system_file(name: str) -> bool:
    """Whether macOS or Windows creates a file of this name to describe a directory or a file."""
    return name.startswith("._") or name.lower() in _SYSTEM_FILES


def is_mark(name: str, *, is_in_git: bool) -> bool:
    """Whether a file only marks that a program has another one open."""
    if name.startswith(".#") or name.endswith(".crdownload"):
        return True
    if name.startswith("."):
        return name.endswith(_SWAPS) or (name.startswith(".~lock.") and name.endswith("#"))
    return name.startswith("~$") or (is_in_git and name.endswith(".lock"))


def is_note(path: str) -> bool:
    """Whether git keeps a file for itself, so that no user ever compares its versions."""
    return _NOTE.fullmatch(path) is not None


def head_log(path: str) -> str:
    """Return the log that grows with each commit of the repository a git record is in."""
    found = _NOTE.fullmatch(path)
    return f"{found[1]}logs/HEAD" if found else ""
