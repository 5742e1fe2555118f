"""Downloads of edited large files, which copy unchanged chunks from the old version."""

import errno
import os
import random
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.chunks.chunking import MAX_CHUNK
from aeorsync.device.folder import chunks
from aeorsync.device.folder.download import large_files
from aeorsync.device.folder.download.large_files import LargeDownload
from aeorsync.errors import UnavailableError
from aeorsync.runtime import randomness
from tests.folder.scenarios import PersonFactory, are_equal, sync, sync_with_failure
from tests.support.folders.synced_folders import SyncedFolder
from tests.support.nodes.processes import NodeProcess
from tests.support.private.folders import PrivateFolderSetup

FEW_CHUNKS = 5 * MAX_CHUNK


@dataclass
class Edit:
    """An edit of the file "film" that ``reader`` has yet to download.

    Attributes:
        bytes_read: Bytes that downloads have read from the reader's old version.
        bad_offset: An offset in the old version at which the disk returns a wrong byte.
        after_read: Called after each read of the old version.
    """

    writer: SyncedFolder
    reader: SyncedFolder
    old: bytes
    new: bytes
    bytes_read: int = 0
    bad_offset: int = -1
    after_read: Callable[[], object] = int

    @property
    def file(self) -> Path:
        return self.reader.path / "film"


@pytest.fixture(params=["plain", "private"])
def edit(
    request: pytest.FixtureRequest,
    person: PersonFactory,
    node: NodeProcess,
    tmp_path: Path,
    big: bytes,
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[Edit]:
    monkeypatch.setattr(large_files, "_MAX_COPIED_CHUNKS", 4)
    with randomness.use_random_source(random.Random(request.node.nodeid)):
        if request.param == "private":
            setup = PrivateFolderSetup(node, f"/{randomness.token_hex(8)}", tmp_path)
            a, b = setup.add_device(), setup.add_device()
        else:
            a, b = person("a"), person("b")
        edit = Edit(a, b, big, b"!" + big)
        (a.path / "film").write_bytes(edit.old)
        sync(a, b)
        (a.path / "film").write_bytes(edit.new)
        a.sync()
        inode, pread = edit.file.stat().st_ino, os.pread
        # A scan may read the file too, because it is so new.
        is_downloading = ContextVar("is_downloading", default=False)
        transfer_piece = LargeDownload.transfer_piece

        async def transfer(download: LargeDownload) -> bool:
            is_downloading.set(True)
            return await transfer_piece(download)

        def read(handle: int, size: int, at: int) -> bytes:
            data = bytearray(pread(handle, size, at))
            if is_downloading.get() and os.fstat(handle).st_ino == inode:
                edit.bytes_read += len(data)
                if at <= edit.bad_offset < at + len(data):
                    data[edit.bad_offset - at] ^= 1
                edit.after_read()
            return bytes(data)

        monkeypatch.setattr(os, "pread", read)
        monkeypatch.setattr(LargeDownload, "transfer_piece", transfer)
        yield edit


def test_unchanged_chunks_are_read_once_and_not_hashed_one_by_one(edit: Edit) -> None:
    with patch.object(chunks, "read_range", wraps=chunks.read_range) as checked_read:
        outcome = edit.reader.sync()
    assert are_equal(edit.writer, edit.reader)
    assert outcome.bytes_received < FEW_CHUNKS
    # Only the bases of deltas are checked.
    checked = sum(call.args[1].size for call in checked_read.call_args_list)
    assert checked < FEW_CHUNKS
    assert len(edit.old) - FEW_CHUNKS < edit.bytes_read - checked < len(edit.old)


def test_the_chunks_of_an_identical_file_are_read_once(edit: Edit) -> None:
    (edit.writer.path / "film").write_bytes(edit.old)
    (edit.writer.path / "copy").write_bytes(edit.old)
    edit.writer.sync()
    assert edit.reader.sync().bytes_received == 0
    assert are_equal(edit.writer, edit.reader)
    assert edit.bytes_read == len(edit.old)


def test_reordered_and_repeated_chunks_are_copied_and_recorded(edit: Edit) -> None:
    first, second = edit.old[:1_500_000], edit.old[1_500_000:]
    for data in (second + first + second, second + b"!" + first + second):
        (edit.writer.path / "film").write_bytes(data)
        edit.writer.sync()
        assert edit.reader.sync().bytes_received < len(data) // 2
        assert edit.file.read_bytes() == data


@pytest.mark.parametrize("offset", [0, 1_500_000, 2_999_999])
def test_a_damaged_chunk_of_the_old_version_is_fetched(edit: Edit, offset: int) -> None:
    edit.bad_offset = offset
    outcome = edit.reader.sync()
    assert not outcome.problems
    assert outcome.bytes_received < FEW_CHUNKS
    assert edit.reader.names == ["film"]
    assert edit.file.read_bytes() == edit.new


def test_an_unreadable_old_version_is_fetched(edit: Edit) -> None:
    def fail() -> None:
        raise OSError(errno.EIO, "Input/output error")

    edit.after_read = fail
    assert not edit.reader.sync().problems
    assert edit.file.read_bytes() == edit.new


@pytest.mark.parametrize("size", [3_000_000, 10], ids=["overwritten", "truncated"])
def test_both_versions_are_kept_if_the_old_one_is_edited_meanwhile(edit: Edit, size: int) -> None:
    own = edit.old[::-1][:size]

    def save() -> None:
        edit.after_read = int
        edit.file.write_bytes(own)

    edit.after_read = save
    sync(edit.reader, edit.writer, edit.reader)
    for who in (edit.reader, edit.writer):
        assert sorted((who.path / name).read_bytes() for name in who.names) == sorted(
            [own, edit.new]
        )


def test_a_file_is_downloaded_if_its_old_version_is_deleted_meanwhile(edit: Edit) -> None:
    edit.after_read = lambda: edit.file.unlink(missing_ok=True)
    sync(edit.reader, edit.reader)
    assert edit.reader.names == ["film"]
    assert edit.file.read_bytes() == edit.new


@pytest.mark.parametrize("offset", [-1, 1_500_000], ids=["intact", "damaged"])
def test_a_resumed_download_keeps_only_the_correct_chunks(edit: Edit, offset: int) -> None:
    edit.bad_offset = offset
    sync_with_failure(edit.reader, LargeDownload, "finish", UnavailableError("interrupted"))
    assert edit.file.read_bytes() == edit.old
    edit.bad_offset, edit.bytes_read = -1, 0
    assert edit.reader.sync().bytes_received == 0
    assert edit.bytes_read <= (MAX_CHUNK if offset < 0 else len(edit.old) - offset + MAX_CHUNK)
    assert edit.reader.names == ["film"]
    assert edit.file.read_bytes() == edit.new


def test_a_file_that_never_matches_its_hash_is_reported_and_not_installed(edit: Edit) -> None:
    append = large_files._PartialFile.append

    def append_reversed(file: large_files._PartialFile, parts: list[bytes]) -> None:
        append(file, [bytes(part)[::-1] for part in parts])

    with patch.object(large_files._PartialFile, "append", append_reversed):
        assert [problem.path for problem in edit.reader.sync().problems] == ["film"]
    assert edit.reader.names == ["film"]
    assert edit.file.read_bytes() == edit.old
