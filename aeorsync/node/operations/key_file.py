"""The file that ``aeorsync key export`` writes and ``aeorsync key import`` reads.

The file is one line of base64. If the key comes from a rotation, the file is JSON that also has
the rotation's `Cleanup`, which shuts out the lost nodes.
"""

from pathlib import Path

import msgspec
from msgspec.structs import replace

from aeorsync.config.values import CommandError, Exit
from aeorsync.core.auth.rotation import Cleanup
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import StartupError
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.rotation_files import RotationFiles
from aeorsync.runtime import presence
from aeorsync.runtime.durable import write_atomically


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
    if not folder.has_key:
        folder.check_initialized()
        text = (
            f"{folder.path} has no signing.key. If the node has an identity file (--auth "
            "file://PATH), copy that file, which contains the key. Otherwise export the key "
            "on another node of the cluster"
        )
        raise StartupError(text, Exit.DATA_UNUSABLE)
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


def write_key_file(exported: KeyFile, target: Path) -> None:
    """Create a file that only its owner can read."""
    if presence.exists(target):
        raise CommandError(f"{target} exists; choose a new name", Exit.USAGE)
    try:
        write_atomically(target, exported.to_text().encode() + b"\n", mode=0o600)
    except OSError as error:
        text = f"{target} cannot be written: {error.strerror}"
        raise StartupError(text, Exit.FAILED) from error


def parse_key_file(text: str) -> KeyFile:
    """Parse either form of the file."""
    if not text.lstrip().startswith("{"):
        return KeyFile(SigningKey.from_file(text).to_text())
    exported = msgspec.json.decode(text, type=KeyFile)
    return KeyFile(exported.key.to_text(), exported.cleanup)
