"""The layout of a private folder on a node. Nodes know nothing else about the format.

/diary                                   the marker file, so plain clients find no folder
/diary.private/NAME/NAME                 encrypted files and folders
/diary.private/.aeorsyncignore           ``*``, so clients that sync a parent folder skip it
/diary.private/.aeorsync-private/keys/   ``kdf.json``, and a slot for each passphrase
/diary.private/.aeorsync-private/gone/   records of deletions made by key holders
/diary.private/.aeorsync-private/seen/   records of the versions that a key renewal has seen
"""

from typing import Final

SUFFIX: Final = ".private"
IGNORE_FILE: Final = ".aeorsyncignore"
RECORDS_DIR: Final = ".aeorsync-private"
KEYS_DIR: Final = f"{RECORDS_DIR}/keys"
KDF_FILE: Final = f"{KEYS_DIR}/kdf.json"
DELETIONS_DIR: Final = f"{RECORDS_DIR}/gone"
INHERITED_DIR: Final = f"{RECORDS_DIR}/seen"

MARKER_CONTENT: Final = (
    b"This is a private folder. Open it with: aeorsync sync FOLDER URL --private\n"
)
MARKER_TYPE: Final = "application/vnd.aeorsync.private"
SEALED_TYPE: Final = "application/vnd.aeorsync.sealed"
"""Media type of everything that is encrypted."""


def is_marker_type(media_type: str | None) -> bool:
    """Whether a file of this media type is the marker file of a private folder."""
    return (media_type or "").partition(";")[0] == MARKER_TYPE
