"""A mount loses nothing to power cuts, full disks, lost responses and dishonest nodes."""

import errno
import fcntl
import os
import random
import re
import struct
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.wire.limits import MIB
from tests.mount.places import error_of, files_in, names_in, place_on
from tests.support.disks.mounts import disk
from tests.support.disks.small_disk import fill_disk, tmpfs
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until

LARGE = random.Random(1).randbytes(3 * MIB)
_SHUT_DOWN, _WITHOUT_FLUSH = 0x8004587D, 2


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


def cut_power(path: Path) -> None:
    """Stop a file system at once, without writing its journal or any cached data."""
    handle = os.open(path, os.O_RDONLY)
    try:
        fcntl.ioctl(handle, _SHUT_DOWN, struct.pack("I", _WITHOUT_FLUSH))
    finally:
        os.close(handle)


def write_durably(path: Path, data: bytes, mode: str = "wb") -> None:
    with path.open(mode, buffering=0) as file:
        file.write(data)
        os.fsync(file.fileno())


def test_a_power_cut_keeps_what_was_flushed_and_deletes_nothing_else(node, tmp_path):
    with disk("ext4", tmp_path / "disk") as drive, place_on(node, tmp_path) as place:
        place.mount.environment["XDG_STATE_HOME"] = str(drive.path)
        files = {"appended": b"1", "replaced": b"2", "read": LARGE, "d/untouched": b"4"}
        top = place.start(files)
        (top / "appended").read_bytes()
        (top / "read").read_bytes()
        place.relay.cut()
        with (top / "read").open("r+b") as file:
            file.write(LARGE[:1])  # makes it local, without a flush
        # These flushes also make the name of that local file durable, but not its content.
        write_durably(top / "appended", b"+", "ab")
        write_durably(top / "replaced", b"saved")
        (top / "new").mkdir()
        write_durably(top / "new/file", b"new")
        cut_power(drive.path)
        place.mount.close()
        drive.pull_out()
        drive.plug_in()
        place.relay.restore()
        place.mount.start()
        assert place.mount.await_in_sync()["conflicts"] == []
        expected = files | {"appended": b"1+", "replaced": b"saved", "new/file": b"new"}
        assert place.remote_files() == files_in(top) == expected


def test_on_a_full_disk_reads_work_and_writes_fail_until_there_is_space(node, tmp_path):
    with tmpfs(tmp_path / "small", "8m") as small, place_on(node, tmp_path) as place:
        place.mount.environment["XDG_STATE_HOME"] = str(small)
        top = place.start({"large": LARGE, "other": LARGE[1:]})
        place.mount.await_in_sync()
        fill_disk(small / "filler")
        assert (top / "large").read_bytes() == LARGE
        assert error_of(lambda: write_durably(top / "other", b"x", "ab")) == errno.ENOSPC
        assert error_of(lambda: (top / "new").write_bytes(LARGE)) == errno.ENOSPC
        (small / "filler").unlink()
        (top / "new").write_bytes(b"new")
        expected = {"large": LARGE, "other": LARGE[1:], "new": b"new"}
        await_idle(place.mount)
        assert place.remote_files() == expected


class CommitCutter(Relay):
    """Once ``captured`` is set, breaks all connections before a commit's response."""

    def _throttle(self, size: int, *, is_forward: bool) -> None:
        if not is_forward and re.search(rb"/blobs/commit|/sync/move", self.captured or b""):
            self.captured = None
            self.cut()
            raise ConnectionResetError
        super()._throttle(size, is_forward=is_forward)


@pytest.mark.parametrize("is_private", [False, True])
def test_a_rename_whose_response_is_lost_leaves_each_file_under_one_name(
    node, tmp_path, is_private
):
    with place_on(node, tmp_path, is_private=is_private, relay=CommitCutter) as place:
        top = place.start({f"d/{number}": b"%d" % number for number in range(15)})
        (top / "d/local").write_bytes(b"local")
        place.mount.await_in_sync()
        place.relay.captured = bytearray()
        assert error_of(lambda: (top / "d").rename(top / "e")) == errno.EHOSTDOWN
        wait_until(lambda: place.read("e/0") == b"0")
        place.relay.restore()
        expected = {f"e/{number}": b"%d" % number for number in range(15)}
        expected["d/local" if is_private else "e/local"] = b"local"  # moved one by one, or at once
        assert place.mount.await_in_sync()["held"] == []
        assert files_in(top) == expected
        assert place.remote_files() == expected


def test_a_file_that_a_node_drops_from_a_private_folder_stays_listed_and_is_reported(
    node, tmp_path
):
    with place_on(node, tmp_path, is_private=True) as place:
        before = node.paths()
        top = place.start({"diary": b"secret"})
        [stored] = node.paths() - before
        node.delete(stored)
        [problem] = place.mount.idle_status()["problems"]
        assert (problem["path"], problem["why"], names_in(top)) == ("diary", "forged", ["diary"])
        place.mount.run("mount", "release", top)
        place.mount.await_in_sync()
        assert names_in(top) == []


@pytest.mark.parametrize("was_listed", [False, True])
def test_a_release_deletes_a_private_file_that_fails_authentication_and_is_not_local(
    node, tmp_path, was_listed
):
    with place_on(node, tmp_path, is_private=True) as place:
        place.put("other", b"other")
        before = node.paths()
        place.put("diary", b"secret")
        [stored] = node.paths() - before
        if was_listed:
            place.start({})
        node.put(stored, b"not encrypted with the folder's key")
        if not was_listed:
            place.start({})
        [problem] = place.mount.idle_status()["problems"]
        assert (problem["path"], problem["why"]) == ("diary", "forged")
        assert "local version" not in problem["message"]
        place.mount.run("mount", "release", place.mount.path)
        place.mount.await_in_sync()
        assert stored not in node.paths()
        assert place.remote_files() == files_in(place.mount.path) == {"other": b"other"}
