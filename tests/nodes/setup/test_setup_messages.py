"""The setup commands ask before large downloads, and print what a new user needs to know."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.machines import SYSTEMCTL, Machine, Make, machine
from tests.support.commands.processes import COMMAND
from tests.support.commands.terminal import Terminal
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess
from tests.support.processes.patches import patched

__all__ = ["machine"]

PASSWORD_PROMPT = "Enter skips): "
SHARED = "aeorsync/Shared with me"
MISS_THE_SERVICE_ONCE = """
from types import SimpleNamespace
from aeorsync.cli.devices import folder_setup

find = folder_setup.find_folder_record

def find_before_the_service_has_it(folder):
    folder_setup.find_folder_record = find
    return SimpleNamespace(is_running=False)

folder_setup.find_folder_record = find_before_the_service_has_it
"""
CLOSE_THE_FOLDER_BRIEFLY = """
import time
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.service import runner

exit_code, is_running, reopens_at = runner.exit_code, FolderRecord.is_running.fget, 0

def close_when_the_pass_fails(error):
    global reopens_at
    reopens_at = time.monotonic() + 0.5
    return exit_code(error)

runner.exit_code = close_when_the_pass_fails
FolderRecord.is_running = property(lambda one: time.monotonic() > reopens_at and is_running(one))
"""
ROOM_FOR_5000_BYTES = """
from aeorsync.cli.devices import large_shares
from aeorsync.device.folder.disk.root import SafeRoot

