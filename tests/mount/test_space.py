"""A mount manages the free space of a small disk."""

import errno
import os
import random
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.wire.limits import KIB, MIB
from tests.mount.places import Place, error_of, names_in, place_on
from tests.support.disks.small_disk import fill_disk, tmpfs
from tests.support.nodes.idle import await_idle
from tests.support.nodes.probed_client import SAME_MACHINE_VARIABLE
from tests.support.nodes.processes import NodeProcess, wait_until

DISK_SIZE = 32 * MIB
RESERVE = DISK_SIZE // 8


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    with tmpfs(tmp_path / "disk", str(DISK_SIZE)) as mounted:
        yield mounted


@pytest.fixture
def place(request, node: NodeProcess, disk: Path, tmp_path: Path) -> Iterator[Place]:
    is_private = getattr(request, "param", "plain") == "private"
    with place_on(node, tmp_path, is_private=is_private) as made:
        made.mount.environment["XDG_STATE_HOME"] = str(disk)
        yield made


def random_files(folder: str, count: int, size: int) -> dict[str, bytes]:
    generator = random.Random(folder)
    return {f"{folder}/{number}": generator.randbytes(size) for number in range(count)}


def write_all(descriptor: int, data: bytes) -> None:
    while data:
        data = data[os.write(descriptor, data) :]


def free_bytes(disk: Path) -> int:
    return shutil.disk_usage(disk).free


def test_reading_three_times_the_disk_leaves_room_for_a_save(place, disk):
    photos = random_files("photos", 32, 3 * MIB)
    top = place.start(photos)
    for path, data in photos.items():
        assert (top / path).read_bytes() == data
        assert free_bytes(disk) >= RESERVE
    (top / "letter").write_bytes(photos["photos/0"][1:])
    await_idle(place.mount)
    assert place.read("letter") == photos["photos/0"][1:]


@pytest.mark.parametrize(
    ("place", "size"),
    [("plain", 12 * MIB), ("plain", 100 * KIB), ("private", 3 * MIB)],
    indirect=["place"],
)
def test_copying_three_times_the_disk_succeeds_and_keeps_a_reserve(place, disk, size):
    top = place.start({"old": b"old"})
    card = random_files("card", 3 * DISK_SIZE // size, size)
    (top / "card").mkdir()
    for path, data in card.items():
        (top / path).write_bytes(data)
        assert free_bytes(disk) >= RESERVE // 8
    place.mount.await_in_sync()
    assert place.remote_files() == card | {"old": b"old"}


def test_offline_a_full_disk_fails_the_write_and_keeps_every_unsent_file(place, disk):
    top = place.start({"online": b"1"})
    place.mount.await_in_sync()
    place.relay.cut()
    saved = random_files(".", 4, 4 * MIB)
    for path, data in saved.items():
        (top / path).write_bytes(data)
    assert error_of(lambda: (top / "large").write_bytes(bytes(DISK_SIZE))) == errno.ENOSPC
    assert free_bytes(disk) >= RESERVE // 2
    (top / "note").write_bytes(b"a small file still fits")
    (top / "large").unlink()
    (top / "online").unlink()
    place.relay.restore()
    expected = {path.removeprefix("./"): data for path, data in saved.items()}
    await_idle(place.mount)
    assert place.remote_files() == expected | {"note": b"a small file still fits"}


def test_a_file_that_cannot_fit_fails_unpublished_and_the_next_one_is_written(place):
    top = place.start({"old": b"old"})
    data = random.Random(1).randbytes(DISK_SIZE + MIB)
    with (top / "large").open("wb", buffering=0) as file:
        assert error_of(lambda: write_all(file.fileno(), data)) == errno.ENOSPC
        assert place.read("large") is None
    (top / "next").write_bytes(data[: 5 * MIB])
    await_idle(place.mount)
    assert place.read("next") == data[: 5 * MIB]


def test_files_can_be_deleted_after_another_program_has_filled_the_disk(place, disk):
    files = random_files("d", 20, 10) | random_files("kept", 30, 10)
    top = place.start(files)
    place.mount.await_in_sync()
    fill_disk(disk / "filler")
    subprocess.run(["rm", "-r", top / "d"], check=True)
    assert names_in(top) == ["kept"]
    wait_until(lambda: place.read("d/0") is None)


def test_the_cache_and_uploaded_files_give_way_to_another_program(place, disk):
    photos = random_files("photos", 2, 3 * MIB)
    top = place.start(photos)
    (top / "written").write_bytes(photos["photos/0"] + photos["photos/1"])
    for path in photos:
        (top / path).read_bytes()
    place.mount.await_in_sync()
    fill_disk(disk / "filler")
    wait_until(lambda: free_bytes(disk) >= 11 * MIB)
    assert (top / "written").read_bytes() == photos["photos/0"] + photos["photos/1"]


def test_a_pin_displaces_the_cache_but_not_the_reserve(place, disk):
    photos, films = random_files("photos", 8, 3 * MIB), random_files("films", 4, 4 * MIB)
    top = place.start(photos | films)
    for path in photos:
        (top / path).read_bytes()
    place.mount.run("mount", "pin", top / "films")
    failed = place.mount.run("mount", "pin", top / "photos", code=31)
    assert "does not fit" in " ".join(failed.stderr.split())
    assert free_bytes(disk) >= RESERVE // 2
    assert os.statvfs(top).f_bavail * os.statvfs(top).f_frsize < free_bytes(disk)
    (top / "note").write_bytes(b"note")
    wait_until(lambda: place.read("note") == b"note")


# On the node's own machine


def cached_bytes(place: Place) -> int:
    return sum(file.stat().st_size for file in place.mount.state.cache.iterdir())


@pytest.mark.parametrize("place", ["plain", "private"], indirect=True)
def test_a_mount_beside_its_node_keeps_only_pinned_files_and_streams_more_than_the_disk_holds(
    place: Place,
) -> None:
    place.mount.environment[SAME_MACHINE_VARIABLE] = "1"
    film, photo = random.Random(1).randbytes(2 * DISK_SIZE), random.Random(2).randbytes(MIB)
    top = place.start({"film": film, "pinned": photo})
    place.mount.run("mount", "pin", top / "pinned")
    (top / "written").write_bytes(photo)
    wait_until(lambda: not place.is_local("written"))
    assert (top / "film").read_bytes() == film
    assert (top / "written").read_bytes() == place.read("written") == photo
    assert cached_bytes(place) == 0
    assert place.is_local("pinned")


def test_a_mount_that_starts_before_its_node_drops_an_earlier_explicit_cache(place: Place) -> None:
    place.mount.environment[SAME_MACHINE_VARIABLE] = "1"
    photo = random.Random(1).randbytes(MIB)
    top = place.start({"photo": photo}, "--cache-size", "10M")
    assert (top / "photo").read_bytes() == photo
    assert place.mount.stop() == 0
    place.relay.cut()
    place.start({})
    assert cached_bytes(place) >= MIB
    place.relay.restore()
    wait_until(lambda: not any(place.mount.state.cache.iterdir()))


def test_a_mount_through_a_tunnel_on_a_loopback_address_keeps_its_cache(place: Place) -> None:
    top = place.start({"photo": random.Random(1).randbytes(MIB)})
    (top / "photo").read_bytes()
    await_idle(place.mount)
    assert cached_bytes(place) >= MIB
