"""Implements ``aeorsync key import``. A separate module, since the stores load slowly."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace
from rich.text import Text

from aeorsync.cli.admin import lost_nodes
from aeorsync.cli.commands import UsageError
from aeorsync.cli.node_requests import print_response
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.printing import print_escaped_warning, print_warning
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
from aeorsync.node.storage.rotation_files import CleanupResult, RotationFiles
from aeorsync.node.storage.signing_key import (
    approve_key,
    bind_key,
    is_accepted_key,
    is_last_key,
    prevent_rejoin,
    replace_folder_key,
)
from aeorsync.node.storage.store.lock import FolderLock
from aeorsync.runtime import log
from aeorsync.runtime.clock import SystemClock

_UNREVOKED_WARNING: Final = (
    "All root keys and public links still work. If a node or a backup was lost, run this command "
    "again with --revoke before you start the node."
)


class ImportOptions(NamedTuple):
    """The options of ``aeorsync key import``."""

    must_revoke: bool
    keep: list[str]
    lost: list[str]
    is_agreed: bool
    as_json: bool


class _PlannedCleanup(NamedTuple):
    """A cleanup, and the text of its root key if this command has made that key."""

    cleanup: Cleanup
    root_key: str | None = None


def replace_key(settings: Settings, imported: KeyFile, options: ImportOptions) -> None:
    """Replace the signing key of a stopped node. Fails if the node is running.

    A cleanup comes first, so that a crash never leaves the new key beside the old root keys.
    """
    log.set_up("pretty")  # else warnings of the stores would go to standard output
    key, folder, file = imported.key, DataFolder(settings.data), settings.identity_file
    location = folder.path if file is None else file
    with _lock_stopped_node(settings, folder) as repository:
        old = _current_signing_key(folder, file)
        is_in_use = old == key and (repository is None or is_accepted_key(repository, key))
        if is_in_use and not options.must_revoke:
            text = f"{location} has the signing key {key.fingerprint} already; nothing was changed"
            unchanged = {"fingerprint": key.fingerprint, "replaced": False}
            print_response(unchanged, lambda _: [Text(text)], as_json=options.as_json)
            return
        plan = _plan_cleanup(settings, repository, imported, options)
        _confirm_import(repository, location, old, imported, is_agreed=options.is_agreed)
        root_key, ended, tasks = None, None, None
        if repository is not None and plan is not None:
            root_key, ended = plan.root_key, _clean_up(settings, repository, key, plan.cleanup)
            access_tasks = remaining_tasks.find_access_tasks(repository, plan.cleanup.lost)
            tasks = remaining_tasks.list_tasks(folder, ended, access_tasks)
            if old is not None:
                prepare_for_devices(repository, old, key)
        if file is None:
            if old is not None and old != key:
                RotationFiles(folder.path).replace_node_key()  # a lost copy may have it
            _save_key_in_folder(folder, repository, key)
        else:
            # A node that shares the file may have given it the key, and a new root key, already.
            needs_new_root_key = plan is not None and (old != key or is_in_use)
            root_key = _save_key_in_identity_file(
                file, repository, key, needs_new_root_key=needs_new_root_key
            )
        if root_key is not None and ended is not None:
            lost_nodes.replace_root_key_file(folder, root_key)
            lost_nodes.renew_logins(ended, root_key, key)
    _report(location, (old, key), root_key, tasks, as_json=options.as_json)
    if old is not None and repository is not None and plan is None:
        print_warning(_UNREVOKED_WARNING)


def _plan_cleanup(
    settings: Settings, repository: Repository | None, imported: KeyFile, options: ImportOptions
) -> _PlannedCleanup | None:
    """Return the cleanup that the options or the file call for, and print what it will end."""
    if repository is None:
        if options.must_revoke:
            raise UsageError(f"no node has its data in {settings.data}; nothing was changed")
        return None
    own_id = repository.head.node
    members = list_other_members(repository, NodeMetadataStore(repository))
    # A node that only gets its lost signing.key back has done that cleanup long ago.
    carried = None if is_last_key(repository, imported.key) else imported.cleanup
    if carried is not None and own_id in carried.lost:
        raise CommandError(
            "the cluster has removed this node as lost; nothing was changed. To bring its files "
            "back, run aeorsync leave, and start it with --join URL --merge"
        )
    if options.must_revoke:
        choice = lost_nodes.choose_nodes(members, options.keep, options.lost)
        cleanup = Cleanup(dict.fromkeys((own_id, *choice.kept)), choice.lost, None)
    elif carried is not None and carried.kept.keys() & {own_id, *members}:
        cleanup = carried
    else:
        return None  # nothing was lost, or this node was not in that cluster
    lost_nodes.print_what_ends(members, cleanup.lost, "On this node")
    lost_names = lost_nodes.names_to_remove(members, cleanup.lost)
    for line in lost_nodes.describe_lost_data(repository, lost_names):
        print_escaped_warning(line)
    if cleanup.root_key is not None or settings.identity_file is not None:
        return _PlannedCleanup(cleanup)
    root_key, record = new_root_key(repository.now_ms())
    return _PlannedCleanup(replace(cleanup, root_key=record), root_key)


def _confirm_import(
    repository: Repository | None,
    location: Path,
    old: SigningKey | None,
    imported: KeyFile,
    *,
    is_agreed: bool,
) -> None:
    key = imported.key
    consequences = (
        "" if is_agreed or repository is None else _describe_consequences(repository, imported)
    )
    if old == key and not consequences:
        confirm("Continue?", assume_yes=is_agreed)
    elif old is not None or consequences:
        known = "(missing)" if old is None else old.fingerprint
        confirm(
            f"{consequences}Replace the signing key {known} of "
            f"{location} with {key.fingerprint}? "
            "All tokens, ETags and bases it signed become invalid.",
            assume_yes=is_agreed,
        )


def _clean_up(
    settings: Settings, repository: Repository, key: SigningKey, cleanup: Cleanup
) -> CleanupResult:
    if settings.identity_file is None:
        record_cleanup(RotationFiles(settings.data), repository, key, cleanup)
    return apply_cleanup(repository, cleanup)


def _report(
    location: Path,
    keys: tuple[SigningKey | None, SigningKey],
    root_key: str | None,
    tasks: list[str] | None,
    *,
    as_json: bool,
) -> None:
    old, key = keys
    text = f"{location} has the signing key {key.fingerprint} now"
    if old is not None and old != key:
        text += (
            f"; {old.fingerprint} was removed. No longer valid: tokens (log in again), ETags "
            "and bases (read the files again), connections to nodes with another key (import "
            "the key there, too)"
        )
    lines = [Text(text)]
    result: dict[str, object] = {"fingerprint": key.fingerprint, "replaced": old is not None}
    if root_key is not None:
        result["root_key"] = root_key
        lines += lost_nodes.render_root_key(root_key)
    if tasks is not None:
        result["tasks"] = tasks
        lines.append(Text("The old root keys and links are revoked."))
        lines += remaining_tasks.render_tasks(tasks)
    print_response(result, lambda _: lines, as_json=as_json)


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


def _describe_consequences(repository: Repository, imported: KeyFile) -> str:
    """Describe the effect of importing a key on existing data. Empty for the last key used."""
    contents = count_cluster_contents(repository)
    if contents.is_empty or is_last_key(repository, imported.key):
        return ""
    if imported.cleanup is not None and _is_of_own_cluster(repository, imported.cleanup):
        return "The new key comes from a rotation in this node's cluster. "
    return (
        f"This node has {contents}. If the new key belongs to another cluster, all files, keys "
        "and users of both clusters are merged permanently once they connect. Nodes with the old "
        "key are cut off. "
    )


def _is_of_own_cluster(repository: Repository, cleanup: Cleanup) -> bool:
    """Whether a rotation has kept this node, and knew all members that this node knows."""
    members = list_other_members(repository, NodeMetadataStore(repository))
    listed = {*cleanup.kept, *cleanup.lost}
    return repository.head.node in cleanup.kept and members.keys() <= listed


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
