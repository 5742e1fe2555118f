"""Takes a node's keys from an identity file, which several machines may share.

The file is made for new data only. A missing file beside old data means that a volume is not
mounted, or that nobody copied the file to this machine: with new keys, the node would be in a
cluster of its own, and behind a load balancer each second login would fail.
"""

from dataclasses import dataclass
from pathlib import Path

from aeorsync.config.settings import Settings
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import StartupError
from aeorsync.runtime.clock import SystemClock
from aeorsync.storage.data_folder import (
    DataFolder,
    Identity,
    missing_identity,
    read_identity,
    write_identity,
)
from aeorsync.storage.records.accounts import new_root_key
from aeorsync.storage.repository import Repository
from aeorsync.storage.signing_key import go_on_with, has_run


@dataclass(frozen=True, slots=True)
class IdentityKeys:
    """What an identity file has."""

    file: Path
    identity: Identity
    new_root_key: str | None  # the root key, if this start made the file; it cannot be shown again

    def begin(self, repository: Repository) -> SigningKey:
        """Return the signing key with which the node goes on; refuse data of another key."""
        key = SigningKey.from_text(self.identity.signing_key)
        try:
            go_on_with(repository, key, self.file)
        except StartupError:
            if self.new_root_key is not None:
                # Another machine began with the same data a moment ago: its file is to be copied.
                self.file.unlink()
                raise missing_identity(self.file) from None
            raise
        return key


def identity_keys(settings: Settings, repository: Repository | None) -> IdentityKeys | None:
    """Return the keys in the identity file that the settings name; None if they name none.

    ``repository`` is None if the node has no data yet.
    """
    file = settings.identity_file
    if file is None:
        return None
    identity = read_identity(file)
    if identity is not None:
        return IdentityKeys(file, identity, None)
    if repository is not None and has_run(repository):
        raise missing_identity(file)
    text, record = new_root_key(SystemClock().now_ms())
    own = Identity(DataFolder.fresh_key().to_text(), record)
    identity = write_identity(file, own)
    return IdentityKeys(file, identity, text if identity == own else None)
