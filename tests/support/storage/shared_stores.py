"""Shared stores for tests: one PostgreSQL schema and one in-memory bucket for each folder."""

from contextlib import ExitStack
from pathlib import Path

from obstore.store import MemoryStore as Bucket

from aeorsync.node.storage.shared.store import SharedStore
from aeorsync.node.storage.store.base import Head
from aeorsync.runtime.clock import WallClock
from tests.support.storage.postgres import PostgresServer


class SharedStores(ExitStack):
    """The shared stores of one test. Their data is deleted at the end of the ``with`` block."""

    def __init__(self, server: PostgresServer) -> None:
        super().__init__()
        self._server = server
        self._places: dict[Path, tuple[str, Bucket]] = {}

    def open(self, folder: Path, first_head: Head, wall: WallClock) -> SharedStore:
        """Open the store for a folder. Each call simulates another process of the same node."""
        if folder not in self._places:
            self._places[folder] = self.enter_context(self._server.schema()), Bucket()
        conninfo, bucket = self._places[folder]
        return SharedStore(conninfo, bucket, first_head, wall)