large_shares.LARGE_SHARE_BYTES = 2500
large_shares.usable_space = lambda local: 5000
SafeRoot.has_free_space = lambda root, size: size <= 5000
"""


@pytest.fixture
def server(tmp_path: Path) -> Iterator[NodeProcess]:
    """A node that shares two large folders and a small one with Bo."""
    with NodeProcess(tmp_path / "data") as node:
        code_for_bo(node)
        node.put("/Films/a.mp4", bytes(3000))
        node.put("/Photos [old]/2026/a.jpg", bytes(1000))
        node.put("/Photos [old]/2026/b.jpg", bytes(1000))
        node.put("/Recipes/soup.txt", b"soup")
        for path in ("/Films", "/Photos [old]", "/Photos [old]/2026", "/Recipes"):
            node.post("/auth/shares", path=path, person="Bo", role="view")
        yield node


@pytest.fixture
def laptop(machine: Make) -> Machine:
    computer = machine("laptop", systemctl=SYSTEMCTL)
    computer.environment |= patched(
        "from aeorsync.cli.devices import large_shares", "large_shares.LARGE_SHARE_BYTES = 1500"
    )
    return computer


def code_for_bo(server: NodeProcess) -> str:
    return str(server.post("/invitations", person="Bo", sign_in=True)["code"])


def shares_on(laptop: Machine) -> list[str]:
    return sorted(path.name for path in (laptop.home / SHARED).iterdir())


@pytest.mark.parametrize("command", ["accept", "login"])
def test_a_large_share_that_is_declined_stays_on_the_server_until_it_is_added(
    laptop: Machine, server: NodeProcess, command: str
) -> None:
    code = code_for_bo(server)
    words = (code, "~/aeorsync") if command == "accept" else ("--key", code)
    with Terminal([*COMMAND, command, server.url, *words], laptop.environment) as terminal:
        terminal.await_text(PASSWORD_PROMPT)
        terminal.type("\n")
        if command == "login":
            terminal.await_text("~/aeorsync? [Y/n]: ")
            terminal.type("\n")
        for facts, reply in ((("/Films", "3.0 kB"), "\n"), (("/Photos [old]", "2.0 kB"), "n\n")):
            for text in (*facts, "[Y/n]: "):
                terminal.await_text(text)
            terminal.type(reply)
        terminal.await_text("aeorsync add ")
        assert terminal.await_end() == 0
    assert shares_on(laptop) == ["Films", "Recipes"]
    laptop.run("add", f"~/{SHARED}/Photos [old]")
    assert (laptop.home / SHARED / "Photos [old]/2026/b.jpg").exists()


def test_an_accepted_share_is_downloaded_even_if_it_needs_over_half_of_the_free_space(
    laptop: Machine, server: NodeProcess
) -> None:
    accept = ("accept", server.url, code_for_bo(server), "~/aeorsync", "--no-service")
    environment = laptop.environment | patched(ROOM_FOR_5000_BYTES)
    with Terminal([*COMMAND, *accept], environment) as terminal:
        terminal.await_text(PASSWORD_PROMPT)
        terminal.type("\n")
        terminal.await_text("[y/N]: ")
        terminal.type("y\n")
        assert terminal.await_end() == 0
    assert shares_on(laptop) == ["Films", "Photos [old]", "Recipes"]
    assert (laptop.home / SHARED / "Films/a.mp4").read_bytes() == bytes(3000)
    laptop.run("sync", "--all")


def test_without_a_terminal_all_shares_are_downloaded(
    laptop: Machine, server: NodeProcess
) -> None:
    laptop.run("accept", server.url, code_for_bo(server), "~/aeorsync", "--no-service")
    assert shares_on(laptop) == ["Films", "Photos [old]", "Recipes"]


def test_skipping_the_password_says_when_a_browser_is_signed_out(
    laptop: Machine, server: NodeProcess
) -> None:
    accept = ("accept", server.url, code_for_bo(server), "~/aeorsync", "--no-service", "--yes")
    with Terminal([*COMMAND, *accept], laptop.environment) as terminal:
        terminal.await_text(PASSWORD_PROMPT)
        terminal.type("\n")
        for fact in ("browser", "30", "aeorsync password"):
            terminal.await_text(fact)
        assert terminal.await_end() == 0


def test_invite_on_a_server_without_a_backup_suggests_one(
    machine: Make, laptop: Machine, server: NodeProcess
) -> None:
    root = {"AEORSYNC_URL": server.url, "AEORSYNC_KEY": server.key or ""}
    invite = ("invite", "--person", "Bo", "--existing")
    with Terminal([*COMMAND, *invite], machine("nas").environment | root) as terminal:
        terminal.await_text("The code works once")
        laptop.run(
            "login", server.url, "--key", re.findall(r"\d+-[a-z]+-[a-z]+", terminal._seen)[0]
        )
        terminal.await_text("aeorsync backup init DEST")
        assert terminal.await_end() == 0


@pytest.mark.parametrize("then", ["", CLOSE_THE_FOLDER_BRIEFLY], ids=["keeps it", "reopens it"])
def test_add_prints_no_error_if_the_service_opens_the_folder_just_before_it(
    machine: Make, server: NodeProcess, then: str
) -> None:
    laptop = machine("laptop", systemctl=SYSTEMCTL)
    laptop.run("login", server.url, "--key", code_for_bo(server))
    notes = laptop.with_notes()
    laptop.run("add", str(notes))
    environment = laptop.environment | patched(MISS_THE_SERVICE_ONCE, then)
    with Terminal([*COMMAND, "add", str(notes)], environment) as add:
        add.await_text("1 file is here")
        assert add.await_end() == 0
        assert "stopped" not in add._seen
    refusal = laptop.run("sync", "--all", code=Exit.DATA_LOCKED)
    assert_mentions(refusal, "stopped")


def test_add_counts_only_the_files_that_are_synced(laptop: Machine, server: NodeProcess) -> None:
    laptop.run("login", server.url, "--key", code_for_bo(server))
    photos = laptop.home / "Photos"
    synced = ("a.jpg", "2026/b.jpg", ".hidden")
    for name in (*synced, "@eaDir/a.jpg", "#recycle/c.jpg", "raw/a.raw", ".DS_Store"):
        (photos / name).parent.mkdir(parents=True, exist_ok=True)
        (photos / name).write_text("photo")
    (photos / ".aeorsyncignore").write_text("raw/\n")  # the fourth synced file
    assert "4 files are here" in laptop.run("add", str(photos), "--yes")


def test_a_used_code_is_explained_and_only_a_signed_in_computer_is_told_so(
    machine: Make, laptop: Machine, server: NodeProcess
) -> None:
    code = code_for_bo(server)
    login = ("login", server.url, "--key", code)
    laptop.run(*login)
    for command in (login, ("accept", server.url, code, "~/aeorsync")):
        said = laptop.run(*command, code=Exit.NODE_REFUSED)
        assert_mentions(said, "already used", "already signed in", "aeorsync sync status")
    said = machine("stranger").run(*login, code=Exit.NODE_REFUSED)
    assert_mentions(said, "already used", "new code")
    assert "signed in" not in said
    assert "invite PATH" not in said
