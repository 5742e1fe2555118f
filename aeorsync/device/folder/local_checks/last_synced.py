"""The file in which ``sync forget`` leaves the last synced state of a private folder.

A key renewal gives all files new versions and a new history, so the server cannot tell an outdated
file from an edited one. The next sync can, with this file (`stages.former_state`). The file
is in the folder itself, so that it is deleted with the files that it names. Clients of all
versions ignore it for its prefix. If it is missing or damaged, both sides are merged. Blocking.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.core.private.keys import FolderKey
from aeorsync.core.private.seals import History, MarkedId
from aeorsync.device.folder.disk import identity, temp_names
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.private_key import PrivateKey
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.runtime import state_files
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import files

FILE: Final = f"{temp_names.PREFIX}last-synced"


class LastSynced(msgspec.Struct, frozen=True, array_like=True):
    """The last synced state of one path.

    Attributes:
        content: Hash of a file, or target of a symlink. Empty for a directory.
        path_id: The name of the path in deletion records, under the key of that time.
        history: The history of the version. Empty for a directory.
    """

    content: bytes
    path_id: bytes
    history: History


def write_last_synced(folder: Path, ledger: Ledger, key: PrivateKey, scope: RemoteScope) -> None:
    """Store the synced state of a ledger in its folder.

    Raises:
        RootGoneError: The folder is missing, or is not the ledger's folder.
    """
    folder_key = FolderKey(key.secret)

    def describe(path: str, content: bytes, version: str) -> LastSynced:
        path_id = folder_key.path_id(scope.absolute(path)[len(key.root) + 1 :])
        return LastSynced(content, path_id, MarkedId.parse(version).history)

    states = {at: describe(at, one.content, one.version) for at, one in ledger.synced_below()}
    for at, copy in ledger.conflict_copies().items():
        states[at] = describe(copy.path, copy.content, copy.version)
    if not states:
        return
    with SafeRoot(folder, ledger.journal.tag or "", identity.stored_id(ledger)):
        remove_last_synced(folder)
        with os.fdopen(files.create(folder / FILE, private=True), "wb") as file:
            file.write(msgspec.msgpack.encode((scope.prefix, states)))
            file.flush()
            files.sync_file_and_metadata(file.fileno())
        files.hide(folder / FILE)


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
