"""Replaces the chunks that a node has lost with the copies in its backup.

A child process reads the backup, whose disk may hang (`server.automatic_backup`). It gets a
temporary folder with the list of wanted chunks, and writes there what it could read intact. The
backup is asked when a chunk is newly lost, and again after each update of the backup. While it
cannot be read, for example because its disk is unplugged, the node keeps trying.
"""

import asyncio
import sys
from contextlib import closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import msgspec

from aeorsync.core.hashing import parse_hash, parse_ids
from aeorsync.errors import AeorError, StartupError
from aeorsync.node.api.state.damaged_files import DamagedFiles
from aeorsync.node.api.state.node import Node
from aeorsync.node.server.automatic_backup import run_child
from aeorsync.node.storage.backup.inspection import explain_read_errors, inspect_backup
from aeorsync.node.storage.backup.state import BackupState, read_state
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.checking import quarantine_indexed
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger

_POLL_S: Final = 5.0
_MAX_PAUSE_S: Final = 600.0
_MAX_BYTES_PER_RUN: Final = 256 << 20
_MAX_CHUNKS_PER_RUN: Final = 20_000
_WANTED_FILE: Final = "wanted"
_CHUNK_SUFFIX: Final = ".chunk"

log = get_logger(__name__)


class BackupRepair:
    """Repairs one node from its backup. Belongs to one event loop."""

    def __init__(self, node: Node, data: Path) -> None:
        self._node = node
        self._data = data
        self._state: BackupState | None = None
        self._not_in_backup: set[bytes] = set()

    async def run(self) -> None:
        """Repair whatever is lost, until cancelled."""
        pause_s = _POLL_S
        while True:
            await asyncio.sleep(pause_s)
            try:
                await self.repair()
            except (AeorError, OSError) as error:
                log.warning("lost data could not be read from the backup", reason=str(error))
                pause_s = min(2 * pause_s, _MAX_PAUSE_S)
            else:
                pause_s = _POLL_S

    async def repair(self) -> None:
        """Copy the lost chunks that the backup has."""
        # A repaired list of chunks may reveal further lost ones, so look again after each pass.
        while (wanted := await blocking.run(self._find_wanted)) and self._state is not None:
            await self._copy_chunks(self._state.destination, list(wanted))

    async def _copy_chunks(self, destination: str, wanted: list[bytes]) -> None:
        """Make one pass over the wanted chunks, in as many runs of the child as that takes."""
        start = 0
        while names := wanted[start : start + _MAX_CHUNKS_PER_RUN]:
            with TemporaryDirectory(prefix="aeorsync-") as scratch:
                folder = Path(scratch)
                await blocking.run((folder / _WANTED_FILE).write_bytes, b"".join(names))
                await run_child(__name__, destination, scratch)
                copied = await blocking.run(_store_chunks, self._node.repository, folder)
            if copied:
                log.info("lost chunks were copied from the backup", count=len(copied))
                # The child reads in order, and may have stopped after the last one that it wrote.
                start += 1 + max(at for at, name in enumerate(names) if name in copied)
            else:
                self._not_in_backup.update(names)
                start += len(names)

    def _find_wanted(self) -> set[bytes]:
        """Return the lost chunks that the backup may have. Blocking."""
        repository, state = self._node.repository, None
        with suppress(AeorError):  # the attention list reports it
            state = read_state(self._data)
        if state != self._state:
            self._not_in_backup.clear()
            quarantine_indexed(
                repository.store, set(map(parse_hash, state.damaged_chunks if state else ()))
            )
            self._state = state
        if state is None:
            return set()
        damage = self._node.feature_state(DamagedFiles)
        lost = set(repository.lost_chunks.list_to_fetch(sys.maxsize))
        lost.update(*damage.find(repository, self._node.wall.monotonic()).values())
        self._not_in_backup &= lost
        lost -= self._not_in_backup
        return repository.missing_chunks(lost) if lost else lost


def _store_chunks(repository: Repository, folder: Path) -> set[bytes]:
    """Verify and store what the child has written, and return the ids of the chunks. Blocking."""
    paths = list(folder.glob(f"*{_CHUNK_SUFFIX}"))
    for path in paths:
        codec, size, data = msgspec.msgpack.decode(path.read_bytes(), type=tuple[int, int, bytes])
        repository.receive_chunks([StoredChunk(parse_hash(path.stem), codec, size, data)])
    repository.flush()
    return {parse_hash(path.stem) for path in paths}


def _extract_chunks(destination: Path, folder: Path) -> None:
    """Write the wanted chunks that are intact in a backup to a folder. This is the child."""
    written_bytes = 0
    with (
        inspect_backup(destination) as backup,
        explain_read_errors(destination),
        closing(backup.open_reader()) as reader,
    ):
        for name in parse_ids((folder / _WANTED_FILE).read_bytes()):
            chunk = None
            with suppress(KeyError):
                chunk = reader.read_chunk(name)
            if chunk is not None:
                record = msgspec.msgpack.encode((chunk.codec, chunk.size, chunk.data))
                written_bytes += (folder / f"{name.hex()}{_CHUNK_SUFFIX}").write_bytes(record)
            if written_bytes >= _MAX_BYTES_PER_RUN:
                return
        if not written_bytes:
            backup.require_unchanged()


if __name__ == "__main__":
    try:
        _extract_chunks(*map(Path, sys.argv[1:]))
    except StartupError as failure:
        sys.exit(failure.message)
