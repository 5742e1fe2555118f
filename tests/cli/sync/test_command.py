"""`aeorsync sync` with a fake session: messages, exit codes and status records."""

import asyncio
import errno
import json
import os
import shlex
import signal
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Self
from unittest.mock import AsyncMock

import pytest

from aeorsync.cli.sync import command, pausing, running
from aeorsync.client.folder_client import FolderClient
from aeorsync.config.folders import SyncFolder
from aeorsync.config.settings import Exit
from aeorsync.device.folder.disk.root import RootGoneError
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger.registry import (
    FolderRecord,
    FolderRegistry,
    FolderState,
    StatusRecord,
)
from aeorsync.device.folder.model import events
from aeorsync.device.folder.model.events import (
    Outcome,
    Phase,
    PlannedAction,
    ProblemReason,
    Report,
    Side,
)
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.session import FolderSync
from aeorsync.device.folder.status import Status
from aeorsync.device.folder.watch import retry
from aeorsync.device.service import runner
from aeorsync.device.service.failures import sync_command
from aeorsync.device.service.folder_list import user_pauses
from aeorsync.device.service.known_pair import KnownFolderAndCluster
from aeorsync.device.service.pass_options import pass_options
from aeorsync.device.service.reporter import Reporter
from aeorsync.device.service.runner import SyncOptions
from aeorsync.errors import (
    AeorError,
    BusyError,
    CorruptError,
    DeniedError,
    FolderMismatchError,
    NotFoundError,
    PassphraseError,
    StartupError,
    UnauthorizedError,
    UnavailableError,
)
from tests.support.commands.in_process import Call
from tests.support.messages import assert_mentions

URL = "http://files.example:6830/docs"
TROUBLE = events.Problem(
    "pipe", ProblemReason.SPECIAL, "is neither a file nor a link; it was left alone"
)
COPIES = events.Conflicted("a.txt", ("a (conflict ab12 2026-11-21 10-00-00).txt",))
Play = Callable[["FakeFolderSync", Report], Awaitable[Outcome]]


class FakeFolderSync:
    """A fake `FolderSync`, whose behavior a test sets in ``play``."""

    play: Play
    current_status = Status()
    instances: list[FakeFolderSync]

    def __init__(
        self, root: Path, _: object, path: str, options: Options, ledger: Path, **more: object
    ) -> None:
        assert more["private"] is None
        self.root, self.remote_path, self.options, self.ledger = root, path, options, ledger
        assert options.dry_run or (root.is_dir() and ledger.parent.is_dir())
        FakeFolderSync.instances.append(self)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        pass

    async def run_once(self, report: Report) -> Outcome:
        outcome = await FakeFolderSync.play(self, report)
        report(events.PassEnded(outcome))
        return outcome

    async def watch(self, report: Report, _retry: object) -> None:
        await self.run_once(report)
        await asyncio.Event().wait()

    def status(self) -> Status:
        return FakeFolderSync.current_status


async def find_record_without_server(
    places: FolderRegistry, folder: SyncFolder, *_: object, **__: object
) -> tuple[FolderRecord, str]:
    """Replace the request for the server's cluster ID."""
    return places.find_or_new(folder.local, folder.remote.url, folder.remote.path), ""


async def find_no_private_root(*_: object) -> None:
    """Replace the request that checks whether a path is private."""


def pass_returning(outcome: Outcome, *told: events.Event) -> Play:
    async def play(_session: FakeFolderSync, report: Report) -> Outcome:
        for event in told:
            report(event)
        return outcome

    return play


def pass_raising(error: Exception) -> Play:
    async def play(_session: FakeFolderSync, _report: Report) -> Outcome:
        raise error

    return play


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(runner, "FolderSync", FakeFolderSync)
    monkeypatch.setattr(runner, "find_record_and_cluster", find_record_without_server)
    monkeypatch.setattr(runner, "find_root", find_no_private_root)
    monkeypatch.setattr(runner, "fetch_closed_bits", AsyncMock(return_value=0))
    monkeypatch.setattr(FolderClient, "prefetching_config", nullcontext)
    monkeypatch.setattr(Reporter, "_send", AsyncMock())
    FakeFolderSync.play = pass_returning(Outcome())
    FakeFolderSync.current_status = Status(last_pass=1)
    FakeFolderSync.instances = []
    return tmp_path


