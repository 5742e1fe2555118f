"""What was purged leaves nothing on a node: neither bytes, nor hashes, nor a way back."""

import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from aeorsync.cluster.feed import is_wanted
from aeorsync.core.globs import Filter
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.core.paths import parse, to_key
from aeorsync.errors import NotFoundError, UnavailableError
from aeorsync.storage.changes import operations
from aeorsync.storage.commit.past import past_versions, place_of
from aeorsync.storage.maintenance.collector import GRACE_MS, Collector
from aeorsync.storage.maintenance.marking import Marking
from aeorsync.storage.maintenance.purging import HELP_MS, Purging
from aeorsync.storage.records.members import Members
from aeorsync.storage.records.purges import purge_and_record, read_purges
from aeorsync.storage.repository import Repository
from aeorsync.storage.snapshots import snapshots
from aeorsync.storage.snapshots.purge import survey
from aeorsync.storage.snapshots.revisions import ForkRevision, PastRevision
from aeorsync.storage.transfer.exporting import export
from aeorsync.storage.transfer.importing import import_archive
from aeorsync.storage.tree.snapshot_records import PURGES
from tests.support.clock import FakeClock
from tests.support.cycles import noise, remove
from tests.support.repositories import (
    entry_at,
    exchange,
    files,
    get,
    memory_repository,
    open_repository,
    pull,
    put,
    put_many,
)

SECRET, OLDER = noise(5000, 1), noise(5000, 2)


@pytest.fixture
def wall() -> FakeClock:
    return FakeClock()


@pytest.fixture
def here(tmp_path: Path, wall: FakeClock) -> Iterator[Repository]:
    repository = open_repository(tmp_path / "here", 1, wall)
    yield repository
    repository.close()


@pytest.fixture
def there(wall: FakeClock) -> Iterator[Repository]:
    repository = memory_repository(2, wall)
    yield repository
    repository.close()


def purge(repository: Repository, path: str) -> None:
    seen = survey(repository, parse(path)).seen
    operation = partial(
        purge_and_record, repository, purge_id="0" * 16, path=parse(path), seen=seen
    )
    repository.commit(operation, alone=True).result(30)


def carry_out(repository: Repository, wall: FakeClock, looks: int = 4) -> bool:
    """Have a node do its part, as its background task does."""
    purging = Purging(repository, Collector(repository, wall), wall, lambda: None)
    return any(purging.carry_out() for _ in range(looks))


def keep(repository: Repository, name: str) -> snapshots.Snapshot:
    making = partial(snapshots.make_snapshot, repository, name=name, metadata={})
    return snapshots.commit(repository, making).result(30)[0]


def share(target: Repository, source: Repository) -> None:
    """Exchange everything, and give ``target`` the trees of snapshots, as its task does."""
    exchange(target, source)
    names = source.store.node_names(b"", 10**6)
    target.trees.put(source.trees.bodies(names, 1 << 30).found)
    target.recheck_trees().result(30)


def past_of(repository: Repository, path: str) -> list[str]:
    with repository.view() as view:
        return [one.end for one in past_versions(view, parse(path))]


def left(repository: Repository) -> list[dict[int, str]]:
    with repository.view() as view:
        return [dict(one.left) for one in read_purges(repository, view)]


def traces_on_disk(folder: Path, *secrets: bytes) -> list[str]:
    """Where the bytes of a file, or any of its names, can be found."""
    names = [name for one in secrets for name in (one[:40], content_hash(one), chunk_id(one))]
    sought = [*names, *(name.hex().encode() for name in names)]
    return [
        str(path)
        for path in folder.rglob("*")
        if path.is_file() and any(one in path.read_bytes() for one in sought)
    ]


def fill(repository: Repository, wall: FakeClock) -> None:
    """Write a secret twice among other files."""
    put_many(repository, [f"/docs/{number}" for number in range(300)])
    put(repository, "/docs/secret", OLDER)
    wall.now += 5000
    put(repository, "/docs/secret", SECRET)
    put_many(repository, [f"/docs/{number}" for number in range(300, 600)], b"y")


