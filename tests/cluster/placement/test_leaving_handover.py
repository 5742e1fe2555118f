"""A node that leaves waits for those that keep its files from then on."""

import asyncio
from collections.abc import Callable, Sequence

import pytest

from aeorsync.cluster.placement import leaving
from aeorsync.cluster.placement.leaving import Handover
from aeorsync.cluster.placement.survey import Spare
from aeorsync.core.paths import from_key, parse
from aeorsync.storage.changes.operations import delete
from aeorsync.storage.repository import Repository
from aeorsync.storage.snapshots import snapshots
from tests.support.keeping import Keeps
from tests.support.repositories import memory_repository, put


class Holders:
    """The other nodes: they fetch one more file each time they are asked."""

    def __init__(self, *, most: int = 1000, then: Callable[[], object] = lambda: None) -> None:
        self.asked: list[str] = []
        self.has: set[str] = set()
        self.lost: set[Spare] = set()
        self._most = most
        self._then = then

    async def confirmed(self, spare: Sequence[Spare]) -> list[Spare]:
        names = [str(from_key(one.key)) for one in spare]
        self.asked += names
        held = [one for name, one in zip(names, spare, strict=True) if name in self.has]
        live = [name for name, one in zip(names, spare, strict=True) if not one.is_past]
        self.lost = {one for one in spare if one.is_past}
        self.has.update([name for name in live if name not in self.has][: self._most])
        await asyncio.to_thread(self._then)
        return held


@pytest.fixture
def repository(monkeypatch: pytest.MonkeyPatch) -> Repository:
    monkeypatch.setattr(leaving, "AGAIN_S", 0)
    made = memory_repository()
    made.placement = Keeps(is_leaving=True)
    for name in ("/away/1", "/away/2", "/here"):
        put(made, name, name.encode() * 100)
    return made


def complete(files: Handover, digest: str) -> bool:
    return asyncio.run(files.complete(digest))


def handing(repository: Repository, holders: Holders) -> Handover:
    return Handover(repository, repository.placement, holders, dict)  # type: ignore[arg-type]


def test_it_asks_until_each_file_is_confirmed_and_then_looks_once_more(
    repository: Repository,
) -> None:
    holders = Holders(most=1)
    files = handing(repository, holders)
    assert not complete(files, "one")
    assert holders.has == {"/away/1", "/away/2"}
    assert (files.files, files.size) == (0, 0)
    before = len(holders.asked)
    assert complete(files, "one")
    assert len(holders.asked) == before, "what is confirmed is not read again"


def test_a_file_that_is_moved_meanwhile_is_asked_for_where_it_is_now(
    repository: Repository,
) -> None:
    holders = Holders(then=lambda: put(repository, "/away/moved", b"/away/1" * 100))
    files = handing(repository, holders)
    assert not complete(files, "one")
    assert not complete(files, "one")
    assert "/away/moved" in holders.has
    assert complete(files, "one")


def test_nobody_waits_for_deleted_files_that_others_cannot_get_but_they_are_counted(
    repository: Repository,
) -> None:
    repository.commit(lambda draft: delete(draft, parse("/away/1"))).result(30)
    files = handing(repository, Holders())
    while not complete(files, "one"):
        pass
    assert files.deleted == 1


def test_a_deleted_file_that_is_in_a_snapshot_is_waited_for(repository: Repository) -> None:
    snapshots.commit(
        repository, lambda draft: snapshots.make_snapshot(repository, draft, "monday", {})
    ).result(30)
    repository.commit(lambda draft: delete(draft, parse("/away/1"))).result(30)
    holders = Holders()
    files = handing(repository, holders)
    while not complete(files, "one"):
        pass
    assert "/away/1" in holders.has
    assert files.deleted == 0


def test_after_a_change_of_the_placement_everything_is_asked_for_again(
    repository: Repository,
) -> None:
    holders = Holders()
    files = handing(repository, holders)
    while not complete(files, "one"):
        pass
    before = len(holders.asked)
    repository.placement = files._placement = Keeps(digest="two", is_leaving=True)
    complete(files, "two")
    assert len(holders.asked) == before + 2
