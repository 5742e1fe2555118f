"""Whom a node believes that was away for long, and what it does without asking a person."""

import asyncio
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any, cast

import pytest

from aeorsync.cluster.members import absence
from aeorsync.cluster.members.absence import PATIENCE_S, Absence, Found
from aeorsync.cluster.peers.records import LinkBook, LinkRecord
from aeorsync.core import dots
from aeorsync.core.paths import SYSTEM, join, parse, to_key
from aeorsync.errors import AwayError, ConflictError
from aeorsync.remote.peer import Remote
from aeorsync.storage.changes.operations import FileState, put_file
from aeorsync.storage.records.members import Members
from aeorsync.storage.repository import Repository
from tests.support.clock import FakeClock, SetClock
from tests.support.loops import run
from tests.support.nodes import wait_until
from tests.support.repositories import files, memory_repository, put

DAY_S = 86_400
SURE, UNSURE = Found(), Found(is_sure=False)


@pytest.fixture
def clock() -> SetClock:
    return SetClock()


@pytest.fixture
def repository(clock: FakeClock) -> Iterator[Repository]:
    """Of node 7, which has two companions."""
    made = memory_repository(7, clock)
    Members(made).write([7, 8, 9])
    LinkBook(made).save(LinkRecord(id=8, address="http://8"))
    put(made, "/x", b"x")
    yield made
    made.close()


def found(repository: Repository, *paths: str) -> Found:
    with repository.view() as view:
        entries = {to_key(parse(path, allow_system=True)): None for path in paths}
        known = {key: view.entry(key) for key in entries}
    return Found({key: tuple(v.dot for v in e.versions) for key, e in known.items() if e})


async def away(repository: Repository, clock: FakeClock, days: int = 40) -> Absence:
    clock.now += days * DAY_S * 1000
    made = Absence(repository, clock, 30 * DAY_S)
    await made.begin()
    return made


def dial() -> Remote:
    async def close() -> None:
        pass

    connection = SimpleNamespace(look_only=lambda: None)
    return cast("Remote", SimpleNamespace(connection=connection, close=close))


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> list[Found]:
    """What looks come to, one after the other."""
    told: list[Found] = []

    async def look(*_: Any, **__: Any) -> Found:
        return told.pop(0)

    monkeypatch.setattr(absence, "find_deleted", look)
    return told


def test_who_ran_within_the_retention_asks_nobody(
    repository: Repository, clock: FakeClock
) -> None:
    assert run(away(repository, clock, days=29)).is_over


def test_a_clock_that_was_years_behind_at_the_start_keeps_nobody_waiting(
    repository: Repository, clock: SetClock
) -> None:
    async def main() -> None:
        clock.ahead = -3 * 365 * DAY_S * 1000
        node = await away(repository, clock, days=0)
        with pytest.raises(AwayError):
            await node.require_over()
        clock.ahead = 0
        await node.require_over()
        assert node.tell() is None

    run(main())


def test_who_was_away_for_long_and_began_with_the_clock_of_then_asks_when_it_is_set(
    repository: Repository, clock: SetClock, answers: list[Found]
) -> None:
    async def main() -> None:
        clock.ahead = -40 * DAY_S * 1000
        node = await away(repository, clock, days=40)
        await node.require_over()
        clock.ahead = 0
        with pytest.raises(AwayError):
            await node.require_over()
        answers.append(found(repository, "/x"))
        with pytest.raises(AwayError, match="/x"):
            await node.look(8, dial)
        # What is known to be forgotten elsewhere stays so, whatever the clock says.
        clock.ahead = -40 * DAY_S * 1000
        with pytest.raises(AwayError):
            await node.require_over()

    run(main())


def test_who_is_alone_asks_nobody(repository: Repository, clock: FakeClock) -> None:
    LinkBook(repository).remove(LinkBook(repository).links()[0])
    assert run(away(repository, clock)).is_over


def test_one_that_would_know_is_believed(
    repository: Repository, clock: FakeClock, answers: list[Found]
) -> None:
    async def main() -> None:
        node = await away(repository, clock)
        with pytest.raises(AwayError):
            await node.require_over()
        answers.append(SURE)
        await node.look(8, dial)
        await node.require_over()
        # That it runs was noted: the next start asks nobody.
        assert (await away(repository, clock, days=1)).is_over

    run(main())


