"""Finds the private folder that the paths of a command are in, and its key; see `opening`."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from aeorsync.cli.commands import UsageError
from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.printing import print_warning
from aeorsync.cli.private.checks import PassphraseNeededError, PrivateCheck
from aeorsync.client.base import BaseClient
from aeorsync.client.model import Entry
from aeorsync.client.private.roots import PrivateRootFinder
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.core.private.layout import KDF_FILE, SUFFIX
from aeorsync.errors import (
    CorruptError,
    DeniedError,
    FolderMismatchError,
    NotFoundError,
)
from aeorsync.remote.connection import Connection
from aeorsync.runtime import presence
from aeorsync.runtime.command_lines import forget_command
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.limits import MAX_PAGE

if TYPE_CHECKING:
    from aeorsync.core.private.keys import FolderKey
    from aeorsync.device.folder.ledger.private_key import PrivateKey
    from aeorsync.device.folder.ledger.registry import StatusRecord
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.trash import DeletedListing


class _StatCachingClient(BaseClient):
    """A client that reuses the stat results obtained while routing a path."""

    def __init__(self, connection: Connection, patience_s: float) -> None:
        super().__init__(connection, patience_s)
        self.known: dict[str, Entry | None] = {}

    async def stat(self, path: str, *, follow: bool = False, **state: Any) -> Entry:  # noqa: ANN401
        """Return a path's metadata, from the cache if possible."""
        known = self.known.pop(path, None)
        if known is None or known.kind == "symlink" or any(state.values()):
            return await super().stat(path, follow=follow, **state)
        return known


async def select_client(
    client: BaseClient,
    paths: Sequence[ServerPath],
    check: PrivateCheck,
    destination: ServerPath | None,
) -> BaseClient:
    """Return the client for some paths: the ordinary one, or that of their private folder.

    Raises:
        PassphraseNeededError: The private folder must be unlocked with a passphrase.
    """
    roots = PrivateRootFinder(client)
    found = {await find_private_root(roots, one, check) for one in paths}
    if destination is not None:
        found.add(await find_private_root(roots, destination, PrivateCheck.WRITE))
    if len(found) > 1:
        raise _mixed_paths_error(min(filter(None, found)), has_destination=destination is not None)
    root = found.pop()
    if root is None:
        plain = client.with_same_connection(_StatCachingClient)
        first = (destination or paths[0]).path
        plain.known = {first: roots.cached_entries.get(first)}
        return plain
    from aeorsync.client.private.folder import AsyncPrivateFolder  # noqa: PLC0415  # the ciphers

    folder = AsyncPrivateFolder(client, root, await _obtain_folder_key(client, root, paths[0]))
    if not await roots.is_marker(root):
        for remark in await folder.store.server.collect_warnings(repair=True):
            print_warning(f"note: {escape_unprintable(remark)}")
    return folder


async def find_private_root(
    roots: PrivateRootFinder, where: ServerPath, check: PrivateCheck
) -> str | None:
    """Return the root of the private folder above a path or, depending on ``check``, at it."""
    path, is_folder = where.path, where.is_folder and check is not PrivateCheck.PARENTS
    for note, stored in _synced_private_folders():
        if not note.has_address(where.node.url) or not f"{path}/".startswith(f"{stored.root}/"):
            continue
        if (
            path != stored.root
            or is_folder
            or (check is not PrivateCheck.PARENTS and await roots.is_folder(path))
        ):
            if await roots.has_key_files(stored.root):
                return stored.root
            raise FolderMismatchError(
                f"{stored.root} is private, but the node has no private folder there. Nothing "
                f"was sent. If it was permanently removed: {forget_command(note.local)}"
            )
    root = await roots.containing_root(path, is_folder=is_folder)
    if root is not None or check is PrivateCheck.PARENTS or path == "/":
        return root
    return (
        path
        if await (roots.is_root if check is PrivateCheck.WRITE else roots.is_marker)(path)
        else None
    )


async def find_unlisted_private_roots(client: BaseClient, folder: str) -> set[str]:
    """Return roots at or below a plain folder that its node may not show.

    These are the ones that this machine syncs, and deleted ones whose paths have not been reused.
    """
    top = f"{folder.rstrip('/')}/"
    found = {
        stored.root
        for note, stored in _synced_private_folders()
        if note.has_address(client.address)
    }
    tail = f"{SUFFIX}/{KDF_FILE}"
    query: dict[str, str | int] = {"path": folder, "limit": MAX_PAGE, "name": "kdf.json"}
    with suppress(NotFoundError, DeniedError):
        page: JsonOf[DeletedListing] = await client.call("GET", "/files/deleted", query=query)
        for one in page["items"]:
            root = one["path"].removesuffix(tail)
            if root != one["path"] and not await client.exists(root):
                found.add(root)
    return {root for root in found if f"{root}/".startswith(top)}


async def _obtain_folder_key(client: BaseClient, root: str, where: ServerPath) -> FolderKey:
    from aeorsync.client.private import vault  # noqa: PLC0415  # loads the ciphers
    from aeorsync.core.private.keys import FolderKey  # noqa: PLC0415

    secrets = where.secrets
    if secrets.key is None and secrets.passphrase is not None:
        secrets.key = (await vault.unlock(client, root, secrets.passphrase))[0].secret
    if secrets.key is None:
        kdf = await vault.read_kdf(client, root)
        stored = (one.secret for _, one in _synced_private_folders() if one.root == root)
        secrets.key = next((one for one in stored if FolderKey(one).id == kdf.key), None)
    if secrets.key is None:
        raise PassphraseNeededError(root)
    return FolderKey(secrets.key)


def _synced_private_folders() -> Iterator[tuple[StatusRecord, PrivateKey]]:
    """Yield the private folders that this machine syncs or mounts."""
    state = app_directory("XDG_STATE_HOME")
    records = ("folders/*", "mounts/*/*/record")
    if not any(any(presence.glob(state, f"{pattern}/private.key")) for pattern in records):
        return
    # Imported here: they take a while to load.
    from aeorsync.device.folder.ledger.private_key import read_key  # noqa: PLC0415
    from aeorsync.device.folder.ledger.registry import FolderRegistry  # noqa: PLC0415
    from aeorsync.device.service.mounts import mount_records  # noqa: PLC0415

    for record, note in (*FolderRegistry(state).all(), *mount_records(state)):
        with suppress(CorruptError):
            if stored := read_key(record.folder):
                yield note, stored


def _mixed_paths_error(root: str, *, has_destination: bool) -> CommandError:
    advice = "use a separate command for its paths"
    if has_destination:
        advice = (
            "files moved in or out must pass through this machine: aeorsync get, then aeorsync put"
        )
    text = (
        f"{root} is private, and not all of these paths are in it. Nothing was changed; {advice}"
    )
    return UsageError(text)
