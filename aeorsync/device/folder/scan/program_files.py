"""Recognizes files that belong to a program on one machine, inside a shared folder.

There are five kinds, each recognized by its distinctive names:

    lock files                  are ignored (`is_lock_file`), unless an ignore file includes them
        .~lock.NAME#            LibreOffice has NAME open
        lu1187567sy.tmp         LibreOffice is saving through it
        ~$NAME                  Microsoft Office has NAME open
        .NAME.swp, swo, swn     Vim has NAME open; contains the unsaved changes
        *.lock in `.git`        git is writing there; no branch can have such a name
        .#NAME                  Emacs has NAME open
        NAME.crdownload         Chrome is downloading NAME

    system files                are ignored in the same way (`is_system_file`)
        .DS_Store, ._NAME       Finder's view settings; the extended attributes of NAME on macOS
        Thumbs.db, desktop.ini  thumbnails and view settings of Windows
        Icon, a carriage return the custom icon of a folder on macOS

    entries of Windows          are ignored in the same way, but only there (`is_windows_entry`)
        System Volume Information
        ~NAME.tmp               Office is saving through it, and fails if another program reads it

    git's bookkeeping files     are synced without conflicts (`is_git_bookkeeping`)
        index                   the staged state and file stats. Without it, the next commit on
                                another machine would revert what was committed here
        logs                    the earlier tips of each branch; the commits are kept anyway.
                                The stash's log is its only list, so it keeps all versions
        refs/remotes            the result of the last fetch. A conflict copy would break the next
        FETCH_HEAD, the lists that `git gc` writes, and the like

    placeholders                of other sync clients, which keep NAME in their cloud. They are
                                never synced, and NAME is not deleted (`local_checks.placeholders`)
        NAME.nextcloud          one byte; likewise NAME.owncloud
        .NAME.icloud            a few hundred bytes
        NAME.cloud, .cloudf     empty: odrive, for files and for folders
        NAME.rsls               empty: Resilio Sync
"""

from collections.abc import Iterator
from typing import Final

from aeorsync.core.regexes import lazy_regex

GIT: Final = ".git"
_SYSTEM_FILES: Final = frozenset((".ds_store", "thumbs.db", "desktop.ini", "icon\r"))
_LOCK_FILE: Final = lazy_regex(
    r"(?s)\.~lock\..*#|lu[0-9]{2,}[0-9a-z]+\.tmp|~\$.*|(?=\.).*\.sw[pon]|\.#.*"
)
_GIT_BOOKKEEPING: Final = lazy_regex(
    r"((?:.*/)?\.git/(?:(?:modules|worktrees)/(?:(?!(?:refs|objects)/)[^/]+/)+)?)"
    r"(?:index|[A-Z]+_(?:HEAD|EDITMSG)|logs/(?:HEAD|refs/(?!stash\Z).+)|refs/remotes/.+"
    r"|info/refs|objects/info/(?:packs|commit-graph)|gc\.(?:log|pid))"
)
_PLACEHOLDERS: Final = (
    ("", ".nextcloud", 1),
    ("", ".owncloud", 1),
    (".", ".icloud", 4096),
    ("", ".cloud", 0),
    ("", ".cloudf", 0),
    ("", ".rsls", 0),
)
"""The name prefix, name suffix and maximum size of each kind of placeholder."""
_PLACEHOLDER_SUFFIXES: Final = tuple(end for _, end, _ in _PLACEHOLDERS)


def is_placeholder(name: str, size: int) -> bool:
    """Whether a file with this name and size is another sync client's placeholder."""
    return name.endswith(_PLACEHOLDER_SUFFIXES) and any(
        size <= max_size and name.startswith(begin) and name[len(begin) + 1 :].endswith(end)
        for begin, end, max_size in _PLACEHOLDERS
    )


def placeholder_names(name: str) -> Iterator[str]:
    """Yield the names that placeholders of a file or directory would have."""
    return (f"{begin}{name}{end}" for begin, end, _ in _PLACEHOLDERS)


def is_ignored_by_default(name: str, *, is_in_git: bool) -> bool:
    """Whether a file is not synced unless an ignore file includes it with ``!``."""
    return is_lock_file(name, is_in_git=is_in_git) or is_system_file(name)


def is_system_file(name: str) -> bool:
    """Whether macOS or Windows creates a file of this name to describe a directory or a file."""
    return name.startswith("._") or name.lower() in _SYSTEM_FILES


def is_windows_entry(name: str, *, is_folder: bool) -> bool:
    """Whether an entry belongs to Windows or to Office, if it is on a disk that they lock."""
    if is_folder:
        return name.lower() == "system volume information"
    return name.startswith("~") and name.lower().endswith(".tmp")


def is_lock_file(name: str, *, is_in_git: bool) -> bool:
    """Whether a file only marks that a program has another one open."""
    if _LOCK_FILE.fullmatch(name) or name.endswith(".crdownload"):
        return True
    return is_in_git and name.endswith(".lock") and not name.startswith(".")


def libreoffice_lock_name(name: str) -> str:
    """Return the name of the lock file that LibreOffice writes when it opens or saves a file."""
    return f".~lock.{name}#"


def is_git_bookkeeping(path: str) -> bool:
    """Whether a file is internal to git, so that no user ever compares its versions."""
    return _GIT_BOOKKEEPING.fullmatch(path) is not None


def head_reflog_path(path: str) -> str:
    """Return the HEAD reflog of the repository that a bookkeeping file belongs to."""
    found = _GIT_BOOKKEEPING.fullmatch(path)
    return f"{found[1]}logs/HEAD" if found else ""