@pytest.fixture
def sync(aeorsync: Call) -> Call:
    return partial(aeorsync, "sync")


def read_status_record(home: Path) -> StatusRecord:
    ((_, note),) = FolderRegistry(home / "state" / "aeorsync").all()
    return note


def test_a_folder_in_sync_exits_with_0_and_is_recorded(sync: Call, home: Path) -> None:
    FakeFolderSync.play = pass_returning(
        Outcome(uploaded=1), events.Uploaded("a.txt", 1200, is_new=True)
    )
    out = sync("docs", URL).out
    assert "uploaded a.txt (1.2 kB)" in out
    assert "1 uploaded" in out
    note = read_status_record(home)
    assert note.local == str(home / "docs")
    assert (note.url, note.path) == ("http://files.example:6830", "/docs")
    assert note.state is FolderState.SYNCED


def test_every_option_reaches_the_session(sync: Call) -> None:
    flags = "--direction push --include *.txt --include *.md --exclude build/ --max-delete 7"
    sync("docs", URL, *flags.split(), "--no-delete-local", "--no-delete-remote")
    (made,) = FakeFolderSync.instances
    options = made.options
    assert options.direction.value == "push"
    assert (options.include, options.exclude) == (("*.txt", "*.md"), ("build/",))
    assert str(options.max_delete) == "7"
    assert (options.delete_local, options.delete_remote) == (False, False)
    assert made.remote_path == "/docs"


def test_each_pair_of_folder_and_remote_path_has_its_own_ledger(sync: Call, home: Path) -> None:
    for url in (URL, f"{URL}/", f"{URL}/more"):
        sync("docs", url)
    first, second, third = (session.ledger for session in FakeFolderSync.instances)
    assert first == second
    assert first != third
    assert not first.is_relative_to(home / "docs")


@pytest.mark.parametrize(
    ("outcome", "standing", "code", "words"),
    [
        (Outcome(), Status(conflicts=(COPIES,)), Exit.CONFLICTS, "1 conflict"),
        (Outcome(problems=(TROUBLE,)), Status(problems=(TROUBLE,)), Exit.PROBLEMS, "1 problem"),
    ],
    ids=["conflicts", "problems"],
)
def test_conflicts_and_problems_have_exit_codes(
    sync: Call, home: Path, outcome: Outcome, standing: Status, code: Exit, words: str
) -> None:
    FakeFolderSync.play = pass_returning(outcome)
    FakeFolderSync.current_status = standing
    assert words in sync("docs", URL, code=code).out
    sync("status", home / "docs", code=code)


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (UnavailableError("the server does not answer"), Exit.NODE_UNREACHABLE),
        (UnauthorizedError("the key is not known"), Exit.NODE_REFUSED),
        (DeniedError("the key may not do this"), Exit.NODE_REFUSED),
        (MassDeletionError("60 of 100 files would be deleted"), Exit.MASS_DELETION),
        (RootGoneError("the folder is gone"), Exit.FOLDER_GONE),
        (BusyError("another process keeps this folder"), Exit.DATA_LOCKED),
        (CorruptError("the ledger is damaged"), Exit.DAMAGED),
        (AeorError("something else"), Exit.FAILED),
    ],
)
def test_a_failed_pass_has_an_exit_code_and_is_recorded(
    sync: Call, home: Path, monkeypatch: pytest.MonkeyPatch, error: AeorError, code: Exit
) -> None:
    monkeypatch.setenv("AEORSYNC_KEY", "aeor_k_some")
    FakeFolderSync.play = pass_raising(error)
    assert error.message in sync("docs", URL, code=code).out
    note = read_status_record(home)
    assert note.reason.startswith(error.message)
    sync("status", code=code)


