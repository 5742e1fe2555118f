"""What somebody gave up by settling a conflict is kept on all nodes, as a deleted file is."""

import pytest

from aeorsync.cluster.feed import is_wanted
from aeorsync.cluster.members.tombstones import Tombstones
from aeorsync.core.globs import Filter
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import parse, to_key
from aeorsync.core.versions import Entry, Version
from aeorsync.storage.changes.conditions import Conditions
from aeorsync.storage.changes.operations import delete
from aeorsync.storage.changes.resolve import resolve
from aeorsync.storage.commit.given_up import (
    find_settlement,
    given_up_at,
    place_of,
    tombstones_of_sides,
)
from aeorsync.storage.maintenance.collector import DAY_MS, GRACE_MS, Collector
from aeorsync.storage.repository import Repository
from tests.support.clock import FakeClock
from tests.support.repositories import entry_at, exchange, get, memory_repository, put


def kept(repository: Repository, path: str = "/f") -> set[bytes]:
    with repository.view() as view:
        found = [one.version.content for one in given_up_at(view, parse(path))]
    return {b"".join(repository.read(content)) for content in found}


def can_be_undone(repository: Repository, settled: Version) -> bool:
    with repository.view() as view:
        known = find_settlement(view, parse("/f"), settled.id)
    return known is not None and not repository.lacking([one.content for one in known.sides])[0]


@pytest.fixture
def pair():
    clock = FakeClock()
    a, b = memory_repository(1, clock), memory_repository(2, clock)
    put(a, "/f", b"first")
    put(b, "/f", b"second")
    exchange(a, b)
    yield a, b
    a.close()
    b.close()


@pytest.mark.parametrize(
    ("settle", "shown", "given"),
    [
        (lambda a: a.commit(lambda d: resolve(d, parse("/f"), "winner")), b"second", {b"first"}),
        (lambda a: a.commit(lambda d: resolve(d, parse("/f"), "loser")), b"first", {b"second"}),
        (lambda a: a.commit(lambda d: delete(d, parse("/f"))), None, {b"first"}),
        (lambda a: put(a, "/f", b"merged"), b"merged", {b"first", b"second"}),
    ],
    ids=["pick the winner", "pick the loser", "delete", "write over both"],
)
def test_what_is_given_up_is_kept_on_every_node(pair, settle, shown, given) -> None:
    a, b = pair
    settle(a)
    exchange(a, b)
    for node in (a, b):
        assert get(node, "/f") == shown
        assert kept(node) == given
    assert a.head.root == b.head.root


def test_an_edit_is_kept_when_it_is_deleted_on_a_node_that_still_had_the_text_before_it() -> None:
    """The deletion can only tell of the text that its node had."""
    a, b = memory_repository(1), memory_repository(2)
    put(a, "/f", b"old")
    exchange(a, b)
    seen = Conditions(base=Entry((put(a, "/f", b"new"),)).context)
    b.commit(lambda draft: delete(draft, parse("/f"), conditions=seen)).result(timeout=30)
    exchange(a, b)
    assert get(a, "/f") is get(b, "/f") is None
    assert kept(a) == {b"new"}
    with b.view() as view:
        [known] = given_up_at(view, parse("/f"))
    assert known.version.content.hash == content_hash(b"new")
    a.close()
    b.close()


def test_it_is_collected_when_a_deleted_file_is_and_no_sooner() -> None:
    clock = FakeClock()
    node = memory_repository(1, clock)
    for text in (b"given up", b"shown"):
        put(node, "/f", text, base=())
    put(node, "/deleted", b"deleted")
    settled = node.commit(lambda draft: resolve(draft, parse("/f"), "winner")).result(timeout=30)
    node.commit(lambda draft: delete(draft, parse("/deleted"))).result(timeout=30)
    graves = Tombstones(node, clock, retention_s=30 * 86_400)

    def left() -> tuple[set[bytes], bool]:
        graves.tend()
        clock.now += GRACE_MS
        Collector(node, clock).run()
        return kept(node), entry_at(node, "/deleted") is not None

    clock.now += 20 * DAY_MS
    assert left() == ({b"given up"}, True)
    assert can_be_undone(node, settled)
    clock.now += 10 * DAY_MS
    assert left() == (set(), False)
    assert not can_be_undone(node, settled)
    assert get(node, "/f") == b"shown"
    node.close()


def test_at_a_path_too_long_for_it_nothing_is_kept_and_all_else_goes_on() -> None:
    node = memory_repository(1)
    path = "/" + "/".join([*["d" * 250] * 16, "f" * 70])
    for text in (b"given up", b"shown"):
        put(node, path, text, base=())
    node.commit(lambda draft: resolve(draft, parse(path), "winner")).result(timeout=30)
    assert (get(node, path), kept(node, path)) == (b"shown", set())
    node.close()


@pytest.mark.parametrize(
    ("included", "passes"), [("/docs/plan.txt", True), ("/docs/**", True), ("/public/**", False)]
)
def test_a_link_takes_what_was_given_up_where_it_takes_the_path(included, passes) -> None:
    key = to_key(parse("/docs/plan.txt"))
    node = memory_repository()
    version = put(node, "/docs/plan.txt", b"text")
    node.close()
    for place in (place_of(key, "1f-1"), *dict(tombstones_of_sides(key, version, [version]))):
        assert place is not None
        assert is_wanted(Filter.parse([included]), place) is passes
