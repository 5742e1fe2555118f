"""Moves the data of a stopped node from its folder to a shared store, or back."""

import socket
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from aeorsync.config.settings import Exit, Settings
from aeorsync.config.values import config_error
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import AeorError, BusyError, StartupError
from aeorsync.node.operations.reporter import Reporter
from aeorsync.node.server.open_shared import open_shared_store, require_shared_store_support
from aeorsync.node.storage.access.accounts import new_root_key
from aeorsync.node.storage.data_folder import DataFolder, Identity, read_identity, write_identity
from aeorsync.node.storage.random_ids import first_head, new_node_id
from aeorsync.node.storage.signing_key import is_accepted_key
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.lock import FolderLock, LockedError
from aeorsync.node.storage.store.movable import MOVED_TO, MovableStore
from aeorsync.node.storage.transfer.moving import StoreMove, require_stopped_source
from aeorsync.runtime import presence
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.shared_location import SharedStoreLocation


class StoreLocations(NamedTuple):
    """The two locations of a move, as descriptions, and the parts of the shared store."""

    folder: str
    shared: str
    postgres: str
    bucket_url: str


def move_to_shared_storage(
    settings: Settings, reporter: Reporter, on_root_key: Callable[[str], None]
) -> StoreLocations:
    """Move the data of a node from its folder into the database and the bucket.

    If this creates the identity file, ``on_root_key`` receives its root key before the copy.
    """
    storage, file = _require_shared_storage(settings)
    folder = DataFolder(settings.data)
    locations = _describe_locations(folder, storage)
    folder.check_initialized()
    if folder.read_granted_join() is not None:
        text = f"{folder.path} has an unfinished cluster join; start the node once, then stop it"
        raise StartupError(text, Exit.DATA_UNUSABLE)
    with _map_exit_codes():
        with closing(_open_embedded_store(folder)) as source:
            require_stopped_source(source)
            key = _load_signing_key(folder, file, source)
            with closing(open_shared_store(storage)) as target:
                work = StoreMove(source, target)
                if root_key := _create_identity_file(file, key):
                    on_root_key(root_key)
                with reporter.show_progress() as progress:
                    work.copy(locations.folder, progress)
                work.finish()
        lock = FolderLock(folder.path)
        try:
            folder.mark_moved(locations.shared)
        finally:
            lock.release()
    return locations


def move_to_data_folder(settings: Settings, reporter: Reporter) -> StoreLocations:
    """Move the data of a node from the database and the bucket into a new folder."""
    storage, file = _require_shared_storage(settings)
    folder = DataFolder(settings.data)
    locations = _describe_locations(folder, storage)
    folder.check_usable()
    identity = read_identity(file)
    if identity is None:
        raise config_error(f"the node's identity file {file} does not exist")
    key = SigningKey.from_text(identity.signing_key)
    with _map_exit_codes(), closing(open_shared_store(storage)) as source:
        require_stopped_source(source)
        _require_accepted_signing_key(source, key, file)
        folder.create()
        with closing(_open_embedded_store(folder)) as target:
            work = StoreMove(source, target)
            folder.save_signing_key(key)
            with reporter.show_progress() as progress:
                work.copy(locations.shared, progress)
            work.finish(lambda: MOVED_TO.write(source, locations.folder))
    return locations


def _require_shared_storage(settings: Settings) -> tuple[SharedStoreLocation, Path]:
    require_shared_store_support()
    if settings.shared is None or settings.identity_file is None:
        raise config_error("--postgres, --s3 and --auth file://PATH are needed")
    return settings.shared, settings.identity_file


@contextmanager
def _map_exit_codes() -> Iterator[None]:
    """Convert errors to `StartupError` with the matching exit code."""
    try:
        yield
    except StartupError:
        raise
    except (BusyError, LockedError) as error:
        raise StartupError(error.message, Exit.DATA_LOCKED) from error
    except AeorError as error:
        raise StartupError(error.message, Exit.DATA_UNUSABLE) from error


def _open_embedded_store(folder: DataFolder) -> EmbeddedStore:
    return EmbeddedStore(folder.path, first_head(new_node_id()))


def _load_signing_key(folder: DataFolder, file: Path, source: MovableStore) -> SigningKey:
    """Return the key of a node, which is in its identity file if it has one already."""
    identity = read_identity(file)
    key = (
        folder.read_signing_key()
        if identity is None
        else SigningKey.from_text(identity.signing_key)
    )
    _require_accepted_signing_key(
        source, key, folder.path / "signing.key" if identity is None else file
    )
    return key


def _require_accepted_signing_key(source: MovableStore, key: SigningKey, file: Path) -> None:
    if not is_accepted_key(source, key):
        text = (
            f"{file} has a different signing key than this node last used, so peers would "
            "reject it; nothing was changed. Pass the node's own identity file, or a new "
            "one, with --auth"
        )
        raise config_error(text)


def _create_identity_file(file: Path, key: SigningKey) -> str | None:
    """Write the identity file if there is none; return the root key that was made for it."""
    if presence.exists(file):
        return None
    text, record = new_root_key(SystemClock().now_ms())
    write_identity(file, Identity(key.to_text(), record))
    return text


def _describe_locations(folder: DataFolder, storage: SharedStoreLocation) -> StoreLocations:
    bucket_url = "/".join(filter(None, (storage.endpoint, storage.bucket, storage.prefix)))
    return StoreLocations(
        folder=f"{folder.path.absolute()} on {socket.gethostname()}",
        shared=f"PostgreSQL ({storage.postgres}) and {bucket_url}",
        postgres=storage.postgres,
        bucket_url=bucket_url,
    )