def test_no_file_of_the_node_has_a_trace(
    here: Repository, wall: FakeClock, tmp_path: Path
) -> None:
    fill(here, wall)
    snapshot = keep(here, "monday")
    put(here, "/docs/other", b"new")
    assert traces_on_disk(tmp_path, SECRET) != []
    assert past_of(here, "/docs/secret") == ["replaced"]
    purge(here, "/docs/secret")
    assert carry_out(here, wall)
    assert traces_on_disk(tmp_path, SECRET, OLDER) == []
    assert left(here) == [{1: ""}]
    [kept] = snapshots.snapshots(here)
    assert (kept.id, kept.name) == (snapshot.id, "monday")
    assert here.has_trees(kept.trees)
    then = files(PastRevision(here, kept.trees))
    assert "/docs/secret" not in then
    assert len(then) == 600
    assert len(files(here)) == 601


def test_nothing_can_be_brought_back(here: Repository, wall: FakeClock) -> None:
    fill(here, wall)
    purge(here, "/docs/secret")
    carry_out(here, wall)
    assert past_of(here, "/docs/secret") == []
    with pytest.raises(NotFoundError, match="nothing was deleted"):
        here.commit(lambda draft: operations.restore(draft, parse("/docs/secret"))).result(30)
    with pytest.raises(NotFoundError):
        survey(here, parse("/docs/secret"))


def test_a_deleted_folder_goes_with_all_that_was_in_it(
    here: Repository, wall: FakeClock, tmp_path: Path
) -> None:
    fill(here, wall)
    put(here, "/docs2", b"not in it")
    for path in ("/docs/secret", "/docs/0"):
        remove(here, path)
    purge(here, "/docs")
    assert carry_out(here, wall)
    assert traces_on_disk(tmp_path, SECRET, OLDER) == []
    assert files(here) == {"/docs2": b"not in it"}


def test_what_is_written_later_has_its_own_past(here: Repository, wall: FakeClock) -> None:
    fill(here, wall)
    purge(here, "/docs/secret")
    put(here, "/docs/secret", b"first")
    wall.now += 5000
    put(here, "/docs/secret", b"second")
    keep(here, "after")
    assert carry_out(here, wall)
    assert get(here, "/docs/secret") == b"second"
    assert past_of(here, "/docs/secret") == ["replaced"]
    [kept] = snapshots.snapshots(here)
    assert get(PastRevision(here, kept.trees), "/docs/secret") == b"second"


def test_forks_lose_it_too(here: Repository, wall: FakeClock, tmp_path: Path) -> None:
    fill(here, wall)
    making = partial(snapshots.make_fork, here, name="try", base="")
    fork = snapshots.commit(here, making).result(30)
    put(ForkRevision(here, fork), "/docs/secret", noise(5000, 3), store=here)
    put(ForkRevision(here, fork), "/docs/mine", b"stays", store=here)
    purge(here, "/docs/secret")
    assert carry_out(here, wall)
    assert traces_on_disk(tmp_path, SECRET, OLDER, noise(5000, 3)) == []
    [fork] = snapshots.forks(here)
    in_fork = ForkRevision(here, fork)
    assert (get(in_fork, "/docs/secret"), get(in_fork, "/docs/mine")) == (None, b"stays")
    assert get(in_fork, "/docs/1") == b"x"


def test_equal_files_elsewhere_stay_and_are_named(here: Repository, wall: FakeClock) -> None:
    fill(here, wall)
    put(here, "/copy", SECRET)
    keep(here, "monday")
    found = survey(here, parse("/docs/secret"))
    assert (found.files, found.contents, found.snapshots) == (1, 2, ["monday"])
    assert found.copies == ["/copy"]
    purge(here, "/docs/secret")
    assert carry_out(here, wall)
    assert get(here, "/copy") == SECRET


def test_the_name_that_it_had_before_is_named_since_it_can_be_brought_back_there(
    here: Repository, wall: FakeClock
) -> None:
    put(here, "/notes", SECRET)
    put(here, "/diary", SECRET)
    wall.now += 10_000
    put(here, "/diary", b"a boat")
    here.commit(
        lambda draft: operations.rename(draft, parse("/notes"), parse("/passwords"))
    ).result()
    assert set(survey(here, parse("/passwords")).copies) == {"/notes", "/diary"}


