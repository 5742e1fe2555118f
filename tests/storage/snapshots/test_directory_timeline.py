"""The timeline of a directory groups its changes, and marks damage with the point just before."""

import cProfile
import random
from collections import Counter
from collections.abc import Iterable, Iterator

import pytest

from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.paths import parse, to_key
from aeorsync.core.thinning import DAY_MS, HOUR_MS
from aeorsync.core.timeline.grouping import ChangeGroup
from aeorsync.node.storage.changes import moves
from aeorsync.node.storage.changes.operations import FileState, delete, put_file, rename, undelete
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import directory_timeline, path_changes
from aeorsync.node.storage.snapshots.directory_timeline import timeline_page
from aeorsync.node.storage.snapshots.path_changes import PathHistoryReader
from aeorsync.node.storage.tree import recent_entries
from aeorsync.node.storage.tree.views import NodeCache
from aeorsync.runtime import randomness
from tests.support.storage.maintenance import purge, restore_path_to_time
from tests.support.storage.repositories import (
    commit_operation,
    files,
    memory_repository,
    pull,
    put,
)
from tests.support.timing.clock import FakeClock

NAMES = [f"/d/{'sub/' * (n % 2)}f{n:02d}.txt" for n in range(12)]
ADA, BOB = 0xADA, 0xB0B
PACES = pytest.mark.parametrize("pause_ms", [0, 20_000], ids=["fast", "slow"])


class Writer:
    """Changes files as one key, with a pause before each change."""

    def __init__(self, node: Repository, clock: FakeClock, author: int = ADA) -> None:
        self.node, self.clock, self.by = node, clock, Intent(author=author)
        self.pause_ms = 0

    def write(self, paths: Iterable[str], text: str, **state: int) -> None:
        for path in paths:
            self.clock.now += self.pause_ms
            put(self.node, path, f"{text} {path}".encode(), by=self.by, **state)

    def run(self, operation, *values, **named) -> None:
        self.clock.now += self.pause_ms
        self.node.commit(lambda draft: operation(draft, *values, **named), self.by).result(30)


@pytest.fixture
def ada(node, clock) -> Writer:
    """Return a writer that uploaded twelve files a second ago."""
    writer = Writer(node, clock)
    writer.write(NAMES, "good")
    clock.now += 1000
    return writer


def pages(node, path="/d", access=EVERYTHING, limit=20) -> list[list[ChangeGroup]]:
    found, before = [], None
    with node.view() as view:
        while True:
            page = timeline_page(view, parse(path), access, limit, before)
            found.append(page.groups)
            if not page.has_more:
                return found
            before = page.groups[-1].start_ms


def groups(node, *arguments, **named) -> list[ChangeGroup]:
    return [group for page in pages(node, *arguments, **named) for group in page]


def summary(node, *arguments, **named) -> list[tuple[str | None, dict[str, int]]]:
    return [
        (one.damage, Counter(action for action, _ in {(c.action, c.key) for c in one.changes}))
        for one in groups(node, *arguments, **named)
    ]


def undo_damage(node: Repository, clock: FakeClock) -> dict[str, bytes]:
    """Restore to just before the only marked entry, and return the files."""
    [burst] = [one for one in groups(node) if one.damage]
    clock.now += 1000
    restore_path_to_time(node, burst.start_ms - 1, "/d")
    return files(node)


def rewrite_in_place(writer: Writer) -> None:
    writer.write(NAMES, "bad")


def rewrite_and_rename(writer: Writer) -> None:
    for path in NAMES:
        writer.write([path], "bad")
        writer.run(rename, path, f"{path}.locked")


def rename_and_rewrite(writer: Writer) -> None:
    for path in NAMES:
        writer.run(rename, path, f"{path}.locked")
        writer.write([f"{path}.locked"], "bad")


def copy_and_delete(writer: Writer) -> None:
    for path in NAMES:
        writer.write([f"{path}.locked"], "bad")
        writer.run(delete, path)


def copy_all_then_delete(writer: Writer) -> None:
    writer.write([f"{path}.locked" for path in NAMES], "bad")
    for path in NAMES:
        writer.run(delete, path)


ATTACKS = [
    rewrite_in_place,
    rewrite_and_rename,
    rename_and_rewrite,
    copy_and_delete,
    copy_all_then_delete,
]


