"""Who can never pass on takes nothing; who is cut off does."""

from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from aeorsync.api.web import problems
from aeorsync.cluster.members.roster import ShutOut
from aeorsync.core.auth.certificates import Authority
from aeorsync.core.auth.serials import Serial
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import AeorError, RemovedError, RevokedError, TwinError, UnavailableError
from aeorsync.remote.messages import refusal
from aeorsync.storage.records.members import Members
from aeorsync.storage.records.revocations import Revocations
from aeorsync.storage.repository import Repository
from tests.support.loops import run
from tests.support.repositories import memory_repository


@pytest.fixture
def repository() -> Iterator[Repository]:
    made = memory_repository(7)
    yield made
    made.close()


def said(kind: type[AeorError], about: int = 7) -> AeorError:
    """What another node answers, as `remote.messages` reads it."""
    error = kind("http://8 answered 403")
    error.told = f"node {about} may not"
    return error


def after(repository: Repository, *heard: AeorError) -> ShutOut:
    made = ShutOut(repository)

    async def main() -> None:
        await made.begin()
        for error in heard:
            await made.hear(8, error)

    run(main())
    return made


@pytest.mark.parametrize("kind", [RemovedError, TwinError, RevokedError])
def test_who_is_refused_for_good_takes_no_changes(
    repository: Repository, kind: type[AeorError]
) -> None:
    assert "aeorsync leave -D" in str(after(repository, said(kind)).reason)


def test_who_is_cut_off_takes_them_and_so_does_who_hears_that_of_others(
    repository: Repository,
) -> None:
    away, other = UnavailableError("http://8 does not answer"), said(RemovedError, about=8)
    assert after(repository, away, other).reason is None


def test_a_removal_holds_for_good_and_the_rest_until_that_node_accepts_this_one(
    repository: Repository,
) -> None:
    twin = after(repository, said(TwinError))
    twin.accept(9)
    assert twin.reason
    twin.accept(8)
    assert twin.reason is None
    after(repository, said(RemovedError)).accept(8)
    assert "removed" in str(after(repository).reason)


def test_the_record_of_the_cluster_is_enough(repository: Repository) -> None:
    Members(repository).write((7, 8))
    Members(repository).remove(7)
    assert "removed" in str(after(repository).reason)


def test_another_process_of_the_same_store_learns_of_a_removal(
    repository: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(type(repository.store), "is_shared", True)

    async def main() -> None:
        caretaker, other = ShutOut(repository), ShutOut(repository)
        await other.begin()
        await caretaker.hear(8, said(RemovedError))
        await other.renew()
        assert other.reason == caretaker.reason

    run(main())


def test_a_new_key_gets_in_though_the_old_one_was_revoked_under_a_clock_that_ran_ahead(
    repository: Repository,
) -> None:
    other, authority = memory_repository(8), Authority(SigningKey(b"k" * 32))
    now = datetime(2027, 1, 1, tzinfo=UTC)
    ahead = int(now.timestamp()) + 86_400
    theirs = Revocations(other)
    theirs.add([int(Serial(7, ahead, ahead))])
    with pytest.raises(RevokedError) as refused:
        theirs.refuse(7, int(authority.issue(b"a" * 32, 7, ["nas"], now).serial))
    told = problems.refusal(refused.value)
    after(repository, refusal("http://8", told.status_code, "", bytes(told.body)))
    fresh = authority.issue(b"b" * 32, 7, ["nas"], now, Revocations(repository).until(7))
    theirs.refuse(7, int(fresh.serial))
    assert theirs.revoked_at(7) is None
    other.close()
