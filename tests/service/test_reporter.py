"""A sync client reports what is true of this run, names nothing private, and ignores failures."""

import asyncio
import shutil
from pathlib import Path
from typing import cast
from unittest.mock import AsyncMock

import msgspec
import pytest

from aeorsync.client.folder_client import FolderClient
from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.core.paths import parse
from aeorsync.device.folder.disk.root import RootGoneError
from aeorsync.device.folder.ledger import pause
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.private_key import FILE, PrivateKey, write_key
from aeorsync.device.folder.ledger.registry import FolderRecord, FolderState, StatusRecord
from aeorsync.device.folder.ledger.user_pauses import Pauses
from aeorsync.device.folder.model import events
from aeorsync.device.folder.model.events import Problem, ProblemReason
from aeorsync.device.service import reporter
from aeorsync.device.service.attention import forget_attention, read_attention
from aeorsync.device.service.folder_status import ClientState, FolderStatus
from aeorsync.device.service.reporter import Reporter
from aeorsync.device.service.status_writer import StatusWriter
from aeorsync.errors import BusyError, UnauthorizedError, UnavailableError
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.device_reports import REPORT_INTERVAL_S, ReportRequest

IN_SYNC = ("in-sync", "")
FULL_DISK = AttentionItem(id="disk", kind="disk", text="The disk is full.")


class Laptop:
    """A reporter with a fake server."""

    def __init__(self, state: Path) -> None:
        self.record = FolderRecord(state / "aeorsync" / "folders" / "one")
        self.record.create_directory()
        folder = SyncFolder(state / "hush", RemoteLocation("http://a:1", parse("/diary/hush")))
        self.status = StatusWriter(self.record, folder, is_real=True)
        self.requests: list[ReportRequest] = []
        self.error: Exception | None = None
        self.hangs = self.is_forgotten = False
        self.now_s = 0.0
        self.login_id = "ada"
        self.current_address = "http://a:1"
        self.status.set_fields(login_id=self.login_id)
        self.attention: list[AttentionItem] = []
        self.damage: dict[str, str] = {}
        self.reporter = Reporter(
            folder,
            self.status,
            lambda: cast("FolderClient", self),
            lambda: self.is_forgotten,
            lambda: self.login_id,
        )

    async def call(self, _method: str, _path: str, body: ReportRequest) -> object:
        self.requests.append(msgspec.json.decode(msgspec.json.encode(body), type=ReportRequest))
        if self.hangs:
            await asyncio.Event().wait()
        if self.error is not None:
            raise self.error
        return {"ok": True, "attention": msgspec.to_builtins(self.attention), **self.damage}

    async def close(self) -> None:
        pass

    def emit(self, *happened: events.Event) -> None:
        for event in happened:
            self.status.handle_event(event)
            self.reporter.handle_event(event)

    def complete_pass(self, *problems: Problem) -> None:
        ended = events.PassEnded(events.Outcome(problems=problems))
        self.emit(events.PassStarted("start", is_full=True), ended)

    def shown(self) -> list[AttentionItem]:
        lists = read_attention([FolderStatus(self.status.status_record, ClientState.WATCHING)])
        return [item for attention in lists for item in attention.items]

    def sent(self, since: int = 0) -> list[tuple[str, str]]:
        return [(one.report.state, one.report.cause) for one in self.requests[since:]]

    async def tick(self, seconds: float = 1) -> list[tuple[str, str]]:
        """Let time pass, and return the state and cause of the reports that were sent."""
        self.now_s += seconds
        before = len(self.requests)
        await self.reporter.report_if_due(self.now_s)
        return self.sent(before)


@pytest.fixture
def laptop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Laptop:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setattr(reporter, "CHECK_INTERVAL_S", 3600)
    return Laptop(tmp_path)


async def test_reports_follow_passes_and_are_repeated_while_idle(laptop: Laptop) -> None:
    for _ in range(3):
        laptop.complete_pass()
    assert await laptop.tick() == [IN_SYNC]
    assert await laptop.tick() == []
    assert await laptop.tick(REPORT_INTERVAL_S) == [IN_SYNC]
    laptop.complete_pass()
    assert await laptop.tick() == [IN_SYNC]
    laptop.emit(events.Waiting(3))
    assert await laptop.tick() == [("syncing", "changes")]
    assert laptop.requests[-1].report.count == 3
    assert [one.known_folders is None for one in laptop.requests] == [False, False, True, True]


