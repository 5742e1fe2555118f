"""Checks a node's data folder, reads and writes the secrets in it, and opens its repository.

    DATA/signing.key     the cluster's Ed25519 seed, base64, mode 0600
    DATA/node.id         the id of a new node that asks to join, until its database exists
    DATA/join.json       a granted join that is not finished yet, mode 0600
    DATA/node.pem        the certificate of a node with ``--tls auto``, and its key, mode 0600
    DATA/ready           empty; modified whenever the node has finished starting
    DATA/...             the store (`storage.store.embedded`)

A node stores its id before it asks to join, and writes ``join.json`` atomically when the join is
granted. After a crash at any point, it can therefore repeat or finish the join as the same member.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import msgspec

from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.text import decode_text
from aeorsync.core.thinning import KEEP_VERSIONS_S
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    RetryableStartupError,
    StartupError,
    UnavailableError,
)
from aeorsync.node.storage.random_ids import first_head, new_node_id
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.database import REMEDY
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.lock import LockedError
from aeorsync.node.storage.store.packs import MAGIC, make_private_directory
from aeorsync.runtime import command_lines, presence, randomness, state_files
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.durable import sync_folder, write_atomically
from aeorsync.runtime.progress import Progress, ignore_progress
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import files, volumes
from aeorsync.wire.peers import PeerSettings

DATA_LOCKED = 4
DATA_UNUSABLE = 5
DATA_DAMAGED = 20
CONFIG = 3
BACKUP_MARKER = "backup"
_UNSHOWN_KEY_FILE = "root.key.new"
_RESERVED_ID_FILE = "node.id"
_DATABASE = "meta.sqlite3"
_MOVED = "moved"
"""The file that records the data's new location. It applies once the database is renamed."""
_KEY_REMEDY = (
    "nothing was changed. Restore the file from a backup, or copy it from another node of "
    "the cluster: aeorsync key export there, aeorsync key import here. If the key is "
    "permanently lost, keep all files and continue as a separate cluster: aeorsync leave -D "
    "DATA"
)
_KNOWN_FILES = {
    _UNSHOWN_KEY_FILE,
    _RESERVED_ID_FILE,
    "lock",
    "meta.sqlite3",
    "opened",
    "meta.sqlite3-journal",  # may be the only file after a crash in the first start
    "packs",
    "signing.key",
    "join.json",
}
_NodeId = Annotated[int, msgspec.Meta(gt=0, lt=1 << 53)]


class GrantedJoin(msgspec.Struct, frozen=True):
    """The response of the cluster member that allowed this node to join."""

    address: str
    node_id: int
    signing_key: str  # the cluster's seed, base64
    # Whether the member is a versionless peer; its API keys do not work here.
    is_foreign: bool = False
    # The URL that `--join` specified when the node joined at run time. Later starts with the same
    # URL do not rejoin that cluster.
    settled: str | None = None
    terms: PeerSettings = PeerSettings()  # settings of the peer connection
    left: tuple[int, ...] = ()  # members of a cluster that the joined cluster has left


class Identity(msgspec.Struct, frozen=True):
    """Keys in a file that the operator keeps outside the data folder (``--auth file://PATH``)."""

    signing_key: str
    root_key: KeyRecord


