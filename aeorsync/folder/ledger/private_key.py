"""The key that a home of a private folder keeps beside its ledger, so that services start alone.

The plain files are on the same machine anyway. While the key is there the folder stays private,
whatever the node shows, also if the ledger is lost.
"""

from pathlib import Path
from typing import Final

import msgspec

from aeorsync.errors import UNREADABLE, CorruptError
from aeorsync.runtime.disk import durable

FILE: Final = "private.key"


class PrivateKey(msgspec.Struct, frozen=True):
    """What a home needs to open its folder."""

    root: str
    secret: bytes
    writer: int  # this home, in the histories of what it writes

    def __repr__(self) -> str:
        return f"PrivateKey({self.root!r})"


def read_key(record: Path) -> PrivateKey | None:
    """Return the key in the directory of a folder's record; None if it has none."""
    try:
        return msgspec.json.decode((record / FILE).read_bytes(), type=PrivateKey)
    except (FileNotFoundError, NotADirectoryError):
        return None
    except (OSError, *UNREADABLE) as error:
        raise CorruptError(
            f"the key of a private folder cannot be read ({record / FILE}). Nothing was changed;"
            " aeorsync sync forget FOLDER, then sync it again with --private"
        ) from error


def write_key(record: Path, key: PrivateKey) -> None:
    """Keep a key, durably and for this user only."""
    durable.write_once(record / FILE, msgspec.json.encode(key), mode=0o600)
