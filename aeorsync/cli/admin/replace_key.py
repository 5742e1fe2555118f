"""Implements `cli.admin.identity`. A separate module, since the stores load slowly."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from msgspec.structs import replace
from rich.text import Text

from aeorsync.cli.node_requests import print_response
from aeorsync.cli.output.confirm import confirm
from aeorsync.cluster.members.join import count_cluster_contents
from aeorsync.config.settings import Exit, Settings
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import StartupError, UnavailableError
from aeorsync.runtime import log
from aeorsync.runtime.clock import SystemClock
from aeorsync.server.open_shared import open_shared_store
from aeorsync.storage.data_folder import (
    DataFolder,
    Identity,
    open_repository,
    read_identity,
    replace_identity,
)
from aeorsync.storage.random_ids import new_node_id
from aeorsync.storage.records.accounts import new_root_key
from aeorsync.storage.repository import Repository
from aeorsync.storage.signing_key import (
    approve_key,
    bind_key,
    is_accepted_key,
    is_last_key,
    prevent_rejoin,
)
from aeorsync.storage.store.lock import FolderLock


def replace_key(settings: Settings, key: SigningKey, *, is_agreed: bool, as_json: bool) -> None:
    """Replace the signing key of a stopped node. Fails if the node is running.

    The repository records the new key before the replacement and confirms it afterwards, so the
    node can still start after a crash in between.
    """
    log.set_up("pretty")  # else warnings of the stores would go to standard output
    folder, file = DataFolder(settings.data), settings.identity_file
    location = folder.path if file is None else file
    with _lock_stopped_node(settings, folder) as repository:
        old = _current_signing_key(folder, file)
        if old == key and (repository is None or is_accepted_key(repository, key)):
            text = f"{location} has the signing key {key.fingerprint} already; nothing was changed"
            result = {"fingerprint": key.fingerprint, "replaced": False}
            print_response(result, lambda _: [Text(text)], as_json=as_json)
            return
        consequences = (
            "" if is_agreed or repository is None else _describe_consequences(repository, key)
        )
        if old is not None or consequences:
            known = "(missing)" if old is None else old.fingerprint
            confirm(
                f"{consequences}Replace the signing key {known} of "
                f"{location} with {key.fingerprint}? "
                "All tokens, ETags and bases it signed become invalid.",
                assume_yes=is_agreed,
            )
        if repository is not None:
            approve_key(repository, key)
        root_key = None
        if file is None:
            # Otherwise an unfinished join would restore the key of that cluster at the next start.
            folder.remove_granted_join()
            folder.save_signing_key(key)
        else:
            root_key = _save_key_in_identity_file(file, key)
        if repository is not None:
            bind_key(repository, key, location)
            prevent_rejoin(repository, key)
    text = f"{location} has the signing key {key.fingerprint} now"
    if old is not None:
        text += (
            f"; {old.fingerprint} was removed. No longer valid: tokens (log in again), ETags "
            "and bases (read the files again), connections to nodes with another key (import "
            "the key there, too)"
        )
    result = {"fingerprint": key.fingerprint, "replaced": old is not None}
    if root_key is not None:
        result["root_key"] = root_key
        text += f"\nRoot key of {file}, shown only this once. Keep it safe:\n  {root_key}"
    print_response(result, lambda _: [Text(text)], as_json=as_json)


def _current_signing_key(folder: DataFolder, file: Path | None) -> SigningKey | None:
    """Return the node's current signing key, or None if it is missing or damaged."""
    if file is not None:
        identity = read_identity(file)
        return None if identity is None else SigningKey.from_text(identity.signing_key)
    try:
        return folder.read_signing_key()
    except StartupError:
        return None


def _save_key_in_identity_file(file: Path, key: SigningKey) -> str | None:
    """Save a signing key in an identity file. Return the root key if the file is new."""
    identity = read_identity(file)
    if identity is not None:
        replace_identity(file, replace(identity, signing_key=key.to_text()))
        return None
    text, record = new_root_key(SystemClock().now_ms())
    replace_identity(file, Identity(key.to_text(), record))
    return text


def _describe_consequences(repository: Repository, key: SigningKey) -> str:
    """Describe the effect of importing a key on existing data. Empty for the last key used."""
    contents = count_cluster_contents(repository)
    if contents.is_empty or is_last_key(repository, key):
        return ""
    return (
        f"This node has {contents}. If the new key belongs to another cluster, all files, keys "
        "and users of both clusters are merged permanently once they connect. Nodes with the old "
        "key are cut off. "
    )


@contextmanager
def _lock_stopped_node(settings: Settings, folder: DataFolder) -> Iterator[Repository | None]:
    """Open the data, so that no node starts meanwhile; None if there is none yet."""
    if settings.shared is not None:
        with closing(open_shared_store(settings.shared)) as store:
            if others := store.other_process_urls():
                text = (
                    f"the node is still running: {', '.join(others)}. Stop all its processes. "
                    "A crashed process counts as running for another minute"
                )
                raise StartupError(text, Exit.DATA_LOCKED)
            with closing(Repository(store, SystemClock())) as repository:
                yield repository
        return
    folder.check_usable()
    if not folder.is_new:
        with closing(open_repository(folder, new_node_id())) as repository:
            yield repository
    elif settings.identity_file is not None:
        yield None
    else:
        folder.create()
        try:
            lock = FolderLock(folder.path)
        except UnavailableError as error:
            raise StartupError(error.message, Exit.DATA_LOCKED) from error
        try:
            yield None
        finally:
            lock.release()