class DataFolder:
    """One data folder."""

    def __init__(self, path: Path) -> None:
        self.path = path

    @property
    def is_new(self) -> bool:
        """Whether no node has used this folder yet."""
        return not presence.exists(self.path / _DATABASE)

    @property
    def is_backup(self) -> bool:
        """Whether this is a backup of any format, or an unfinished restore or move."""
        marker = self.path / BACKUP_MARKER
        if not presence.is_file(marker):
            return False
        with marker.open("rb") as file:  # it may be a large file of the user's
            return file.read(16) == b"aeorsync backup "

    @property
    def root_key_path(self) -> Path:
        """The root key file, which the user may have deleted after reading it."""
        return self.path / "root.key"

    def unshown_key(self) -> str | None:
        """Return a root key that was generated but never displayed. It may be invalid."""
        try:
            return state_files.read_ascii(self.path / _UNSHOWN_KEY_FILE)
        except StateFileError as error:
            error.warn(
                "The new root key in it cannot be shown. No data is affected. Delete the file. If "
                "you have no root key, stop the node and run aeorsync emergency-reset"
            )
            return None

    def save_unshown_key(self, key: str) -> None:
        """Save a new root key until it is displayed, in case startup fails before then."""
        try:
            write_atomically(self.path / _UNSHOWN_KEY_FILE, f"{key}\n".encode(), mode=0o600)
        except OSError as error:
            text = f"{self.path / _UNSHOWN_KEY_FILE} cannot be written: {error.strerror}"
            raise _unusable_data_error(text) from error

    def remove_unshown_key(self) -> None:
        """Remove the undisplayed root key. If this fails, the next start displays it again."""
        with suppress(OSError):
            files.remove(self.path / _UNSHOWN_KEY_FILE)
            sync_folder(self.path)

    def mark_ready(self) -> None:
        """Record that the node has finished starting, for a command that waits for it."""
        with suppress(OSError):
            (self.path / "ready").touch(0o600)

    def last_ready_at(self) -> float | None:
        """Return the time of the last `mark_ready`; None if it is unknown."""
        with suppress(OSError):
            return (self.path / "ready").stat().st_mtime
        return None

    @property
    def certificate_path(self) -> Path:
        """The file with the certificate that the node generated for itself."""
        return self.path / "node.pem"

    def check_usable(self) -> None:
        """Check that a node can use this folder, without changing anything.

        Raises `StartupError` if it cannot; the message says why and what to do.
        """
        path = self.path
        is_there = self._exists()
        for link in (path, path / "packs"):
            with suppress(OSError):  # access errors are reported below
                if os.path.lexists(link) and not presence.exists(link):  # a symlink or a junction
                    raise _not_ready_error(
                        f"{link} points to {link.readlink()}, which does not exist; nothing "
                        "was changed. Connect and mount its disk. If the data is lost, use "
                        "`aeorsync backup restore`, or create that folder to start without it"
                    )
        if not is_there:
            if not presence.is_dir(path.parent):
                raise _not_ready_error(
                    f"{path.parent} does not exist; create it, mount its disk, or choose "
                    "another folder"
                )
            if not os.access(path.parent, os.W_OK | os.X_OK):
                raise _unusable_data_error(f"{path.parent} cannot be written to by this user")
            return
        if not presence.is_dir(path):
            raise _unusable_data_error(f"{path} is not a folder; choose another with -D")
        if volumes.space(path).is_read_only:
            raise _not_ready_error(f"{path} is on a read-only file system")
        if not os.access(path, os.R_OK | os.W_OK | os.X_OK):
            raise _unusable_data_error(f"{path} cannot be written to by this user")
        if self.is_backup:
            raise _unusable_data_error(
                f"{path} is a backup or an unfinished copy; nothing was changed. To run a node "
                "from it, use aeorsync backup restore"
            )
        # A crash in `reserve_node_id` may leave only its temporary file.
        staged_prefix = f".{_RESERVED_ID_FILE}."
        names = {file.name for file in path.iterdir() if not file.name.startswith(staged_prefix)}
        if names and not names & _KNOWN_FILES:
            raise _unusable_data_error(
                f"{path} contains other files; choose a new or an empty folder with -D"
            )
        self._check_database_present()

    def _exists(self) -> bool:
        try:
            return presence.exists(self.path)
        except OSError as error:
            raise _not_ready_error(f"{self.path} cannot be accessed: {error.strerror}") from error

    def check_initialized(self) -> None:
        """Check that a node has used this folder and can use it again. Changes nothing."""
        with suppress(PermissionError):  # `check_usable` reports it
            if self.is_new:
                self._check_database_present()
                if presence.exists(self.path / "ledger.sqlite3"):
                    raise self.shared_store_error()
                raise _unusable_data_error(
                    f"no node has its data in {self.path}; nothing was changed. Specify the "
                    "folder that the node was started with: -D FOLDER"
                )
        self.check_usable()

    def shared_store_error(self) -> StartupError:
        """Return the error for a command that needs the data, which is in a shared store."""
        return _unusable_data_error(
            "the data of this node is in PostgreSQL and S3, not in a folder: send a request "
            "to the running node instead, with POST /system/gc, /system/tasks/verify, "
            "/versions/export or /versions/import; its keys are in its identity file"
        )

    def _check_database_present(self) -> None:
        """Check that the database is not missing or empty while there are packs with chunks."""
        database, packs = self.path / _DATABASE, self.path / "packs"
        if presence.exists(database) and database.stat().st_size:
            return
        try:
            location = state_files.read(self.path / _MOVED, bytes.decode)
        except StateFileError as error:
            raise _unusable_data_error(
                f"{error.message}; nothing was changed. The file records where this folder's data "
                "has been moved: specify that folder with -D"
            ) from error
        if location is not None:
            raise _unusable_data_error(
                f"the data that was in {self.path} has been moved to {location}; start the "
                "node there, and specify another folder with -D"
            )
        if any(pack.stat().st_size > len(MAGIC) for pack in presence.glob(packs, "*.pack")):
            word = "empty" if presence.exists(database) else "gone"
            raise _unusable_data_error(
                f"{database} is {word}, but the folder contains a node's data; {REMEDY}"
            )

    def mark_moved(self, place: str) -> None:
        """Durably prevent any node from starting here, because the data has been moved.

        ``place`` is a human-readable description of the new location.
        """
        write_atomically(self.path / _MOVED, place.encode())
        files.replace(self.path / _DATABASE, self.path / f"{_DATABASE}.moved")
        sync_folder(self.path)

    def create(self) -> None:
        """Make the folder if it does not exist."""
        try:
            make_private_directory(self.path)
            sync_folder(self.path.absolute().parent)
        except OSError as error:
            raise _unusable_data_error(
                f"{self.path} cannot be created: {error.strerror}"
            ) from error

    @property
    def has_key(self) -> bool:
        """Whether this folder has a signing key."""
        return presence.exists(self.path / "signing.key")

    def read_signing_key(self) -> SigningKey:
        """Return the signing key in this folder."""
        path = self.path / "signing.key"
        try:
            key = state_files.read(path, lambda data: SigningKey.from_file(decode_text(data)))
        except StateFileError as error:
            invalid = f"{path} does not contain a valid signing key"
            problem = error.message if error.os_error else invalid
            raise _unusable_data_error(f"{problem}; {_KEY_REMEDY}") from error
        if key is None:
            raise _unusable_data_error(f"{path} cannot be read: it is missing; {_KEY_REMEDY}")
        return key

    def missing_key_error(self) -> StartupError:
        """Return the error for a node whose signing key is missing."""
        return _unusable_data_error(
            f"{self.path / 'signing.key'} is missing; {_KEY_REMEDY}. If the node has its keys "
            "in an identity file, specify that file: --auth file://PATH"
        )

    @staticmethod
    def generate_signing_key() -> SigningKey:
        """Return a new random signing key without saving it."""
        return SigningKey(randomness.token_bytes(32))

    def save_signing_key(self, key: SigningKey) -> None:
        """Replace the signing key; durable on return."""
        write_atomically(self.path / "signing.key", key.to_file().encode(), mode=0o600)

    def reserved_node_id(self) -> int | None:
        """Return the id that `reserve_node_id` stored; None if there is none."""
        path = self.path / _RESERVED_ID_FILE
        try:
            return state_files.read_json(path, _NodeId)
        except StateFileError as error:
            text = (
                f"{path} cannot be read; nothing was changed. The file records the id with which "
                "this node asked to join a cluster: remove it, and join again"
            )
            raise _unusable_data_error(text) from error

    def reserve_node_id(self) -> int:
        """Choose the id that the database will get when it is created; durable on return."""
        node_id, path = new_node_id(), self.path / _RESERVED_ID_FILE
        try:
            write_atomically(path, msgspec.json.encode(node_id))
        except OSError as error:
            raise _not_ready_error(f"{path} cannot be written: {error.strerror}") from error
        return node_id

    def remove_reserved_node_id(self) -> None:
        """Remove the reserved id. It has no effect once the database exists."""
        with suppress(OSError):
            files.remove(self.path / _RESERVED_ID_FILE)

    def save_granted_join(self, join: GrantedJoin) -> None:
        """Save a granted join until it is finished; durable on return."""
        write_atomically(self.path / "join.json", msgspec.json.encode(join), mode=0o600)

    def read_granted_join(self) -> GrantedJoin | None:
        """Return the granted join that is not finished yet, or None."""
        path = self.path / "join.json"
        try:
            granted = state_files.read_json(path, GrantedJoin)
            if granted is not None:
                SigningKey.from_text(granted.signing_key)
        except (StateFileError, BadRequestError) as error:
            text = (
                f"{path} cannot be read; nothing was changed. The file records a join that "
                "was granted but not completed: remove it, and join again with --join and "
                "--join-token"
            )
            raise _unusable_data_error(text) from error
        return granted

    def remove_granted_join(self) -> None:
        """Remove the granted join, which is finished; durable on return."""
        with suppress(FileNotFoundError):
            files.remove(self.path / "join.json")
        sync_folder(self.path)


