"""Damage to blocks that a file shares with the node is named, and is not uploaded as an edit."""

import mmap
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from blake3 import blake3

from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.lending.switch import request_lending
from tests.folder.scenarios import NO_DELETE_LIMIT, Person
from tests.support.disks import mounts
from tests.support.nodes.processes import NodeProcess, await_peer_connections, wait_until
from tests.support.seeded import seeded_bytes

SMALL, LARGE = 500_000, 20_000_000
PATH = "/files/cat.jpg"


@pytest.fixture
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[mounts.Disk]:
    with mounts.disk(getattr(request, "param", "xfs"), tmp_path / "disk", 600 << 20) as made:
        yield made


@pytest.fixture
def node(disk: mounts.Disk) -> Iterator[NodeProcess]:
    with NodeProcess(disk.path / "node") as process:
        yield process


@pytest.fixture
def server(disk: mounts.Disk, node: NodeProcess) -> Person:
    person = Person(disk.path / "server", node, "/files", NO_DELETE_LIMIT)
    request_lending(FolderRecord(person.ledger.parent))
    return person


def add_photo(server: Person, node: NodeProcess, size: int) -> bytes:
    photo = seeded_bytes(size)
    server.write("cat.jpg", photo)
    server.sync()
    assert node.read(PATH) == photo  # the node now has it in its cache
    return photo


def damage(disk: mounts.Disk, photo: bytes, *cached: Path) -> None:
    """Flip a bit of a file on the device, below the file system, and forget what is cached."""
    mounts.run("sync", "--file-system", disk.path)
    with (
        (disk.path.parent / "source").open("r+b") as image,
        mmap.mmap(image.fileno(), 0) as device,
    ):
        at = device.find(photo[200_704:][:64])
        assert at > 0
        device[at] ^= 1
    for path in cached:
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def entries(node: NodeProcess) -> list[dict]:
    return [
        one for one in node.get("/attention")["items"] if one["id"] == "ordinary-files-damaged"
    ]


@pytest.mark.parametrize("size", [SMALL, LARGE])
def test_damage_that_the_client_meets_first_is_not_uploaded(
    disk: mounts.Disk, node: NodeProcess, server: Person, size: int
) -> None:
    photo = add_photo(server, node, size)
    version = node.request("HEAD", f"/files{PATH}").headers["etag"]
    damage(disk, photo, server.path / "cat.jpg")
    (server.path / "cat.jpg").chmod(0o640)
    for _ in range(2):
        (problem,) = server.sync().problems
        assert (problem.path, "the disk has damaged" in problem.message) == ("cat.jpg", True)
    assert node.request("HEAD", f"/files{PATH}").headers["etag"] == version
    assert PATH in entries(node)[0]["text"]


@pytest.mark.parametrize("disk", ["btrfs", "xfs"], indirect=True)
def test_a_file_that_the_node_has_repaired_is_named_until_the_advised_command_replaces_it(
    disk: mounts.Disk, node: NodeProcess, server: Person, tmp_path: Path
) -> None:
    photo, file = add_photo(server, node, SMALL), server.path / "cat.jpg"
    with node.start_peer(tmp_path / "peer") as peer:
        await_peer_connections(node, peer)
        wait_until(lambda: peer.read(PATH) == photo)
        damage(disk, photo, file, *(node.data / "packs").glob("*.pack"))
        assert node.read(PATH) == photo
        node.restart()
        (entry,) = entries(node)
        assert PATH in entry["text"]

        file.touch()
        assert [problem.path for problem in server.sync().problems] == ["cat.jpg"]
        assert (node.read(PATH), peer.read(PATH)) == (photo, photo)

        command = [sys.executable, "-m", *shlex.split(entry["command"]), *node.client_flags]
        subprocess.run(command, cwd=server.path, check=True, capture_output=True)
        assert file.read_bytes() == photo
        assert not server.sync().problems
        assert entries(node) == []


@pytest.mark.parametrize("size", [SMALL, LARGE])
def test_the_damage_of_a_renamed_file_is_not_uploaded(
    disk: mounts.Disk, node: NodeProcess, server: Person, size: int
) -> None:
    photo = add_photo(server, node, size)
    damage(disk, photo, server.path / "cat.jpg")
    server.move("cat.jpg", "kitten.jpg")
    for _ in range(2):
        assert [problem.path for problem in server.sync().problems] == ["kitten.jpg"]
    (stored,) = node.get("/files/files/")["items"]
    assert stored["content_hash"] == blake3(photo).hexdigest()


def test_a_clone_of_a_damaged_file_is_held_back_too(
    disk: mounts.Disk, node: NodeProcess, server: Person
) -> None:
    photo, files = add_photo(server, node, SMALL), [server.path / "cat.jpg", server.path / "b.jpg"]
    mounts.run("cp", "--reflink", *files)
    server.sync()
    damage(disk, photo, *files)
    for file in files:
        file.chmod(0o640)
    assert sorted(problem.path for problem in server.sync().problems) == ["b.jpg", "cat.jpg"]


@pytest.mark.parametrize("offset", [0, 200_704, SMALL - 1])
def test_an_edit_of_one_byte_that_keeps_the_date_is_not_taken_for_damage(
    node: NodeProcess, server: Person, offset: int
) -> None:
    edited, file = bytearray(add_photo(server, node, SMALL)), server.path / "cat.jpg"
    before = file.stat()
    edited[offset] ^= 1
    with file.open("r+b") as opened:
        os.pwrite(opened.fileno(), edited[offset : offset + 1], offset)
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert not server.sync().problems
    assert (node.read(PATH), entries(node)) == (edited, [])