def test_json_is_one_event_a_line(sync: Call, home: Path) -> None:
    told = (
        events.PassStarted("start", is_full=True),
        events.Progress(Phase.PUSH, 0, 2),
        events.Deleted("old.txt", Side.REMOTE),
        events.Conflicted("a.txt", COPIES.copies),
        TROUBLE,
    )
    FakeFolderSync.play = pass_returning(
        Outcome(deleted_remote=1, conflicts=1, problems=(TROUBLE,)), *told
    )
    FakeFolderSync.current_status = Status(problems=(TROUBLE,))
    lines = [
        json.loads(line)
        for line in sync("docs", URL, "--json", code=Exit.PROBLEMS).out.splitlines()
    ]
    names = " ".join(line["event"] for line in lines)
    assert names == "pass-started progress deleted conflicted problem pass-ended ended"
    docs = str(home / "docs")
    assert lines[2] == {"event": "deleted", "path": "old.txt", "side": "remote", "folder": docs}
    assert lines[4]["why"] == "special"
    assert lines[5]["outcome"]["deleted_remote"] == 1
    assert (lines[6]["state"], lines[6]["exit_code"]) == ("problems", 31)


def test_quiet_prints_only_conflicts_and_problems(sync: Call) -> None:
    told = (events.Uploaded("a", 1, is_new=True), TROUBLE, TROUBLE)
    FakeFolderSync.play = pass_returning(Outcome(uploaded=1), *told)
    out = sync("docs", URL, "--quiet").out
    assert out.splitlines() == [f"problem pipe: {TROUBLE.message}"]


def test_names_cannot_write_to_the_terminal(sync: Call) -> None:
    FakeFolderSync.play = pass_returning(
        Outcome(), events.Uploaded("[red]\x1b[2Jx\n", 1, is_new=True)
    )
    out = sync("docs", URL).out
    assert "\x1b" not in out
    assert "[red]\\x1b[2Jx\\n" in out


def test_a_dry_run_changes_nothing_at_all(sync: Call, home: Path) -> None:
    planned = [events.Planned(f"{act.value}.txt", act, 5) for act in PlannedAction]
    FakeFolderSync.play = pass_returning(Outcome(uploaded=1, is_dry=True), *planned)
    out = sync("docs", URL, "--dry-run", "--watch").out
    assert "would upload upload.txt" in out
    assert "would delete locally delete-local.txt" in out
    assert "1 would be uploaded" in out
    assert not (home / "docs").exists()
    assert not (home / "state").exists()
    assert FakeFolderSync.instances[0].options.dry_run


def test_a_dry_run_reports_a_damaged_ledger(sync: Call, monkeypatch: pytest.MonkeyPatch) -> None:
    sync("docs", URL)
    FakeFolderSync.instances[0].ledger.write_text("no database " * 100)
    monkeypatch.setattr(runner, "FolderSync", FolderSync)
    assert "move it away" in sync("docs", URL, "--dry-run", code=Exit.DAMAGED).out


def test_a_missing_synced_folder_is_not_recreated(sync: Call, home: Path) -> None:
    sync("docs", URL)
    FakeFolderSync.instances[0].ledger.touch()
    (home / "docs").rmdir()
    with pytest.raises(AssertionError):
        running.run(
            [command.folder_from_arguments(str(home / "docs"), URL, command.FolderFlags())],
            SyncOptions(),
        )
    assert not (home / "docs").exists()


@pytest.mark.parametrize(
    ("number", "flags", "code"),
    [
        (signal.SIGINT, [], 130),
        (signal.SIGINT, ["--watch"], 130),
        (signal.SIGTERM, [], 130),
        (signal.SIGTERM, ["--watch"], 0),
    ],
)
def test_a_signal_stops_the_sync_with_the_right_exit_code(
    sync: Call, number: signal.Signals, flags: list[str], code: int
) -> None:
    ended: list[bool] = []

    async def play(_session: FakeFolderSync, report: Report) -> Outcome:
        report(events.Uploaded("a.txt", 1, is_new=True))
        os.kill(os.getpid(), number)
        try:
            await asyncio.sleep(60)
        finally:
            ended.append(True)
        return Outcome()

    FakeFolderSync.play = play
    out = sync("docs", URL, *flags, code=code).out
    assert ended
    assert flags or "after 1 change" in out


