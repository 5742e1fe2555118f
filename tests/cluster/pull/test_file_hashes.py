"""Tests that large files are hashed incrementally during the download."""

from collections.abc import Iterator
from contextlib import closing
from random import Random

import pytest
from msgspec.structs import replace

from aeorsync.core.versions import Content
from aeorsync.node.cluster.pull import file_hashes
from aeorsync.node.cluster.pull.file_hashes import FileHashes
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.limits import MAX_CHUNK
from tests.cluster.pairs import MIB, chunk_ids_of, content_of
from tests.support.cluster.cycles import put_large, random_bytes
from tests.support.storage.repositories import memory_repository


@pytest.fixture(scope="module")
def repository() -> Iterator[Repository]:
    """Yield a repository with a file that contains repeated chunks."""
    with closing(memory_repository()) as made:
        data = random_bytes(2 * MIB)
        put_large(made, "/big", data + data[:MIB] + data)
        yield made


def hashes_after_chunks(
    repository: Repository, claimed: Content, names: list[bytes]
) -> FileHashes:
    """Return the hashing state after the given chunks have arrived."""
    told = FileHashes(repository, [claimed], dict.fromkeys(chunk_ids_of(repository, "/big"), 1))
    for name in names:
        told.add_chunk(name, repository.plain_chunk(name))
        told.advance()
    return told


@pytest.mark.parametrize("most", [0, MIB, 99 * MIB], ids=["no room", "little room", "room"])
@pytest.mark.parametrize("seed", [None, 1, 2])
def test_file_is_verified_whatever_the_order_of_its_chunks(
    repository: Repository, monkeypatch: pytest.MonkeyPatch, most: int, seed: int | None
) -> None:
    monkeypatch.setattr(file_hashes, "MAX_BUFFERED", most)
    content, names = content_of(repository, "/big"), chunk_ids_of(repository, "/big")
    if seed is not None:
        Random(seed).shuffle(names)
    told = hashes_after_chunks(repository, content, names)
    assert told.verified_files() == [content]
    assert 0 <= told._buffered_bytes <= most + MAX_CHUNK


def test_file_with_a_wrong_hash_or_a_missing_start_is_not_verified(
    repository: Repository,
) -> None:
    content, names = content_of(repository, "/big"), chunk_ids_of(repository, "/big")
    assert (
        hashes_after_chunks(repository, replace(content, hash=bytes(32)), names).verified_files()
        == []
    )
    assert (
        hashes_after_chunks(
            repository, content, [name for name in names if name != names[0]]
        ).verified_files()
        == []
    )
