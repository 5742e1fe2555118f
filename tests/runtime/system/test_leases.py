"""Detecting through the kernel whether a file is open for writing, on any file system."""

import errno
import fcntl
import os
import subprocess
import sys
from pathlib import Path

import pytest

from aeorsync.system.linux import mounts
from aeorsync.system.linux.leases import is_open_for_writing

WRITER = "import sys; file = open(sys.argv[1], 'a'); print(flush=True); sys.stdin.read()"


def has_writer(path: Path) -> bool:
    handle = os.open(path, os.O_RDONLY)
    try:
        return is_open_for_writing(handle)
    finally:
        os.close(handle)


@pytest.mark.parametrize("kind", ["ext4", "nfs4", "cifs"])
def test_writer_is_detected_without_false_positives(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    """A server without delegations or oplocks refuses every lease with EAGAIN (fcntl(2))."""
    real = fcntl.fcntl

    def refuse(handle: int, command: int, value: int = 0) -> int:
        if command == fcntl.F_SETLEASE and value != fcntl.F_UNLCK:
            raise OSError(errno.EAGAIN, "Resource temporarily unavailable")
        return real(handle, command, value)

    file = tmp_path / "file"
    file.write_text("x")
    if kind != "ext4":
        monkeypatch.setattr(fcntl, "fcntl", refuse)
        monkeypatch.setattr(mounts, "file_system_type", lambda _: kind)
    assert not has_writer(file)
    command = [sys.executable, "-c", WRITER, file]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
        assert writer.stdout is not None
        writer.stdout.readline()
        assert has_writer(file)
        writer.communicate()
    assert not has_writer(file)