def test_the_watcher_reports_a_problem_once_and_again_if_it_recurs(sync: Call) -> None:
    async def play(_session: FakeFolderSync, report: Report) -> Outcome:
        for _ in range(2):
            for _ in range(3):
                report(TROUBLE)
                report(events.PassEnded(Outcome(problems=(TROUBLE,))))
            report(events.Mended(TROUBLE.path))
            report(events.PassEnded(Outcome()))
        os.kill(os.getpid(), signal.SIGTERM)
        return Outcome()

    FakeFolderSync.play = play
    lines = sync("docs", URL, "--watch").out.splitlines()
    assert [line.split()[0] for line in lines] == ["problem", "nothing"] * 2


@pytest.mark.parametrize("code", [Exit.NODE_UNREACHABLE, Exit.USAGE])
def test_all_configured_folders_are_synced_and_the_worst_exit_code_wins(
    sync: Call, home: Path, code: Exit
) -> None:
    (home / "config/aeorsync").mkdir(parents=True)
    (home / "config/aeorsync/aeorsync.toml").write_text(
        f"[[sync]]\nlocal = '{home}/a'\nremote = '{URL}/a'\n"
        f"[[sync]]\nlocal = '{home}/b'\nremote = '{URL}/b'\ndirection = 'pull'\n"
    )

    async def play(session: FakeFolderSync, _report: Report) -> Outcome:
        if session.root.name == "a":
            raise StartupError("no answer", code)
        return Outcome(downloaded=2)

    FakeFolderSync.play = play
    out = sync("--all", code=code).out
    assert f"{home}/a: stopped: no answer" in out
    assert f"{home}/b: 2 downloaded" in out
    sync("status", code=code)
    sync("status", home / "b")


def test_a_bug_ends_a_single_run_and_is_recorded(sync: Call, home: Path) -> None:
    FakeFolderSync.play = pass_raising(ValueError("unforeseen"))
    assert "stopped: ValueError" in sync("docs", URL, code=Exit.FAILED).out
    assert read_status_record(home).state is FolderState.STOPPED


@pytest.fixture
def quick_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    async def respond(*_: object) -> None:
        pass

    monkeypatch.setattr(retry, "FIRST_PAUSE_S", 0.001)
    monkeypatch.setattr(KnownFolderAndCluster, "require_cluster", respond)


@pytest.mark.usefixtures("quick_retries")
@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (UnavailableError("the name does not resolve"), "server"),
        (NotFoundError("404, says a web page"), "server"),
        (UnauthorizedError("the user is disabled"), "refused"),
        (DeniedError("the key may not do this"), "refused"),
        (BusyError("another process has the lock"), "busy"),
        (CorruptError("the ledger is damaged"), "damaged"),
        (FolderMismatchError("the private folder is gone"), "private"),
        (OSError(errno.EMFILE, "Too many open files"), "disk"),
        (OSError(errno.EROFS, "Read-only file system", "caf\udce9"), "disk"),
        (ValueError("unforeseen"), "error"),
    ],
)
def test_the_watcher_retries_and_reports_the_cause_once_while_other_folders_sync(
    sync: Call, home: Path, error: Exception, cause: str
) -> None:
    (home / "config/aeorsync").mkdir(parents=True)
    tables = (f"[[sync]]\nlocal = '{home}/{name}'\nremote = '{URL}/{name}'\n" for name in "ab")
    (home / "config/aeorsync/aeorsync.toml").write_text("".join(tables))
    noted: list[str] = []
    other_has_synced = asyncio.Event()

    async def play(session: FakeFolderSync, _report: Report) -> Outcome:
        if session.root.name == "b":
            other_has_synced.set()
            return Outcome(downloaded=2)
        noted.append((FolderRecord(session.ledger.parent).read() or pytest.fail("no note")).cause)
        if len(noted) < 4:
            raise error
        await other_has_synced.wait()
        os.kill(os.getpid(), signal.SIGTERM)
        return Outcome()

    FakeFolderSync.play = play
    lines = sync("--all", "--watch").out.splitlines()
    assert noted == ["", cause, cause, cause]
    assert sum("will keep trying" in line for line in lines) == 1
    assert any(line.startswith(f"{home}/b: 2 downloaded") for line in lines)


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (StartupError("the folders overlap", Exit.CONFIG), Exit.CONFIG),
        (StartupError("it needs a passphrase", Exit.USAGE), Exit.USAGE),
        (PassphraseError("the passphrase is wrong"), Exit.LOCKED),
    ],
)
def test_wrong_usage_or_configuration_ends_a_watching_client(
    sync: Call, error: AeorError, code: Exit
) -> None:
    FakeFolderSync.play = pass_raising(error)
    assert error.message in sync("docs", URL, "--watch", code=code).out
    assert error.message in sync("status", code=code).out