@PACES
@pytest.mark.parametrize("attack", ATTACKS)
def test_ransomware_is_one_entry_that_begins_after_the_last_good_edit(
    node, clock, ada, attack, pause_ms
) -> None:
    ada.write(NAMES[5:6], "better")
    good = files(node)
    clock.now += HOUR_MS
    ada.pause_ms = pause_ms
    attack(ada)
    burst, *earlier = summary(node)
    assert burst[0] is not None
    assert earlier == [(None, {"changed": 1}), (None, {"added": 12})]
    assert {one.author for one in groups(node)[0].changes} == {ADA}
    assert undo_damage(node, clock) == good
    restore, *rest = summary(node)
    assert (restore[0], restore[1]["restored"] + restore[1]["renamed"]) == (None, 12)
    assert [damage is not None for damage, _ in rest] == [True, False, False]


@pytest.mark.parametrize("attack", [rewrite_in_place, rewrite_and_rename, copy_and_delete])
def test_a_good_edit_seconds_before_ransomware_is_not_undone(node, clock, ada, attack) -> None:
    ada.write(NAMES[5:6], "better")
    good = files(node)
    clock.now += 2000
    ada.pause_ms = 5
    attack(ada)
    assert summary(node)[0][1]["changed"] == 12
    assert undo_damage(node, clock) == good


def test_a_second_attack_after_a_restore_is_damage_too(node, clock, ada) -> None:
    ada.pause_ms = 5
    copy_and_delete(ada)
    undo_damage(node, clock)
    copy_and_delete(ada)
    assert [damage for damage, _ in summary(node)] == ["renamed", None, "renamed", None]


def test_encrypted_copies_are_damage_while_the_deletions_are_held(node, ada) -> None:
    ada.write(NAMES[5:6], "fine")
    ada.write([f"{path}.locked" for path in NAMES], "bad")
    assert summary(node)[:2] == [("duplicated", {"added": 12}), (None, {"changed": 1})]


@PACES
def test_a_deleted_subdirectory_is_damage_and_the_edit_before_it_stays(
    node, clock, ada, pause_ms
) -> None:
    ada.write(NAMES[:1], "better")
    good = files(node)
    clock.now += 1000
    ada.pause_ms = pause_ms
    for path in NAMES[1::2]:
        ada.run(delete, path)
    assert summary(node)[:2] == [("deleted", {"deleted": 6}), (None, {"changed": 1})]
    assert undo_damage(node, clock) == good
    assert summary(node)[0] == (None, {"restored": 6})


def test_an_old_backup_counts_from_its_arrival_and_not_from_its_dates(node, clock, ada) -> None:
    good = files(node)
    clock.now += DAY_MS
    copied = clock.now
    ada.write(NAMES, "old", mtime=10**18)
    assert summary(node)[0] == ("backdated", {"changed": 12})
    assert copied <= groups(node)[0].start_ms <= clock.now
    assert undo_damage(node, clock) == good


def test_a_deletion_stays_listed_when_a_client_that_never_saw_it_writes_the_path(
    node, clock, ada
) -> None:
    ada.run(delete, NAMES[0])
    clock.now += HOUR_MS
    put(node, NAMES[0], b"new", base=())
    assert [counts for _, counts in summary(node)] == [{"added": 1}, {"deleted": 1}, {"added": 12}]


def test_renaming_a_directory_or_moving_it_elsewhere_is_not_damage(node, clock, ada) -> None:
    ada.run(moves.move, "/d/sub", "/d/other")
    clock.now += HOUR_MS
    ada.run(moves.move, "/d/other", "/archive")
    renamed = (None, {"renamed": 6})
    assert summary(node) == summary(node, "/") == [renamed, renamed, (None, {"added": 12})]
    # For a key that may not read the target, the files are gone.
    inside = Access.from_rule_lists([[("/d/**", "-r--l---")]])
    assert summary(node, access=inside)[0] == ("deleted", {"deleted": 6})


def test_new_dates_temporary_files_and_git_objects_are_not_damage(node, clock, ada) -> None:
    objects = [f"/d/.git/objects/{n}" for n in range(20)]
    ada.write(objects, "object")
    clock.now += HOUR_MS
    ada.run(delete, "/d/.git", recursive=True)
    clock.now += HOUR_MS
    ada.write(NAMES, "good", mtime=5)
    clock.now += HOUR_MS
    ada.pause_ms = 10
    ada.write(["/d/f00.txt.tmp"], "saved")
    ada.run(rename, "/d/f00.txt.tmp", NAMES[0], replaces=True)
    assert summary(node) == [
        (None, {"changed": 1}),
        (None, {"deleted": 20}),
        (None, {"added": 32}),
    ]


