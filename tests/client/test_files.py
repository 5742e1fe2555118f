"""Uploads and downloads are exact, use bounded memory and never leave a partial file."""

import asyncio
import fcntl
import io
import os
import threading
import time
from pathlib import Path
from random import Random
from unittest.mock import patch

import pytest

from aeorsync.client import AsyncClient, Client
from aeorsync.client.calls import writes
from aeorsync.client.calls.downloads import TEMP_PREFIX, PartialDownload
from aeorsync.errors import (
    BadRequestError,
    BusyError,
    ConflictError,
    CorruptError,
    NotFoundError,
    PreconditionError,
    StaleError,
    UnavailableError,
)
from aeorsync.wire.framing import Chunk
from tests.support.library.clients import client_of, write
from tests.support.nodes.processes import NodeProcess
from tests.support.seeded import seeded_bytes

MIDDLE = 1_100_000
"""A size that is too large for a single request."""
LONG = 9_000_000
"""A size that needs several batches of chunks."""


@pytest.mark.parametrize("size", [0, 1, 1 << 20, (1 << 20) + 1, LONG])
def test_content_round_trips_unchanged(client: Client, folder: str, size: int) -> None:
    body = seeded_bytes(size)
    written = client.put(f"{folder}/a", body)
    assert (written.path, written.size, written.conflict) == (f"{folder}/a", size, False)
    assert client.read(f"{folder}/a") == body
    entry = client.stat(f"{folder}/a")
    assert entry.etag == written.etag
    assert entry.content_hash == written.content_hash


@pytest.mark.parametrize("size", [0, 10, 100])
def test_range_beyond_the_end_of_a_short_file_returns_the_whole_file(
    client: Client, folder: str, size: int
) -> None:
    client.put(f"{folder}/a", b"a" * size)
    with client.open(f"{folder}/a", stop=50) as file:
        assert file.read() == b"a" * min(size, 50)


@pytest.mark.parametrize("size", [10, MIDDLE])
def test_a_file_keeps_its_mtime_and_executable_bit(
    client: Client, folder: str, tmp_path: Path, size: int
) -> None:
    file = write(tmp_path / "a", seeded_bytes(size))
    file.chmod(0o755)
    os.utime(file, ns=(1, 1_700_000_000_123_456_789))
    client.put(f"{folder}/a", file)
    entry = client.get(f"{folder}/a", tmp_path / "b")
    assert (entry.mtime_ns, entry.executable) == (1_700_000_000_123_456_789, True)
    found = (tmp_path / "b").stat()
    assert found.st_mtime_ns == 1_700_000_000_123_456_789
    assert found.st_mode & 0o100
    assert (tmp_path / "b").read_bytes() == file.read_bytes()
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a", "b"]


def test_named_pipe_can_be_uploaded(client: Client, folder: str, tmp_path: Path) -> None:
    body, pipe = seeded_bytes(LONG), tmp_path / "pipe"
    os.mkfifo(pipe)
    writer = threading.Thread(target=pipe.write_bytes, args=(body,))
    writer.start()
    client.put(f"{folder}/pipe", pipe)
    writer.join()
    assert client.read(f"{folder}/pipe") == body


@pytest.mark.parametrize("size", [10, MIDDLE])
def test_an_edit_of_an_old_version_is_a_conflict_or_refused(
    client: Client, folder: str, size: int
) -> None:
    path = f"{folder}/a"
    old = client.put(path, b"x" * size).etag
    client.put(path, b"y" * size)
    for base in (old, "", None):
        with pytest.raises(PreconditionError):
            client.put(path, b"z" * size, base=base, on_conflict="refuse")
    assert client.read(path) == b"y" * size
    assert client.put(path, b"z" * size, base=old).conflict
    conflict = client.conflict(path)
    assert len(conflict.versions) == 2
    loser = next(version for version in conflict.versions if not version.is_winner)
    assert client.read(path, version=loser.id) in {b"y" * size, b"z" * size}
    assert [one.path for one in client.conflicts() if one.path.startswith(folder)] == [path]
    assert client.resolve(path, loser.id, if_match=conflict.etag).path == path
    with pytest.raises(NotFoundError):
        client.conflict(path)