async def test_an_idle_client_reports_that_another_folder_was_forgotten(laptop: Laptop) -> None:
    other = FolderRecord(laptop.record.folder.with_name("other"))
    other.create_directory()
    other.write(StatusRecord(local="/photos", url="http://a:1", path="/photos"))
    laptop.complete_pass()
    await laptop.tick()
    assert len(laptop.requests[-1].known_folders or ()) == 2
    shutil.rmtree(other.folder)
    await laptop.tick(REPORT_INTERVAL_S)
    assert len(laptop.requests[-1].known_folders or ()) == 1


async def test_new_damage_on_the_server_requests_one_full_pass(laptop: Laptop) -> None:
    laptop.complete_pass()
    with Ledger(laptop.record.ledger) as ledger:
        requests = []
        for laptop.damage in ({}, {"damage": "1"}, {"damage": "1"}, {"damage": "2"}):
            await laptop.tick(REPORT_INTERVAL_S)
            ledger.detect_external_writes()
            requests.append(bool(ledger.journal.needs_rescan))
            ledger.journal.needs_rescan = None
    assert requests == [False, True, False, True]


async def test_an_unchanged_attention_list_is_not_written_again(
    laptop: Laptop, tmp_path: Path
) -> None:
    laptop.attention = [FULL_DISK]
    laptop.complete_pass()
    await laptop.tick()
    assert laptop.shown() == [FULL_DISK]
    [file] = (tmp_path / "aeorsync" / "attention").glob("*.json")
    inode = file.stat().st_ino
    assert await laptop.tick(REPORT_INTERVAL_S) == [IN_SYNC]
    assert file.stat().st_ino == inode
    laptop.attention = []
    await laptop.tick(REPORT_INTERVAL_S)
    assert laptop.shown() == []


async def test_an_unchanged_attention_list_names_the_node_that_sent_it_last(
    laptop: Laptop,
) -> None:
    laptop.attention = [FULL_DISK]
    laptop.complete_pass()
    await laptop.tick()
    laptop.current_address = "http://b:1"
    await laptop.tick(REPORT_INTERVAL_S)
    [shown] = read_attention([FolderStatus(laptop.status.status_record, ClientState.WATCHING)])
    assert (shown.url, shown.reported_by) == ("http://a:1", "http://b:1")


async def test_a_running_client_does_not_bring_the_list_back_after_a_logout(
    laptop: Laptop,
) -> None:
    laptop.attention = [FULL_DISK]
    laptop.complete_pass()
    await laptop.tick()
    forget_attention("ada")
    laptop.login_id = "nobody"
    await laptop.tick(REPORT_INTERVAL_S)
    assert laptop.shown() == []


async def test_status_of_an_earlier_run_is_not_reported_as_in_sync(laptop: Laptop) -> None:
    laptop.status.set_fields(state=FolderState.SYNCED, last_pass=1)
    assert await laptop.tick() == [("syncing", "starting")]


@pytest.mark.parametrize(
    ("why", "reported"),
    [
        (ProblemReason.HELD, ("held", "deletions")),
        (ProblemReason.WITHHELD, ("held", "withheld")),
        (ProblemReason.UNREADABLE, ("held", "problems")),
        (ProblemReason.CHANGING, ("syncing", "changes")),
    ],
)
async def test_folder_with_a_problem_is_not_reported_as_in_sync(
    laptop: Laptop, why: ProblemReason, reported: tuple[str, str]
) -> None:
    laptop.complete_pass(Problem("a", why, "a message"))
    assert await laptop.tick() == [reported]


async def test_conflicts_are_reported(laptop: Laptop) -> None:
    laptop.emit(events.Conflicted("a", ()))
    laptop.complete_pass()
    assert await laptop.tick() == [("in-sync", "conflicts")]


async def test_folder_is_in_sync_only_after_a_pass_that_follows_a_pause_or_failure(
    laptop: Laptop,
) -> None:
    laptop.complete_pass()
    with pause.request_pause(laptop.record.folder):
        assert await laptop.tick() == [("paused", "command")]
    assert await laptop.tick() == [("syncing", "starting")]
    laptop.emit(events.Blocked("gone", 1, events.Cause.FOLDER))
    assert await laptop.tick() == [("stopped", "folder")]
    laptop.emit(events.Resumed())
    assert await laptop.tick() == [("syncing", "starting")]
    laptop.complete_pass()
    assert await laptop.tick() == [IN_SYNC]


@pytest.mark.parametrize("cause", ["busy", "untrusted", "other-cluster"])
async def test_nothing_is_sent_to_another_cluster_or_about_another_process(
    laptop: Laptop, cause: str
) -> None:
    laptop.complete_pass()
    async with laptop.reporter.running():
        laptop.emit(events.Blocked("", 1, events.Cause(cause)))
        await laptop.tick()
    assert laptop.requests == []