def test_each_author_has_an_entry_and_a_peer_shows_the_same_times(node, clock, ada) -> None:
    Writer(node, clock, BOB).write(["/d/bob"], "new")
    clock.now += DAY_MS
    rewrite_in_place(ada)
    clock.now += DAY_MS
    peer = memory_repository(8, clock)
    pull(peer, node)
    seen = [
        [(one.start_ms, one.damage, {c.author for c in one.changes}) for one in groups(where)]
        for where in (node, peer)
    ]
    peer.close()
    assert seen[0] == seen[1]
    assert [authors for _, _, authors in seen[0]] == [{ADA}, {BOB}, {ADA}]


def test_damage_keeps_its_time_when_its_versions_were_thinned_out(node, clock, ada) -> None:
    clock.now += 2 * DAY_MS - clock.now % DAY_MS
    attacked = clock.now
    rewrite_in_place(ada)
    for text in ("second", "third"):
        clock.now += HOUR_MS
        ada.write(NAMES, text)
    clock.now += 9 * DAY_MS
    assert remove_surplus_versions(node) == 12
    assert [(one.start_ms - attacked) // 1000 for one in groups(node)[:3]] == [7200, 3600, 0]


@pytest.mark.usefixtures("ada")
def test_hidden_and_purged_files_leave_no_trace(node, clock) -> None:
    visible = Access.from_rule_lists([[("/d/secret/**", "--------"), ("**", "-r--l---")]])
    expected = [(one.start_ms, one.changes) for one in groups(node)]
    bob = Writer(node, clock, BOB)
    for text in ("first", "second"):
        bob.write([f"/d/secret/{n}" for n in range(20)], text)
        clock.now += 1000
    assert len(groups(node)) == 3
    assert [(one.start_ms, one.changes) for one in groups(node, access=visible)] == expected
    with node.view() as view:
        assert timeline_page(view, parse("/d/secret/0"), visible, 20) is None
    purge(node, "/d/secret")
    assert [(one.start_ms, one.changes) for one in groups(node)] == expected


def rewrite_all(node: Repository, count: int, text: str) -> None:
    contents = [node.store_bytes(f"{text} {n}".encode()) for n in range(count)]

    def operation(draft) -> None:
        for n, content in enumerate(contents):
            put_file(draft, parse(f"/d/f{n:04d}"), FileState(content, "text/plain"))

    commit_operation(node, operation)


@pytest.fixture
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(directory_timeline, "FIRST_VERSIONS", 10)
    monkeypatch.setattr(directory_timeline, "PAGE_WORK", 1)


@pytest.mark.usefixtures("small_pages")
@pytest.mark.parametrize("pause_ms", [1000, DAY_MS])
def test_the_first_page_reads_few_past_versions_after_a_change_to_all_files(
    node, clock, monkeypatch, pause_ms
) -> None:
    for round_number in range(10):
        clock.now += pause_ms
        rewrite_all(node, 200, str(round_number))
    read, read_past = [], PathHistoryReader.read
    monkeypatch.setattr(PathHistoryReader, "read", lambda *it: read.append(it) or read_past(*it))
    with node.view() as view:
        [newest] = timeline_page(view, parse("/d"), EVERYTHING, 20).groups
    assert clock.now - newest.start_ms < 100
    assert len(newest.changes) == 200
    assert len(read) < 10
    assert summary(node) == [("overwritten", {"changed": 200})] * 9 + [(None, {"added": 200})]


def test_an_old_page_decodes_only_the_first_of_the_later_versions_of_a_file(
    node, clock, monkeypatch
) -> None:
    began = clock.now
    for round_number in range(10):
        clock.now += DAY_MS
        rewrite_all(node, 50, str(round_number))
    decoded, decode = [], path_changes.parse
    monkeypatch.setattr(path_changes, "parse", lambda *it: decoded.append(it) or decode(*it))
    with node.view() as view:
        page = timeline_page(view, parse("/d"), EVERYTHING, 20, began + 3 * DAY_MS // 2)
    assert [one.action for group in page.groups for one in group.changes] == ["added"] * 50
    assert len(decoded) == 2 * 50


@pytest.fixture
def fixed_tree_shape() -> Iterator[None]:
    """History keys contain random ids, which decide where the nodes of the tree end."""
    with randomness.use_random_source(random.Random(0)):
        yield


@pytest.mark.usefixtures("fixed_tree_shape")
def test_an_old_page_does_not_cost_more_with_each_later_day(node, clock) -> None:
    def calls_per_file() -> float:
        with node.view() as view, cProfile.Profile() as profile:
            [oldest] = timeline_page(view, parse("/d"), EVERYTHING, 20, before_ms).groups
        assert len(oldest.changes) == 100
        return sum(function.callcount for function in profile.getstats()) / 100

    before_ms, costs = clock.now + 3 * DAY_MS // 2, {}
    for day in range(20):
        clock.now += DAY_MS
        rewrite_all(node, 100, str(day))
        if day in {2, 19}:
            costs[day] = calls_per_file()
    # The tree nodes are cached here. After a start, those of the later versions must be read too.
    assert costs[19] < 1.05 * costs[2]


def test_short_pages_list_the_same_entries_as_one_long_page(node, clock, ada, request) -> None:
    bob = Writer(node, clock, BOB)
    for day in range(12):
        clock.now += DAY_MS
        (ada, bob)[day % 2].write(NAMES[day % 5 : day % 5 + 2], f"day {day}")
        if day % 4 == 1:
            clock.now += HOUR_MS
            ada.pause_ms = 15_000
            ATTACKS[day // 4 + 1](ada)
            clock.now += HOUR_MS
            restore_path_to_time(node, groups(node)[0].start_ms - 1, "/d")
    whole = summary(node, limit=100)
    assert len(whole) == 19
    assert summary(node, limit=1) == whole
    request.getfixturevalue("small_pages")
    assert len(pages(node)) > 1
    assert summary(node) == whole


@pytest.fixture
def nodes_read(monkeypatch: pytest.MonkeyPatch) -> set[bytes]:
    """Collect the ids of the tree nodes that are read."""
    names: set[bytes] = set()
    for method in ("read", "read_uncached"):

        def read(cache, name, *rest, original=getattr(NodeCache, method)):  # noqa: B008
            names.add(name)
            return original(cache, name, *rest)

        monkeypatch.setattr(NodeCache, method, read)
    return names


def upload(node: Repository, clock: FakeClock, folder: str) -> None:
    """Add 8,000 files, in 20 commits an hour apart."""
    state = FileState(node.store_bytes(b"old"), "text/plain")
    for batch in range(20):
        clock.now += HOUR_MS
        paths = [parse(f"{folder}/{batch}/{n}") for n in range(400)]
        commit_operation(node, lambda draft, at=paths: [put_file(draft, p, state) for p in at])
    clock.now += HOUR_MS


@pytest.mark.usefixtures("small_pages")
def test_a_page_does_not_read_the_files_that_did_not_change(node, clock, nodes_read) -> None:
    upload(node, clock, "/d")
    nodes_read.clear()
    with node.view() as view:
        timeline_page(view, parse("/d"), EVERYTHING, 1)
    first_after_start = len(nodes_read)
    put(node, "/d/3/new", b"new")
    nodes_read.clear()
    with node.view() as view:
        [newest] = timeline_page(view, parse("/d"), EVERYTHING, 1).groups
    assert [one.key for one in newest.changes] == [to_key(parse("/d/3/new"))]
    assert len(nodes_read) < first_after_start / 2


@pytest.mark.usefixtures("ada")
def test_a_limited_key_does_not_read_other_folders(node, clock, nodes_read) -> None:
    upload(node, clock, "/hidden")
    nodes_read.clear()
    inside = Access.from_rule_lists([[("/d/**", "-r--l---")]])
    assert summary(node, "/", inside) == [(None, {"added": 12})]
    assert len(nodes_read) < 20


@pytest.mark.usefixtures("small_pages")
def test_hidden_files_and_cached_times_do_not_move_the_end_of_a_page(
    node, clock, monkeypatch
) -> None:
    def starts() -> list[list[int]]:
        return [[one.start_ms for one in page] for page in pages(node, access=visible)]

    visible = Access.from_rule_lists([[("**/*.key", "--------"), ("**", "-r--l---")]])
    upload(node, clock, "/d")
    expected = starts()
    assert len(expected) > 1
    assert sum(map(len, expected)) == 20
    for number in range(0, 8000, 50):
        put(node, f"/d/{number // 400}/{number % 400}.key", b"hidden")
    assert starts() == expected
    monkeypatch.setattr(recent_entries, "_MAX_PENDING", 100)
    with node.view() as view:
        view.cache.latest_ms = BoundedDict(50)
    assert starts() == expected


def test_a_few_backdated_files_are_damage_in_a_large_folder(node, clock) -> None:
    upload(node, clock, "/d")
    Writer(node, clock).write([f"/d/7/{n}" for n in range(6)], "older", mtime=1)
    with node.view() as view:
        assert timeline_page(view, parse("/d"), EVERYTHING, 1).groups[0].damage == "backdated"


def test_undeleting_files_without_earlier_versions_is_not_damage(node, clock, ada) -> None:
    node.policies.update(parse("/"), {"keep_versions": 0}).result(30)
    for operation in (delete, undelete):
        clock.now += HOUR_MS
        for path in NAMES:
            ada.run(operation, path)
    assert summary(node) == [(None, {"added": 12})]
