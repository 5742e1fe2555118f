"""Finds out whether a folder can share blocks with a node, and changes nothing in either."""

from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.device.folder.lending.pieces import request_clones
from aeorsync.device.folder.model.remote import Server
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking, durable, private_marker
from aeorsync.system import clones, files
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.wire.clones import MIN_PIECE_BYTES, ClonePiece, PieceState

_MAX_DIRECTORIES: Final = 100
"""How many directories of a read-only folder are searched for a file."""


class Probe(msgspec.Struct, frozen=True):
    """Whether a folder can share blocks with a node.

    Attributes:
        reason: Why it cannot, as a phrase for people. None if it can.
        has_clones: Whether the node's data folder already has the format for shared blocks.
    """

    reason: str | None = None
    has_clones: bool = False

    @property
    def can_share(self) -> bool:
        """Whether the folder's files can be stored once."""
        return self.reason is None


async def probe(client: Server, local: Path) -> Probe:
    """Try whether the node can clone from a folder, or from where a new folder will be.

    Raises:
        AeorError: A passing failure, such as a node that is restarting, has left it open.
    """
    if not (await client.blob_config()).clones:
        return Probe("the server's disk cannot share blocks between files, as btrfs and XFS can")
    with ExitStack() as stack:
        sample = await blocking.run_shielded(_open_sample, local, stack)
        if sample is None:
            return Probe("the folder has no file to try it with, and none can be created there")
        try:
            reply = await request_clones(client, [sample], [ClonePiece(0, b"")], dry_run=True)
        except AeorError as error:
            if error.retry:
                raise
            return Probe(error.remote_message or error.message)
    result = reply.pieces[0]
    if result.state is PieceState.REFUSED:
        return Probe(result.reason or "the system does not clone its files", reply.has_clones)
    return Probe(None, reply.has_clones)


def _open_sample(local: Path, stack: ExitStack) -> int | None:
    """Open a new file without a name, or else one of the folder's files. Blocking."""
    with suppress(OSError):
        existing = next(path for path in (local, *local.absolute().parents) if path.is_dir())
        unnamed = stack.enter_context(FileDescriptor(clones.open_unnamed(existing)))
        durable.append(unnamed, b"\1" * MIN_PIECE_BYTES)
        return unnamed
    directories = [local]
    for directory in directories:  # the list grows
        if private_marker.is_marked(directory):
            continue
        with suppress(OSError), FileDescriptor(files.open_directory(directory)) as handle:
            for entry in files.list_entries(handle):
                if entry.is_file(follow_symlinks=False):
                    with suppress(OSError):
                        file = FileDescriptor(files.open_to_read(entry.name, handle))
                        return stack.enter_context(file)
                elif entry.is_dir(follow_symlinks=False) and len(directories) < _MAX_DIRECTORIES:
                    directories.append(directory / entry.name)
    return None
