"""Files that other nodes keep get new names and new content here, and nothing is lost by it."""

import pytest

from aeorsync.core.paths import parse
from aeorsync.core.versions import decode_entry
from aeorsync.errors import UnavailableError
from aeorsync.storage.changes.operations import FileState, copy, put_file
from aeorsync.storage.maintenance.collector import Collector
from aeorsync.storage.repository import Repository
from tests.support.clock import FakeClock
from tests.support.keeping import Keeps
from tests.support.repositories import get, memory_repository, put

HOUR_MS = 3_600_000


@pytest.fixture
def wall() -> FakeClock:
    return FakeClock()


@pytest.fixture
def repository(wall: FakeClock) -> Repository:
    made = memory_repository(wall=wall)
    made.placement = Keeps()
    put(made, "/away/text", b"old")
    wall.now += 48 * HOUR_MS
    Collector(made, wall).run()
    return made


def tell(repository: Repository, path: str) -> None:
    """Let a peer tell of a file without sending its bytes."""
    peer = memory_repository(8)
    put(peer, path, b"only there")
    with peer.view() as view:
        items = [(key, decode_entry(data)) for key, data in view.walk()]
    repository.apply(items, 8).result(10)


def test_a_peer_may_tell_of_a_file_that_others_keep_after_garbage_was_collected(
    repository: Repository,
) -> None:
    tell(repository, "/away/film")
    with repository.view() as view:
        assert view.sight(parse("/away/film"))
    assert not repository.placement.owes


def test_a_file_that_all_nodes_keep_is_not_taken_without_its_bytes(repository: Repository) -> None:
    with pytest.raises(UnavailableError):
        tell(repository, "/here/film")


def test_a_client_has_to_send_bytes_again_that_were_collected_wherever_they_belong(
    repository: Repository, wall: FakeClock
) -> None:
    content = repository.store_small(b"sent long ago")
    wall.now += 48 * HOUR_MS
    Collector(repository, wall).run()
    file = FileState(content, "text/plain")
    with pytest.raises(UnavailableError):
        repository.commit(lambda draft: put_file(draft, parse("/away/new"), file)).result(10)


def test_who_copies_a_file_that_is_not_here_to_where_it_belongs_here_owes_its_bytes(
    repository: Repository,
) -> None:
    tell(repository, "/away/film")
    repository.commit(lambda draft: copy(draft, parse("/away/film"), parse("/mine"))).result(10)
    assert repository.placement.owes


def test_what_was_replaced_stays_for_a_day_since_another_node_may_have_copied_it(
    repository: Repository, wall: FakeClock
) -> None:
    with repository.view() as view:
        old = view.sight(parse("/away/text")).winner.content
    repository.policies.change(parse("/"), {"keep_versions": 0}).result(10)
    put(repository, "/away/text", b"new")
    wall.now += 23 * HOUR_MS
    Collector(repository, wall).run(deleted=True)
    assert b"".join(repository.read(old)) == b"old"
    wall.now += 26 * HOUR_MS
    Collector(repository, wall).run()
    assert repository.lacking([old])[0]
    assert get(repository, "/away/text") == b"new"
