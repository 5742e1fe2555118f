"""A mount stops if its own path is moved, and its pins follow the moves of directories."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.mount.places import Place, place_on
from tests.support.nodes.processes import NodeProcess, wait_until


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


@pytest.fixture
def place(node: NodeProcess, tmp_path: Path) -> Iterator[Place]:
    with place_on(node, tmp_path) as made:
        yield made


def test_a_mount_whose_path_was_archived_keeps_its_work_until_it_is_back(place):
    top = place.start({"invoice": b"Smith"})
    place.mount.stop()
    place.server.move(place.root, f"{place.root}-smith")
    place.put("offer", b"Jones")
    place.mount.start()
    (top / "memo").write_bytes(b"about Smith")
    wait_until(lambda: "cannot follow" in place.mount.read_status()["reason"], 60)
    assert place.remote_files() == {"offer": b"Jones"}
    assert (top / "memo").read_bytes() == b"about Smith"
    place.mount.stop()
    place.server.move(place.root, f"{place.root}-jones")
    place.server.move(f"{place.root}-smith", place.root)
    place.mount.start()
    place.mount.await_in_sync()
    assert place.remote_files() == {"invoice": b"Smith", "memo": b"about Smith"}


@pytest.mark.parametrize("is_local", [True, False])
def test_pins_follow_a_rename_of_their_parent(place, is_local):
    top = place.start({"a/trip/map": b"map", "a/ticket": b"ticket", "a/film": b"film"})
    place.mount.run("mount", "pin", top / "a/trip", top / "a/ticket")
    place.mount.await_in_sync()
    if is_local:
        (top / "a").rename(top / "b")
    else:
        place.server.move(f"{place.root}/a", f"{place.root}/b")
    wait_until(lambda: place.is_local("b/trip/map") and place.is_local("b/ticket"), 60)
    assert place.mount.await_in_sync()["pinned"] == ["b/ticket", "b/trip"]
    assert not place.is_local("b/film")
