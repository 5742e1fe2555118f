"""A replacement inherits the alternate data streams of a file."""

import errno
import os
import struct
from pathlib import Path

import pytest

from aeorsync.system import files
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.system.windows import handles, native, streams

STREAMS = {"Zone.Identifier": b"[ZoneTransfer]\r\nZoneId=3\r\n", "ünï": b"\0\x1a\n", "empty": b""}


def listing(sizes: dict[str, int]) -> bytes:
    """Return ``FILE_STREAM_INFORMATION`` entries, as Microsoft's documentation describes them."""
    entries = []
    for number, (name, size) in enumerate({"": 3, **sizes}.items()):
        text = f":{name}:$DATA".encode("utf-16-le")
        padded = text + bytes(-len(text) % 8)
        distance = 0 if number == len(sizes) else 24 + len(padded)
        entries.append(struct.pack("<IIqq", distance, len(text), size, 4096) + padded)
    return b"".join(entries)


def stream_path(file: Path, name: str) -> Path:
    """Return where a stream is. Wine has none, so there an ordinary file stands in for it."""
    return Path(f"{file}{'#' if native.is_wine() else ':'}{name}")


@pytest.fixture
def old(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A file with `STREAMS`."""
    file = tmp_path / "old"
    file.write_bytes(b"old")
    for name, data in STREAMS.items():
        stream_path(file, name).write_bytes(data)
    if native.is_wine():
        open_data = handles.open_data

        def open_stand_in(location: handles.Location, *more: object) -> handles.Handle:
            if location.path.startswith(":"):
                owner = Path(native.plain_path(handles.final_path(location.root)))
                location = handles.locate(stream_path(owner, location.path.split(":")[1]))
            return open_data(location, *more)

        sizes = {name: len(data) for name, data in STREAMS.items()}
        monkeypatch.setattr(handles, "query_list", lambda *_: listing(sizes))
        monkeypatch.setattr(handles, "open_data", open_stand_in)
    return file


def test_a_replacement_inherits_the_streams(old: Path) -> None:
    new = old.with_name("new")
    with FileDescriptor(files.open_to_read(old)) as descriptor:
        metadata = files.read_metadata(descriptor)
    with FileDescriptor(files.create(new)) as descriptor:
        os.write(descriptor, b"new")
        files.apply_metadata(descriptor, metadata)
    assert new.read_bytes() == b"new"
    assert {name: stream_path(new, name).read_bytes() for name in STREAMS} == STREAMS


def test_streams_that_are_too_large_to_copy_are_an_error(
    old: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(streams, "MAX_BYTES", 10)
    with (
        FileDescriptor(files.open_to_read(old)) as descriptor,
        pytest.raises(OSError, match="streams") as raised,
    ):
        files.read_metadata(descriptor)
    assert raised.value.errno == errno.EFBIG


def test_an_ordinary_file_has_no_streams(tmp_path: Path) -> None:
    (tmp_path / "plain").write_bytes(b"plain")
    with FileDescriptor(files.open_to_read(tmp_path / "plain")) as descriptor:
        assert files.read_metadata(descriptor).attributes == ()
