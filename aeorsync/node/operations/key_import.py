"""Replaces the signing key of a stopped node with one that was exported."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from aeorsync.config.settings import Exit, Settings
from aeorsync.config.values import CommandError
from aeorsync.core.auth.rotation import Cleanup
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import StartupError, UnavailableError
from aeorsync.node.cluster.members.join import count_cluster_contents
from aeorsync.node.cluster.rotation.cleanup import apply_cleanup
from aeorsync.node.cluster.rotation.completion import prepare_for_devices, record_cleanup
from aeorsync.node.cluster.rotation.pins import list_other_members
from aeorsync.node.operations import remaining_tasks
from aeorsync.node.operations.identity import replace_root_key_file
from aeorsync.node.operations.key_file import KeyFile
from aeorsync.node.server.open_shared import open_shared_store
from aeorsync.node.storage.access.accounts import new_root_key
from aeorsync.node.storage.data_folder import (
    DataFolder,
    Identity,
    open_repository,
    read_identity,
    replace_identity,
)
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.records.node_metadata import NodeMetadataStore
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.rotation_files import CleanupResult, KnownMember, RotationFiles
from aeorsync.node.storage.signing_key import (
    approve_key,
    bind_key,
    is_accepted_key,
    is_last_key,
    prevent_rejoin,
    replace_folder_key,
)
from aeorsync.node.storage.store.lock import FolderLock
from aeorsync.runtime.clock import SystemClock


class ImportResult(NamedTuple):
    """The effects of an import besides the new signing key."""

    root_key: str | None  # a new root key, which the user has yet to see
    ended: CleanupResult | None  # None without a cleanup
    tasks: list[str] | None  # what only the owner can do after the cleanup


@contextmanager
def prepare_import(settings: Settings, imported: KeyFile) -> Iterator[KeyImport]:
    """Open a node's data for an import. Fails if the node is running."""
    with _lock_stopped_node(settings, DataFolder(settings.data)) as repository:
        yield KeyImport(settings, repository, imported)


class KeyImport:
    """An import into a stopped node. Only `apply` changes its keys."""

    def __init__(
        self, settings: Settings, repository: Repository | None, imported: KeyFile
    ) -> None:
        """``repository`` is None if the node has no data yet."""
        self.repository = repository
        self._imported = imported
        self._folder = DataFolder(settings.data)
        self._file = settings.identity_file
        self.new = imported.key
        self.old = _current_signing_key(self._folder, self._file)
        self.is_in_use = self.old == self.new and (
            repository is None or is_accepted_key(repository, self.new)
        )

    def apply(self, cleanup: Cleanup | None) -> ImportResult:
        """Carry out the cleanup, if there is one, and save the key.

        The cleanup comes first, so that a crash never leaves the new key beside the old root keys.
        """
        folder, repository, old, new = self._folder, self.repository, self.old, self.new
        root_key, ended, tasks = None, None, None
        if repository is not None and cleanup is not None:
            if self._file is None:
                if cleanup.root_key is None:
                    root_key, record = new_root_key(repository.now_ms())
                    cleanup = replace(cleanup, root_key=record)
                record_cleanup(RotationFiles(folder.path), repository, new, cleanup)
            ended = apply_cleanup(repository, cleanup)
            access_tasks = remaining_tasks.find_access_tasks(repository, cleanup.lost)
            tasks = remaining_tasks.list_tasks(folder, ended, access_tasks)
            if old is not None:
                prepare_for_devices(repository, old, new)
        if self._file is None:
            if old is not None and old != new:
                RotationFiles(folder.path).replace_node_key()  # a lost copy may have it
            _save_key_in_folder(folder, repository, new)
        else:
            # A node that shares the file may have given it the key, and a new root key, already.
            has_key_from_other_node = old == new and not self.is_in_use
            needs_new_root_key = cleanup is not None and not has_key_from_other_node
            root_key = _save_key_in_identity_file(
                self._file, repository, new, needs_new_root_key=needs_new_root_key
            )
        if root_key is not None and ended is not None:
            replace_root_key_file(folder, root_key)
        return ImportResult(root_key, ended, tasks)

    def describe_consequences(self) -> str:
        """Describe the effect of the import on existing data. Empty for the last key used."""
        repository, cleanup = self.repository, self._imported.cleanup
        if repository is None:
            return ""
        contents = count_cluster_contents(repository)
        if contents.is_empty or is_last_key(repository, self.new):
            return ""
        if cleanup is not None and _is_of_own_cluster(repository, cleanup):
            return "The new key comes from a rotation in this node's cluster. "
        return (
            f"This node has {contents}. If the new key belongs to another cluster, all files, "
            "keys and users of both clusters are merged permanently once they connect. Nodes "
            "with the old key are cut off. "
        )


