"""Recognizes the temporary files through which programs save, and trash directories.

No protocol tells a save from a rename. These names always mean a save. A few other backups are
recognized if the file's name is refilled at once (`folder.scan.same_file`).

    NAME.tmp, NAME.tmp.17, NAME.part, NAME.new    most programs and libraries
    NAME~, NAME.bak, NAME.orig, #NAME#            backups of Emacs, Vim, AutoCAD and patch
    ~WRL0001.tmp, 4F2A91C0                        Word and Excel
    .goutputstream-X, NAME___jb_tmp___            GNOME and JetBrains
    sedAb12Cd, tmpab12cd34                        sed -i and Python
    NAME.blend@                                   Blender
    NAME.sb-1a2b3c4d-X/NAME                       macOS
"""

import posixpath
import re
from typing import Final

from aeorsync.core import paths

_TEMPORARY: Final = re.compile(
    r"""(?:\A|/)(?:
        [^/]*(?i:\.te?mp(?:[._-]?[0-9a-f][0-9a-f._-]*)?|\.(?:bak|orig|part|partial|new|swp|crswap))
      | [^/]*(?:~|\.blend@|___jb_(?:tmp|old)___)
      | (?:~|\.goutputstream-|\.tmp|\.syncthing\.)[^/]*
      | \#[^/]+\#
      | (?=[0-9]*[A-F])[0-9A-F]{8}
      | sed[0-9A-Za-z]{6} | tmp[0-9a-z_]{8}
      | [^/]*\.sb-[0-9a-f]{8}-[^/]+(?:/[^/]+)?
      | (?:\.TemporaryItems|\(A\ Document\ Being\ Saved\ By\ [^/]*\))/.+
    )\Z""",
    re.VERBOSE,
)
_RANDOM_SUFFIX: Final = re.compile(r"(?:[._-]?[0-9A-Za-z]{6,}|\.[0-9]{3,})[0-9A-Za-z._-]*\Z")
_TRASH: Final = re.compile(
    r"(?:\A|/)(?:\.trash(?:es|-[0-9]+)?|\$recycle\.bin|[#@]recycle|\.local/share/trash)/",
    re.IGNORECASE,
)
_DESKTOP_TRASH: Final = re.compile(
    r"(?:\A|/)(?:\.Trash(?:es|-[0-9]+)?|(?i:\$recycle\.bin)|\.local/share/Trash)(?:/|\Z)"
)
_OTHER_TOOL_DATA: Final = re.compile(
    r"""(?:\A|/)(?:
        \.st(?:versions|ignore|folder(?:\.removed-[0-9-]+)?)                  # Syncthing
      | (?:\.syncthing\.|~syncthing~)[^/]+\.tmp
      | \.dropbox(?:\.cache|\.attr)? | rules\.dropboxignore                   # Dropbox
      | \.(?:_?sync_[0-9a-f]+|csync_journal)\.db(?:-wal|-shm)?                # Nextcloud
      | \.(?:next|own)cloud(?:sync|permissions)\.log(?:\.1)?
      | \.849C9593-D756-4E56-8D6E-42412F2A707B | OneDriveTemp                 # OneDrive
      | \.tmp\.drive(?:up|down)load                                           # Google Drive
      | \.sync/(?:Archive|ID|IgnoreList|Streams|StreamsList)                  # Resilio
      | \.Sync(?:Archive|Trash|ID) | [^/]+\.![Ss]ync
      | \.seafile-data                                                        # Seafile
      | @eaDir | \#recycle | \#snapshot | \.SynologyWorkingDirectory          # Synology
      | @Recycle | @Recently-Snapshot                                         # QNAP
      | \.recycle                                                             # Samba
    )(?=/|\Z)""",
    re.VERBOSE,
)


def is_temporary(path: str) -> bool:
    """Whether a path has the name of a temporary file or of an editor's backup."""
    return _TEMPORARY.search(path) is not None


def is_temporary_for(path: str, document: str) -> bool:
    """Whether moving ``path`` onto ``document`` is how a program saves that document.

    Besides `is_temporary` names, these are the document's own name with a leading dot or with a
    random suffix, as from rsync and Qt.
    """
    if is_temporary(path):
        return True
    name, own = paths.name(path), paths.name(document)
    if name.startswith(f".{own}"):
        return True
    return name.startswith(f"{own}.") and _RANDOM_SUFFIX.match(name, len(own)) is not None


def is_move_to_temporary(source: str, target: str) -> bool:
    """Whether a move only frees the file's name for the content that is being saved."""
    return is_temporary(target) and not is_temporary(source)


def is_named_after(backup: str, document: str) -> bool:
    """Whether a name is that of a document with another extension, outside a trash.

    Examples are ``plan.txt.old``, ``plan.blend1`` and ``Backup of plan.wbk``. A file that keeps
    its extension, like ``invoice-miller.txt``, is still a document, and has only been renamed.
    """
    name = paths.name(backup)
    own_name = paths.name(document)
    stem, extension = posixpath.splitext(name)
    own_stem, own_extension = posixpath.splitext(own_name)
    if extension == own_extension or is_in_trash(backup):
        return False
    return name.startswith(own_name) or stem == own_stem or stem.endswith(f" {own_stem}")


def is_in_backup_directory(backup: str, document: str) -> bool:
    """Whether a file has kept its name in another directory, as with ``rsync --backup-dir``.

    Archiving looks the same, so this is a save only if the new content was written first.
    """
    return paths.name(backup) == paths.name(document) and not is_in_trash(backup)


def is_in_trash(path: str) -> bool:
    """Whether a path is inside the trash directory of a file manager."""
    return _TRASH.search(path) is not None


def is_desktop_trash(path: str) -> bool:
    """Whether a path is, or is in, the trash directory of Linux, macOS or Windows.

    These are never uploaded: they collect files from folders with different access rules.
    Obsidian's ``.trash`` is part of a vault, and does not count.
    """
    return _DESKTOP_TRASH.search(path) is not None


def find_other_tool_data(path: str) -> str:
    """Return the start of a path that is another sync tool's trash or state; empty for none.

    These are never uploaded: they hold deleted files, or describe one computer.
    """
    match = _OTHER_TOOL_DATA.search(path)
    return path[: match.end()] if match else ""
