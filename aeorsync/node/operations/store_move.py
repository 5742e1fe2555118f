"""Implements `cli.admin.move`. A separate module, since the stores load slowly."""

import socket
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from rich.text import Text

from aeorsync.cli.output.text import print_json, print_lines
from aeorsync.cli.printing import print_text
from aeorsync.config.settings import Exit, Settings
from aeorsync.config.values import config_error
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import AeorError, BusyError, StartupError
from aeorsync.node.operations.maintenance import show_progress
from aeorsync.node.server.open_shared import open_shared_store, require_shared_store_support
from aeorsync.node.storage.access.accounts import new_root_key
from aeorsync.node.storage.data_folder import DataFolder, Identity, read_identity, write_identity
from aeorsync.node.storage.random_ids import first_head, new_node_id
from aeorsync.node.storage.signing_key import is_accepted_key
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.lock import FolderLock, LockedError
from aeorsync.node.storage.store.movable import MOVED_TO, MovableStore
from aeorsync.node.storage.transfer.moving import StoreMove, require_stopped_source
from aeorsync.runtime import command_lines, log, presence
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.shared_location import SharedStoreLocation


def move_to_shared_storage(settings: Settings, *, as_json: bool) -> None:
    """Move the data of a node from its folder into the database and the bucket."""
    log.set_up("pretty")  # else warnings of the stores would go to standard output
    storage, file = _require_shared_storage(settings)
    folder = DataFolder(settings.data)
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
                root_key = _create_identity_file(file, key)
                with _show_root_key_once(file, root_key, as_json=as_json):
                    with show_progress(as_json=as_json) as report_progress:
                        work.copy(_describe_folder(folder), report_progress)
                    work.finish()
        lock = FolderLock(folder.path)
        try:
            folder.mark_moved(_describe_shared_storage(storage))
        finally:
            lock.release()
    if as_json:
        print_json(
            {
                "from": _describe_folder(folder),
                "to": _describe_shared_storage(storage),
                "root_key": root_key,
            }
        )
        return
    print_text(f"The data of {folder.path} is in {_describe_shared_storage(storage)} now.")
    print_text(f"Copy {file} to each machine, and start there, with a new folder:")
    words = (
        "--postgres",
        storage.postgres,
        "--s3",
        _bucket_url(storage),
        "--auth",
        f"file://{file}",
    )
    print_text(f"  aeorsync start --store shared {command_lines.join(words)} -D FOLDER")
    print_text(f"{folder.path} can no longer be used to start a node. You can remove it.")


def move_to_data_folder(settings: Settings, *, as_json: bool) -> None:
    """Move the data of a node from the database and the bucket into a new folder."""
    log.set_up("pretty")
    storage, file = _require_shared_storage(settings)
    folder = DataFolder(settings.data)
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
            with show_progress(as_json=as_json) as report_progress:
                work.copy(_describe_shared_storage(storage), report_progress)
            work.finish(lambda: MOVED_TO.write(source, _describe_folder(folder)))
    if as_json:
        print_json({"from": _describe_shared_storage(storage), "to": _describe_folder(folder)})
        return
    print_text(f"The data is in {folder.path} now. Start the node:")
    print_text(f"  aeorsync start -D {command_lines.quote(str(folder.path))}")
    print_text(
        f"The root key in {file} is valid only with --auth file://{file}. Other keys remain valid."
    )
    print_text(f"You can remove this node's tables, and its objects in {_bucket_url(storage)}.")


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


@contextmanager
def _show_root_key_once(file: Path, root_key: str | None, *, as_json: bool) -> Iterator[None]:
    """Show a new root key: immediately in text mode, and only on failure with JSON."""

    def print_root_key() -> None:
        if root_key is not None:
            title = f"Root key of {file}, shown only this once. Keep it safe:"
            print_lines(Text(title), Text(f"  {root_key}", "bold yellow"), err=as_json)

    if not as_json:
        print_root_key()
    try:
        yield
    except BaseException:
        if as_json:
            print_root_key()
        raise


def _describe_folder(folder: DataFolder) -> str:
    return f"{folder.path.absolute()} on {socket.gethostname()}"


def _describe_shared_storage(storage: SharedStoreLocation) -> str:
    return f"PostgreSQL ({storage.postgres}) and {_bucket_url(storage)}"


def _bucket_url(storage: SharedStoreLocation) -> str:
    return "/".join(filter(None, (storage.endpoint, storage.bucket, storage.prefix)))
