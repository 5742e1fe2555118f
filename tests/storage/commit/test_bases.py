"""Who combines two versions needs the one that both were made from."""

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import parse
from aeorsync.storage.commit.given_up import given_up_at
from aeorsync.storage.commit.past import MAX_BASE
from aeorsync.storage.maintenance.collector import DAY_MS, GRACE_MS, Collector
from aeorsync.storage.repository import Repository
from tests.support.clock import FakeClock
from tests.support.repositories import entry_at, exchange, memory_repository, put


def kept(repository: Repository, path: str = "/f") -> list[bytes]:
    with repository.view() as view:
        found = [one.version.content for one in given_up_at(view, parse(path))]
    return [b"".join(repository.read(content)) for content in found]


def test_the_base_of_a_conflict_is_kept_on_every_node_and_outlives_a_collection() -> None:
    clock = FakeClock()
    a, b = memory_repository(1, clock), memory_repository(2, clock)
    put(a, "/f", b"base")
    exchange(a, b)
    put(a, "/f", b"first")
    put(b, "/f", b"second")
    assert kept(a) == kept(b) == []
    exchange(a, b)
    clock.now += GRACE_MS + DAY_MS
    Collector(a, clock).run()
    assert kept(a) == kept(b) == [b"base"]
    assert a.head.root == b.head.root


def test_the_base_of_an_edit_that_comes_late_is_kept() -> None:
    node = memory_repository(1, FakeClock())
    put(node, "/f", b"base")
    seen = entry_at(node, "/f").context
    put(node, "/f", b"first", base=seen)
    put(node, "/f", b"second", base=seen)
    assert kept(node) == [b"base"]


def test_nothing_is_kept_of_a_large_file_nor_where_there_is_no_conflict() -> None:
    node = memory_repository(1, FakeClock())
    put(node, "/f", bytes(MAX_BASE + 1))
    seen = entry_at(node, "/f").context
    for text in (b"first", b"second"):
        put(node, "/f", text, base=seen)
    for text in (b"one", b"two"):
        put(node, "/g", text)
    assert visible_versions(entry_at(node, "/f")).losers
    assert kept(node) == kept(node, "/g") == []


def test_a_base_whose_bytes_were_collected_before_the_conflict_is_not_offered() -> None:
    clock = FakeClock()
    node = memory_repository(1, clock)
    put(node, "/f", b"base")
    seen = entry_at(node, "/f").context
    put(node, "/f", b"first", base=seen)
    clock.now += GRACE_MS + DAY_MS
    Collector(node, clock).run()
    put(node, "/f", b"second", base=seen)
    assert visible_versions(entry_at(node, "/f")).losers
    assert kept(node) == []
