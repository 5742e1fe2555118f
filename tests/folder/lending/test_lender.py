"""A folder that lends its files shares their blocks with the node, on real btrfs and XFS disks."""

import asyncio
import os
import shutil
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.lending import measure as measuring
from aeorsync.device.folder.lending import space
from aeorsync.device.folder.lending.lender import Lender
from aeorsync.device.folder.lending.measure import Sharing, measure
from aeorsync.device.folder.lending.probe import Probe, probe
from aeorsync.device.folder.lending.switch import has_lent_all, is_lending, request_lending
from aeorsync.device.folder.model.events import Noted, Phase, Progress
from aeorsync.errors import ConflictError, RateLimitedError, UnavailableError
from aeorsync.wire.clones import ClonePiece, CloneReply
from tests.folder.scenarios import (
    NO_DELETE_LIMIT,
    Person,
    record_calls,
    sync,
    sync_with_failure,
    wait_for_content,
    watching_all,
)
from tests.support.disks import mounts
from tests.support.folders import slices
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.private.folders import PrivateFolderSetup
from tests.support.timing.loops import run, until

MB = 1_000_000
BOTH_DISKS = pytest.mark.parametrize("disk", ["btrfs", "xfs"], indirect=True)
Lend = Callable[[], Awaitable[CloneReply]]


@pytest.fixture
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path]:
    with mounts.disk(getattr(request, "param", "xfs"), tmp_path / "disk", 600 << 20) as made:
        yield made.path


@pytest.fixture
def node(disk: Path) -> Iterator[NodeProcess]:
    with NodeProcess(disk / "node") as process:
        yield process


@pytest.fixture
def server(disk: Path, node: NodeProcess) -> Person:
    """The folder on the node's disk."""
    return Person(disk / "server", node, "/files", NO_DELETE_LIMIT)


@pytest.fixture
def laptop(tmp_path: Path, node: NodeProcess) -> Person:
    return Person(tmp_path / "laptop", node, "/files", NO_DELETE_LIMIT)


def record(who: Person) -> FolderRecord:
    return FolderRecord(who.ledger.parent)


def data(name: str, size: int) -> bytes:
    return Random(name).randbytes(size)


def write_files(who: Person, sizes: dict[str, int]) -> None:
    for name, size in sizes.items():
        who.write(name, data(name, size))


def photos(count: int, size: int = 500_000) -> dict[str, int]:
    return {f"photos/{number}": size for number in range(count)}


def free_bytes(disk: Path) -> int:
    mounts.run("sync", "--file-system", disk)
    return shutil.disk_usage(disk).free


def leave_free(disk: Path, size: int) -> None:
    with (disk / "filler").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, free_bytes(disk) - size)


def is_shared(path: Path) -> bool:
    """Whether the file system reports at least nine tenths of a file's blocks as shared."""
    lines = mounts.run("filefrag", "-vs", "-b1", path).splitlines()
    shared = sum(int(line.split(":")[3]) for line in lines if "shared" in line.split(":")[-1])
    return shared >= 0.9 * path.stat().st_size


def shared_files(who: Person) -> list[str]:
    paths = (path for path in who.path.rglob("[!.]*") if path.is_file())
    return sorted(str(path.relative_to(who.path)) for path in paths if is_shared(path))


def measured(who: Person) -> Sharing:
    async def ask() -> Sharing:
        async with who.client() as client:
            return await measure(client, who.path, record(who))

    return run(ask())


def probed(who: Person, folder: Path) -> Probe:
    async def ask() -> Probe:
        async with who.client() as client:
            return await probe(client, folder)

    return run(ask())


def notes(who: Person) -> list[str]:
    return [event.message for event in who.events if isinstance(event, Noted)]


def intercept(hook: Callable[[Sequence[ClonePiece], Lend], Awaitable[CloneReply]]) -> Any:
    """Pass each request to lend through a hook during a block."""
    whole = SyncCalls.lend_files

    def lend(self: SyncCalls, files: Any, pieces: Any, **more: bool) -> Awaitable[CloneReply]:
        return hook(pieces, lambda: whole(self, files, pieces, **more))

    return patch.object(SyncCalls, "lend_files", lend)


# The switch


