"""`Client.open` returns a binary file object that works wherever a file is expected."""

import csv
import io
import shutil
import tarfile
import threading
import zipfile
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from aeorsync.client import Client
from aeorsync.client.calls.reads import Download
from aeorsync.errors import NotFoundError, PreconditionError, UnavailableError
from tests.support.seeded import seeded_bytes


def test_files_are_read_piece_by_piece(client: Client, folder: str) -> None:
    body = bytes(range(256)) * 5_000
    client.put(f"{folder}/a", body)
    with client.open(f"{folder}/a") as file:
        assert file.entry.size == len(body)
        assert [file.read(size) for size in (3, 0, -1, 10)] == [body[:3], b"", body[3:], b""]
    with client.open(f"{folder}/a") as file:
        assert b"".join(file) == body
    with pytest.raises(NotFoundError):
        client.open(f"{folder}/nothing")


def test_reader_supports_text_wrappers_and_line_iteration(client: Client, folder: str) -> None:
    client.put(f"{folder}/a.csv", "name,size\nä,1\nb,2\n".encode())
    with client.open(f"{folder}/a.csv") as file:
        assert isinstance(file, io.RawIOBase)
        rows = list(csv.DictReader(io.TextIOWrapper(file, "utf-8")))
    assert rows == [{"name": "ä", "size": "1"}, {"name": "b", "size": "2"}]
    with client.open(f"{folder}/a.csv") as file:
        assert list(file) == [b"name,size\n", "ä,1\n".encode(), b"b,2\n"]
    assert file.closed
    with pytest.raises(ValueError, match="closed"):
        file.read()


def test_zip_and_tar_archives_can_be_read_remotely(client: Client, folder: str) -> None:
    parts = {f"{n}.bin": seeded_bytes(400_000) for n in range(4)}
    zipped, tarred = io.BytesIO(), io.BytesIO()
    with zipfile.ZipFile(zipped, "w") as archive, tarfile.open(fileobj=tarred, mode="w") as tar:
        for name, body in parts.items():
            archive.writestr(name, body)
            info = tarfile.TarInfo(name)
            info.size = len(body)
            tar.addfile(info, io.BytesIO(body))
    client.put(f"{folder}/a.zip", zipped.getvalue())
    client.put(f"{folder}/a.tar", tarred.getvalue())
    with client.open(f"{folder}/a.zip") as file, zipfile.ZipFile(file) as archive:
        assert {name: archive.read(name) for name in reversed(archive.namelist())} == parts
    with client.open(f"{folder}/a.tar") as file, tarfile.open(fileobj=file) as tar:
        assert tar.getnames() == list(parts)
        assert tar.extractfile("3.bin").read() == parts["3.bin"]  # type: ignore[union-attr]


def test_reader_can_seek_to_any_offset_in_any_order(
    client: Client, folder: str, tmp_path: Path
) -> None:
    body = seeded_bytes(3_000_000)
    client.put(f"{folder}/a", body)
    file = client.open(f"{folder}/a")
    plain = io.BytesIO(body)
    assert (file.seekable(), file.readable(), file.writable()) == (True, True, False)
    for at, whence in ((-10, 2), (0, 0), (2_000_000, 0), (-5, 1), (5_000_000, 0), (7, 0)):
        assert file.seek(at, whence) == plain.seek(at, whence)
        assert file.read(1_000) == plain.read(1_000)
        assert file.tell() == plain.tell()
    with pytest.raises(ValueError, match="invalid seek position"):
        file.seek(-1)
    file.seek(0)
    with (tmp_path / "copy").open("wb") as copy:
        shutil.copyfileobj(file, copy)
    assert (tmp_path / "copy").read_bytes() == body
    file.seek(0)
    assert io.BufferedReader(file).read() == body
    file.close()
    with client.open(f"{folder}/a", start=1_000, stop=2_000) as part:
        assert part.seek(0, io.SEEK_END) == 1_000
        part.seek(10)
        assert part.read() == body[1_010:2_000]


def test_seeking_never_reads_from_another_version(client: Client, folder: str) -> None:
    client.put(f"{folder}/a", seeded_bytes(3_000_000))
    with client.open(f"{folder}/a") as file:
        assert file.read(10)
        client.put(f"{folder}/a", seeded_bytes(3_000_000))
        file.seek(2_900_000)
        for _ in range(2):
            with pytest.raises(PreconditionError):
                file.read(10)


def test_failed_read_consumes_no_bytes(
    client: Client, folder: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    body = seeded_bytes(3_000_000)
    client.put(f"{folder}/a", body)
    with client.open(f"{folder}/a") as file:
        assert file.read(1) == body[:1]
        with monkeypatch.context() as patch:
            patch.setattr(Download, "__anext__", AsyncMock(side_effect=UnavailableError("gone")))
            with pytest.raises(UnavailableError):
                file.read()
        assert file.read() == body[1:]


def test_a_thread_that_waits_for_events_is_stopped_by_another(client: Client, folder: str) -> None:
    for stream in (client.events(prefix=folder), client.watch("/", glob="none")):
        heard: list[object] = []
        thread = threading.Thread(target=lambda it=stream, all_=heard: all_.extend(it))  # type: ignore[misc]
        thread.start()
        thread.join(0.5)
        assert thread.is_alive()
        stream.close()
        thread.join(10)
        assert not thread.is_alive()