def test_both_versions_of_a_conflict_are_kept(client: Client, folder: str) -> None:
    path = f"{folder}/a"
    for body in (b"first", b"second"):
        client.put(path, body, base="")
    settled = client.keep_both(path, "b", if_match=client.conflict(path).etag)
    assert [copy.path for copy in settled.copies] == [f"{folder}/b"]
    assert (client.read(path), client.read(f"{folder}/b")) == (b"second", b"first")
    assert client.undo_resolve(path, settled.version).copies == []
    assert [version.size for version in client.conflict(path).versions] == [6, 5]
    with pytest.raises(NotFoundError):
        client.stat(f"{folder}/b")


def test_only_chunks_missing_on_the_server_are_uploaded(
    client: Client, folder: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    # With some data, an insertion moves the boundaries of many chunks, so the data is fixed.
    body = Random("only missing chunks").randbytes(LONG)
    client.put(f"{folder}/a", body)
    sent: list[Chunk] = []
    send = AsyncClient.send_chunks

    async def noted(self: AsyncClient, chunks: list[Chunk], **how: int) -> None:
        await send(self, chunks, **how)
        sent.extend(chunks)  # count only chunks whose upload completed

    monkeypatch.setattr(AsyncClient, "send_chunks", noted)
    client.put(f"{folder}/b", body[:100] + b"!" + body[100:])
    assert client.read(f"{folder}/b") == body[:100] + b"!" + body[100:]
    assert 0 < sum(chunk.size for chunk in sent) < 1_000_000


def test_an_interrupted_upload_resumes(
    client: Client, folder: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aeorsync.client.calls.uploads.BATCH_SIZE", 1 << 20)
    body = seeded_bytes(15_000_000)
    sent: list[Chunk] = []
    send = AsyncClient.send_chunks
    calls = 0

    async def broken(self: AsyncClient, chunks: list[Chunk], **how: int) -> None:
        nonlocal calls
        calls += 1
        if calls == 5:
            raise UnavailableError("the connection broke")
        await send(self, chunks, **how)
        sent.extend(chunks)  # count only chunks whose upload completed

    monkeypatch.setattr(AsyncClient, "send_chunks", broken)
    with pytest.raises(UnavailableError, match="broke"):
        client.put(f"{folder}/a", io.BytesIO(body))
    assert not client.exists(f"{folder}/a")
    before = sum(chunk.size for chunk in sent)
    assert before > 1_000_000
    client.put(f"{folder}/a", io.BytesIO(body))
    assert client.read(f"{folder}/a") == body
    assert sum(chunk.size for chunk in sent) <= len(body)


@pytest.mark.parametrize("size", [100, MIDDLE])
def test_a_file_that_changes_while_it_is_read_is_not_stored(
    client: Client, folder: str, tmp_path: Path, size: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = write(tmp_path / "a", b"x" * size)
    check = writes.LocalFile.require_unchanged

    def disturbed(self: writes.LocalFile) -> None:
        with file.open("ab") as more:
            more.write(b"more")
        check(self)

    monkeypatch.setattr(writes.LocalFile, "require_unchanged", disturbed)
    with pytest.raises(StaleError, match="changed while it was read"):
        client.put(f"{folder}/a", file)
    assert not client.exists(f"{folder}/a")


def test_progress_is_reported(client: Client, folder: str, tmp_path: Path) -> None:
    put: list[tuple[int, int | None]] = []
    got: list[tuple[int, int | None]] = []
    file = write(tmp_path / "a", seeded_bytes(LONG))
    client.put(f"{folder}/a", file, progress=lambda done, of: put.append((done, of)))
    client.get(f"{folder}/a", tmp_path / "b", progress=lambda done, of: got.append((done, of)))
    for told in (put, got):
        assert len(told) > 2
        assert told == sorted(told)
        assert told[-1] == (LONG, LONG)


def temps(folder: Path) -> list[Path]:
    return [path for path in folder.iterdir() if path.name.startswith(TEMP_PREFIX)]


def test_an_interrupted_download_resumes_and_a_corrupt_part_is_discarded(
    client: Client, folder: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    body = seeded_bytes(LONG)
    client.put(f"{folder}/a", body)

    def stop(done: int, _: int | None) -> None:
        if done > 3_000_000:
            raise InterruptedError

    with pytest.raises(InterruptedError):
        client.get(f"{folder}/a", tmp_path / "a", progress=stop)
    [part] = temps(tmp_path)
    assert not (tmp_path / "a").exists()
    have = part.stat().st_size
    assert have > 3_000_000
    opened = AsyncClient.open
    starts: list[int] = []

    def noted(self: AsyncClient, path: str, **how: int):  # type: ignore[no-untyped-def]
        starts.append(how["start"])
        return opened(self, path, **how)  # type: ignore[arg-type]

    monkeypatch.setattr(AsyncClient, "open", noted)
    client.get(f"{folder}/a", tmp_path / "a")
    assert starts == [have]
    assert (tmp_path / "a").read_bytes() == body
    assert temps(tmp_path) == []

    with pytest.raises(InterruptedError):
        client.get(f"{folder}/a", tmp_path / "b", progress=stop)
    [part] = temps(tmp_path)
    write(part, bytes([body[0] ^ 1]) + part.read_bytes()[1:])
    with pytest.raises(CorruptError, match="was discarded"):
        client.get(f"{folder}/a", tmp_path / "b")
    assert temps(tmp_path) == []
    client.get(f"{folder}/a", tmp_path / "b")
    assert (tmp_path / "b").read_bytes() == body


def test_an_existing_local_file_is_replaced_only_with_overwrite(
    client: Client, folder: str, tmp_path: Path
) -> None:
    client.put(f"{folder}/a", b"new")
    mine = write(tmp_path / "a", b"mine")
    with pytest.raises(ConflictError, match="left alone"):
        client.get(f"{folder}/a", mine)
    assert mine.read_bytes() == b"mine"
    client.get(f"{folder}/a", mine, overwrite=True)
    assert mine.read_bytes() == b"new"
    with pytest.raises(ConflictError, match="is a folder"):
        client.get(f"{folder}/a", tmp_path, overwrite=True)
    with pytest.raises(BadRequestError, match="is a directory"):
        client.get(folder, tmp_path / "c")
    (tmp_path / "dangling").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(ConflictError):
        client.get(f"{folder}/a", tmp_path / "dangling")
    client.get(f"{folder}/a", tmp_path / "dangling", overwrite=True)
    assert not (tmp_path / "elsewhere").exists()


async def test_immediately_cancelled_download_keeps_the_partial_file_and_no_lock(
    node: NodeProcess, folder: str, tmp_path: Path
) -> None:
    def cancelling(*how: int) -> None:
        flock(*how)
        fetching.get_loop().call_soon_threadsafe(fetching.cancel)
        time.sleep(0.1)

    flock, to = fcntl.flock, tmp_path / "a"
    async with client_of(node) as client:
        await client.put(f"{folder}/a", b"new")
        with PartialDownload(to, await client.stat(f"{folder}/a"), overwrite=False) as part:
            part.add([b"n"])
            with pytest.raises(BusyError, match="another process"):
                await client.get(f"{folder}/a", to)
        with patch.object(fcntl, "flock", cancelling):
            fetching = asyncio.create_task(client.get(f"{folder}/a", to))
            await asyncio.wait([fetching])
        assert [one.read_bytes() for one in temps(tmp_path)] == [b"n"]
        await client.get(f"{folder}/a", to)
    assert to.read_bytes() == b"new"


@pytest.mark.parametrize("number", [float("nan"), float("inf")])
def test_infinity_or_nan_in_a_patch_deletes_no_member(
    client: Client, folder: str, number: float
) -> None:
    path = f"{folder}/prices.json"
    client.put(path, b'{"price": 2}')
    with pytest.raises(BadRequestError, match="nothing was sent"):
        client.patch(path, {"price": number})
    assert client.read(path) == b'{"price": 2}'


def test_diff_can_omit_chunk_ids(client, folder):
    client.put(f"{folder}/a", b"content")
    for omit_chunks in (False, True):
        page = client.diff(None, [f"{folder}/**"], packed=True, omit_chunks=omit_chunks)
        (file,) = page.changes.files_added
        assert (file.size, bool(file.chunk_ids)) == (7, not omit_chunks)