def read_identity(path: Path) -> Identity | None:
    """Return the keys in an identity file; None when there is no such file."""
    try:
        return state_files.read(path, _read_identity_keys)
    except StateFileError as error:
        text = error.message if error.os_error else f"{path} is not an identity file of aeorsync"
        raise StartupError(text, CONFIG) from error


def _read_identity_keys(data: bytes) -> Identity:
    identity = msgspec.json.decode(decode_text(data), type=Identity)
    SigningKey.from_text(identity.signing_key)
    return identity


def missing_identity_error(path: Path) -> RetryableStartupError:
    """Return the error for a node whose identity file is missing."""
    return _not_ready_error(
        f"{path} does not exist, but the data belongs to an existing node; nothing was "
        "changed. With new keys, the node would form a separate cluster. If the file is on a "
        "volume, check that the volume is mounted; or restore the file from a backup, or "
        "from another machine that has it. To create the file from a signing key: aeorsync "
        f"key import FILE -D DATA --auth {command_lines.quote(f'file://{path}')}"
    )


def replace_identity(path: Path, identity: Identity) -> None:
    """Overwrite an identity file. Durable on return."""
    try:
        write_atomically(path, msgspec.json.format(msgspec.json.encode(identity)), mode=0o600)
    except OSError as error:
        raise StartupError(f"{path} cannot be written: {error.strerror}", CONFIG) from error


