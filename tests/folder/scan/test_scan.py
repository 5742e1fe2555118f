"""The changes that a scan reports, in selected cases and for random trees against a model."""

import os
import shutil
import tempfile
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from random import Random
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.hashing import content_hash
from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk.root import RootGoneError, SafeRoot
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.local import ConflictCopy, LocalChange
from aeorsync.device.folder.scan import listing
from aeorsync.device.folder.scan import scan as scan_module
from aeorsync.device.folder.scan.listing import Listing
from tests.folder.scenarios import record_calls
from tests.support.folders.local import ScannedFolder
from tests.support.restricted.selection import needs
from tests.support.restricted.systems import Capability


def has_no_changes(world: ScannedFolder) -> bool:
    """Record all local changes as synced, and return whether a second scan finds none."""
    world.record_synced(world.scan())
    return world.scan() == {}


def test_an_edit_is_found_though_size_and_mtime_stay(world: ScannedFolder) -> None:
    world.make("one")
    assert has_no_changes(world)
    before = (world.path / "one").stat()
    (world.path / "one").write_text("two")
    os.utime(world.path / "one", ns=(before.st_atime_ns, before.st_mtime_ns))
    found = world.scan()["one"]
    assert (found.content.hash, found.synced.content) == (
        content_hash(b"two"),
        content_hash(b"one"),
    )


def test_a_deleted_directory_is_reported_with_all_its_contents(world: ScannedFolder) -> None:
    world.make("a/b/c")
    world.record_synced(world.scan())
    shutil.rmtree(world.path / "a")
    found = world.scan()
    assert list(found) == list(world.scan("a/b/c")) == ["a", "a/b", "a/b/c"]
    assert all(one.fingerprint is None and one.synced is not None for one in found.values())


@needs(Capability.ANY_NAME)
def test_special_files_and_invalid_names_are_reported_and_skipped(world: ScannedFolder) -> None:
    os.mkfifo(world.path / "pipe")
    world.make("bad\nname", "good")
    (world.path / "\udcff").touch()
    assert list(world.scan()) == ["good"]
    flaws = {one.path: one.why for one in world.problems}
    assert flaws == {
        "pipe": ProblemReason.SPECIAL,
        "bad\\nname": ProblemReason.NAME,
        "\\udcff": ProblemReason.NAME,
    }


def test_a_file_with_a_racy_timestamp_is_read_again(world: ScannedFolder) -> None:
    world.make("file")
    made = (world.path / "file").stat().st_ctime_ns
    world.clock.now_ns = lambda: made
    assert world.scan()["file"].is_racy
    assert has_no_changes(world)
    assert world.ledger.synced_state("file").is_racy
    world.clock.now_ns = lambda: made + 100_000_000
    assert world.scan() == world.scan() == {}
    assert not world.ledger.synced_state("file").is_racy
    assert world.ledger.listing_digest("") is not None


