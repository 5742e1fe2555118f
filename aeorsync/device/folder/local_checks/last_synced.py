"""The file in which ``sync forget`` leaves what the next sync cannot learn from the server.

    the file lists                  because
    --------------                  -------
    synced paths that are missing   their deletions were not sent (`guard.unsent_deletions`)
    all paths of a private folder   a key renewal gives all files new versions and a new history,
                                      so the server cannot tell an outdated file from an edited one

`stages.former_state` reads the file. It is in the folder itself, so that it is deleted with the
files that it names. Clients of all versions ignore it for its prefix. If it is missing or damaged,
both sides are merged. Blocking.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec.structs import replace

from aeorsync.device.folder.disk import identity, temp_names
from aeorsync.device.folder.disk.generation import Generation
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger import deselected
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.runtime import state_files
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import files

if TYPE_CHECKING:
    from aeorsync.device.folder.ledger.private_key import PrivateKey

FILE: Final = f"{temp_names.PREFIX}last-synced"


class LastSynced(msgspec.Struct, frozen=True, array_like=True):
    """The last synced state of one path.

    Attributes:
        content: Hash of a file, or target of a symlink. Empty for a directory.
        path_id: The name of the path in a private folder's deletion records, under the key of that
            time.
        history: The `seals.History` of a private file's version.
        is_missing: Whether the path was gone from the disk.
    """

    content: bytes
    path_id: bytes = b""
    history: dict[int, int] = {}
    is_missing: bool = False


def write_last_synced(
    folder: Path, ledger: Ledger, key: PrivateKey | None, scope: RemoteScope
) -> None:
    """Store the file in a folder, if it has anything to list. ``key`` is that of a private one.

    It replaces the cursor in the folder's generation, which would also count later deletions.

    Raises:
        RootGoneError: The folder is missing, or is not the ledger's folder.
    """
    with SafeRoot(folder, ledger.journal.tag or "", identity.stored_id(ledger)) as root:
        states = {} if key is None else _read_private_states(ledger, key, scope)
        for path, content in _find_missing(root, ledger).items():
            states[path] = replace(states.get(path) or LastSynced(content), is_missing=True)
        if states:
            remove_last_synced(folder)
            with os.fdopen(files.create(folder / FILE, private=True), "wb") as file:
                file.write(msgspec.msgpack.encode((scope.prefix, states)))
                file.flush()
                files.sync_file_and_metadata(file.fileno())
            files.hide(folder / FILE)
        Generation(root, ledger).remove_cursor(scope)


def _read_private_states(
    ledger: Ledger, key: PrivateKey, scope: RemoteScope
) -> dict[str, LastSynced]:
    # Imported here, because they load the ciphers.
    from aeorsync.core.private.keys import FolderKey  # noqa: PLC0415
    from aeorsync.core.private.seals import MarkedId  # noqa: PLC0415

    folder_key = FolderKey(key.secret)

    def describe(path: str, content: bytes, version: str) -> LastSynced:
        path_id = folder_key.path_id(scope.absolute(path)[len(key.root) + 1 :])
        return LastSynced(content, path_id, MarkedId.parse(version).history)

    states = {at: describe(at, one.content, one.version) for at, one in ledger.synced_below()}
    for at, copy in ledger.conflict_copies().items():
        states[at] = describe(copy.path, copy.content, copy.version)
    return states


def _find_missing(root: SafeRoot, ledger: Ledger) -> dict[str, bytes]:
    """Return the content of each synced path whose deletion the next pass would have sent."""
    if ledger.journal.sends_no_deletions:
        return {}
    left_out = deselected.read_versions(ledger)
    return {
        path: synced.content
        for path, synced in ledger.synced_below()
        if path not in left_out and not root.exists(path)
    }


def read_last_synced(folder: Path, scope: RemoteScope) -> dict[str, LastSynced]:
    """Return the stored states by path, if they belong to this path on the server."""
    shape = tuple[str, dict[str, LastSynced]]
    try:
        stored = state_files.read(
            folder / FILE, lambda data: msgspec.msgpack.decode(data, type=shape)
        )
    except StateFileError as error:
        error.warn(
            "The folder is merged with the server's files, and nothing is lost. Look for conflict "
            "copies, and for deleted files that have returned"
        )
        return {}
    if stored is None:
        return {}
    prefix, states = stored
    return states if prefix == scope.prefix else {}


def remove_last_synced(folder: Path) -> None:
    """Delete the file, if there is one."""
    with suppress(OSError):
        files.remove(folder / FILE)