def list_members(repository: Repository) -> dict[int, KnownMember]:
    """Return the other members of a node's cluster, by id."""
    return list_other_members(repository, NodeMetadataStore(repository))


def find_carried_cleanup(repository: Repository, imported: KeyFile) -> Cleanup | None:
    """Return the cleanup in a key file, if this node has yet to carry it out.

    Raises:
        CommandError: That cleanup shuts out this node.
    """
    cleanup, own_id = imported.cleanup, repository.head.node
    # A node that only gets its lost signing.key back has done that cleanup long ago.
    if is_last_key(repository, imported.key) or cleanup is None:
        return None
    if own_id in cleanup.lost:
        raise CommandError(
            "the cluster has removed this node as lost; nothing was changed. To bring its files "
            "back, run aeorsync leave, and start it with --join URL --merge"
        )
    is_of_this_cluster = cleanup.kept.keys() & {own_id, *list_members(repository)}
    return cleanup if is_of_this_cluster else None


def _current_signing_key(folder: DataFolder, file: Path | None) -> SigningKey | None:
    """Return the node's current signing key, or None if it is missing or damaged."""
    if file is not None:
        identity = read_identity(file)
        return None if identity is None else SigningKey.from_text(identity.signing_key)
    try:
        return folder.read_signing_key()
    except StartupError:
        return None


def _save_key_in_folder(
    folder: DataFolder, repository: Repository | None, key: SigningKey
) -> None:
    RotationFiles(folder.path).remove_pending()  # the owner's choice overrides it
    if repository is None:
        folder.remove_granted_join()
        folder.save_signing_key(key)
    else:
        replace_folder_key(folder, repository, key)


def _save_key_in_identity_file(
    file: Path, repository: Repository | None, key: SigningKey, *, needs_new_root_key: bool
) -> str | None:
    """Save a signing key in an identity file. Return its root key if that is new.

    The data approves the key first, so the node can still start after a crash at any point.
    """
    if repository is not None:
        approve_key(repository, key)
    identity, root_key = read_identity(file), None
    if identity is None or needs_new_root_key:
        root_key, record = new_root_key(SystemClock().now_ms())
        replace_identity(file, Identity(key.to_text(), record))
    elif identity.signing_key != key.to_text():  # a file that has the key may be read-only
        replace_identity(file, replace(identity, signing_key=key.to_text()))
    if repository is not None:
        bind_key(repository, key, file)
        prevent_rejoin(repository, key)
    return root_key


def _is_of_own_cluster(repository: Repository, cleanup: Cleanup) -> bool:
    """Whether a rotation has kept this node, and knew all members that this node knows."""
    listed = {*cleanup.kept, *cleanup.lost}
    return repository.head.node in cleanup.kept and list_members(repository).keys() <= listed


@contextmanager
def _lock_stopped_node(settings: Settings, folder: DataFolder) -> Iterator[Repository | None]:
    """Open the data of a stopped node; None if there is none yet.

    A data folder stays locked meanwhile. A shared store is only checked for running processes.
    """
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
