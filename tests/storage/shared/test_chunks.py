"""Chunks move between the database and packs, and no reader notices."""

import random
from collections.abc import Iterator
from contextlib import closing, contextmanager

import psycopg
import pytest
from obstore.store import MemoryStore as Bucket

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import FullError
from aeorsync.runtime.clock import SystemClock
from aeorsync.storage.identities import first_head
from aeorsync.storage.shared.bucket import Bucket as Calls
from aeorsync.storage.shared.store import SharedStore
from aeorsync.storage.store.base import StoredChunk
from tests.support.postgres import Server, serving

SIZE = 100_000


@pytest.fixture(scope="module")
def postgres() -> Iterator[Server]:
    with serving() as server:
        yield server


def made(count: int, seed: int) -> list[StoredChunk]:
    source = random.Random(seed)
    bodies = [source.randbytes(SIZE) for _ in range(count)]
    return [StoredChunk(chunk_id(body), 0, SIZE, body) for body in bodies]


@contextmanager
def opened(server: Server, bucket: Bucket) -> Iterator[tuple[SharedStore, psycopg.Connection]]:
    with (
        server.schema() as conninfo,
        psycopg.connect(conninfo, autocommit=True) as db,
        closing(SharedStore(conninfo, bucket, first_head(7), SystemClock())) as store,
    ):
        store.begin_run()
        yield store, db


def packs(bucket: Bucket) -> int:
    return sum(len(page) for page in bucket.list("packs"))


def test_chunks_go_from_the_database_to_a_pack_and_out_of_one_that_is_mostly_garbage(
    postgres: Server,
) -> None:
    bucket = Bucket()
    with opened(postgres, bucket) as (store, db):
        few, many = made(5, 1), made(30, 2)
        ids = [chunk.id for chunk in (*few, *many)]

        def read() -> list[bytes]:
            return [bytes(chunk.data) for chunk in store.chunks(ids)]

        store.put_chunks(few)
        store.flush()
        assert packs(bucket) == 0
        store.put_chunks(many)
        store.flush()
        assert packs(bucket) == 1
        whole = [chunk.data for chunk in (*few, *many)]
        assert read() == whole

        store.compact(0.2, lambda: True)
        assert packs(bucket) == 2
        assert db.execute("SELECT count(*) FROM small").fetchone() == (0,)
        assert read() == whole

        store.sweep((), [chunk.id for chunk in many[3:]], 1 << 60)
        db.execute("UPDATE packs SET made = now() - interval '2 hours'")
        done = store.compact(0.2, lambda: True)
        assert (done.packs, done.moved_bytes) == (1, 3 * SIZE)
        assert packs(bucket) == 3  # the old one stays for those who still read it
        ids = ids[:8]
        assert read() == whole[:8]

        db.execute("UPDATE packs SET dead = dead - interval '8 days'")
        store.compact(0.2, lambda: True)
        assert packs(bucket) == 2
        assert read() == whole[:8]


