"""The parts of the desktop app that need no display: commands, retries and the key's expiry."""

import sys
import time
from pathlib import Path

import pytest

from aeorsync.cli.run import run
from aeorsync.config.settings import Exit
from aeorsync.device.desktop import entries, instance
from aeorsync.device.desktop.alerts import DAY_MS, Notification
from aeorsync.device.desktop.key_expiry import KeyExpiries
from aeorsync.device.desktop.monitor import Command, Monitor
from aeorsync.device.folder.ledger.registry import StatusRecord
from aeorsync.device.service.attention import store_attention
from aeorsync.device.service.folder_list import user_pauses
from aeorsync.device.service.user_records import user_registry
from aeorsync.wire.attention import AttentionItem
from tests.support.desktop.alerts import PAUSED, folder
from tests.support.nodes.processes import NodeProcess, wait_until


class Clock:
    """The real time of day, and a monotonic time that the test sets."""

    seconds = 0.0

    def now_ms(self) -> int:
        return int(time.time() * 1000)

    def monotonic(self) -> float:
        return self.seconds


@pytest.fixture(autouse=True)
def notes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("XDG_STATE_HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME"):
        monkeypatch.setenv(name, str(tmp_path / name))
    file = tmp_path / "XDG_CONFIG_HOME/aeorsync/aeorsync.toml"
    file.parent.mkdir(parents=True)
    file.write_text(f'[[sync]]\nlocal = "{tmp_path}/notes"\nremote = "http://127.0.0.1:1/notes"\n')
    return tmp_path / "notes"


def test_a_notification_that_was_not_delivered_is_retried_with_growing_delays() -> None:
    clock, attempts = Clock(), []

    def notify(_: Notification) -> bool:
        attempts.append(clock.seconds)
        return clock.seconds > 10

    monitor = Monitor(notify, clock)
    monitor.execute(Command.ENTER_METERED)
    for seconds in range(60):
        clock.seconds = seconds
        monitor.poll()
    assert attempts == [0, 2, 6, 14]


def test_quitting_ends_a_metered_pause_but_keeps_the_users_own(notes: Path) -> None:
    for command, is_paused in ((Command.ENTER_METERED, False), (Command.PAUSE_FOR_AN_HOUR, True)):
        monitor = Monitor(lambda _: True)
        monitor.submit(command)
        monitor.submit(Command.QUIT)
        monitor.run()
        assert monitor.summary.lines[0].startswith("Paused ")
        assert (user_pauses().find(notes) is not None) is is_paused


def test_a_pause_that_cannot_be_stored_is_reported(tmp_path: Path) -> None:
    (tmp_path / "XDG_STATE_HOME").write_text("a file")
    shown: list[Notification] = []
    monitor = Monitor(lambda notification: not shown.append(notification))
    monitor.execute(Command.PAUSE)
    assert [one.title for one in shown] == ["Nothing was changed"]
    assert not monitor.summary.can_resume


@pytest.mark.parametrize("words", [[], ["open"], ["--autostart", "on"]])
def test_without_the_extra_the_commands_say_what_to_install(
    words: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setitem(sys.modules, "PySide6", None)
    assert run(["desktop", *words]) == Exit.FAILED
    assert "aeorsync[desktop]" in capsys.readouterr().err
    assert not entries.starts_at_login()


@pytest.mark.parametrize(
    "words",
    [["open", "--share"], ["open", "a", "--share", "--history"], ["--autostart", "on", "open"]],
)
def test_contradictory_options_are_refused(words: list[str]) -> None:
    assert run(["desktop", *words]) == Exit.USAGE


def test_accept_leaves_the_desktop_app_off_without_a_display_and_over_ssh(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(instance, "is_installed", lambda: True)
    monkeypatch.delenv("SSH_CONNECTION", raising=False)
    assert not entries.should_install_by_default()
    monkeypatch.setenv("DISPLAY", "unused")
    assert entries.should_install_by_default()
    monkeypatch.setenv("SSH_CONNECTION", "a b c d")
    assert not entries.should_install_by_default()


def test_the_expiry_of_a_limited_key_is_read_from_the_server_but_not_during_a_pause(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with NodeProcess(tmp_path / "data") as node:
        rules = [{"/notes/**": "crudlify"}]
        key = node.post("/auth/keys", expires_in_days=10, rules=rules)
        monkeypatch.setenv("AEORSYNC_KEY", key["key"])
        paused, watched = folder(name="paused", pause=PAUSED, url=node.url), folder(url=node.url)
        expiries = KeyExpiries()
        wait_until(lambda: expiries.update([paused, watched], DAY_MS))
        assert expiries.update([paused, watched], DAY_MS) == {watched.local: key["expires_at"]}


def test_the_menu_labels_of_folders_are_distinct_and_free_of_markup(notes: Path) -> None:
    paths = [notes / "a/work", notes / "b/work", notes / "<b>Q&A"]
    tables = (
        f'[[sync]]\nlocal = "{path}"\nremote = "http://127.0.0.1:1/{number}"\n'
        for number, path in enumerate(paths)
    )
    (notes.parent / "XDG_CONFIG_HOME/aeorsync/aeorsync.toml").write_text("".join(tables))
    monitor = Monitor(lambda _: True)
    monitor.poll()
    labels = dict(monitor.summary.folders)
    assert list(labels.values()) == paths
    assert not set("".join(labels)) & set("<>&_")


def test_a_servers_warning_is_notified_once_across_restarts_and_again_if_it_returns(
    notes: Path,
) -> None:
    url = "http://127.0.0.1:1"
    record = user_registry().find_or_new(notes, url, "/notes")
    record.create_directory()
    record.write(StatusRecord(local=str(notes), url=url, path="/notes", login_id="ada"))

    def notified(*texts: str) -> list[str]:
        """Start the app afresh, and return the first lines of its notifications."""
        items = [AttentionItem(id="backup", kind="backup", text=text) for text in texts]
        store_attention("ada", record, items, is_final=False)
        shown: list[Notification] = []
        monitor = Monitor(lambda notification: not shown.append(notification))
        monitor.poll()
        assert ("1 warning from the server" in monitor.summary.lines) is bool(texts)
        return [notification.text.splitlines()[0] for notification in shown]

    assert notified("No backup for 3 days.") == ["No backup for 3 days."]
    assert notified("No backup for 4 days.") == []
    assert notified() == []
    assert notified("No backup for 3 days.") == ["No backup for 3 days."]
