"""Implements ``aeorsync private convert``.

`client.private.conversion` changes the node. This module asks the user, switches the local folder
to the encrypted sync, and checks at the end that no plaintext remains.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from aeorsync.cli.commands import UsageError
from aeorsync.cli.file_client import ServerPath, run_with_client
from aeorsync.cli.files import purge
from aeorsync.cli.files.transfer_report import progress_bar
from aeorsync.cli.living_node import at_living_node
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.output.text import print_json, print_lines, printable_text
from aeorsync.cli.passphrases import ask_passphrase
from aeorsync.cli.private.operations import print_wrapped
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import node_command
from aeorsync.cli.sync.screen import print_recovery_passphrase
from aeorsync.client.base import BaseClient
from aeorsync.client.private.conversion import STAGING_SUFFIX, Conversion, PurgeRequests
from aeorsync.client.private.roots import PrivateRootFinder
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.core.plurals import format_count
from aeorsync.core.private.keys import FolderKey
from aeorsync.core.private.layout import SUFFIX
from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.private_key import PrivateKey, read_key
from aeorsync.device.folder.ledger.registry import FolderRecord, FolderRegistry, StatusRecord
from aeorsync.device.service.mounts import folders_and_mounts
from aeorsync.device.service.private import store_key
from aeorsync.device.service.user_records import user_registry
from aeorsync.errors import AeorError, NotFoundError, PreconditionError
from aeorsync.runtime import blocking, command_lines, presence, private_marker, randomness
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.purges import PurgedReply

_PURGE_LIMITS_MESSAGE: Final = (
    "The nodes' databases keep the old names in their tombstones until those expire. "
    "Exports, backups, other machines, nodes behind a peer filter and unused disk blocks may "
    "still have contents."
)
_MAX_COPIES: Final = 100
"""A purge names at most this many other paths with the same content."""


def convert_folder(
    local: Path, where: ServerPath, caller: RequestOptions, *, assume_yes: bool
) -> None:
    """Make a folder private on the node and on this machine.

    Raises:
        CommandError: It was not converted, or plaintext remains on a node.
    """
    # A purge on another node than the one that was listed would destroy files that only it has.
    where = replace(where, node=at_living_node(where.node))
    root, registry = where.path, user_registry()
    local = registry.recorded_spelling(local)
    if presence.exists(local) and not presence.is_dir(local):
        raise UsageError(f"{local} is a file, not a folder; nothing was changed")
    is_new = run_with_client(
        where.node, lambda client: _make_silent_conversion(client, root).check_convertible()
    )
    cluster = run_with_client(where.node, lambda client: client.blob_config()).cluster
    record = _find_or_create_record(registry, local, where, cluster)
    before = _preview_purge(where, root)
    _confirm_conversion(local, where, before, assume_yes=assume_yes)
    passphrase = ask_passphrase(root, is_new=is_new)
    key, recovery = run_with_client(
        where.node,
        lambda client: _make_silent_conversion(client, root).unlock_or_create(passphrase),
    )
    if recovery is not None:
        print_recovery_passphrase(root, recovery, state="is being converted to a private folder")
    purges: list[JsonOf[PurgedReply]] = []
    with progress_bar(is_quiet=caller.as_json, resume_hint="the same command continues") as shown:

        async def work(client: BaseClient) -> int:
            conversion = Conversion(client, root, shown.file_callback(root))
            await conversion.copy_to_new_store(key)
            # Before the purge, which an unencrypted sync would repeat in the local folder.
            await blocking.run(_make_local_sync_private, record, local, where, cluster, key)
            await conversion.verify_and_purge(key, _make_purge_callbacks(where, purges))
            return conversion.file_count

        files = run_with_client(where.node, work)
    # The deleted staging copy would outlive later purges in the private folder.
    staging_purges = [
        purge.start_purge(where.node, path, None)
        for path in (root + STAGING_SUFFIX + SUFFIX, root + STAGING_SUFFIX)
        if _preview_purge(where, path) is not None
    ]
    # They end in any order, and each garbage collection could remove the next upload's chunks.
    for started in staging_purges:
        purge.wait_for_purge(where.node, str(started["id"]))
    remaining = list(_remaining_plaintext(where, purges))
    _print_result(local, where, files, remaining, as_json=caller.as_json)


def _make_silent_conversion(client: BaseClient, root: str) -> Conversion:
    return Conversion(client, root, lambda *_: None)


def _find_or_create_record(
    registry: FolderRegistry, local: Path, where: ServerPath, cluster: str
) -> FolderRecord:
    """Return the sync record of the local folder; refuse one that does not belong to the path."""

    def is_same_server(note: StatusRecord) -> bool:
        return note.has_address(where.node.url) or (bool(cluster) and note.cluster == cluster)

    known = folders_and_mounts(app_directory("XDG_STATE_HOME"), local)
    for mount in (note.local for record, note in known if record.is_mount):
        text = f"{mount} is a mount; nothing was changed. Name a folder outside it"
        raise UsageError(escape_unprintable(text))
    synced = [(record, note) for record, note in known if record.has_ledger]
    own = [(record, note) for record, note in synced if note.local == str(local)]
    for record, note in own:
        if note.scope.is_home:
            text = "a home cannot be private; nothing was changed. Name a folder inside it"
            raise UsageError(text)
        if note.current_path == where.path and is_same_server(note):
            if record.is_running and not note.is_private:
                text = f"a process is syncing {local}; nothing was changed. Stop it first"
                raise CommandError(escape_unprintable(text), Exit.DATA_LOCKED)
            if _is_another_folder(record, local):
                text = f"{local} is not the folder that was synced; is its disk mounted?"
                raise CommandError(
                    escape_unprintable(f"{text} Nothing was changed"), Exit.FOLDER_GONE
                )
            return record
    for _, note in own:
        text = f"{local} is synced with {note.url}{note.current_path}, not with {where.path}"
        raise UsageError(escape_unprintable(f"{text}; nothing was changed"))
    return registry.new_record(local, cluster or where.node.url, where.path)


def _is_another_folder(record: FolderRecord, local: Path) -> bool:
    """Whether the record belongs to a folder that is not the one at this path now."""
    with suppress(AeorError), Ledger(record.ledger) as ledger:
        if identity.stored_id(ledger) is None:  # the only sync so far failed before it began
            return False
    return not identity.is_ledger_folder_at(record.ledger, local)


def _preview_purge(where: ServerPath, path: str) -> JsonOf[PurgedReply] | None:
    """Return a preview of a path's purge, or None if the node has no record of the path."""
    try:
        return purge.preview_purge(where, path)
    except CommandError as error:
        if not isinstance(error.__cause__ and error.__cause__.__cause__, NotFoundError):
            raise
    return None