def test_a_file_or_an_unknown_profile_ends_a_watching_client(sync: Call, home: Path) -> None:
    (home / "file").touch()
    assert "not a folder" in sync("file", URL, "--watch", code=Exit.DATA_UNUSABLE).out
    assert "no profile" in sync("docs", URL, "--watch", "--profile", "x", code=Exit.CONFIG).out


def test_status_after_a_single_run_does_not_claim_to_know_the_present(sync: Call) -> None:
    sync("docs", URL)
    out = sync("status").out
    assert_mentions(out, "in sync", "last pass", "no client")


def test_status_says_that_the_state_directory_is_read_only(
    sync: Call, monkeypatch: pytest.MonkeyPatch
) -> None:
    sync("docs", URL)
    monkeypatch.setattr(os, "access", lambda *_: False)  # root may write anywhere
    assert "is read-only or full" in sync("status", code=Exit.PROBLEMS).out


def test_a_read_only_state_directory_does_not_hide_why_a_run_failed(
    sync: Call, monkeypatch: pytest.MonkeyPatch
) -> None:
    FakeFolderSync.play = pass_raising(CorruptError("the ledger is damaged"))
    sync("docs", URL, code=Exit.DAMAGED)
    monkeypatch.setattr(os, "access", lambda *_: False)
    assert "the ledger is damaged" in sync("status", code=Exit.DAMAGED).out


def test_the_recommended_sync_command_has_all_options_of_the_folder(sync: Call) -> None:
    flags = command.FolderFlags(
        direction="push", include=["*.txt"], exclude=["-a b"], max_delete="7", delete_local=False
    )
    folder = command.folder_from_arguments("my docs", f"{URL}/50%25 off", flags)
    sync(*shlex.split(sync_command(folder))[2:])
    (made,) = FakeFolderSync.instances
    assert (made.root, made.remote_path) == (folder.local, "/docs/50% off")
    assert made.options == pass_options(folder)


@pytest.mark.parametrize(
    "arguments",
    [
        ["docs"],
        [],
        ["--all", "docs", URL],
        ["--all", "--direction", "pull"],
        ["forget", URL, "--direction", "pull"],
        ["docs", URL, "--config", "x"],
    ],
)
def test_incompatible_options_are_rejected(sync: Call, home: Path, arguments: list[str]) -> None:
    sync(*arguments, code=Exit.USAGE)
    assert list(home.iterdir()) == []


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["docs", "files.example/docs"], "REMOTE_URL: 'files.example/docs'"),
        (["docs", URL, "--direction", "up"], "--direction: 'up'"),
        (["docs", URL, "--max-delete", "half"], "--max-delete: 'half'"),
        (["--all"], "aeorsync.toml does not exist"),
    ],
)
def test_errors_name_the_invalid_input(sync: Call, arguments: list[str], words: str) -> None:
    assert words in sync(*arguments, code=Exit.CONFIG).err


