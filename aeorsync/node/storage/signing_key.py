"""Binds a node's data to its signing key, and rejects an unexpected key.

All nodes of a cluster share one signing key, whose fingerprint is the cluster's name. A node with
a different key belongs to a different cluster: peers reject it, and no login works. A key is
therefore generated only for new data, and existing data continues with its recorded key:

    the data                     same key      different key    no key
    new, or only imported        accepted      accepted         one is generated
    has run before               accepted      rejected         rejected
    has run, predates this check recorded      recorded         rejected

A different key is accepted once it has been chosen explicitly (`approve_key`), with ``aeorsync key
import`` or by joining a cluster. It does not matter whether the key is in the data folder or in an
identity file.
"""

from pathlib import Path
from typing import Final

from blake3 import blake3

from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import StartupError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.data_folder import DATA_UNUSABLE, DataFolder
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.local_records import (
    RAW,
    TEXT,
    LocalRecord,
    LocalRecordMap,
    LocalRecordStore,
)
from aeorsync.runtime import command_lines

JOINED: Final = LocalRecordMap("joined", RAW)
"""The `fingerprint` of the key that this node received, by the address it joined through."""
_KEY_FINGERPRINT: Final = LocalRecord("signing key", "fingerprint", RAW)
"""Local record of the `fingerprint` of the key with which the node last ran."""
_CLUSTER_NAMES: Final = LocalRecord("signing key", "names", TEXT)
"""Local record of the cluster's present and former names."""
_APPROVED_KEY: Final = LocalRecord("signing key", "chosen", TEXT)
"""Local record of a different key that the next start may use."""
_APP_SECRET: Final = LocalRecord("signing key", "app secret", RAW)
"""Local record of the `seal_secret` of the first key that was replaced."""
_MAX_NAMES: Final = 8


def load_or_create_key(folder: DataFolder, repository: Repository) -> SigningKey:
    """Return the signing key in the data folder, generating one if the data is new.

    Raises `StartupError` if the key is missing, damaged, or different from the recorded key.
    """
    if not folder.has_key:
        if has_run(repository):
            raise folder.missing_key_error()
        folder.save_signing_key(folder.generate_signing_key())
    key = folder.read_signing_key()
    bind_key(repository, key, folder.path / "signing.key")
    if _KEY_FINGERPRINT.read(repository) != fingerprint(key):
        _KEY_FINGERPRINT.write(repository, fingerprint(key))
    return key


def has_run(repository: Repository) -> bool:
    """Whether a node ever ran with this data; files may also come from ``aeorsync import``."""
    # With an identity file, the first release did not record the key, but did store a schedule.
    return any(repository.list_records(space) for space in (_CLUSTER_NAMES.space, "cron"))


def bind_key(repository: Repository, key: SigningKey, file: Path) -> None:
    """Record a key in the data, if it is the previous key or was explicitly chosen.

    If several processes start concurrently with new data, the first one's key wins.

    ``file`` is the key's location, for error messages. Raises `StartupError`, with nothing
    changed, if the data has a different key.
    """

    def remember(_: Draft) -> None:
        names = _cluster_names(repository)
        if names[:1] == [key.fingerprint]:
            return
        if not is_accepted_key(repository, key):
            raise StartupError(
                f"{file} has the signing key {key.fingerprint}, but the data belongs to "
                f"cluster {names[0]}; nothing was changed. Restore the correct file. To "
                "continue with this key instead, which invalidates the logins and peers of "
                f"{names[0]}, run this with the same -D and --auth: aeorsync key import "
                f"{command_lines.quote(str(file))}",
                DATA_UNUSABLE,
            )
        others = [name for name in names if name != key.fingerprint]
        known = " ".join([key.fingerprint, *others][:_MAX_NAMES])
        _CLUSTER_NAMES.write(repository, known)
        _APPROVED_KEY.remove(repository)

    repository.commit(remember, alone=True).result()


