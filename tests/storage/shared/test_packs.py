"""Tests for storing and reading immutable packs in a bucket."""

import random
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from typing import Any
from unittest.mock import Mock, patch

import pytest
from obstore.exceptions import GenericError
from obstore.store import MemoryStore

from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.shared import bucket as bucket_module
from aeorsync.node.storage.shared import packs as module
from aeorsync.node.storage.shared.bucket import Bucket
from aeorsync.node.storage.shared.packs import ObjectPacks, ReadAhead
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.packs import RECORD_HEAD
from aeorsync.runtime.concurrency import threads
from tests.storage.stores import chunk
from tests.support.cluster.cycles import random_bytes


def packs_in(bucket: MemoryStore) -> ObjectPacks:
    return ObjectPacks(Bucket(bucket), lambda _: None)


def chunks(count: int, size: int) -> list[StoredChunk]:
    return [chunk(random_bytes(size + number, number)) for number in range(count)]


def test_pack_contains_its_own_index(monkeypatch: pytest.MonkeyPatch) -> None:
    packs = packs_in(MemoryStore())
    places, size = packs.put(chunks(300, 50))
    number = next(iter(places.values())).pack
    assert list(packs.sizes()) == [(number, size)]
    assert packs.read_index(number, size) == places
    monkeypatch.setattr(module, "_INDEX_READ_BYTES", 100)
    assert packs.read_index(number, size) == places


def test_damaged_pack_index_is_never_accepted() -> None:
    bucket = MemoryStore()
    packs = packs_in(bucket)
    places, _ = packs.put(chunks(20, 50))
    number = next(iter(places.values())).pack
    name = next(found["path"] for page in bucket.list() for found in page)
    whole = bytes(bucket.get(name).bytes())
    source = random.Random(2)
    for _ in range(300):
        data = bytearray(whole)
        if source.random() < 0.3:
            del data[source.randrange(len(data)) :]
        else:
            data[source.randrange(len(data))] ^= 1 << source.randrange(8)
        bucket.put(name, bytes(data))
        with suppress(CorruptError, UnavailableError):
            assert packs.read_index(number, len(data)) == places


@patch.object(module, "BLOCK", 40_000)
def test_a_pack_that_is_read_in_order_comes_in_large_blocks() -> None:
    packs, many = packs_in(MemoryStore()), chunks(160, 1000)
    places, _ = packs.put(many)
    with patch.object(packs._ahead, "_fetch", wraps=packs._ahead._fetch) as fetch:
        for at in range(0, len(many), 5):
            some = {one.id: one for one in many[at : at + 5]}
            read, gone = packs.read({name: places[name] for name in some})
            assert (read, bool(gone)) == (some, False)
    asked = [call.args[2] for call in fetch.call_args_list]
    assert asked.count(40_000) >= 2
    assert len(asked) < 16


def _error_text(status: str, code: str) -> str:
    """Return obstore's error text for a rejected request."""
    return (
        "Generic S3 error: Error performing GET https://s3/bucket in 10.9ms - Server returned"
        f' non-2xx status code: {status}: <?xml version="1.0"?><Error><Code>{code}</Code></Error>'
        "\n\nDebug source:\nGeneric {"
    )


@pytest.mark.parametrize(
    ("kind", "status", "code", "said"),
    [
        (
            GenericError,
            "403 Forbidden",
            "SignatureDoesNotMatch",
            r"rejected.*\(403 Forbidden, Sig",
        ),
        (FileNotFoundError, "404 Not Found", "NoSuchBucket", "NoSuchBucket"),
        (GenericError, "503 Slow Down", "SlowDown", "does not respond"),
    ],
)
def test_bucket_rejection_outage_and_missing_pack_are_distinguished(
    kind: type[Exception], status: str, code: str, said: str
) -> None:
    packs, fail = packs_in(MemoryStore()), Mock(side_effect=kind(_error_text(status, code)))
    with patch.multiple(bucket_module.obstore, get_range=fail, put=fail, list=fail):
        for call in (
            lambda: packs.has(1),
            lambda: packs.put(chunks(1, 1)),
            lambda: [*packs.sizes()],
        ):
            with pytest.raises(UnavailableError, match=said):
                call()
        fail.side_effect = FileNotFoundError(_error_text("404 Not Found", "NoSuchKey"))
        assert not packs.has(1)


class StalledPool(threads.ThreadWorkerPool):
    """A worker pool that never starts its jobs."""

    def submit(self, call: Callable[[], Any]) -> Future[Any]:
        del call
        return Future()


def test_concurrent_readers_of_a_block_succeed_while_all_workers_are_busy() -> None:
    others: list[Future[bytes]] = []
    at = 100 + RECORD_HEAD
    with ThreadPoolExecutor() as pool, threads.use_worker_pool(StalledPool()):

        def fetch(_pack: int, start: int, size: int) -> bytes:
            if start == 0 and not others:
                others.append(pool.submit(ahead.read, 1, at, 10))
                wait(others, timeout=0.2)
            return bytes(size)

        ahead = ReadAhead(fetch)
        ahead._is_sequential = lambda *_: True  # type: ignore[method-assign]  # sequential reads
        assert ahead.read(1, at, 10) == bytes(10)
        assert others[0].result() == bytes(10)
