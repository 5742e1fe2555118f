"""A mount sends a deletion only after the new file that may be its replacement."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.mount.places import Place, place_on
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


@pytest.fixture(params=["plain", "private"])
def place(request, node: NodeProcess, tmp_path: Path) -> Iterator[Place]:
    with place_on(node, tmp_path, is_private=request.param == "private") as made:
        yield made


@pytest.mark.parametrize("place", ["plain"], indirect=True)
def test_the_deletion_of_an_online_only_file_waits_for_its_refused_replacement(place):
    top = place.start({"draft.odt": b"draft", "other": b"other"})
    with (top / "thesis.odt").open("wb") as file:
        file.truncate(101 << 30)
    (top / "draft.odt").unlink()
    await_idle(place.mount)
    assert place.read("draft.odt") == b"draft"
    problems = {one["path"]: one["why"] for one in place.mount.status()["problems"]}
    assert problems == {"draft.odt": "held", "thesis.odt": "refused"}
    place.mount.run("mount", "release", top, "--delete-remote")
    await_idle(place.mount)
    assert place.remote_files() == {"other": b"other"}
    (top / "thesis.odt").unlink()