def _confirm_conversion(
    local: Path, where: ServerPath, found: JsonOf[PurgedReply] | None, *, assume_yes: bool
) -> None:
    snapshots = len(found["snapshots"]) if found else 0
    also = f", also in {format_count(snapshots, 'snapshot or fork', 'snapshots and forks')}"
    question = (
        f"Encrypt {where.path}, and remove its plaintext from all nodes of {where.node.url}? Its"
        f" history and deleted files are lost{also if snapshots else ''}. {local} becomes its"
        " local folder, and private too. Other machines that sync it stop until they get"
        " --private; those that sync a folder above it delete their unchanged copies."
    )
    confirm(escape_unprintable(question), assume_yes=assume_yes)


def _make_local_sync_private(
    record: FolderRecord, local: Path, where: ServerPath, cluster: str, key: FolderKey
) -> None:
    """Make the next sync of the local folder an encrypted one. Blocking."""
    local.mkdir(mode=0o700, parents=True, exist_ok=True)
    private_marker.mark(local)
    stored = read_key(record.folder)
    if stored is None or stored.secret != key.secret:
        old = record.read() or StatusRecord(local=str(local), url=where.node.url, path=where.path)
        old = old.with_address(where.node.url, cluster)
        store_key(record, PrivateKey(where.path, key.secret, randomness.nonzero(63)))
        record.write(
            StatusRecord(
                local=old.local,
                url=old.url,
                path=old.path,
                cluster=old.cluster,
                addresses=old.addresses,
                profile=old.profile,
                direction=old.direction,
                is_private=True,
            )
        )