def test_an_edit_in_the_very_same_tick_is_found(
    world: ScannedFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Simulate a file system whose clock stands still, so that fingerprints never change."""
    frozen = time.time_ns()
    world.clock.now_ns = lambda: frozen + 1_000_000

    def still(found: os.stat_result) -> SimpleNamespace:
        fields = {name: getattr(found, name) for name in dir(found) if name.startswith("st_")}
        return SimpleNamespace(**fields | {"st_mtime_ns": frozen, "st_ctime_ns": frozen})

    fake = SimpleNamespace(**vars(os))
    fake.stat = lambda *given, **more: still(os.stat(*given, **more))
    fake.fstat = lambda handle: still(os.fstat(handle))
    monkeypatch.setattr("aeorsync.system.posix.files.os", fake)
    for text in (b"one", b"two", b"six", b"ten"):
        (world.path / "file").write_bytes(text)
        found = world.scan()
        assert [one.content.hash for one in found.values()] == [content_hash(text)]
        world.record_synced(found)


@pytest.mark.parametrize("year", [1950, 2100, 2300])
def test_timestamps_far_in_the_past_or_future_are_handled(world: ScannedFolder, year: int) -> None:
    world.make("file")
    second = (year - 1970) * 31_557_600
    os.utime(world.path / "file", (second, second))
    assert has_no_changes(world)
    assert world.ledger.listing_digest("") is not None
    os.utime(world.path / "file", (second + 1, second + 1))
    assert list(world.scan()) == (["file"] if year < 2262 else [])


def test_a_folder_of_very_many_entries_is_compared_in_slices(
    world: ScannedFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(listing, "STAT_BATCH_SIZE", 3)
    world.make(*(f"file{number}" for number in range(10)))
    for name in ("a", "z", *(f"folder{number}" for number in range(10))):
        (world.path / name).mkdir()
    assert len(world.scan()) == 22
    assert has_no_changes(world)
    assert world.ledger.listing_digest("") is not None
    gone = {f"{kind}{number}" for kind in ("file", "folder") for number in (0, 2, 3, 9)}
    for name in gone:
        remove(world.path, world.path / name, "")
    (world.path / "file5").write_text("edited")
    world.make("file55")
    assert set(world.scan()) == gone | {"file5", "file55"}
    assert has_no_changes(world)


def test_an_unreadable_directory_is_reported_and_not_treated_as_deleted(
    world: ScannedFolder,
) -> None:
    world.make("a/b/file", "a/c")
    world.record_synced(world.scan())
    real = listing.read

    def refused(handle: int, known: Collection[str] | None) -> Listing:
        found = real(handle, known)
        if "file" in found.non_folders:
            raise PermissionError(13, "Permission denied")
        return found

    (world.path / "a/c").write_text("edited")
    with patch.object(listing, "read", refused):
        assert list(world.scan()) == ["a/c"]
    assert [(one.path, one.why) for one in world.problems] == [("a/b", ProblemReason.UNREADABLE)]
    assert has_no_changes(world)


def test_an_inaccessible_path_is_reported_and_the_others_are_scanned(world: ScannedFolder) -> None:
    world.make("a/file", "b/other")
    world.record_synced(world.scan())
    real = listing.read_named

    def refused(handle: int, names: Collection[str]) -> Listing:
        if "file" in names:  # as in a folder of mode 644
            raise PermissionError(13, "Permission denied")
        return real(handle, names)

    (world.path / "b/other").write_text("edited")
    with patch.object(listing, "read_named", refused):
        assert list(world.scan("a/file", "b/other")) == ["b/other"]
    assert [(one.path, one.why) for one in world.problems] == [("a", ProblemReason.UNREADABLE)]


def test_a_conflict_copy_is_reported_as_a_copy_when_edited_or_deleted(
    world: ScannedFolder,
) -> None:
    world.make("file")
    world.record_synced(world.scan())
    shown = world.path / "file (conflict x)"
    shown.write_text("theirs")
    copy = ConflictCopy(
        "file", "v", '"e"', content_hash(b"theirs"), world.root.fingerprint(shown.name)
    )
    world.ledger.add_copy(shown.name, copy)
    assert world.scan() == world.scan() == {}
    world.ignore(exclude=["*conflict*"])
    assert world.scan() == {}
    shown.touch()
    assert world.scan() == {}
    shown.write_text("edited")
    assert [(one.copy.path, one.synced) for one in world.scan().values()] == [("file", None)]
    shown.unlink()
    (found,) = world.scan().values()
    assert (found.path, found.fingerprint, found.copy.path) == (shown.name, None, "file")
    world.ignore()
    os.mkfifo(shown)  # something special in its place is no deletion
    assert world.scan() == {}
    assert [trouble.why for trouble in world.problems] == [ProblemReason.SPECIAL]


def test_a_folder_that_vanished_is_an_error_and_not_a_deletion(world: ScannedFolder) -> None:
    (world.path / "file").write_text("x")
    world.record_synced(world.scan())
    world.path.rename(world.path.parent / "away")
    world.path.mkdir()
    with pytest.raises(RootGoneError):
        world.scan()


def test_deep_trees_are_scanned_and_their_deletion_needs_linear_lookups(
    world: ScannedFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    paths = ["/".join(["d"] * depth) for depth in range(1, 151)]
    world.make(file := f"{paths[-1]}/file")
    found = world.scan()
    assert len(found) == 151
    world.record_synced(found)
    (world.path / file).write_text("edited")
    assert list(world.scan()) == [file]
    shutil.rmtree(world.path / "d")
    looked = record_calls(monkeypatch, SafeRoot, "fingerprint")
    assert len(world.scan(*paths)) == 151
    assert len(looked) <= 2 * len(paths)


# Random trees
NAMES = st.sampled_from(["a", "b", "c", "a b", "é", "e\u0301", "A"])
PATHS = st.lists(NAMES, min_size=1, max_size=3).map("/".join)
TEXTS = st.sampled_from(["", "x", "y", "longer"])


def write(_root: Path, path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def save(root: Path, path: Path, text: str) -> None:
    saved = root.parent / "saved"
    saved.write_text(text)
    saved.replace(path)


def make_directory(_root: Path, path: Path, _: str) -> None:
    path.mkdir(parents=True)


def link(_root: Path, path: Path, target: str) -> None:
    path.symlink_to(target)


def remove(_root: Path, path: Path, _: str) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink()


def move(root: Path, path: Path, target: str) -> None:
    path.rename(root / target)


def toggle_executable(_root: Path, path: Path, _: str) -> None:
    if path.is_file() and not path.is_symlink():
        path.chmod(path.stat().st_mode ^ 0o100)


def touch(_root: Path, path: Path, second: str) -> None:
    os.utime(path, ns=(0, len(second) * 10**9 + 1))


Step = tuple[Callable[[Path, Path, str], None], str, str]
STEPS: st.SearchStrategy[Step] = st.one_of(
    st.tuples(st.sampled_from([write, save, touch]), PATHS, TEXTS),
    st.tuples(st.sampled_from([make_directory, remove, toggle_executable]), PATHS, st.just("")),
    st.tuples(st.just(link), PATHS, NAMES),
    st.tuples(st.just(move), PATHS, PATHS),
)
State = tuple[Kind, bytes, bool]


def apply_step(world: ScannedFolder, step: Step) -> set[str]:
    """Perform one user action, and return the paths that a watcher would report."""
    act, path, value = step
    paths = {path, value} if act is move else {path}
    named = with_real_locations(world.path, paths)
    with suppress(OSError):
        act(world.path, world.path / path, value)
    named |= with_real_locations(world.path, paths)
    # A watcher also reports the parent directories that were created.
    return named | {str(above) for one in named for above in Path(one).parents} - {"."}


def with_real_locations(root: Path, paths: set[str]) -> set[str]:
    """Add the real locations of paths that are written through a symlink."""
    places = {root / path for path in paths}
    real = {Path(os.path.realpath(path.parent)) / path.name for path in places}
    real |= {Path(os.path.realpath(path)) for path in places}
    return paths | {str(path.relative_to(root)) for path in real if root in path.parents}


def on_disk(world: ScannedFolder) -> dict[str, State]:
    found: dict[str, State] = {}
    for place in world.path.rglob("*"):
        path = str(place.relative_to(world.path))
        if place.is_symlink():
            found[path] = Kind.SYMLINK, str(place.readlink()).encode(), False
        elif place.is_dir():
            found[path] = Kind.DIRECTORY, b"", False
        else:
            mode = place.stat().st_mode
            found[path] = Kind.FILE, content_hash(place.read_bytes()), bool(mode & 0o100)
    return found


def synced_states(world: ScannedFolder) -> dict[str, State]:
    return {
        path: (entry.kind, entry.content, entry.fingerprint.executable)
        for path, entry in world.ledger.synced_below()
    }


def reported_states(found: dict[str, LocalChange]) -> dict[str, State | None]:
    states: dict[str, State | None] = {}
    for path, one in found.items():
        if one.fingerprint is None:
            states[path] = None
            continue
        content = one.content.hash if one.content else one.target.encode()
        states[path] = one.fingerprint.kind, content, one.fingerprint.executable
    return states


@contextmanager
def new_world() -> Iterator[ScannedFolder]:
    with tempfile.TemporaryDirectory() as base, closing(ScannedFolder(Path(base))) as world:
        yield world


@pytest.mark.parametrize("is_watched", [False, True], ids=["all", "some"])
@settings(max_examples=20)
@given(bursts=st.lists(st.lists(STEPS, max_size=8), max_size=5))
def test_a_scan_reports_all_changes_and_the_next_scan_none(
    *, is_watched: bool, bursts: list[list[Step]]
) -> None:
    with new_world() as world:
        world.record_synced(world.scan())
        for burst in bursts:
            named = {path for step in burst for path in apply_step(world, step)}
            check_scan_matches_disk(world, named if is_watched else set())


@settings(max_examples=20)
@given(bursts=st.lists(st.lists(STEPS, max_size=8), min_size=1, max_size=4), chance=st.randoms())
def test_changes_not_recorded_as_synced_are_reported_again(
    bursts: list[list[Step]], chance: Random
) -> None:
    with new_world() as world:
        for burst in bursts:
            for step in burst:
                apply_step(world, step)
            found = world.scan()
            files = [path for path, one in found.items() if one.content]
            left = set(chance.sample(files, chance.randint(0, len(files))))
            world.record_synced({path: one for path, one in found.items() if path not in left})
            assert world.scan().keys() == left


def check_scan_matches_disk(world: ScannedFolder, named: set[str]) -> None:
    before, now = synced_states(world), on_disk(world)
    found = world.scan(*named)
    differing = {path for path in before.keys() | now.keys() if before.get(path) != now.get(path)}
    states = reported_states(found)
    assert states.keys() >= differing
    assert all(states[path] == now.get(path) for path in states)
    # A directory is reported before its contents, so that it can be created first.
    order = [path for path, state in states.items() if state is not None]
    for path in order:
        above = path.rpartition("/")[0]
        assert above not in order or order.index(above) < order.index(path)
    world.record_synced(found)
    assert synced_states(world) == now
    assert world.scan() == {}


@pytest.mark.parametrize("single_lookups", [0, 100])
def test_a_duplicate_that_replaced_a_file_is_found_among_files_with_new_inodes(
    world: ScannedFolder, monkeypatch: pytest.MonkeyPatch, single_lookups: int
) -> None:
    monkeypatch.setattr(scan_module, "_MAX_SINGLE_LOOKUPS", single_lookups)
    for name, text in {"copied": "other", "moved": "equal", "replaced": "equal"}.items():
        (world.path / name).write_text(text)
        os.utime(world.path / name, (1e9, 1e9))
    assert has_no_changes(world)
    shutil.copy2(world.path / "copied", world.path / "copy")
    (world.path / "copy").replace(world.path / "copied")
    (world.path / "moved").replace(world.path / "replaced")
    changes = world.scan()
    assert changes.keys() == {"moved", "replaced"}
    assert changes["replaced"].is_duplicate_moved_in