def test_status_lists_problems_conflicts_and_pending_paths(sync: Call, home: Path) -> None:
    FakeFolderSync.play = pass_returning(Outcome(problems=(TROUBLE,)))
    FakeFolderSync.current_status = Status(conflicts=(COPIES,), problems=(TROUBLE,), waiting=3)
    sync("docs", URL, code=None)
    out = sync("status", home / "docs" / "sub" / "x.txt", code=Exit.PROBLEMS).out
    assert "not in sync: 1 problem" in out
    assert "3 paths not synced yet" in out
    assert f"conflict a.txt: {COPIES.copies[0]}" in out
    assert "special pipe: is neither a file nor a link" in out
    (folder,) = json.loads(sync("status", "--json", code=Exit.PROBLEMS).out)["folders"]
    assert (folder["conflict_count"], folder["problem_count"]) == (1, 1)
    assert folder["is_running"] is False


def test_status_counts_the_problems_that_it_does_not_show(sync: Call) -> None:
    many = tuple(events.Problem(f"{at}", ProblemReason.DISK, "is too large") for at in range(1200))
    FakeFolderSync.play = pass_returning(Outcome(problems=many))
    sync("docs", URL, code=Exit.PROBLEMS)
    out = sync("status", code=Exit.PROBLEMS).out
    assert "not in sync: 1200 problems" in out
    assert "... and 1180 more" in out


def test_status_of_a_folder_that_was_never_synced_says_so(sync: Call, home: Path) -> None:
    assert "No synced folders" in sync("status").out
    assert "not in a synced" in sync("status", home / "docs", code=Exit.USAGE).err


def test_a_fixed_problem_is_cleared(sync: Call, home: Path) -> None:
    inside = events.Problem("d/x", ProblemReason.CLASH, "is a folder on the other side")

    async def play(_session: FakeFolderSync, report: Report) -> Outcome:
        report(events.PassEnded(Outcome(problems=(inside, TROUBLE))))
        report(events.PassStarted("local", is_full=False))
        report(events.Mended("d/x"))
        return Outcome()

    FakeFolderSync.play = play
    sync("docs", URL)
    note = read_status_record(home)
    assert [problem.path for problem in note.problems] == [TROUBLE.path]


@pytest.mark.parametrize("name", ["pause", "resume"])
def test_a_folder_named_pause_or_resume_is_still_synced(sync: Call, home: Path, name: str) -> None:
    sync(name, URL)
    assert [one.root for one in FakeFolderSync.instances] == [home / name]


def test_a_single_sync_of_a_paused_folder_says_so_and_exits_with_35(sync: Call) -> None:
    sync("docs", URL)
    assert "docs: paused" in sync("pause", "docs/inner").out
    assert "aeorsync sync resume" in sync("docs", URL, code=Exit.PAUSED).out
    assert len(FakeFolderSync.instances) == 1
    sync("docs", URL, "--dry-run")
    assert "paused; no client is running" in sync("status", code=Exit.PAUSED).out
    assert "No client is running" in sync("resume").out
    assert "in sync" in sync("status").out
    assert "No folder was paused" in sync("resume").out


def test_a_pause_ends_a_single_sync_that_is_running(sync: Call, home: Path) -> None:
    async def play(_session: FakeFolderSync, _report: Report) -> Outcome:
        user_pauses().pause()
        await asyncio.Event().wait()
        return Outcome()

    FakeFolderSync.play = play
    sync("docs", URL, code=Exit.PAUSED)
    assert not read_status_record(home).exit_code


def test_pause_fails_while_a_client_keeps_syncing(
    sync: Call, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pausing, "CLOSE_TIMEOUT_S", 0)
    sync("docs", URL)
    ((record, _),) = FolderRegistry(home / "state" / "aeorsync").all()
    with record.mark_running():
        assert "NOT paused" in sync("pause", code=Exit.DATA_LOCKED).out


@pytest.mark.parametrize(
    "words",
    [("pause", "--for", "soon"), ("pause", "elsewhere"), ("resume", "--for", "2h")],
    ids=" ".join,
)
def test_a_mistyped_pause_pauses_nothing(sync: Call, words: tuple[str, ...]) -> None:
    sync("docs", URL)
    sync(*words, code=Exit.USAGE)
    sync("status")
