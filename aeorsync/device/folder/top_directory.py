"""Gives the top of a synced or copied folder the mode that any directory inside it would get.

No plan has a step for the top: the server creates it as the parent of the first upload, and the
client before the first download. So these functions create it beforehand, closed to the same users
as its original (`core.modes`). As with other directories, an existing one keeps its mode.

The server stores no mode for the top of a private folder, so its local copies are always closed.
"""

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from aeorsync.core.modes import READ_BITS, missing_read_bits, restrict_mode
from aeorsync.device.folder.disk.root import RootGoneError, SafeRoot
from aeorsync.device.folder.model.remote import RemoteScope, Server
from aeorsync.errors import AeorError, DeniedError, NotFoundError
from aeorsync.runtime import blocking, presence
from aeorsync.system import files
from aeorsync.wire.blobs import CommitFolder, CommitRequest
from aeorsync.wire.headers import format_mode

if TYPE_CHECKING:
    from aeorsync.client.calls.reads import ReadCalls

_UNUSED_TEMP_FILE_TAG: Final = "0" * 8


async def fetch_closed_bits(
    client: ReadCalls, path: str, *, snapshot: str | None = None, fork: str | None = None
) -> int:
    """Return the closed bits of a directory on the server; 0 if this key finds none there."""
    from aeorsync.device.folder.model.entry_state import to_remote_state  # noqa: PLC0415  # slow to load

    try:
        entry = await client.stat(path, snapshot=snapshot, fork=fork)
    except NotFoundError, DeniedError:
        return 0
    return to_remote_state(entry).closed


def create_local_top(folder: Path, closed: int) -> None:
    """Create a directory in an existing one unless it exists, or raise `OSError`. Blocking."""
    mode = restrict_mode(0o777, closed)
    try:
        files.make_directory(folder, mode=mode, private=closed == READ_BITS)
    except FileExistsError:
        if not presence.is_dir(folder):
            raise


async def create_remote_top(server: Server, scope: RemoteScope, folder: Path) -> None:
    """Create the server's directory for a closed folder, just before the first upload into it."""
    closed = await blocking.run(_read_closed_bits, folder)
    if not (closed and scope.prefix):
        return
    top = CommitFolder(path=scope.prefix, mode=format_mode(is_executable=True, closed=closed))
    try:
        await server.commit(CommitRequest(folders=[top]))
    except AeorError as error:
        # A key that may not create it cannot upload into it either, and the uploads report that.
        if error.path is None:
            raise


def _read_closed_bits(folder: Path) -> int:
    """Return the closed bits of a local folder; 0 if it is missing or its disk has no modes."""
    with suppress(RootGoneError), SafeRoot(folder, _UNUSED_TEMP_FILE_TAG) as root:
        if root.has_modes:
            with root.open_directory() as top:
                return missing_read_bits(files.fstat(top.handle).st_mode)
    return 0