def write_identity(path: Path, identity: Identity) -> Identity:
    """Write a new identity file, readable only by its owner. Durable on return.

    Returns the identity in the file. If nodes that share the file start concurrently, the first
    one's identity wins.
    """
    staged = path.with_name(f".{path.name}.{randomness.token_hex(8)}.new")
    try:
        write_atomically(staged, msgspec.json.format(msgspec.json.encode(identity)), mode=0o600)
        try:
            files.rename_no_replace(staged, path)
            sync_folder(path.parent)
        except FileExistsError:
            files.remove(staged)
    except OSError as error:
        raise StartupError(f"{path} cannot be written: {error.strerror}", CONFIG) from error
    return read_identity(path) or identity


def _unusable_data_error(text: str) -> StartupError:
    return StartupError(text, DATA_UNUSABLE)


def _not_ready_error(text: str) -> RetryableStartupError:
    return RetryableStartupError(text, DATA_UNUSABLE)


def open_repository(
    folder: DataFolder,
    node_id: int,
    keep_versions_s: int = KEEP_VERSIONS_S,
    progress: Progress = ignore_progress,
) -> Repository:
    """Open the repository in an existing folder, creating it if there is none.

    ``node_id`` is used only for a new repository, and only if the folder has no reserved id.
    Raises `StartupError` if another process is using the repository, or if it cannot be read.
    """
    try:
        return _open(folder, node_id, keep_versions_s, progress)
    except LockedError as error:
        raise StartupError(error.message, DATA_LOCKED) from error
    except UnavailableError as error:
        raise _not_ready_error(error.message) from error
    except AeorError as error:
        raise StartupError(error.message, DATA_UNUSABLE) from error
    except OSError as error:
        text = f"{folder.path} cannot be used: {error.strerror}"
        raise StartupError(text, DATA_UNUSABLE) from error


def _restrict_to_owner(path: Path) -> None:
    """Make a data folder private if its files inherit their access from it, as on Windows.

    A folder that the user created or restored from a backup may be readable by everyone.
    """
    with suppress(OSError):  # some volumes have no access control
        directory = files.open_directory(path)
        try:
            is_exposed = files.is_own(directory) and not files.is_private(directory)
            if is_exposed and volumes.capabilities(directory).ignores_modes:
                files.make_private(directory)
        finally:
            os.close(directory)


def _open(
    folder: DataFolder, node_id: int, keep_versions_s: int, progress: Progress
) -> Repository:
    _restrict_to_owner(folder.path)
    head = first_head(folder.reserved_node_id() or node_id)
    store = EmbeddedStore(folder.path, head, progress=progress)
    folder.remove_reserved_node_id()
    try:
        return Repository(store, SystemClock(), keep_versions_s)
    except BaseException:
        with suppress(AeorError):
            store.close()
        raise
