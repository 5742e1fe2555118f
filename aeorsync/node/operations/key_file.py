"""The file that ``aeorsync key export`` writes and ``aeorsync key import`` reads.

The file is one line of base64. If the key comes from a rotation, the file is JSON that also has
the rotation's `Cleanup`, which shuts out the lost nodes.
"""

import sys
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.cli.commands import UsageError
from aeorsync.core.auth.rotation import Cleanup
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.text import decode_text
from aeorsync.errors import DECODE_ERRORS, BadRequestError
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.rotation_files import RotationFiles
from aeorsync.wire.limits import MIB

_MAX_BYTES: Final = MIB


class KeyFile(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """An exported signing key. It is a secret."""

    signing_key: str
    cleanup: Cleanup | None = None

    @property
    def key(self) -> SigningKey:
        """The parsed key."""
        return SigningKey.from_text(self.signing_key)

    def to_json(self) -> str:
        """Return one line of JSON."""
        return msgspec.json.format(msgspec.json.encode(self), indent=0).decode()

    def to_text(self) -> str:
        """Return the file's content, without the line break."""
        return self.signing_key if self.cleanup is None else self.to_json()


def export_key_file(folder: DataFolder) -> KeyFile:
    """Return the signing key of a data folder, with the cleanup that came with it."""
    key = folder.read_signing_key()
    known = RotationFiles(folder.path).read_known_nodes()
    rotation = known.last_rotation
    if rotation is None or rotation.cluster != key.fingerprint:
        return KeyFile(key.to_text())
    if known.unconfirmed_ids(key.fingerprint):
        return KeyFile(key.to_text(), rotation.cleanup)
    # All nodes have the new key, so this file is for a node that is restored later. The root key
    # is omitted, because it may be revoked by then.
    return KeyFile(key.to_text(), replace(rotation.cleanup, root_key=None))


def read_key_file(source: str) -> KeyFile:
    """Read an exported key from a file, or from standard input for ``-``."""
    try:
        if source == "-":
            data = sys.stdin.buffer.read(_MAX_BYTES)
        else:
            with Path(source).open("rb") as file:
                data = file.read(_MAX_BYTES)
        return _parse(decode_text(data))
    except OSError as error:
        raise UsageError(f"{source} cannot be read: {error.strerror}") from error
    except (BadRequestError, *DECODE_ERRORS) as error:
        # The content is not shown, because it may still be a key.
        raise UsageError(
            f"{source} does not contain a signing key (one line of base64)"
        ) from error


def _parse(text: str) -> KeyFile:
    if not text.lstrip().startswith("{"):
        return KeyFile(SigningKey.from_file(text).to_text())
    exported = msgspec.json.decode(text, type=KeyFile)
    return KeyFile(exported.key.to_text(), exported.cleanup)
