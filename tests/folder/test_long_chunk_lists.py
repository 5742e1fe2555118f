"""A synced folder transfers files with more chunks than one window."""

from unittest.mock import Mock

import pytest

from aeorsync.device.folder.download.large_files import LargeDownload
from aeorsync.device.folder.model.local import CHUNK_REFERENCE, Content
from aeorsync.device.folder.upload.batch import make_commit_file
from tests.folder.scenarios import Person, are_equal, sync
from tests.support.storage.chunk_windows import peak_bytes, set_window

COUNT = 20_000


def test_new_and_edited_files_are_synced_in_windows_of_two_chunks(
    a: Person, b: Person, big: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_window(monkeypatch, 2)
    a.write("f", big + big)
    sync(a, b)
    assert are_equal(a, b)
    edited = b"!".join(big[at : at + 500_000] for at in range(0, len(big), 500_000))
    a.write("f", big + edited)
    assert a.sync().bytes_sent < len(big) // 2
    assert b.sync().bytes_received < len(big) // 2
    assert are_equal(a, b)


def test_queued_download_does_not_split_its_chunk_ids() -> None:
    context, step = Mock(), Mock()
    step.remote.chunks = bytes(32 * COUNT)
    assert peak_bytes(lambda: LargeDownload(context, step, check_each_chunk=False)) < 5 * COUNT


def test_commit_request_takes_under_100_bytes_for_each_chunk() -> None:
    chunks = b"".join(CHUNK_REFERENCE.pack(number.to_bytes(32), 1000) for number in range(COUNT))
    upload = Mock(content=Content(bytes(32), 1000 * COUNT, chunks), edited_from=b"")
    upload.restricted_bits.return_value = 0
    assert peak_bytes(lambda: make_commit_file("/f", upload, None)) < 100 * COUNT
