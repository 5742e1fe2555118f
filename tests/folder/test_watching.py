"""Watch mode: an edit in one watched folder reaches the other folder shortly afterwards."""

import asyncio
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock, patch

import pytest
from msgspec.structs import replace

from aeorsync import AsyncClient
from aeorsync.client.calls.chunk_frames import ChunkProducer
from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.device.folder import session
from aeorsync.device.folder.disk.root import RootGoneError, SafeRoot
from aeorsync.device.folder.guard.holds import release_deletions
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import (
    Offline,
    PassStarted,
    Problem,
    ProblemReason,
    Side,
    Uploaded,
)
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.scan.scan import Scan
from aeorsync.device.folder.stages import execute
from aeorsync.device.folder.stages.collect import ChangeCollector
from aeorsync.device.folder.watch.triggers import PassTriggers
from aeorsync.device.folder.watch.watch import FolderWatcher
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking, clock
from aeorsync.wire.blobs import CommitReply, CommitRequest
from aeorsync.wire.framing import Chunk
from aeorsync.wire.sync import DiffReply
from tests.folder.scenarios import (
    BAD_KEY,
    Person,
    are_equal,
    create_conflict,
    has_event,
    idle,
    sync,
    wait_for_content,
    watching,
    watching_all,
)
from tests.support.nodes.client_activity import folder_activity
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess
from tests.support.timing.loops import until


def is_uploaded(who: Person, path: str) -> bool:
    return who.node.read(f"{who.remote}/{path}") is not None


async def test_changes_made_while_the_watcher_starts_are_not_missed(a: Person) -> None:
    enter = FolderWatcher.__aenter__

    async def late(watch: FolderWatcher) -> FolderWatcher:
        await asyncio.sleep(0.3)  # a slow start, which a pass must not overtake
        a.create_files("late.txt")
        return await enter(watch)

    with patch.object(FolderWatcher, "__aenter__", late):
        async with watching_all(a):
            await idle(a)
            assert is_uploaded(a, "late.txt")


async def test_edits_moves_and_deletions_sync_automatically(a: Person, b: Person) -> None:
    async with watching_all(a, b):
        for number, (one, other) in enumerate([(a, b), (b, a)] * 2):
            one.write("f.txt", f"text {number}")
            await idle(a, b)
            assert other.read("f.txt") == f"text {number}"
        a.write("d/e/x", "x")
        await idle(a, b)
        assert b.read("d/e/x") == "x"
        b.move("d", "moved")
        await idle(a, b)
        assert a.read("moved/e/x") == "x"
        assert not (a.path / "d").exists()
        a.delete("moved")
        await idle(a, b)
        assert not (b.path / "moved").exists()
    assert are_equal(a, b)


async def test_one_save_causes_one_pass_and_concurrent_remote_saves_still_arrive(
    a: Person, b: Person
) -> None:
    async with watching_all(a, b):
        a.create_files("first")
        await idle(a, b)
        # Creating a file and filling it are two changes, which a busy machine reports separately.
        draft = a.path.with_name("draft")
        draft.write_text("new")
        for save in (lambda: draft.rename(a.path / "note"), lambda: a.write("note", "edited")):
            a.events.clear()
            save()
            await idle(a, b)
            assert has_event(a, Uploaded)
            passes = [event for event in a.events if isinstance(event, PassStarted)]
            assert [event.reason for event in passes] == ["local"]
        for number in "012":
            a.write("note", number)
            b.create_files(number)
            await idle(a, b)
            assert a.read(number) == number
            assert b.read("note") == number
    assert are_equal(a, b)


@pytest.mark.parametrize("name", ["caf\udce9", "new\nline"], ids=["not UTF-8", "two lines"])
async def test_an_invalid_name_is_reported_until_removed_while_the_rest_syncs(
    a: Person, name: str
) -> None:
    a.create_files("d/first")
    async with watching_all(a):
        a.write(f"d/{name}", "x")
        await idle(a)
        assert has_event(a, Problem)
        a.create_files("d/other")
        await idle(a)
        assert is_uploaded(a, "d/other")
        a.delete(f"d/{name}")
        await idle(a)
        assert not a.folder.status().problems