def test_a_folder_lends_nothing_until_that_is_requested(
    server: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    requests = record_calls(monkeypatch, SyncCalls, "lend_files")
    write_files(server, {"film": 3 * MB})
    server.sync()
    assert not requests
    assert not is_lending(record(server))
    request_lending(record(server))
    server.sync(replace(NO_DELETE_LIMIT, dry_run=True))
    assert not requests
    assert not has_lent_all(record(server))
    server.sync()
    assert shared_files(server) == ["film"]
    assert has_lent_all(record(server))
    last = [event for event in server.events if isinstance(event, Progress)][-1]
    assert last == Progress(Phase.LEND, 1, 1, 3 * MB, 3 * MB)


def test_a_private_folder_is_never_lent(
    disk: Path, node: NodeProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    lenders = record_calls(monkeypatch, Lender, "__init__")
    device = PrivateFolderSetup(node, "/diary", disk).add_device()
    (device.path / "f").write_bytes(data("f", 500_000))
    request_lending(FolderRecord(device.ledger.parent))
    assert device.sync().uploaded == 1
    assert not lenders


async def test_a_watching_client_syncs_changes_while_it_lends_older_files(server: Person) -> None:
    write_files(server, {"old": 3 * MB})
    has_begun, may_continue = asyncio.Event(), asyncio.Event()

    async def stall_the_sweep(pieces: Sequence[ClonePiece], lend: Lend) -> CloneReply:
        if pieces and not has_begun.is_set():
            has_begun.set()
            await may_continue.wait()
        return await lend()

    with intercept(stall_the_sweep):
        async with watching_all(server):
            await asyncio.to_thread(request_lending, record(server))
            await until(has_begun.is_set)
            write_files(server, {"new": 200_000})
            await until(lambda: server.node.read("/files/new") == data("new", 200_000))
            server.node.put("/files/note", b"text")
            await wait_for_content(server, "note", "text")
            assert shared_files(server) == ["new"]
            may_continue.set()
            await until(lambda: has_lent_all(record(server)))
    assert shared_files(server) == ["new", "old"]


# Uploads


@BOTH_DISKS
@pytest.mark.parametrize("slice_paths", [None, 7])
def test_a_folder_larger_than_the_free_space_is_uploaded(
    disk: Path, server: Person, slice_paths: int | None
) -> None:
    sizes = {"film": 130 * MB, "clip": (16 << 20) + 100} | photos(40)
    write_files(server, sizes)
    leave_free(disk, 120 * MB)
    before = free_bytes(disk)
    request_lending(record(server))
    with slices.of_size(slice_paths):
        outcome = server.sync()
    assert not outcome.problems
    assert outcome.bytes_sent < 64 << 10
    assert before - free_bytes(disk) < 0.1 * sum(sizes.values())
    server.delete(*sizes)
    for name, size in sizes.items():
        assert server.node.read(f"/files/{name}") == data(name, size)


def test_lent_bytes_count_in_the_progress_of_an_upload(server: Person) -> None:
    write_files(server, {"film": 100 * MB})
    request_lending(record(server))

    def has_progress() -> bool:
        events = [event for event in server.events if isinstance(event, Progress)]
        return any(one.phase is Phase.PUSH and one.bytes_done >= 16 * MB for one in events)

    async def hold_the_end(pieces: Sequence[ClonePiece], lend: Lend) -> CloneReply:
        if pieces and pieces[0].start > 60 * MB:
            await until(has_progress)
        return await lend()

    with intercept(hold_the_end):
        assert server.sync().uploaded == 1


@pytest.mark.parametrize("size", [500_000, 20 * MB])
def test_an_outage_of_lending_uploads_no_copy(server: Person, size: int) -> None:
    write_files(server, {"f": size})
    request_lending(record(server))
    with patch.object(SyncCalls, "send_chunks", side_effect=AssertionError):
        sync_with_failure(server, SyncCalls, "lend_files", UnavailableError("restarting"))
    assert server.node.read("/files/f") is None
    assert server.sync().bytes_sent == 0
    assert shared_files(server) == ["f"]


def test_a_rate_limit_is_waited_for(server: Person) -> None:
    write_files(server, {"f": 500_000})
    request_lending(record(server))
    errors = [RateLimitedError("too many requests", 1)]

    async def limit(_: Sequence[ClonePiece], lend: Lend) -> CloneReply:
        if errors:
            raise errors.pop()
        return await lend()

    with intercept(limit):
        outcome = server.sync()
    assert (outcome.uploaded, outcome.bytes_sent) == (1, 0)


@pytest.mark.parametrize("size", [500_000, 3 * MB])
def test_a_file_that_changes_while_it_is_lent_is_lent_again(server: Person, size: int) -> None:
    write_files(server, {"f": size})
    request_lending(record(server))
    edits = [data("edited", size)]

    async def edit(_: Sequence[ClonePiece], lend: Lend) -> CloneReply:
        if edits:
            server.write("f", edits.pop())
        return await lend()

    with intercept(edit):
        assert server.sync().bytes_sent == 0
    assert server.node.read("/files/f") == data("edited", size)


def test_a_node_that_cannot_borrow_gets_an_upload_and_the_files_are_lent_later(
    server: Person,
) -> None:
    write_files(server, {"large": 3 * MB, "small": 500_000})
    request_lending(record(server))
    with patch.object(SyncCalls, "lend_files", side_effect=ConflictError("it is elsewhere")):
        outcome = server.sync()
    assert (outcome.uploaded, outcome.problems) == (2, ())
    assert notes(server) == ["new files are stored twice for now: it is elsewhere"]
    assert not has_lent_all(record(server))
    server.sync()
    assert shared_files(server) == ["large", "small"]


@pytest.mark.parametrize("disk", ["btrfs"], indirect=True)
def test_a_file_that_the_system_does_not_clone_is_uploaded_with_a_note(server: Person) -> None:
    (server.path / "database").touch()
    mounts.run("chattr", "+C", server.path / "database")
    write_files(server, {"database": 500_000, "photo": 300_000})
    request_lending(record(server))
    assert server.sync().uploaded == 2
    assert [event.path for event in server.events if isinstance(event, Noted)] == ["database"]
    assert measured(server) == Sharing(300_000, 500_000)


# Sharing that would decay


@BOTH_DISKS
@pytest.mark.parametrize("keeps_mtime", [False, True])
def test_a_file_that_is_rewritten_with_equal_content_is_lent_again(
    server: Person, *, keeps_mtime: bool
) -> None:
    sizes = {"large": 3 * MB, "small": 500_000}
    write_files(server, sizes)
    request_lending(record(server))
    server.sync()
    times = {name: (server.path / name).stat().st_mtime_ns for name in sizes}
    write_files(server, sizes)
    if keeps_mtime:
        for name, mtime in times.items():
            os.utime(server.path / name, ns=(mtime, mtime))
    assert shared_files(server) == []
    assert measured(server) == Sharing(0, 3_500_000)
    server.sync()
    assert shared_files(server) == ["large", "small"]


@pytest.mark.parametrize("is_edited", [False, True])
def test_the_twin_of_a_deleted_or_edited_file_is_lent(server: Person, *, is_edited: bool) -> None:
    for name in "ab":
        server.write(name, data("twin", 500_000))
    server.sync()
    request_lending(record(server))
    server.sync()
    assert shared_files(server) == ["a"]
    assert measured(server) == Sharing(MB, 0)
    if is_edited:
        server.write("a", "short")
    else:
        server.delete("a")
    server.sync()
    assert shared_files(server) == ["b"]


def test_a_purge_just_before_the_lending_is_not_undone(server: Person, node: NodeProcess) -> None:
    async def purge_first(pieces: Sequence[ClonePiece], lend: Lend) -> CloneReply:
        if pieces:
            await asyncio.to_thread(purge)
        return await lend()

    def purge() -> None:
        node.post("/system/purges", path="/files/secret")
        wait_until(lambda: not is_stored())
        purges.append("secret")

    def is_stored() -> bool:
        with suppress(FileNotFoundError):  # compaction is at work
            packs = (node.data / "packs").glob("*.pack")
            return any(data("secret", 64) in pack.read_bytes() for pack in packs)
        return True

    purges: list[str] = []
    write_files(server, {"secret": 500_000})
    server.sync()
    assert is_stored()
    request_lending(record(server))
    with intercept(purge_first):
        server.sync()
    assert (purges, is_stored()) == (["secret"], False)


def test_a_sweep_does_not_move_the_sharing_between_identical_files(server: Person) -> None:
    for name in "abc":
        server.write(name, data("twin", 500_000))
    server.sync()
    request_lending(record(server))
    server.sync()
    request_lending(record(server))
    server.sync()
    assert shared_files(server) == ["a"]


def test_files_are_lent_again_after_the_data_folder_was_copied(server: Person) -> None:
    write_files(server, {"f": 3 * MB})
    request_lending(record(server))
    server.sync()
    node = server.node
    node.stop()
    old = node.data.rename(node.data.with_name("old"))
    mounts.run("cp", "--archive", "--reflink=never", old, node.data)
    shutil.rmtree(old)
    node.start()
    assert measured(server) == Sharing(0, 3 * MB)
    server.sync()
    assert measured(server) == Sharing(3 * MB, 0)


@BOTH_DISKS
def test_a_file_whose_twin_in_another_folder_is_shared_is_not_called_stored_twice(
    disk: Path, node: NodeProcess, server: Person
) -> None:
    other = Person(disk / "other", node, "/other", NO_DELETE_LIMIT)
    for who in (server, other):
        write_files(who, {"film": 3 * MB})
        request_lending(record(who))
        who.sync()
    assert (measured(server), measured(other)) == (Sharing(other_bytes=3 * MB), Sharing(3 * MB))
    other.delete("film")
    wait_until(lambda: free_bytes(disk) and measured(server) == Sharing(0, 3 * MB))


def test_a_renamed_file_and_the_file_that_reuses_its_name_are_both_stored_once(
    node: NodeProcess, server: Person, laptop: Person
) -> None:
    request_lending(record(server))
    server.write("a", data("first", MB))
    sync(server, laptop)
    server.move("a", "b")
    server.write("a", data("second", MB))
    sync(server, laptop)
    laptop.move("a", "c")
    laptop.write("a", data("third", MB))
    sync(laptop, server)
    for name, content in {"b": "first", "c": "second", "a": "third"}.items():
        assert node.read(f"/files/{name}") == data(content, MB)
        assert (server.path / name).read_bytes() == data(content, MB)
    assert shared_files(server) == ["a", "b", "c"]


# Downloads


@BOTH_DISKS
@pytest.mark.parametrize(
    "sizes",
    [{"film": 110 * MB}, photos(110, MB), photos(6, 21 * MB)],
    ids=["file", "folder", "large files"],
)
def test_more_than_the_free_space_can_arrive(
    disk: Path, server: Person, laptop: Person, sizes: dict[str, int]
) -> None:
    write_files(laptop, sizes)
    laptop.sync()
    leave_free(disk, 100 * MB)
    request_lending(record(server))
    assert not server.sync().problems
    for name, size in sizes.items():
        assert (server.path / name).read_bytes() == data(name, size)
    assert shared_files(server) == sorted(sizes)


def test_a_download_that_has_waited_for_space_survives_a_brief_shortage(
    server: Person, laptop: Person
) -> None:
    """XFS sets aside tens of MB for a growing file, also while the next piece begins."""
    write_files(laptop, {"film": 60 * MB})
    laptop.sync()
    request_lending(record(server))
    wait_for_space, has_free_space = Lender.wait_for_space, SafeRoot.has_free_space
    shortage_has_begun, answers = False, iter([False])

    async def wait_then_run_short(lender: Lender, size: int) -> bool:
        nonlocal shortage_has_begun
        fits = await wait_for_space(lender, size)
        shortage_has_begun |= any(path.stat().st_size >= MB for path in server.path.iterdir())
        return fits

    def lacks_space_once(root: SafeRoot, size: int) -> bool:
        return (not shortage_has_begun or next(answers, True)) and has_free_space(root, size)

    with (
        patch.object(Lender, "wait_for_space", wait_then_run_short),
        patch.object(SafeRoot, "has_free_space", lacks_space_once),
    ):
        assert not server.sync().problems
    assert shortage_has_begun
    assert (server.path / "film").read_bytes() == data("film", 60 * MB)


@pytest.mark.parametrize("rights", ["crudl---", "-r--l---"])
def test_a_limited_key_lends_what_it_downloads(
    server: Person, laptop: Person, rights: str
) -> None:
    write_files(laptop, {"large": 20 * MB, "small": 500_000})
    laptop.sync()
    rules = [{"/files": rights}, {"/files/**": rights}, {"**": "--------"}]
    server.token = server.node.post("/auth/keys", rules=rules)["key"]
    request_lending(record(server))
    assert not server.sync().problems
    assert notes(server) == []
    assert measured(server) == Sharing(20_500_000, 0)


def test_a_file_that_cannot_fit_is_not_begun_if_the_node_cannot_borrow(
    disk: Path, server: Person, laptop: Person
) -> None:
    write_files(laptop, {"film": 80 * MB})
    laptop.sync()
    leave_free(disk, 100 * MB)
    request_lending(record(server))
    with patch.object(SyncCalls, "lend_files", side_effect=ConflictError("it is elsewhere")):
        assert [problem.path for problem in server.sync().problems] == ["film"]
    assert free_bytes(disk) > 90 * MB


def test_a_disk_full_of_downloads_that_were_never_lent_is_freed(
    disk: Path, server: Person, laptop: Person
) -> None:
    write_files(laptop, photos(90, MB))
    laptop.sync()
    leave_free(disk, 100 * MB)
    request_lending(record(server))
    with patch.object(SyncCalls, "lend_files", side_effect=ConflictError("it is elsewhere")):
        assert server.sync().problems
    assert not server.sync().problems
    assert len(shared_files(server)) == 90


def test_a_file_is_lent_after_a_kill_between_its_download_and_the_lending(
    server: Person, laptop: Person
) -> None:
    request_lending(record(server))
    write_files(laptop, {"f": 500_000})
    laptop.sync()
    sync_with_failure(server, Lender, "lend_downloads")
    assert server.sync().downloaded == 0
    assert shared_files(server) == ["f"]


def test_a_copy_of_a_shared_file_that_cannot_fit_is_not_begun(
    disk: Path, server: Person, laptop: Person
) -> None:
    write_files(server, {"film": 80 * MB})
    request_lending(record(server))
    sync(server, laptop)
    shutil.copy(laptop.path / "film", laptop.path / "copy")
    laptop.sync()
    leave_free(disk, 100 * MB)
    assert [problem.path for problem in server.sync().problems] == ["copy"]
    assert free_bytes(disk) > 90 * MB


def test_downloads_continue_if_the_node_never_frees_what_it_announces(
    disk: Path, server: Person, laptop: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(space, "MAX_STALL_S", 0.3)
    write_files(laptop, photos(3))
    laptop.sync()
    leave_free(disk, 100 * MB)
    request_lending(record(server))

    async def announce(_: Sequence[ClonePiece], lend: Lend) -> CloneReply:
        return replace(await lend(), reclaimable_bytes=1 << 30)

    with intercept(announce):
        assert not server.sync().problems
    assert len(shared_files(server)) == 3


# Probing and measuring


@BOTH_DISKS
def test_probing_changes_nothing_and_works_for_empty_missing_and_read_only_folders(
    disk: Path, server: Person
) -> None:
    before = server.path.stat().st_mtime_ns
    assert probed(server, server.path) == Probe()
    assert probed(server, server.path / "not" / "yet") == Probe()
    assert server.path.stat().st_mtime_ns == before
    write_files(server, photos(1))
    (disk / "view").mkdir()
    with mounts.mounted(disk / "view", server.path):
        mounts.run("mount", "-o", "remount,bind,ro", disk / "view")
        assert probed(server, disk / "view") == Probe()


def test_probing_says_why_a_folder_on_another_disk_cannot_share(laptop: Person) -> None:
    found = probed(laptop, laptop.path)
    assert not found.can_share
    assert found.reason


def test_a_large_folder_is_measured_from_a_sample_that_is_weighted_by_size(
    server: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(measuring, "MAX_CHECKED_PIECES", 64)
    write_files(server, {"film": 30 * MB, "note": 1000} | photos(100, 100_000))
    request_lending(record(server))
    server.sync()
    assert measured(server) == Sharing(40 * MB, 0, 1000, is_exact=False)
    write_files(server, {"film": 30 * MB})
    assert 20 * MB < measured(server).twice_bytes < 40 * MB