def test_one_that_may_lack_the_same_counts_when_no_better_one_shows_up(
    repository: Repository, clock: FakeClock, answers: list[Found]
) -> None:
    async def main() -> None:
        node = await away(repository, clock)
        answers.extend([UNSURE, UNSURE])
        with pytest.raises(AwayError, match="another node"):
            await node.look(8, dial)
        await node.look(9, dial)
        assert node.is_over
        node = await away(repository, clock)
        answers.extend([UNSURE, UNSURE])
        with pytest.raises(AwayError):
            await node.look(8, dial)
        clock.now += int(PATIENCE_S * 1000)
        await node.look(8, dial)
        assert node.is_over

    run(main())


def test_a_better_one_that_comes_second_is_heard(
    repository: Repository, clock: FakeClock, answers: list[Found]
) -> None:
    async def main() -> None:
        node = await away(repository, clock)
        answers.extend([UNSURE, found(repository, "/x")])
        with pytest.raises(AwayError):
            await node.look(8, dial)
        with pytest.raises(AwayError, match="/x"):
            await node.look(9, dial)
        with pytest.raises(AwayError) as caught:
            await node.require_over()
        assert "/x" not in caught.value.message  # whoever asks may not see it
        assert await node.decide(deletes=True, author=7) == 1
        assert files(repository) == {}
        with repository.view() as view:
            entry = view.entry(to_key(parse("/x")))
            assert entry is not None
            assert dots.author(entry.versions[0].dot[1]) == 7
        with pytest.raises(ConflictError):
            await node.decide(deletes=True)

    run(main())


def test_what_one_peer_has_forgotten_counts_when_two_answer_at_once(
    repository: Repository,
    clock: FakeClock,
    answers: list[Found],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        node = await away(repository, clock)

        def delete(_: object) -> int:
            wait_until(lambda: node._found)  # the first is still at work when the second answers
            return 0

        monkeypatch.setattr(node, "_delete", delete)
        answers.extend([SURE, found(repository, "/x")])
        looks = node.look(8, dial), node.look(9, dial)
        ends = await asyncio.gather(*looks, return_exceptions=True)
        assert [type(end) for end in ends] == [AwayError, AwayError]
        assert not node.is_over

    run(main())


def test_another_start_settles_nothing(
    repository: Repository, clock: FakeClock, answers: list[Found]
) -> None:
    async def test() -> None:
        here = await away(repository, clock)
        answers.extend((found(repository, "/x"), SURE))
        with pytest.raises(AwayError, match="/x"):
            await here.look(8, dial)
        again = Absence(repository, clock, 30 * DAY_S)
        await again.begin()
        with pytest.raises(AwayError, match="/x"):
            await again.look(9, dial)
        assert await again.decide(deletes=True) == 1
        last = Absence(repository, clock, 30 * DAY_S)
        await last.begin()
        assert last.is_over

    run(test())


def test_while_nobody_has_answered_there_is_nothing_to_delete(
    repository: Repository, clock: FakeClock
) -> None:
    async def main() -> None:
        node = await away(repository, clock)
        with pytest.raises(ConflictError, match="no other node"):
            await node.decide(deletes=True)
        assert await node.decide(deletes=False) == 0
        assert node.is_over

    run(main())


def test_records_of_the_system_stay_deleted_and_nobody_is_asked(
    repository: Repository, clock: FakeClock, answers: list[Found]
) -> None:
    async def main() -> None:
        path = join(join(SYSTEM, "api-keys"), "old.json")
        content = repository.store_small(b"{}")
        state = FileState(content, "application/json")
        repository.commit(lambda draft: put_file(draft, path, state)).result()
        node = await away(repository, clock)
        answers.append(found(repository, path))
        await node.look(8, dial)
        assert node.is_over
        with repository.view() as view:
            assert view.live_data(to_key(path)) is None
        assert files(repository) == {"/x": b"x"}

    run(main())