def test_an_edit_that_has_not_arrived_is_not_among_what_is_purged(
    here: Repository, there: Repository, wall: FakeClock
) -> None:
    first = put(here, "/f", SECRET)
    exchange(here, there)
    wall.now += 10_000
    edit = put(here, "/f", b"a boat")
    place = place_of(b"f", first)
    assert place is not None
    with here.view() as view:
        kept = view.entry(place)
    assert kept is not None
    there.apply([(place, kept)], 1).result(30)
    seen = survey(there, parse("/f")).seen
    assert first.n <= seen[first.incarnation] < edit.n


def test_every_node_does_its_part(here: Repository, there: Repository, wall: FakeClock) -> None:
    fill(here, wall)
    keep(here, "monday")
    share(there, here)
    purge(there, "/docs/secret")
    pull(here, there)
    assert get(here, "/docs/secret") is None
    assert not carry_out(here, wall)
    assert left(here) == [{1: "the snapshots are being written anew"}]
    assert carry_out(there, wall)
    share(here, there)
    assert carry_out(here, wall)
    assert left(here) == [{1: "", 2: ""}]
    for node in (here, there):
        held = {row.id for row in node.store.chunk_rows(b"", 10**6)}
        assert {chunk_id(SECRET), chunk_id(OLDER)}.isdisjoint(held)


def test_others_write_the_snapshots_anew_if_the_node_is_gone(
    here: Repository, there: Repository, wall: FakeClock
) -> None:
    fill(here, wall)
    keep(here, "monday")
    share(there, here)
    purge(there, "/docs/secret")
    pull(here, there)
    assert not carry_out(here, wall)
    wall.now += HELP_MS
    assert carry_out(here, wall)
    [kept] = snapshots.snapshots(here)
    assert "/docs/secret" not in files(PastRevision(here, kept.trees))


def test_who_edits_it_elsewhere_meanwhile_keeps_the_edit_but_not_what_it_replaced(
    here: Repository, there: Repository, wall: FakeClock
) -> None:
    fill(here, wall)
    Members(here).write([1, 2])
    exchange(here, there)
    purge(here, "/docs/secret")
    carry_out(here, wall)
    wall.now += 5000
    put(there, "/docs/secret", b"edited")
    assert past_of(there, "/docs/secret") == ["replaced", "replaced"]
    exchange(here, there)
    for node in (here, there):
        assert carry_out(node, wall)
        conflict = node.conflict(parse("/docs/secret"))
        assert conflict is not None
        assert conflict.sight.conflict_type == "ModifyDelete"
        assert get(node, "/docs/secret") == b"edited"
        assert past_of(node, "/docs/secret") == []


def test_a_conflict_is_purged_with_all_its_sides(
    here: Repository, there: Repository, wall: FakeClock
) -> None:
    put(here, "/a", b"1")
    exchange(here, there)
    put(here, "/a", SECRET)
    put(there, "/a", OLDER)
    exchange(here, there)
    purge(here, "/a")
    exchange(here, there)
    for node in (here, there):
        assert carry_out(node, wall)
        assert past_of(node, "/a") == []
        entry = entry_at(node, "/a")
        assert entry is not None
        assert [one.is_purge for one in entry.versions] == [True]


