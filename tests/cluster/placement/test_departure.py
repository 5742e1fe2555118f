"""Tests that a leaving node waits until the remaining holders have its files."""

from collections.abc import Callable, Sequence
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from aeorsync.core.paths import from_key
from aeorsync.node.cluster.peers.scope import UNRESTRICTED_WRITE_RIGHTS
from aeorsync.node.cluster.placement import departure
from aeorsync.node.cluster.placement.content_scan import SurplusFile
from aeorsync.node.cluster.placement.departure import Departure, FileHandover
from aeorsync.node.storage.records.roles import Roles
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.runtime import blocking
from tests.cluster.pairs import put_each
from tests.support.cluster.cycles import remove
from tests.support.cluster.fake_placement import FakePlacement
from tests.support.storage.repositories import put


class FakeHolders:
    """Fake holders that fetch up to ``most`` more files on each confirmation request."""

    connections = dict

    def __init__(self, *, most: int = 1000, then: Callable[[], object] = lambda: None) -> None:
        self.asked: list[str] = []
        self.has: set[str] = set()
        self.unobtainable_versions: set[SurplusFile] = set()
        self._most = most
        self._then = then

    async def files_confirmed_by_holders(self, spare: Sequence[SurplusFile]) -> list[SurplusFile]:
        names = [str(from_key(one.key)) for one in spare]
        self.asked += names
        held = [one for name, one in zip(names, spare, strict=True) if name in self.has]
        live = [name for name, one in zip(names, spare, strict=True) if not one.is_past]
        self.unobtainable_versions = {one for one in spare if one.is_past}
        self.has.update([name for name in live if name not in self.has][: self._most])
        await blocking.run(self._then)
        return held


@pytest.fixture(autouse=True)
def _we_are_leaving(ours: Repository, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(departure, "RETRY_S", 0)
    ours.placement = FakePlacement(is_leaving=True)
    put_each(ours, {name: name.encode() * 100 for name in ("/away/1", "/away/2", "/here")})


async def complete_handover(ours: Repository, holders: FakeHolders) -> tuple[FileHandover, int]:
    """Complete a handover and return it with the number of scans it took."""
    handover, looks = FileHandover(ours, holders), 1
    while not await handover.wait_until_confirmed("one"):
        looks += 1
    return handover, looks


async def test_handover_retries_until_each_file_is_confirmed_and_then_scans_again(
    ours: Repository,
) -> None:
    handover, looks = await complete_handover(ours, holders := FakeHolders(most=1))
    assert (looks, holders.has) == (2, {"/away/1", "/away/2"})
    assert (handover.files, handover.size) == (0, 0)
    holders.asked.clear()
    assert await handover.wait_until_confirmed("one")
    assert holders.asked == [], "what is confirmed is not read again"
    ours.placement = handover._placement = FakePlacement(digest="two", is_leaving=True)
    await handover.wait_until_confirmed("two")
    assert len(holders.asked) == 2, "unless the placement has changed"


async def test_file_moved_during_handover_is_confirmed_at_its_new_path(
    ours: Repository,
) -> None:
    holders = FakeHolders(then=lambda: put(ours, "/away/moved", b"/away/1" * 100))
    _, looks = await complete_handover(ours, holders)
    assert (looks, "/away/moved" in holders.has) == (3, True)


@pytest.mark.parametrize("is_in_snapshot", [False, True])
async def test_deleted_file_blocks_handover_only_if_a_snapshot_has_it(
    ours: Repository, *, is_in_snapshot: bool
) -> None:
    if is_in_snapshot:
        snapshots.commit(
            ours, lambda draft: snapshots.make_snapshot(ours, draft, "a", {})
        ).result()
    remove(ours, "/away/1")
    handover, _ = await complete_handover(ours, holders := FakeHolders())
    assert ("/away/1" in holders.has, handover.deleted) == (is_in_snapshot, not is_in_snapshot)


@pytest.mark.parametrize("staying", [[2], []], ids=["it stays", "it leaves too"])
async def test_node_that_also_starts_leaving_does_not_count_as_a_replica(
    ours: Repository, staying: list[int]
) -> None:
    site = SimpleNamespace(
        repository=ours, node_id=1, rights=UNRESTRICTED_WRITE_RIGHTS, dial=lambda _: None
    )
    ours.placement.roles = Roles(ours)
    node = Departure(site, None, None, None)
    node._reachable_remaining_nodes = AsyncMock(side_effect=[frozenset([2]), frozenset(staying)])
    node._acknowledged_by, node._node_has_trees = (
        AsyncMock(return_value=frozenset([2])),
        AsyncMock(return_value=True),
    )
    assert await node._full_replicas() == staying