async def test_forgotten_folder_is_reported_once(laptop: Laptop) -> None:
    laptop.complete_pass()
    laptop.is_forgotten = True
    async with laptop.reporter.running():
        await laptop.tick()
        await laptop.tick(REPORT_INTERVAL_S)
    assert laptop.sent() == [("stopped", "forgotten")]


@pytest.mark.parametrize(
    ("error", "reported"),
    [
        (RootGoneError("gone"), [("stopped", "folder")]),
        (ZeroDivisionError(), [("stopped", "error")]),
        (asyncio.CancelledError(), [("stopped", "exited")]),
        (BusyError("another process"), []),
        (UnavailableError("its disk is full"), [("stopped", "server")]),
    ],
    ids=lambda value: type(value).__name__,
)
async def test_last_report_says_how_the_client_ended(
    laptop: Laptop, error: BaseException, reported: list[tuple[str, str]]
) -> None:
    laptop.complete_pass()
    with pytest.raises(type(error)):
        async with laptop.reporter.running():
            raise error
    assert laptop.sent() == reported
    assert all(one.report.is_final for one in laptop.requests)


async def test_last_report_uses_the_connection_of_the_finished_sync(laptop: Laptop) -> None:
    client = AsyncMock()
    async with laptop.reporter.running():
        laptop.complete_pass()
        laptop.reporter.adopt_for_final_report(client)
    assert laptop.sent() == []
    assert [call[0] for call in client.method_calls] == ["call", "close"]


# Private folders


async def test_report_names_only_the_root_of_a_private_folder(laptop: Laptop) -> None:
    write_key(laptop.record.folder, PrivateKey("/diary", bytes(32), 1))
    laptop.status.set_fields(is_private=True)
    laptop.complete_pass(Problem("hush.txt", ProblemReason.NAME, "hush.txt is invalid"))
    await laptop.tick()
    (laptop.record.folder / FILE).unlink()
    laptop.status.set_fields(is_private=False)
    laptop.emit(events.Blocked("the key of hush is missing", 1, events.Cause.PRIVATE))
    await laptop.tick()
    assert [one.report.path for one in laptop.requests] == ["/diary", "/diary"]
    assert b"hush" not in msgspec.json.encode(laptop.requests)


@pytest.mark.parametrize("was_synced", [False, True])
async def test_path_that_may_be_private_is_not_reported(
    laptop: Laptop, *, was_synced: bool
) -> None:
    laptop.status.set_fields(is_private=was_synced, last_pass=int(was_synced))
    laptop.emit(events.Blocked("", 1, events.Cause.PRIVATE))
    assert await laptop.tick() == []


async def test_id_of_a_private_folder_is_stable_and_depends_on_its_key(
    laptop: Laptop, tmp_path: Path
) -> None:
    async def folder_id(one: Laptop) -> str:
        one.complete_pass()
        await one.tick()
        return one.requests[0].report.folder_id

    write_key(laptop.record.folder, PrivateKey("/diary", bytes(32), 1))
    first = await folder_id(laptop)
    assert await folder_id(Laptop(tmp_path)) == first
    write_key(laptop.record.folder, PrivateKey("/diary", b"k" * 32, 1))
    assert await folder_id(Laptop(tmp_path)) != first


# Failures


@pytest.mark.parametrize("error", [UnavailableError("x"), UnauthorizedError("x"), OSError()])
async def test_failed_report_is_ignored_and_repeated_later(
    laptop: Laptop, error: Exception
) -> None:
    laptop.error = error
    laptop.complete_pass()
    async with laptop.reporter.running():
        assert await laptop.tick() == [IN_SYNC]
        assert await laptop.tick() == []
        assert await laptop.tick(REPORT_INTERVAL_S) == [IN_SYNC]


async def test_server_that_never_responds_does_not_block_the_exit(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reporter, "_FINAL_TIMEOUT_S", 0)
    laptop.hangs = True
    async with laptop.reporter.running():
        laptop.complete_pass()
    assert laptop.sent() == [IN_SYNC]


async def test_a_pause_and_its_reason_are_reported(laptop: Laptop) -> None:
    laptop.complete_pass()
    pauses = Pauses(laptop.record.state_directory)
    pauses.renew_metered()
    assert await laptop.tick() == [("paused", "metered")]
    pauses.pause()
    assert await laptop.tick() == [("paused", "user")]
    pauses.resume()
    assert await laptop.tick() == [("syncing", "starting")]
