"""Small uploads are stored together, with the same result as one by one."""

import random
from unittest.mock import patch

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import DiskFullError
from aeorsync.node.storage.content.small_uploads import MAX_SIZE
from aeorsync.node.storage.repository import Repository


@pytest.mark.parametrize("seed", range(5))
def test_a_deferred_file_has_the_content_of_a_streamed_one(node: Repository, seed: int) -> None:
    rng = random.Random(seed)
    sizes = [0, 1, MAX_SIZE - 1, MAX_SIZE, MAX_SIZE + 1, *rng.sample(range(MAX_SIZE), 80)]
    bodies = [rng.choice((rng.randbytes(size), b"x" * size)) for size in sizes] * 2
    deferred = [(body, node.store_bytes_later(body)) for body in bodies]
    rng.shuffle(deferred)
    for body, store in deferred:
        content = store()
        assert b"".join(node.read(content)) == body
        assert content == store() == node.store_bytes(body)


def test_waiting_files_take_one_write_and_abandoned_ones_none(node: Repository) -> None:
    node.store_bytes_later(b"abandoned")
    deferred = [node.store_bytes_later(b"%d" % number) for number in range(20)]
    with patch.object(node.store, "put_chunks", wraps=node.store.put_chunks) as put_chunks:
        assert len({store() for store in deferred}) == 20
    assert put_chunks.call_count == 1
    assert node.store.missing([chunk_id(b"abandoned")])


def test_a_file_that_does_not_fit_on_the_disk_fails_alone(node: Repository) -> None:
    def claim_bytes(size: int) -> None:
        if size > 100:
            raise DiskFullError("the disk is full")

    large = node.store_bytes_later(random.Random(0).randbytes(1000))
    small = node.store_bytes_later(b"small")
    with patch.object(node.store.disk_space, "claim_bytes", claim_bytes):
        assert b"".join(node.read(small())) == b"small"
        with pytest.raises(DiskFullError):
            large()