def approve_key(store: LocalRecordStore, key: SigningKey) -> None:
    """Allow the next start to use this key, whatever key is recorded. Durable on return."""
    _APPROVED_KEY.write(store, key.fingerprint)


def replace_folder_key(folder: DataFolder, repository: Repository, key: SigningKey) -> None:
    """Give a node that is not serving another key in its data folder; durable on return.

    The data approves the key first, so the node can still start after a crash at any point.
    """
    approve_key(repository, key)
    # Otherwise an unfinished join would restore the key of that cluster at the next start.
    folder.remove_granted_join()
    prevent_rejoin(repository, key)
    folder.save_signing_key(key)
    load_or_create_key(folder, repository)


def prevent_rejoin(repository: Repository, key: SigningKey) -> None:
    """Prevent a node with a manually imported key from rejoining where it joined before.

    The node's settings may specify ``--join`` permanently, and joining again could restore the old
    key.
    """
    last = _KEY_FINGERPRINT.read(repository)
    for address, known in JOINED.all(repository).items():
        if known == last:
            JOINED.at(address).write(repository, fingerprint(key))


def has_joined_at(store: LocalRecordStore, address: str, key: SigningKey) -> bool:
    """Whether a node with this key belongs to the cluster that it joined at an address."""
    joined = JOINED.at(address).read(store)
    if _APPROVED_KEY.read(store) not in {None, key.fingerprint}:
        # A crash in `replace_folder_key` may have left the record ahead of the key.
        return joined is not None
    return joined == fingerprint(key)


def is_accepted_key(store: LocalRecordStore, key: SigningKey) -> bool:
    """Whether the data may be used with this key, wherever the key is stored."""
    names = _cluster_names(store)
    if names[:1] in ([], [key.fingerprint]):
        return True
    return _APPROVED_KEY.read(store) == key.fingerprint


def is_last_key(store: LocalRecordStore, key: SigningKey) -> bool:
    """Whether the node is known to have run with this key last."""
    return _cluster_names(store)[:1] == [key.fingerprint]


def former_cluster_names(store: LocalRecordStore, key: SigningKey) -> tuple[str, ...]:
    """Return the cluster's names under earlier signing keys, latest first."""
    return tuple(name for name in _cluster_names(store) if name != key.fingerprint)


def replace_key_on_leave(folder: DataFolder, repository: Repository) -> SigningKey:
    """Give a node that leaves its cluster a new key, and no former names; durable on return."""
    key = folder.generate_signing_key()
    # The next start records a key if none is recorded, so a crash at any point here is safe.
    _CLUSTER_NAMES.remove(repository)
    _APP_SECRET.remove(repository)
    folder.save_signing_key(key)
    _CLUSTER_NAMES.write(repository, key.fingerprint)
    _KEY_FINGERPRINT.write(repository, fingerprint(key))
    return key


def seal_secret(key: SigningKey) -> bytes:
    """Return the secret that authenticates ETags, among other things."""
    return blake3(key.seed, derive_key_context="aeorsync 2026 etag seal").digest()


def keep_app_secret(store: LocalRecordStore, replaced: SigningKey) -> None:
    """Store the old key's secret, so that the file ids of apps survive. Durable on return.

    With other ids, the Nextcloud desktop client would undo deletions and renames.
    """
    if is_last_key(store, replaced) and _APP_SECRET.read(store) is None:
        _APP_SECRET.write(store, seal_secret(replaced))


def former_app_secret(store: LocalRecordStore) -> bytes | None:
    """Return the secret that `keep_app_secret` has stored. It must not authenticate anything."""
    return _APP_SECRET.read(store)


def fingerprint(key: SigningKey) -> bytes:
    """Return a hash of a signing key that does not reveal the key."""
    return blake3(key.seed, derive_key_context="aeorsync 2026 key fingerprint").digest()


def _cluster_names(store: LocalRecordStore) -> list[str]:
    return (_CLUSTER_NAMES.read(store) or "").split()
