"""The desktop app under Xvfb, with a real notification daemon, panel, node and sync client."""

import json
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from aeorsync.config.settings import Exit
from aeorsync.device.folder.ledger.user_pauses import METERED_PAUSE_S, Pauses
from tests.support.commands.machines import SYSTEMCTL, Make, machine
from tests.support.commands.processes import hosts
from tests.support.desktop.session import DesktopSession
from tests.support.networks.namespaces import NamespacePair
from tests.support.nodes.processes import NodeProcess, wait_until

__all__ = ["hosts", "machine"]

MARKUP_NAME = "<b>a&b <i>.md"
COUNT_OPEN_FILES = """
import os
from aeorsync.device.desktop.notifier import Notifier
notifier = Notifier()
for _ in range(10):
    assert not notifier.show("title", "text")
    print(len(os.listdir("/proc/self/fd")))
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as process:
        yield process


@pytest.fixture
def session(tmp_path: Path) -> Iterator[DesktopSession]:
    with DesktopSession(tmp_path / "session") as started:
        yield started


def set_up_notes(session: DesktopSession, node: NodeProcess, remote: str, name: str) -> Path:
    """List ``~/notes`` in the settings, and sync its one file."""
    node.put(f"{remote}/{name}", b"first")
    session.run("login", node.url, "--key", node.key)
    settings = f'[[sync]]\nlocal = "~/notes"\nremote = "{node.url}{remote}"\n'
    (session.home / ".config/aeorsync/aeorsync.toml").write_text(settings)
    session.run("sync", "--all")
    return session.home / "notes"


def redeem(link: str) -> str:
    """Open a link as the page does, and return where it leads."""
    origin, _, code = link.partition("/#link=")
    reply = httpx.post(
        f"{origin}/desktop/session", json={"link": code}, headers={"Origin": origin}
    )
    return reply.raise_for_status().json()["destination"]


def test_a_conflict_is_notified_once_as_text_and_a_click_opens_the_page_without_a_tray(
    session: DesktopSession, node: NodeProcess
) -> None:
    notes = set_up_notes(session, node, "/notified", MARKUP_NAME)
    (notes / MARKUP_NAME).write_text("mine")
    node.put(f"/notified/{MARKUP_NAME}", b"theirs")
    session.run("sync", "--all", code=Exit.CONFLICTS)
    app = session.start_app()
    session.start_notifications()  # at login, it may start later too
    wait_until(session.notifications)
    [(title, markup)] = session.notifications()
    assert title == "Conflicting changes"
    assert markup.startswith("notes/&lt;b&gt;a&amp;b &lt;i&gt;.md\n")
    session.click_notification()
    wait_until(session.opened_links)
    assert redeem(session.opened_links()[0]) == "/"
    assert "already running" in session.run("desktop").stdout

    app.kill()
    app.wait()
    session.start_app()
    for number in range(200):
        (notes / f"{number}.txt").write_text(str(number))
    session.run("sync", "--all", code=Exit.CONFLICTS)
    for number in range(200):
        (notes / f"{number}.txt").unlink()
    session.run("sync", "--all", code=Exit.MASS_DELETION)
    wait_until(lambda: len(session.notifications()) > 1)
    assert [title for title, _ in session.notifications()[1:]] == ["Deletions are on hold"]


def test_a_notification_daemon_without_markup_gets_plain_text(session: DesktopSession) -> None:
    session.start_notifications(has_markup=False)
    session.run("desktop", "open", "Q&A.txt", code=Exit.USAGE)
    wait_until(session.notifications)
    assert session.notifications()[0][1].startswith("Q&A.txt is not")


def test_notifications_without_a_daemon_leave_no_connections_open(session: DesktopSession) -> None:
    done = session.run_program(sys.executable, "-c", COUNT_OPEN_FILES)
    counts = [int(line) for line in done.stdout.splitlines() if line.isdigit()]
    assert len(counts) == 10, done.stderr
    assert counts[-1] <= counts[0] + 2  # the latest one may still be closing


def test_the_tray_waits_for_the_panel_and_pauses_resumes_opens_and_quits(
    session: DesktopSession, node: NodeProcess
) -> None:
    notes = set_up_notes(session, node, "/tray", "a.md")
    session.start("sync", "--all", "--watch")
    app = session.start_app()
    session.start_panel()
    wait_until(lambda: "Up to date" in session.menu())
    session.choose("Pause")
    wait_until(lambda: state(session) == "paused")
    (notes / "b.md").write_text("b")
    wait_until(lambda: "Paused" in session.menu() and "Pause" not in session.menu())
    assert node.read("/tray/b.md") is None
    session.choose("Resume")
    wait_until(lambda: node.read("/tray/b.md") == b"b")
    session.choose("notes")
    wait_until(lambda: session.opened_links() == [notes.as_uri()])
    session.click_icon()
    wait_until(lambda: len(session.opened_links()) > 1)
    session.choose("Quit (syncing continues)")
    assert app.wait(60) == 0
    (notes / "c.md").write_text("c")
    wait_until(lambda: node.read("/tray/c.md") == b"c")


def state(session: DesktopSession) -> str:
    [folder] = json.loads(session.run("sync", "status", "--json", code=None).stdout)["folders"]
    return folder["state"]


def test_a_metered_network_pauses_until_sync_anyway_and_killing_the_app_never_stops_syncing(
    session: DesktopSession, node: NodeProcess
) -> None:
    notes = set_up_notes(session, node, "/metered", "a.md")
    session.start("sync", "--all", "--watch")
    session.start_network_manager()
    session.start_notifications()
    session.start_panel()
    app = session.start_app()
    session.set_metered(is_metered=True)
    wait_until(lambda: "Paused on a metered network" in session.menu())
    wait_until(session.notifications)
    assert session.notifications()[0][0] == "Syncing is paused"
    (notes / "b.md").write_text("b")
    session.choose("Sync anyway")
    wait_until(lambda: node.read("/metered/b.md") == b"b")

    file = session.home / ".local/state/aeorsync/pauses.json"
    session.set_metered(is_metered=False)
    session.set_metered(is_metered=True)
    wait_until(lambda: Pauses(file.parent).find(notes))
    app.kill()
    app.wait()
    (notes / "c.md").write_text("c")
    # Let the time pass for which the app last renewed the pause.
    stored = json.loads(file.read_text())
    assert stored["metered"]["until"] <= (time.time() + METERED_PAUSE_S) * 1000
    for field in ("since", "until"):
        stored["metered"][field] -= METERED_PAUSE_S * 1000
    file.write_text(json.dumps(stored))
    wait_until(lambda: node.read("/metered/c.md") == b"c")


def test_a_file_manager_entry_starts_the_app_and_reports_errors_in_a_notification(
    session: DesktopSession, node: NodeProcess
) -> None:
    notes = set_up_notes(session, node, "/entries", "-a b.md")
    session.start_notifications()
    said = session.run("desktop", "--autostart", "on", DISPLAY="").stdout
    assert "next desktop login" in said
    (notes / "aeorsync.py").write_text("raise SystemExit('imported from a synced folder')")
    script = session.home / ".local/share/nautilus/scripts/History in aeorsync"
    try:
        assert session.start_program(script, "-a b.md", cwd=notes).wait(120) == 0
        assert redeem(session.opened_links()[0]).endswith("#/history/entries/-a%20b.md")
        assert session.run_program(script).returncode == Exit.USAGE
        wait_until(session.notifications)
        assert "not in a synced" in session.notifications()[0][1]
    finally:
        off = session.run("desktop", "--autostart", "off", "--json").stdout
    assert json.loads(off) == {"is_running": False, "autostart": False}
    assert not script.exists()
    with pytest.raises(httpx.ConnectError):
        redeem(session.opened_links()[0])


def test_without_a_usable_display_the_commands_say_what_to_do(session: DesktopSession) -> None:
    for words in (("desktop",), ("desktop", "open")):
        assert "aeorsync sync status" in session.run(*words, code=Exit.FAILED, DISPLAY="").stderr
    failed = session.run("desktop", "--autostart", "on", code=Exit.FAILED, QT_QPA_PLATFORM="none")
    assert "libxcb-cursor0" in failed.stderr
    assert not (session.home / ".config/autostart").exists()


def test_accept_turns_on_the_desktop_app_unless_the_user_turned_it_off(
    machine: Make, hosts: NamespacePair, tmp_path: Path
) -> None:
    with (
        hosts.at_server(),
        DesktopSession(tmp_path / "session") as session,
        NodeProcess(tmp_path / "data") as node,
    ):
        laptop = machine("laptop", systemctl=SYSTEMCTL)
        names = ("DISPLAY", "DBUS_SESSION_BUS_ADDRESS", "DBUS_SYSTEM_BUS_ADDRESS")
        laptop.environment |= {name: session.environment[name] for name in names}
        entry = laptop.home / ".config/autostart/aeorsync.desktop"

        def accept(name: str) -> str:
            node.put(f"/{name}/a.md", b"a")
            code = node.post("/invitations", path=f"/{name}")["code"]
            return laptop.run("accept", node.url, code, SSH_CONNECTION="")

        assert "aeorsync desktop --autostart off" in accept("first")
        assert entry.exists()
        assert "already running" in laptop.run("desktop")
        laptop.run("desktop", "--autostart", "off")
        assert "desktop" not in accept("second")
        assert not entry.exists()
