"""Damage to blocks that a file shares with the node is named, and is not uploaded as an edit."""

import mmap
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import pytest
from blake3 import blake3

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.lending.switch import request_lending
from aeorsync.errors import ConflictError
from aeorsync.runtime import machine
from tests.folder.scenarios import NO_DELETE_LIMIT, Person
from tests.support.disks import mounts
from tests.support.nodes.processes import NodeProcess, await_peer_connections, wait_until
from tests.support.processes.patches import patched
from tests.support.seeded import seeded_bytes

SMALL, LARGE = 500_000, 20_000_000
PATH = "/files/cat.jpg"
NO_EXTENTS = """
from aeorsync.node.storage.store.clones import Clones

def refuse(*_):
    raise OSError(95, "Operation not supported")

Clones.find_shared = refuse
"""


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


def test_damage_is_found_even_if_the_system_does_not_say_which_blocks_are_shared(
    disk: mounts.Disk, node: NodeProcess, server: Person
) -> None:
    photo = add_photo(server, node, SMALL)
    node.stop()
    node.environment |= patched(NO_EXTENTS)
    node.start()
    damage(disk, photo, server.path / "cat.jpg")
    (server.path / "cat.jpg").chmod(0o640)
    (problem,) = server.sync().problems
    assert "the disk has damaged" in problem.message


@pytest.mark.parametrize("is_same_machine", [True, False])
def test_an_edit_waits_while_a_node_that_may_share_its_blocks_cannot_check_it(
    node: NodeProcess, server: Person, *, is_same_machine: bool
) -> None:
    photo, edited = add_photo(server, node, SMALL), seeded_bytes(SMALL)
    assert edited != photo
    server.write("cat.jpg", edited)
    with (
        patch.object(SyncCalls, "lend_files", side_effect=ConflictError("it cannot borrow")),
        patch.object(machine, "is_this_machine", return_value=is_same_machine),
    ):
        problems = [problem.path for problem in server.sync().problems]
    assert problems == (["cat.jpg"] if is_same_machine else [])
    assert node.read(PATH) == (photo if is_same_machine else edited)
    assert not server.sync().problems
    assert node.read(PATH) == edited