def _make_purge_callbacks(where: ServerPath, purges: list[JsonOf[PurgedReply]]) -> PurgeRequests:
    """Return the requests of a purge; the responses of those that ran go to ``purges``."""

    async def preview() -> str | None:
        found = await blocking.run(_preview_purge, where, where.path)
        return None if found is None else str(found["seen"])

    async def run(seen: str) -> bool:
        try:
            purges.append(await blocking.run(purge.start_purge, where.node, where.path, seen))
        except CommandError as error:
            if not isinstance(error.__cause__, PreconditionError):
                raise
            return False
        return True

    return PurgeRequests(preview, run)


def _remaining_plaintext(where: ServerPath, purges: list[JsonOf[PurgedReply]]) -> Iterator[str]:
    """Wait for the nodes, then yield a line for everything that still holds plaintext."""
    states = [
        purge.wait_for_purge(where.node, state["id"])
        for state in purge.fetch_purges(where.node)["items"]
        if state["path"] == where.path and not all(node["done"] for node in state["nodes"])
    ]
    nodes = (node for state in states for node in state["nodes"])
    if pending := dict.fromkeys(
        purge.describe_pending_node(node) for node in nodes if not node["done"]
    ):
        yield from pending
        yield "then run the same command again: it encrypts files that only those nodes had"
    left = _preview_purge(where, where.path)
    if left is not None and left["files"] > 1:  # one is the marker file
        files = format_count(left["files"] - 1, "unencrypted file")
        yield f"{where.path} has {files} again; run the same command again"
    yield from _plaintext_at_other_paths(where, purges)


def _plaintext_at_other_paths(
    where: ServerPath, purges: list[JsonOf[PurgedReply]]
) -> Iterator[str]:
    """Yield a line for each copy of a purged file, and for each path that it had before a move."""
    copies = dict.fromkeys(copy for reply in purges for copy in reply["copies"])
    in_use = run_with_client(where.node, lambda client: _check_copies(client, copies))
    current = {copy for reply in purges for copy in reply.get("current_copies", ())}
    for copy, is_in_use in in_use.items():
        command = _purge_advice(where, copy, keeps_current=is_in_use and copy not in current)
        yield f"{copy} has or had the content of one of the files: {command}"
    if any(len(reply["copies"]) >= _MAX_COPIES for reply in purges):
        yield f"there may be more than these {_MAX_COPIES} paths; check the folders they are in"
    earlier = {old["path"]: old for reply in purges for old in reply.get("earlier_paths", ())}
    for path, old in earlier.items():
        if path not in copies:
            command = _purge_advice(where, path, keeps_current=old["is_in_use"])
            yield f"{path} has versions from before a move: {command}"


def _purge_advice(where: ServerPath, path: str, *, keeps_current: bool) -> str:
    if not keeps_current:
        return node_command(where.node, "purge", path)
    command = node_command(where.node, "purge", path, "--old-versions")
    return f"{command}  # keeps what is there now, but not its history"


async def _check_copies(client: BaseClient, paths: Iterable[str]) -> dict[str, bool]:
    """Return whether each path exists. Omit private folders, whose markers are all identical."""
    roots = PrivateRootFinder(client)
    return {
        path: await client.exists(path)
        for path in paths
        if not (await roots.is_marker(path) or await roots.was_root(path))
    }


def _print_result(
    local: Path, where: ServerPath, files: int, remaining: list[str], *, as_json: bool
) -> None:
    root = where.path
    if as_json:
        print_json({"path": root, "folder": str(local), "files": files, "remaining": remaining})
    else:
        verdict = "Plaintext remains:" if remaining else "No node has unencrypted files there."
        print_wrapped(f"{root} is private now, with {format_count(files, 'file')}. {verdict}")
        print_lines(*(printable_text(f"  {line}", "yellow") for line in remaining))
        command = ["aeorsync", "sync", str(local), f"{where.node.url}{root}", "--private"]
        text = f"{_PURGE_LIMITS_MESSAGE} To sync it, here and on other machines:"
        print_wrapped(text, escape_unprintable(command_lines.join(command)))
    if remaining:
        text = f"{root} is private, but plaintext remains on a node"
        raise CommandError(escape_unprintable(text), Exit.PROBLEMS, is_reported=as_json)