def test_a_full_bucket_gets_room_at_once_if_no_backup_of_the_database_is_needed(
    postgres: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    bucket = Bucket()
    with opened(postgres, bucket) as (store, db):
        groups = made(30, 6), made(30, 7)
        for group in groups:
            store.put_chunks(group)
            store.flush()
        used = [chunk.id for chunk in groups[1][:3]]
        garbage = {chunk.id for group in groups for chunk in group} - set(used)
        store.sweep((), garbage, 1 << 60)
        db.execute("UPDATE packs SET made = now() - interval '2 hours'")
        assert (
            store.compact(0.2, lambda: True, dry_run=True, backup_days=0).freed_bytes > 50 * SIZE
        )

        def refuse(*_: object) -> None:
            raise FullError("the bucket is full")

        with monkeypatch.context() as patch:
            patch.setattr(Calls, "put", refuse)
            assert store.compact(0.2, lambda: True).freed_bytes == 0
            assert packs(bucket) == 2
            assert store.compact(0.2, lambda: True, backup_days=0).freed_bytes > 30 * SIZE
            assert packs(bucket) == 1
        store.compact(0.2, lambda: True, backup_days=0)
        assert packs(bucket) == 1
        assert store.chunks(used) == groups[1][:3]


def test_what_could_not_be_read_is_never_removed(postgres: Server) -> None:
    bucket = Bucket()
    with opened(postgres, bucket) as (store, db):
        many = made(30, 8)
        ids = [chunk.id for chunk in many]
        store.put_chunks(many)
        store.flush()
        (name,) = [found["path"] for page in bucket.list("packs") for found in page]
        body = bucket.get(name).bytes()
        bucket.delete(name)
        assert store.chunks(ids) == []
        bucket.put(name, body)
        db.execute("UPDATE packs SET made = now() - interval '8 days', dead = NULL")
        store.compact(0.2, lambda: True, backup_days=0)
        db.execute("UPDATE packs SET dead = now() - interval '8 days'")
        store.compact(0.2, lambda: True)
        assert store.retry(ids) == set(ids)
        assert store.chunks(ids) == many


def test_what_could_not_be_read_meanwhile_is_not_removed_either(postgres: Server) -> None:
    bucket = Bucket()
    with opened(postgres, bucket) as (store, db):
        groups = made(30, 9), made(30, 10)
        for group in groups:
            store.put_chunks(group)
            store.flush()
        ids = [chunk.id for chunk in groups[0]]
        garbage = {chunk.id for chunk in groups[1][3:]}
        store.sweep((), garbage, 1 << 60)
        db.execute("UPDATE packs SET made = now() - interval '2 hours'")

        def goes_on() -> bool:
            """A reader does not find one pack while another one is emptied."""
            query = "SELECT pack FROM chunks WHERE id = %b"
            ((number,),) = db.execute(query, (ids[0],)).fetchall()
            name = f"packs/{number:016x}"
            body = bucket.get(name).bytes()
            bucket.delete(name)
            assert store.chunks(ids) == []
            bucket.put(name, body)
            return True

        store.compact(0.2, goes_on, backup_days=0)
        assert store.retry(ids) == set(ids)
        assert store.chunks(ids) == groups[0]


def test_an_index_that_lost_its_rows_is_made_again_from_the_packs(postgres: Server) -> None:
    bucket = Bucket()
    with opened(postgres, bucket) as (store, db):
        many = made(30, 3)
        store.put_chunks(many)
        store.flush()
        db.execute("DELETE FROM chunks")
        ids = [chunk.id for chunk in many]
        assert store.missing(ids) == set(ids)
        assert store.recover(ids) == set(ids)
        assert [bytes(one.data) for one in store.chunks(ids)] == [one.data for one in many]


def test_a_pack_stays_if_a_chunk_was_found_again_in_it(postgres: Server) -> None:
    bucket = Bucket()
    with opened(postgres, bucket) as (store, db):
        many = made(30, 5)
        store.put_chunks(many)
        store.flush()
        db.execute("DELETE FROM chunks")
        db.execute("UPDATE packs SET dead = now() - interval '6 days'")
        assert store.recover([many[0].id]) == {many[0].id}
        db.execute("UPDATE packs SET dead = dead - interval '2 days'")
        store.compact(0.2, lambda: True)
        assert [bytes(one.data) for one in store.chunks([many[0].id])] == [many[0].data]


def test_a_pack_that_is_gone_is_noted_and_its_chunks_may_come_again(postgres: Server) -> None:
    bucket = Bucket()
    with opened(postgres, bucket) as (store, _):
        many = made(12, 4)
        ids = [chunk.id for chunk in many]
        store.put_chunks(many)
        store.flush()
        bucket.delete([found["path"] for page in bucket.list("packs") for found in page])
        assert store.chunks(ids) == []
        assert store.missing(ids) == set(ids)
        store.put_chunks(many)
        assert [bytes(one.data) for one in store.chunks(ids)] == [one.data for one in many]
