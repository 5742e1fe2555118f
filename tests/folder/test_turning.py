"""A client that was stopped while it sent, and comes back by another node, knows its own again."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.client.calls.syncing import SyncCalls
from aeorsync.errors import UnavailableError
from aeorsync.folder.model.options import DeleteLimit, Options
from tests.support.nodes import NodeProcess, pair, pause, root_of, wait_until
from tests.support.people import Synced, tree

ALL = Options(max_delete=DeleteLimit.parse("100%"))


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[NodeProcess, NodeProcess]]:
    with pair(tmp_path_factory.mktemp("turning")) as both:
        yield both


@pytest.mark.parametrize("what", ["moved", "edited", "deleted"])
def test_what_others_made_of_it_meanwhile_counts(
    nodes: tuple[NodeProcess, NodeProcess],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    what: str,
) -> None:
    a, b = nodes
    ada, bob = (Synced(tmp_path / who, a, f"/{what}", ALL) for who in ("ada", "bob"))
    ada.write("docs/old.txt", "known to both")
    ada.sync()
    bob.sync()
    whole = SyncCalls.commit

    async def unheard(client: SyncCalls, *given: object) -> None:
        await whole(client, *given)  # type: ignore[arg-type]
        raise UnavailableError("stopped before the answer came")

    ada.write("docs/new.txt", "from ada")
    with monkeypatch.context() as patch:
        patch.setattr(SyncCalls, "commit", unheard)
        with pytest.raises(UnavailableError):
            ada.sync()
    bob.sync()
    match what:
        case "moved":
            (bob.path / "docs").rename(bob.path / "papers")
        case "edited":
            bob.write("docs/new.txt", "from ada, and bob")
        case "deleted":
            (bob.path / "docs/new.txt").unlink()
    bob.sync()
    wait_until(lambda: root_of(a) == root_of(b))
    wanted = tree(bob.path)
    ada.node = b
    assert ada.sync().conflicts == 0
    bob.sync()
    assert tree(ada.path) == tree(bob.path) == wanted


@pytest.mark.parametrize("what", ["deleted", "renamed"])
def test_a_folder_that_goes_where_a_file_in_it_was_not_heard_of_goes_everywhere_in_the_end(
    nodes: tuple[NodeProcess, NodeProcess], tmp_path: Path, what: str
) -> None:
    a, b = nodes
    ada, bob = (Synced(tmp_path / who, a, f"/gone-{what}", ALL) for who in ("ada", "bob"))
    ada.consistency = "eventual"  # who waits for the other node waits in vain
    ada.write("docs/old.txt", "known to both")
    ada.sync()
    bob.sync()
    wait_until(lambda: root_of(a) == root_of(b))
    pause(a, b, is_paused=True)
    bob.write("docs/new.txt", "known to one node")
    bob.sync()
    ada.sync()
    ada.node = b
    if what == "deleted":
        shutil.rmtree(ada.path / "docs")
    else:
        (ada.path / "docs").rename(ada.path / "papers")
    wanted = tree(ada.path)
    assert {one.path for one in ada.sync().failures} == {"docs/new.txt"}
    pause(a, b, is_paused=False)
    wait_until(lambda: root_of(a) == root_of(b))
    assert ada.sync().failures == ()
    wait_until(lambda: root_of(a) == root_of(b))
    bob.sync()
    assert tree(ada.path) == tree(bob.path) == wanted
