"""Finds the current server path of a folder whose ledger cannot supply it.

A synced directory may be moved on the server, and another directory may take its path. The ledger
follows such a move, but ``sync forget`` deletes the ledger. A later command that still names the
old path would then sync the local files with the wrong directory.

So ``sync forget`` stores the folder's `Origin` in ``forgotten/`` of the state directory, and the
next sync continues with that directory. The origin does not apply to an empty local folder, or
with ``--keep-path``.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.client.folder_client import FolderClient
from aeorsync.config.folders import SyncFolder
from aeorsync.config.xdg import app_directory
from aeorsync.core import paths
from aeorsync.core.hashing import content_hash
from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.ledger.items import Identities
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRecord, StatusRecord, exclude_from_syncing
from aeorsync.device.folder.model.local import printable
from aeorsync.device.folder.moves.synced_path import PathMovedError
from aeorsync.errors import AeorError, CorruptError
from aeorsync.runtime import blocking, durable, state_files
from aeorsync.runtime.state_files import StateFileError
from aeorsync.wire.items import ItemLocation

_TOP: Final = ""  # the path of the synced folder itself in its ledger


class Origin(msgspec.Struct, frozen=True):
    """The directory that a folder is synced with.

    Attributes:
        servers: The name and the addresses of its cluster.
        path: Its last known path on the server.
        former_paths: Its earlier paths, which a command line may still name.
        created: Its identity at ``path``, if that is known.
    """

    servers: list[str]
    path: str
    former_paths: list[str]
    created: int | None
    is_home: bool = False

    async def locate(self, client: FolderClient) -> ItemLocation:
        """Ask the server where the directory is now."""
        locations = {}
        if self.created is not None:
            locations = await client.locate({self.path: self.created})
        return locations.get(self.path, ItemLocation("gone"))


def read_origin(record: FolderRecord, stored: StatusRecord) -> Origin:
    """Return the origin of a synced folder, even if its ledger is damaged. Blocking."""
    created = None
    with suppress(AeorError), Ledger(record.ledger, read_only=True) as ledger:
        stored = stored.moved(ledger.journal.moved_to or stored.current_path)
        created = ledger.items.at([_TOP]).get(_TOP, Identities()).created
    servers = [stored.cluster or stored.url, stored.url, *stored.addresses]
    former_paths = [stored.path, *stored.former_paths]
    return Origin(servers, stored.current_path, former_paths, created, stored.scope.is_home)


def remember_origin(record: FolderRecord, stored: StatusRecord) -> None:
    """Store the origin of a folder that is about to be forgotten. Blocking."""
    origin = read_origin(record, stored)
    can_be_located = origin.created is not None
    has_moved = origin.path != stored.path
    if can_be_located or has_moved or origin.is_home:
        file = _origin_file(Path(stored.local))
        durable.make_private_parent(file)
        exclude_from_syncing(file.parent)
        durable.write_atomically(file, msgspec.json.encode(origin))


def was_home(local: Path, url: str, path: str | None) -> bool:
    """Whether a folder with files was the home for a server's path when it was forgotten."""
    origin = _load_origin(local)
    return origin is not None and origin.is_home and origin.path == path and url in origin.servers


async def inherit_path(
    folder: SyncFolder, status: StatusRecord, client: FolderClient
) -> StatusRecord:
    """Return the status for a new ledger, with the path of the folder's forgotten origin."""
    if status.last_pass or folder.keep_path:  # after a pass, the status is newer than the origin
        return status
    origin = await blocking.run(_load_origin, folder.local)
    if origin is None:
        return status
    is_same_server = status.cluster in origin.servers or status.url in origin.servers
    if not is_same_server:
        return status
    location = await origin.locate(client)
    current = paths.parse(location.path or origin.path)
    history = [*origin.former_paths, origin.path, current]
    if folder.remote.path not in history:  # the user has named an unrelated directory
        return status
    # The user may not know of a move to a path that neither the command nor the origin names.
    is_unseen_move = current not in {folder.remote.path, origin.path}
    if is_unseen_move and await client.find_exposing_moves({current: origin.path}):
        raise PathMovedError(
            f"{printable(origin.path)} was moved to {printable(current)}, where more people can "
            "read it. Nothing was sent. Sync with that path, or add --keep-path"
        )
    for path in history:
        status = status.moved(path)
    return status


def _load_origin(local: Path) -> Origin | None:
    """Return the stored origin of a local folder; None if there is none or the folder is empty.

    Raises `CorruptError` if it is damaged, since the folder's path may be another directory's now.
    """
    try:
        origin = state_files.read_json(_origin_file(local), Origin)
    except StateFileError as error:
        if not _has_files(local):
            return None
        raise CorruptError(
            f"{error.message}. It records the directory on the server that this folder was synced "
            "with. Nothing was sent. Check whether that directory has been moved. Then delete the "
            "file, and sync with the directory's current path"
        ) from error
    return origin if origin is not None and _has_files(local) else None


def _has_files(local: Path) -> bool:
    with suppress(FileNotFoundError, NotADirectoryError):
        return not all(temp_names.is_temp(entry.name) for entry in local.iterdir())
    return False


def _origin_file(local: Path) -> Path:
    name = content_hash(os.fsencode(local)).hex()[:24]
    return app_directory("XDG_STATE_HOME") / "forgotten" / f"{name}.json"
