"""Tests that a shared store works with any database encoding and commit default."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from obstore.store import MemoryStore as Bucket

from aeorsync.errors import BadRequestError
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.shared.store import SharedStore
from aeorsync.node.storage.store.base import LOST_CHUNKS
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.transfer.moving import StoreMove
from aeorsync.runtime.clock import SystemClock
from tests.storage.shared.backends import SharedBackend
from tests.storage.stores import lose_chunks
from tests.support.storage.postgres import PostgresServer
from tests.support.storage.repositories import files, open_repository, put

WALL = SystemClock()


def test_records_survive_a_move_and_unencodable_text_is_rejected(
    conninfo: str, tmp_path: Path
) -> None:
    bucket, lost, notes = Bucket(), bytes(32), {"Büro": b"a peer"}
    with closing(Repository(SharedStore(conninfo, bucket, first_head(7), WALL), WALL)) as node:
        put(node, "/Übung/Größe.txt", "naïve ☾".encode())
        node.set_record("links", "Büro", b"a peer")
        if "latin1" in conninfo:
            with pytest.raises(BadRequestError, match="encoding is not UTF8"):
                node.set_record("links", "☾", b"far")
        else:
            node.set_record("links", "☾", notes.setdefault("☾", b"far"))
        lose_chunks(node.store, [lost])
        assert (node.list_records("links"), node.lost_chunks.list_to_fetch(9)) == (notes, [lost])
    with (
        closing(SharedStore(conninfo, bucket, first_head(8), WALL)) as source,
        closing(EmbeddedStore(tmp_path, first_head(9))) as target,
    ):
        move = StoreMove(source, target)
        move.copy("there")
        move.finish()
        assert (target.list_records("links"), lost.hex() in LOST_CHUNKS.all(target)) == (
            notes,
            True,
        )
    with closing(open_repository(tmp_path, 9, WALL)) as node:
        assert files(node) == {"/Übung/Größe.txt": "naïve ☾".encode()}


@pytest.mark.parametrize(
    ("default", "used"), [("off", "on"), ("local", "on"), ("remote_apply", "remote_apply")]
)
def test_commits_are_synchronous_regardless_of_the_database_default(
    place: SharedBackend, default: str, used: str
) -> None:
    place.db.execute(f"ALTER DATABASE postgres SET synchronous_commit = '{default}'")
    place.callback(place.db.execute, "ALTER DATABASE postgres RESET synchronous_commit")
    database, ask = place.open()._postgres, "SHOW synchronous_commit"
    assert database.rows(ask) == database.writer_connection().execute(ask).fetchall() == [(used,)]


@pytest.fixture(params=["SQL_ASCII", "LATIN1", "UTF8"])
def conninfo(request: pytest.FixtureRequest, postgres: PostgresServer) -> Iterator[str]:
    """Yield the connection string of a new database with the given encoding."""
    name = f"in_{request.param.lower()}"
    with psycopg.connect(postgres.conninfo, autocommit=True) as db:
        db.execute(
            f"CREATE DATABASE {name} TEMPLATE template0 ENCODING '{request.param}' LOCALE 'C'"
        )
        yield postgres.conninfo.replace("dbname=postgres", f"dbname={name}")
        db.execute(f"DROP DATABASE {name} WITH (FORCE)")
