"""Cloned chunks are stored plain, but leave the node compressed if they shrink."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import accumulate, pairwise
from pathlib import Path

import pytest

from aeorsync.core.chunks.chunking import PLAIN
from aeorsync.core.hashing import chunk_id
from aeorsync.errors import DiskFullError, StartupError
from aeorsync.node.cluster.push import run_push
from aeorsync.node.cluster.push_receiver import PushPolicy
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.transfer.exporting import export
from aeorsync.node.storage.transfer.importing import import_archive
from aeorsync.node.storage.transfer.moving import StoreMove
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.deltas import WANTS_TYPE, encode_wants
from aeorsync.wire.sync import CHUNKS_HEADER, FRAMES_TYPE, IDS_TYPE
from tests.api.blob_calls import fetch_chunks_framed
from tests.storage.stores import pack_files
from tests.support.api.nodes import NodeClient, loop, run_node_with_client
from tests.support.cluster.cycles import context
from tests.support.cluster.peer import FakePeer
from tests.support.disks.small_disk import tmpfs
from tests.support.seeded import seeded_bytes
from tests.support.storage.backups import back_up, opened, read_files, write_files
from tests.support.storage.cloned_chunks import clone_contents
from tests.support.storage.repositories import files, memory_repository, put
from tests.support.timing.loops import run

__all__ = ["loop"]

FILM = seeded_bytes(12_000_000)
TABLE = b"".join(b"%09d,some text that repeats,0,0,0\n" % number for number in range(300_000))
SHRUNK = len(TABLE) // 5


def add_clone(repository: Repository, content: bytes) -> list[bytes]:
    """Store ``/file`` as a clone, and return the ids of its chunks."""
    clone_contents(repository, content)
    put(repository, "/file", content)
    bounds = pairwise(accumulate(PLAIN.lengths(content), initial=0))
    return [chunk_id(content[start:end]) for start, end in bounds]


def node_with_clone(folder: Path, content: bytes) -> Path:
    with opened(write_files(folder, {})) as node:
        add_clone(node, content)
    return folder


def move(source: Path, target: Path) -> None:
    target.mkdir()
    with (
        closing(EmbeddedStore(source, first_head(7))) as old,
        closing(EmbeddedStore(target, first_head(7))) as new,
    ):
        moving = StoreMove(old, new)
        moving.copy("the old disk")
        moving.finish()


@pytest.fixture
def call(loop: asyncio.Runner, tmp_path: Path) -> Iterator[NodeClient]:
    with run_node_with_client(loop, tmp_path) as client:
        yield client


@pytest.mark.parametrize("mode", ["", "checked", "deltas"])
def test_a_cloned_table_is_downloaded_compressed(call: NodeClient, mode: str) -> None:
    ids = add_clone(call.repository, TABLE)
    body, headers = b"".join(ids), {"Accept": FRAMES_TYPE, "Content-Type": IDS_TYPE}
    if mode == "deltas":
        body = encode_wants(ids, {ids[0]: [chunk_id(b"unknown")], ids[1]: [ids[0]]})
        headers["Content-Type"] = WANTS_TYPE
    elif mode:
        headers[CHUNKS_HEADER] = mode
    reply = call("POST", "/sync/chunks", content=body, headers=headers)
    assert (reply.status_code, len(TABLE) // 200 < len(reply.content) < SHRUNK) == (200, True)
    assert b"".join(data for _, data in fetch_chunks_framed(call, ids)[0]) == TABLE


def test_a_caller_that_declines_compression_gets_plain_chunks(call: NodeClient) -> None:
    ids = add_clone(call.repository, TABLE)
    headers = {"Accept": FRAMES_TYPE, "Content-Type": IDS_TYPE, "Accept-Encoding": "identity"}
    reply = call("POST", "/sync/chunks", content=b"".join(ids), headers=headers)
    assert TABLE[:60_000] in reply.content


def test_a_cloned_film_is_sent_straight_from_the_pack_despite_its_header(call: NodeClient) -> None:
    ids = add_clone(call.repository, TABLE[:200_000] + FILM)
    headers = {"Accept": FRAMES_TYPE, "Content-Type": IDS_TYPE}
    reply = call("POST", "/sync/chunks", content=b"".join(ids), headers=headers)
    assert int(reply.headers["content-length"]) > 200_000 + len(FILM)


def test_a_cloned_table_is_pushed_compressed(tmp_path: Path) -> None:
    data = node_with_clone(tmp_path / "data", TABLE)
    with opened(data) as ours, closing(memory_repository(8, SystemClock())) as theirs:
        peer = FakePeer(theirs, stance=PushPolicy())
        run(run_push(context(ours, peer), None))
        assert files(theirs) == {"/file": TABLE}
        assert sum(len(one.body) for one in peer.requests_to("/sync/offer/chunks")) < SHRUNK


def test_a_cloned_table_is_exported_compressed(tmp_path: Path) -> None:
    data, archive = node_with_clone(tmp_path / "data", TABLE), tmp_path / "export"
    with opened(data) as node, closing(memory_repository(8, SystemClock())) as other:
        export(node, archive, now_ms=0)
        import_archive(other, archive)
        assert files(other) == {"/file": TABLE}
    assert archive.stat().st_size < SHRUNK


@pytest.mark.starts_process
@pytest.mark.parametrize("copy", [back_up, move])
def test_a_cloned_table_fits_on_a_disk_that_is_too_small_for_its_plain_size(
    tmp_path: Path, copy: Callable[[Path, Path], object]
) -> None:
    data = node_with_clone(tmp_path / "data", TABLE)
    with tmpfs(tmp_path / "usb", "8m") as disk:
        copy(data, disk / "copy")
        assert sum(pack.stat().st_size for pack in pack_files(disk / "copy")) < SHRUNK
        assert read_files(disk / "copy") == {"/file": TABLE}


@pytest.mark.starts_process
@pytest.mark.parametrize("copy", [back_up, move])
def test_a_cloned_film_that_cannot_fit_is_refused_with_its_full_size_before_it_is_copied(
    tmp_path: Path, copy: Callable[[Path, Path], object]
) -> None:
    data = node_with_clone(tmp_path / "data", FILM)
    with tmpfs(tmp_path / "usb", "8m") as disk:
        with pytest.raises((DiskFullError, StartupError), match=r"12\.0 MB needed"):
            copy(data, disk / "copy")
        assert not pack_files(disk / "copy")
