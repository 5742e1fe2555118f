"""Where the parts of a private folder lie on a node; all that a node knows of the format.

/diary                                    the sign: a file, so older clients find no folder
/diary.private/NAME/NAME                  files and folders, encrypted
/diary.private/.aeorsyncignore            ``*``: homes of a folder above leave it alone
/diary.private/.aeorsync-private/keys/    ``kdf.json``, and a slot for each passphrase
/diary.private/.aeorsync-private/gone/    notes of what somebody with the key deleted
"""

from typing import Final

SUFFIX: Final = ".private"
IGNORE_FILE: Final = ".aeorsyncignore"
RECORDS: Final = ".aeorsync-private"
KEYS: Final = f"{RECORDS}/keys"
KDF: Final = f"{KEYS}/kdf.json"
GONE: Final = f"{RECORDS}/gone"

SIGN: Final = b"This is a private folder. Open it with: aeorsync sync FOLDER URL --private\n"
SIGN_TYPE: Final = "application/vnd.aeorsync.private"
SEALED_TYPE: Final = "application/vnd.aeorsync.sealed"
"""Media type of everything that is encrypted."""


def is_sign(media_type: str | None) -> bool:
    """Whether a file of this media type stands for a private folder."""
    return (media_type or "").partition(";")[0] == SIGN_TYPE