MANY = 20


class RecordingClient(AsyncClient):
    """A client that records its requests and runs a callback after a large commit.

    Its commit responses omit the root hash, so the server always appears to have more changes.
    """

    def __init__(self, who: Person, then: Callable[[], object]) -> None:
        super().__init__(who.node.url, who.node.key, patience_s=0.2)
        self.asked: list[str] = []
        self._then = then

    async def diff(
        self,
        cursor: str | None = None,
        paths: Sequence[str] | None = None,
        *,
        packed: bool = False,
        inline: Sequence[bytes] = (),
        omit_chunks: bool = False,
    ) -> DiffReply:
        page = await super().diff(
            cursor, paths, packed=packed, inline=inline, omit_chunks=omit_chunks
        )
        self.asked.append("listing" if page.full else "diff")
        return page

    async def commit(
        self,
        request: CommitRequest,
        chunks: Sequence[Chunk] = (),
        along: ChunkProducer | None = None,
    ) -> CommitReply:
        reply = await super().commit(request, chunks, along)
        self.asked.append(f"commit of {len(request.files)}")
        if len(request.files) >= MANY:
            self._then()
        return replace(reply, root_hash="")


@pytest.mark.parametrize("is_edited", [True, False])
@pytest.mark.usefixtures("whole_plans")
async def test_new_edits_are_uploaded_before_the_report_of_a_large_push_is_read(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, *, is_edited: bool
) -> None:
    monkeypatch.setattr(session, "LARGE_PASS_PATHS", MANY)
    monkeypatch.setattr("aeorsync.device.folder.watch.triggers._OWN_CHANGES_DELAY_S", 1.5)
    b.create_files(*(f"many/{number}" for number in range(MANY)))
    client = RecordingClient(
        a, lambda: a.write("many/7", "edited") if is_edited else a.delete("many/7")
    )
    async with watching(a, client):
        await idle(a)
        client.asked.clear()
        (b.path / "many").rename(a.path / "many")
        await idle(a)
        then = f"commit of {int(is_edited)}"
        assert client.asked[client.asked.index(f"commit of {MANY}") + 1] == then
        # The changes of the large commit are still fetched, without a full listing.
        assert client.asked[-1] == "diff"
        assert not a.folder._open_pair.ledger.journal.unreported_changes
        assert "listing" not in client.asked
    await b.sync_async()
    assert are_equal(a, b)


