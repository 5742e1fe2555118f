"""Nodes that share one database and one bucket."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import psycopg
import pytest

from tests.support.nodes.processes import NodeProcess
from tests.support.storage.buckets import S3Server
from tests.support.storage.postgres import PostgresServer, running_postgres

KEYS = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "secret"}


@pytest.fixture(scope="module")
def database() -> Iterator[PostgresServer]:
    with running_postgres() as server:
        yield server


class Site(ExitStack):
    """A database, a bucket, and the processes of the node that uses them."""

    def __init__(self, folder: Path, database: PostgresServer) -> None:
        super().__init__()
        self.folder = folder
        self.database = database
        self.bucket = self.enter_context(S3Server(folder / "bucket"))
        self.key: str | None = None
        self.create("own")

    def create(self, name: str, how: str = "") -> None:
        """Create a database, replacing any existing one with this name."""
        with psycopg.connect(self.database.conninfo, autocommit=True) as db:
            db.execute(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)")
            db.execute(f"CREATE DATABASE {name} {how}")

    def conninfo(self, database: str) -> str:
        """Return the connection string for a database."""
        return self.database.conninfo.replace("dbname=postgres", f"dbname={database}")

    def flags(self, database: str = "own", identity: str = "identity") -> tuple[str, ...]:
        """Return the flags that every process of the node gets."""
        store = ("--store", "shared", "--postgres", self.conninfo(database))
        return (*store, "--s3", self.bucket.url, "--auth", f"file://{self.folder / identity}")

    def node(self, name: str, database: str = "own", identity: str = "identity") -> NodeProcess:
        """Start one more process of the node."""
        node = NodeProcess(self.folder / name, *self.flags(database, identity), **KEYS)
        node.key = self.key = self.key or node.key
        return self.enter_context(node)


@pytest.fixture
def site(tmp_path: Path, database: PostgresServer) -> Iterator[Site]:
    with Site(tmp_path, database) as site:
        yield site