def test_it_goes_on_after_a_crash_at_any_step(
    tmp_path: Path, wall: FakeClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise UnavailableError("the process ends here")

    steps = [
        (Repository, "forget"),
        ("aeorsync.storage.maintenance.purging", "take_out"),
        (Collector, "run"),
    ]
    folder = tmp_path / "a"
    first = open_repository(folder, 1, wall)
    fill(first, wall)
    keep(first, "monday")
    purge(first, "/docs/secret")
    first.close()
    for place, name in steps:
        node = open_repository(folder, 1, wall)
        with monkeypatch.context() as broken:
            target = f"{place}.{name}" if isinstance(place, str) else None
            if target:
                broken.setattr(target, fail)
            else:
                broken.setattr(place, name, fail)
            with pytest.raises(UnavailableError, match="ends here"):
                carry_out(node, wall)
        assert left(node)[0][1] != ""
        node.close()
    node = open_repository(folder, 1, wall)
    assert carry_out(node, wall)
    assert traces_on_disk(folder, SECRET, OLDER) == []
    node.close()


def test_what_a_rewritten_snapshot_shares_with_the_present_stays(
    here: Repository, there: Repository, wall: FakeClock
) -> None:
    fill(here, wall)
    keep(here, "monday")
    share(there, here)
    purge(here, "/docs/secret")
    assert carry_out(here, wall)
    pull(there, here)
    [kept] = snapshots.snapshots(there)
    marking = Marking(here.store, 1, lambda: None)
    marking.add_head_tree(kept.trees[0])
    shared = marking.nodes - there.store.missing_nodes(marking.nodes)
    assert len(shared) > 5
    for number in range(90, 100):  # next to the secret
        put(there, f"/docs/{number}", b"later")
    assert there.store.missing_nodes(shared) == set()


def test_later_snapshots_of_others_cause_no_further_collection(
    here: Repository, there: Repository, wall: FakeClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    fill(here, wall)
    Members(here).write([1, 2, 3])  # the third is away, so the purge stays open
    exchange(here, there)
    purge(here, "/docs/secret")
    purging = Purging(here, Collector(here, wall), wall, lambda: None)
    while not purging.carry_out():
        pass
    pull(there, here)
    assert carry_out(there, wall)
    monkeypatch.setattr(Collector, "run", None)
    put(there, "/new", b"x")
    keep(there, "tuesday")
    pull(here, there)
    assert not purging.carry_out()
    share(here, there)
    assert purging.carry_out()
    assert left(here) == [{1: "", 2: ""}]


def test_a_file_that_the_purge_had_not_seen_stays_and_nobody_waits_for_its_deletion(
    here: Repository, there: Repository, wall: FakeClock
) -> None:
    exchange(here, there)
    unseen = put(there, "/docs/unseen", b"unseen")
    late = put(there, "/docs/late", b"late")
    assert unseen.incarnation == late.incarnation
    # A page of changes may bring a later version before an earlier one.
    entry = entry_at(there, "/docs/late")
    assert entry is not None
    here.receive(there.stored_chunks([chunk_id(b"late")]))
    here.apply([(to_key(parse("/docs/late")), entry)], 2).result(30)
    purge(here, "/docs")
    exchange(here, there)
    assert carry_out(here, wall)
    assert not carry_out(there, wall)
    there.learn(here.known())
    assert carry_out(there, wall)
    assert files(here) == files(there) == {"/docs/unseen": b"unseen"}


def test_a_filter_that_hides_the_path_hides_its_purge(here: Repository) -> None:
    put(here, "/notes/a/secret", SECRET)
    purge(here, "/notes/a")
    with here.view() as view:
        keys = [key for key, _ in view.walk(PURGES, system=True)]
    assert len(keys) == 1
    for included, passes in (("/notes/**", True), ("/notes/a/b/**", True), ("/photos/**", False)):
        assert is_wanted(Filter.parse([included]), keys[0]) is passes
    assert not is_wanted(Filter.parse(excluded=["/notes/**"]), keys[0])


def test_where_copies_are_limited_the_bytes_go_a_day_after_this_node_heard_of_it(
    here: Repository, there: Repository, wall: FakeClock
) -> None:
    here.policies.change(parse("/docs"), {"copies": 1}).result(30)
    put(here, "/docs/secret", SECRET)
    exchange(here, there)
    purge(here, "/docs/secret")
    wall.now += 2 * GRACE_MS  # the other node was away
    pull(there, here)
    assert there.placement.is_limited
    assert not carry_out(there, wall)
    assert not there.missing([chunk_id(SECRET)])
    wall.now += GRACE_MS + 1000
    assert carry_out(there, wall)
    assert there.missing([chunk_id(SECRET)])


def put_back(tmp_path: Path, wall: FakeClock) -> Repository:
    """Open the backup of the data folder in the place of the folder itself."""
    shutil.rmtree(tmp_path / "a")
    (tmp_path / "backup").rename(tmp_path / "a")
    return open_repository(tmp_path / "a", 1, wall)


@pytest.mark.parametrize("has_heard", [False, True])
def test_an_older_copy_of_a_node_does_not_believe_that_it_has_done_its_part(
    there: Repository, wall: FakeClock, tmp_path: Path, *, has_heard: bool
) -> None:
    node = open_repository(tmp_path / "a", 1, wall)
    fill(node, wall)
    exchange(node, there)
    purge(there, "/docs/secret")
    if has_heard:
        pull(node, there)
    node.close()
    shutil.copytree(tmp_path / "a", tmp_path / "backup")
    node = open_repository(tmp_path / "a", 1, wall)
    assert carry_out(there, wall)
    pull(node, there)
    assert carry_out(node, wall)
    pull(there, node)
    assert left(there) == [{1: "", 2: ""}]
    node.close()

    node = put_back(tmp_path, wall)
    pull(node, there)
    assert past_of(node, "/docs/secret") == ["replaced"]
    assert left(node)[0][1] != ""
    assert carry_out(node, wall)
    assert past_of(node, "/docs/secret") == []
    assert traces_on_disk(tmp_path, SECRET, OLDER) == []
    assert left(node) == [{1: "", 2: ""}]
    node.close()


def test_an_older_copy_of_a_node_counts_the_day_and_a_half_from_when_it_hears_of_it(
    there: Repository, wall: FakeClock, tmp_path: Path
) -> None:
    node = open_repository(tmp_path / "a", 1, wall)
    node.policies.change(parse("/docs"), {"copies": 1}).result(30)
    put(node, "/docs/secret", SECRET)
    node.close()
    shutil.copytree(tmp_path / "a", tmp_path / "backup")
    node = open_repository(tmp_path / "a", 1, wall)
    purge(node, "/docs/secret")
    assert not carry_out(node, wall)
    pull(there, node)
    node.close()

    wall.now += 2 * GRACE_MS
    node = put_back(tmp_path, wall)
    pull(node, there)
    assert not carry_out(node, wall)
    wall.now += GRACE_MS + 1000
    assert carry_out(node, wall)
    assert traces_on_disk(tmp_path, SECRET) == []
    node.close()


@pytest.mark.parametrize("is_forgotten", [False, True])
@pytest.mark.parametrize("system", [False, True])
def test_an_export_from_before_brings_back_all_but_what_was_purged(
    here: Repository, wall: FakeClock, tmp_path: Path, *, system: bool, is_forgotten: bool
) -> None:
    fill(here, wall)
    export(here, tmp_path / "old.export", now_ms=wall.now)
    remove(here, "/docs/7")
    purge(here, "/docs/secret")
    assert carry_out(here, wall)
    for path in ("/docs/7", *["/docs/secret"] * is_forgotten):
        entry = entry_at(here, path)
        assert entry is not None
        assert here.forget([(to_key(parse(path)), entry)]).result(30) == 1

    import_archive(here, tmp_path / "old.export", system=system)
    assert "/docs/7" in files(here)
    assert "/docs/secret" not in files(here)
    assert past_of(here, "/docs/secret") == []
    assert left(here) != [{1: ""}]
    assert carry_out(here, wall)
    assert traces_on_disk(tmp_path / "here", SECRET, OLDER) == []
    assert left(here) == [{1: ""}]


def test_an_export_from_after_is_imported_whole_and_begins_no_purge_anew(
    here: Repository, there: Repository, wall: FakeClock, tmp_path: Path
) -> None:
    fill(here, wall)
    purge(here, "/docs/secret")
    assert carry_out(here, wall)
    pull(there, here)
    put(there, "/docs/secret", b"another password")
    export(there, tmp_path / "new.export", now_ms=wall.now)
    import_archive(here, tmp_path / "new.export", system=True)
    assert get(here, "/docs/secret") == b"another password"
    assert left(here) == [{1: ""}]