async def test_a_folder_is_not_idle_before_it_has_noticed_a_change(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`idle` neither relies on a notification nor replaces it."""
    b.create_files("remote")
    async with watching_all(a):
        await idle(a)
        a.create_files("local")
        assert (await folder_activity(a.folder)).busy
        await idle(a)
        assert is_uploaded(a, "local")
        monkeypatch.setattr(PassTriggers, "add_remote", lambda *_: None)
        await b.sync_async()
        with pytest.raises(TimeoutError, match=r"folder a: unread changes on the server.*remote"):
            await asyncio.to_thread(await_idle, a, seconds=0)
        assert a.names == ["local"]


async def test_the_watcher_runs_a_full_scan_periodically(a: Person) -> None:
    a.options = Options(rescan_s=0.2)
    async with watching_all(a):
        await until(lambda: PassStarted("interval", is_full=True) in a.events[1:])


@pytest.mark.parametrize(
    ("owner", "step", "expected_s"), [(ChangeCollector, "scan", 100), (execute, "push", 0)]
)
async def test_the_cost_of_a_full_pass_includes_its_scan_but_not_its_transfers(
    a: Person, monkeypatch: pytest.MonkeyPatch, owner: object, step: str, expected_s: int
) -> None:
    used, real, record = threading.local(), getattr(owner, step), Mock()

    def use_processor() -> None:
        used.seconds = getattr(used, "seconds", 0) + 100

    def slow_scan(collector: ChangeCollector) -> object:
        use_processor()
        return real(collector)

    async def slow_push(*arguments: object) -> None:
        await blocking.run(use_processor)
        await real(*arguments)

    monkeypatch.setattr(clock, "thread_processor_seconds", lambda: getattr(used, "seconds", 0))
    monkeypatch.setattr(owner, step, {"scan": slow_scan, "push": slow_push}[step])
    monkeypatch.setattr(FolderWatcher, "record_full_pass", record)
    a.create_files("file")
    async with watching_all(a):
        await until(lambda: is_uploaded(a, "file") and record.called)
    assert {call.args for call in record.call_args_list} == {(expected_s,)}


async def test_retries_do_not_scan_the_folder_while_the_server_is_unreachable(
    a: Person, tmp_path: Path
) -> None:
    with NodeProcess(tmp_path / "node") as node:
        a.node, a.options = node, Options(rescan_s=0.1)
        async with watching_all(a):
            await until(lambda: PassStarted("interval", is_full=True) in a.events)
            node.kill()
            retry = PassStarted("retry", is_full=True)
            await until(lambda: retry in a.events)
            retries = a.events.count(retry)
            with patch.object(Scan, "all_changes", return_value=()) as scan:
                await until(lambda: a.events.count(retry) >= retries + 2)
            assert not scan.called


async def test_scans_of_an_idle_folder_are_recorded_only_on_closing(a: Person) -> None:
    def recorded_ms() -> int:
        with Ledger(a.ledger, read_only=True) as ledger:
            return ledger.journal.last_full_pass_ms

    a.options, scan = Options(rescan_s=0.1), PassStarted("interval", is_full=True)
    async with watching_all(a):
        await until(lambda: a.events.count(scan) >= 2)
        first_ms, scans = recorded_ms(), a.events.count(scan)
        await until(lambda: a.events.count(scan) >= scans + 2)
        assert recorded_ms() == first_ms
    assert recorded_ms() > first_ms


async def test_an_unreachable_server_is_retried(a: Person, b: Person, tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node:
        a.node = b.node = node
        async with watching_all(a, b):
            a.create_files("before")
            await idle(a, b)
            assert b.read("before") == "before"
            node.kill()
            a.create_files("meanwhile")
            await until(lambda: has_event(a, Offline))
            node.start()
            await idle(a, b)
            assert b.read("meanwhile") == "meanwhile"


async def test_a_folder_that_vanishes_ends_the_watch_and_deletes_nothing(
    a: Person, b: Person
) -> None:
    a.create_files("1", "2")
    await a.sync_async()
    async with watching_all(a, b) as (task, _):
        a.path.rename(a.path.with_name("gone"))
        a.path.mkdir()
        with pytest.raises(RootGoneError):
            await task
    await b.sync_async()
    assert b.names == ["1", "2"]


async def test_a_key_that_is_refused_is_a_clear_error_and_ends_the_watch(a: Person) -> None:
    a.token = BAD_KEY
    async with a.opened() as folder:
        for call in (folder.run_once, folder.watch):
            with pytest.raises(AeorError, match="401"):
                await call()


# Mass deletions
async def test_mass_deletions_are_held_until_released_while_other_changes_sync(
    a: Person, b: Person
) -> None:
    a.options, names = Options(), [f"build/{number}" for number in range(32)]
    a.create_files(*names)
    await a.sync_async()
    async with watching_all(a, b):
        for name in names[:28]:
            a.delete(name)  # one by one, as a program does
            await asyncio.sleep(0.01)
        await idle(a, b)
        assert any(isinstance(e, Problem) and e.why is ProblemReason.HELD for e in a.events)
        a.create_files("note")
        await idle(a, b)
        assert b.read("note") == "note"
        with Ledger(a.ledger) as ledger:
            held = list(ledger.journal.held.all())
        assert len(held) > 10
        # Partial scans must not let a held deletion through.
        a.write(held[0], "made anew")
        await idle(a, b)
        assert b.read(held[0]) == "made anew"
        assert all((b.path / path).exists() for path in held)
        with Ledger(a.ledger) as ledger:
            assert release_deletions(ledger, Side.REMOTE) == len(held) - 1
        await idle(a, b)
        assert set(b.texts) == {*names[28:], held[0], "note"}
        with Ledger(a.ledger) as ledger:
            assert waiting(ledger) == 0


def waiting(ledger: Ledger) -> int:
    """Return the number of held deletions in the ledger of a running client."""
    ledger.detect_external_writes()
    return len(ledger.journal.held)


async def trigger_deletion_hold(who: Person, *paths: str) -> None:
    """Exceed the deletion limit, and run the watcher until the deletions are held."""
    who.options = Options(max_delete=DeleteLimit.parse("0"))
    who.delete(*paths)
    async with watching_all(who):
        assert has_event(who, Problem)


async def test_a_dry_run_does_not_use_up_a_release(a: Person) -> None:
    a.create_files("x", "y")
    await a.sync_async()
    await trigger_deletion_hold(a, "x")
    with Ledger(a.ledger) as ledger:
        release_deletions(ledger, Side.REMOTE)
    assert not (await asyncio.to_thread(a.sync, replace(a.options, dry_run=True))).problems
    assert (await a.sync_async()).deleted_remote == 1


async def test_a_held_deletion_of_a_file_also_holds_that_of_its_conflict_copy(
    a: Person, b: Person
) -> None:
    await asyncio.to_thread(create_conflict, a, b)
    await trigger_deletion_hold(a, *a.names)
    await b.sync_async()
    assert b.all_contents == ["by a", "by b"]
    with Ledger(a.ledger) as ledger:
        release_deletions(ledger, Side.REMOTE)
    await asyncio.to_thread(sync, a, b)
    assert a.names == b.names == []


async def test_a_release_applies_only_to_the_deletions_that_were_held(
    a: Person, b: Person
) -> None:
    a.options = Options(max_delete=DeleteLimit.parse("0"))
    a.create_files(
        *(f"{folder}/{number}" for folder in ("build", "photos") for number in range(5))
    )
    await a.sync_async()
    async with watching_all(a, b):
        a.delete("build")
        with Ledger(a.ledger) as ledger:
            await idle(a, b)
            assert waiting(ledger) == 5
            a.delete("photos")
            assert release_deletions(ledger, Side.REMOTE) == 5
            await idle(a, b)
            assert not (b.path / "build").exists()
            assert waiting(ledger) == 5
        assert len(list((b.path / "photos").iterdir())) == 5


async def test_a_folder_that_is_renamed_again_and_again_is_no_mass_deletion(
    a: Person, b: Person
) -> None:
    a.options = Options()
    a.create_files(
        *(f"{folder}/{number}" for folder in ("name0", "other") for number in range(12))
    )
    await a.sync_async()
    async with watching_all(a, b):
        for number in range(3):
            a.move(f"name{number}", f"name{number + 1}")
            await idle(a, b)
            assert b.read(f"name{number + 1}/11") == "name0/11"
            assert not (b.path / f"name{number}").exists()
    assert not has_event(a, Problem)


async def test_an_idle_client_holds_nothing_open_on_an_external_disk(a, b, monkeypatch) -> None:
    def is_open() -> bool:
        with suppress(OSError):
            return any(link.resolve() == a.path for link in Path("/proc/self/fd").iterdir())
        return True

    monkeypatch.setattr(SafeRoot, "may_be_ejected", lambda *_: True)
    async with watching_all(a, b), asyncio.timeout(30):
        while is_open():  # noqa: ASYNC110  # no event reports it
            await asyncio.sleep(0.05)
        a.write("new/file", "text")
        await wait_for_content(b, "new/file", "text")
