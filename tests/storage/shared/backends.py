"""A schema and a bucket in memory, and the processes of one node that use them."""

from contextlib import ExitStack, closing
from functools import cached_property

import psycopg
from obstore.store import MemoryStore as Bucket

from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.shared.store import SharedStore
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.runtime.clock import SystemClock
from tests.storage.stores import chunk
from tests.support.storage.postgres import PostgresServer

LARGE = chunk(bytes(range(256)) * 4200)
"""Too large for the database: it goes into a pack."""


def make_chunks(count: int, seed: int = 1, size: int = 100_000) -> list[StoredChunk]:
    return [chunk(b"%04d%04d" % (seed, number) + bytes(size - 8)) for number in range(count)]


class SharedBackend(ExitStack):
    """A schema and a bucket. Everything opened through it closes with the ``with`` block."""

    def __init__(self, server: PostgresServer) -> None:
        super().__init__()
        self.server, self.bucket = server, Bucket()
        self.conninfo = self.schema()

    def schema(self) -> str:
        """Create another empty schema and return its connection string."""
        return self.enter_context(self.server.schema())

    def open(self, conninfo: str = "", bucket: Bucket | None = None, node: int = 7) -> SharedStore:
        """Open the store as one more process, or one with another database or bucket."""
        return self.enter_context(closing(self._store(conninfo, bucket, node)))

    def start(
        self, conninfo: str = "", bucket: Bucket | None = None, node: int = 7
    ) -> SharedStore:
        """Open the store and begin a run."""
        store = self.open(conninfo, bucket, node)
        store.begin_run()
        return store

    def process(self, conninfo: str = "") -> Repository:
        return self.enter_context(closing(Repository(self._store(conninfo), SystemClock())))

    @cached_property
    def db(self) -> psycopg.Connection:
        return self.enter_context(psycopg.connect(self.conninfo, autocommit=True))

    def count(self, table: str) -> int:
        return self.db.execute(f"SELECT count(*) FROM {table}").fetchone()[0]  # noqa: S608

    def objects(self, folder: str = "packs") -> set[str]:
        return {one["path"] for page in self.bucket.list(folder) for one in page}

    def _store(self, conninfo: str, bucket: Bucket | None = None, node: int = 7) -> SharedStore:
        named = f"{conninfo or self.conninfo} application_name=store"
        return SharedStore(named, bucket or self.bucket, first_head(node), SystemClock())
