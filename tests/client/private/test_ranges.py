"""A range read in a large private file transfers little more than the range."""

from random import Random

import pytest

from aeorsync import Client, CommitFile, CommitRequest
from aeorsync.client.private import store, vault
from aeorsync.client.private.piece_cache import PieceCache
from aeorsync.core.private.seals import PieceOffsets
from tests.support.library.clients import client_of
from tests.support.library.private_folders import moment, renew
from tests.support.loopback.relay import Relay

DATA = Random(1).randbytes(12_000_000)
LENGTH = 70_000
LIMIT = 2_600_000
"""Nine pieces of the largest size, and the requests around them."""


@pytest.fixture
def film(diary, folder):
    diary.put(f"{folder}/film", DATA)
    return f"{folder}/film"


def read_range(diary, path, start, **which):
    async def read():
        async with diary.inner.open(path, start=start, stop=start + LENGTH, **which) as download:
            return await download.read()

    assert diary.portal.run(read()) == DATA[start : start + LENGTH]


def costs(node, folder, path, passphrase="sesame", **which):
    """Return the bytes that a new client receives for each of some reads near the middle."""
    found = []
    with Relay(node.port) as wire, Client(wire.url, node.key) as far:
        there = far.private(folder, passphrase=passphrase)
        for at in (6_000_000, 5_500_000, 6_500_000):
            before = wire.bytes_returned
            read_range(there, path, at, **which)
            found.append(wire.bytes_returned - before)
    return found


def test_current_content_is_read_in_part_also_by_version_or_snapshot(
    node, client, diary, folder, film
):
    client.snapshot("ranges")
    for which in ({}, {"version": diary.stat(film).version}, {"snapshot": "ranges"}):
        assert max(costs(node, folder, film, **which)) < LIMIT


def test_replaced_content_is_read_in_full_only_once(node, diary, folder, film):
    version = diary.stat(film).version
    moment()
    diary.put(film, b"other")
    assert max(costs(node, folder, film, version=version)[1:]) < LIMIT


def test_file_without_offsets_is_searched_from_one_end_only_once(node, diary, folder, monkeypatch):
    monkeypatch.setattr(PieceOffsets, "from_sizes", lambda _: None)
    diary.put(f"{folder}/film", DATA)
    first, second, _ = costs(node, folder, f"{folder}/film")
    assert first > LIMIT > second


def test_offsets_survive_a_move_a_restore_a_resolution_and_a_new_key(node, client, folder, film):
    def new_client():
        return client.private(folder, passphrase="sesame")

    movie = f"{folder}/movie"
    new_client().move(film, movie)
    version = new_client().stat(movie).version
    moment()
    new_client().put(movie, b"other")
    new_client().restore(movie, version=version)
    version = new_client().stat(movie).version
    new_client().put(movie, b"concurrent", base="")
    new_client().resolve(movie, version)
    assert max(costs(node, folder, movie)) < LIMIT
    renew(node, folder)
    assert max(costs(node, folder, movie, "barley")) < LIMIT


async def test_commit_of_listed_chunk_ids_keeps_the_offsets(node, folder, film):
    async with client_of(node) as client:
        server = (await client.private(folder, passphrase="sesame")).store.server
        (old,) = (await server.diff()).changes.files_added
        assert old.path == film
        new = CommitFile(
            path=f"{folder}/movie",
            chunk_ids=old.chunk_ids,
            content_hash=old.content_hash,
            size=old.size,
        )
        await server.commit(CommitRequest(files=[new]))
    assert max(costs(node, folder, new.path)) < LIMIT


def test_version_stays_readable_when_its_pieces_are_no_longer_served_by_id(
    diary, film, monkeypatch
):
    async def no_chunks(*_):
        return {}

    version = diary.stat(film).version
    read_range(diary, film, 1, version=version)
    monkeypatch.setattr(vault, "read_chunks", no_chunks)
    read_range(diary, film, 6_000_000, version=version)


def test_header_that_is_longer_than_the_first_read_is_read_again(node, folder, film, monkeypatch):
    monkeypatch.setattr(store, "_HEADER_READ_SIZE", 100)
    assert max(costs(node, folder, film)) < LIMIT


def test_cache_drops_the_least_recently_used_values_but_keeps_the_newest():
    cache = PieceCache(250)
    for key in "aab":
        cache.put(key, key, 100)
    assert cache.get("a") == "a"
    cache.put("c", "c", 100)
    assert [cache.get(key) for key in "abc"] == ["a", None, "c"]
    cache.put("d", "d", 1000)
    assert [cache.get(key) for key in "acd"] == [None, None, "d"]
