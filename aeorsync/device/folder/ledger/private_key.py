"""The key of a private folder, stored beside the ledger so that services start unattended.

The unencrypted files are on the same machine anyway. While the key exists the folder stays
private, whatever the node reports, even if the ledger is lost. Where the system can, it
encrypts the key for the user's account.
"""

from pathlib import Path
from typing import Final

import msgspec
from blake3 import blake3

from aeorsync.core.batches import batched
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.errors import CorruptError
from aeorsync.runtime import durable, state_files
from aeorsync.runtime.command_lines import forget_command
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import user

FILE: Final = "private.key"


class PrivateKey(msgspec.Struct, frozen=True):
    """The secrets that a trusted device needs to open its private folder."""

    root: str
    secret: bytes
    writer: int  # this device's ID in version histories

    def __repr__(self) -> str:
        return f"PrivateKey({self.root!r})"


def read_key(record: Path) -> PrivateKey | None:
    """Return the key in the directory of a folder's record; None if it has none."""
    try:
        return state_files.read(
            record / FILE, lambda data: msgspec.json.decode(user.unseal(data), type=PrivateKey)
        )
    except StateFileError as error:
        status = FolderRecord(record).read()
        forget = forget_command(status.local if status else "FOLDER")
        raise CorruptError(
            f"the key of a private folder cannot be read ({record / FILE}). Nothing was changed."
            f" Run `{forget}`. Then sync it again with --private"
        ) from error


def write_key(record: Path, key: PrivateKey) -> None:
    """Store a key durably, readable only by this user."""
    durable.write_atomically(record / FILE, user.seal(msgspec.json.encode(key)), mode=0o600)


def compute_state_code(key: PrivateKey, ledger: Path) -> str:
    """Return a short keyed digest of the files that this device has synced.

    A new device has no history, so a node can present it with an old but consistent state of the
    folder. Users detect that by comparing this code with that of another device.
    """
    state = blake3(key.secret, derive_key_context="aeorsync private 1 state")
    with Ledger(ledger, read_only=True) as opened:
        for path, synced in opened.synced_below():
            if not synced.is_folder:
                state.update(msgspec.msgpack.encode((path, synced.kind, synced.content)))
    digits = state.hexdigest(8)
    return "-".join(batched(digits, 4))
