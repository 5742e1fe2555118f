"""Commands and the desktop page work on the paths of a home, and reach only what it shows."""

import re
import shlex
import shutil
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from aeorsync.device.desktop.page import links
from aeorsync.device.folder.ledger.ledger import Ledger
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.desktop.page import Computer, computer_with_page
from tests.support.nodes.processes import NodeProcess

__all__ = ["commands_in_one_process", "runner"]

SHARED = "Shared with me"
TRIP = f"{SHARED}/Bo/Trip"


@pytest.fixture
def server(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "data") as node:
        yield node


@pytest.fixture
def ada(
    server: NodeProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Computer]:
    """The computer of an administrator. Her home is the working directory."""
    code = server.post("/invitations", person="Ada", sign_in=True, is_admin=True)["code"]
    server.post("/invitations", person="Bo", sign_in=True)
    for path in ("/Ada/own.txt", "/Bo/Trip/plan.txt", "/Bo/Diary/secret.txt"):
        server.put(path, b"first")
    server.post("/auth/shares", path="/Bo/Trip", person="Ada", role="edit")
    with computer_with_page(tmp_path / "ada") as computer:
        computer.run("login", server.url, "--key", code)
        computer.config.write_text(
            f'[[sync]]\nlocal = "~/files"\nremote = "{server.url}/Ada"\nhome = true\n'
        )
        computer.run("sync", "--all")
        monkeypatch.chdir(computer.home / "files")
        yield computer


@pytest.mark.real_processes
def test_a_directory_above_a_share_does_not_stand_for_other_peoples_files(
    ada: Computer, server: NodeProcess
) -> None:
    before = server.paths()
    ada.run("share", f"./{SHARED}", code=Exit.USAGE)
    ada.run("invite", f"./{SHARED}/Bo", code=Exit.USAGE)
    ada.run("rm", "-r", f"{SHARED}/Bo", code=Exit.USAGE)
    ada.run("purge", f"./{SHARED}/Bo", "--yes", code=Exit.USAGE)
    ada.run("restore", f"./{SHARED}", "--at", "now", code=Exit.USAGE)
    assert server.paths() == before
    ada.run("purge", f"./{TRIP}/plan.txt", "--yes")
    assert server.read("/Bo/Trip/plan.txt") is None


def test_the_desktop_page_reaches_only_the_home(ada: Computer) -> None:
    ada.sign_in()
    ada.choose(Path.cwd())
    for path, names in ((SHARED, ["Bo"]), (f"{SHARED}/Bo", ["Trip"])):
        listing = ada.client.get("/desktop/subfolders", params={"path": path}).json()
        assert [subfolder["name"] for subfolder in listing["items"]] == names
    link = links.create_link(links.View.HISTORY, Path(TRIP, "plan.txt").absolute())
    assert "#/history/Bo/Trip/plan.txt" in ada.redeem(link).text
    for path in ("/", "/Bo", "/Ada"):
        response = ada.client.post("/auth/keys", json={"public_link": {"path": path}})
        assert response.is_success == (path == "/Ada"), response.text


def test_a_share_is_restored_only_if_it_is_named(ada: Computer, server: NodeProcess) -> None:
    moment = datetime.now(UTC).isoformat(timespec="milliseconds")
    own, plan = Path("own.txt"), Path(TRIP, "plan.txt")
    for file in (own, plan):
        file.write_text("second")
    ada.sync()
    plan.write_text("unsent")
    assert f'"{SHARED}" is unchanged' in ada.run("restore", ".", "--at", moment)
    assert (own.read_text(), plan.read_text()) == ("first", "unsent")
    assert server.read("/Bo/Trip/plan.txt") == b"second"
    ada.run("restore", TRIP, "--at", moment)
    assert plan.read_bytes() == server.read("/Bo/Trip/plan.txt") == b"first"
    ada.sync()
    assert [path.name for path in Path(SHARED, "Bo").iterdir()] == ["Trip"]


def test_deletions_before_the_removal_of_a_share_are_reported_with_commands_that_work(
    ada: Computer, server: NodeProcess
) -> None:
    names = ("a.txt", "b.txt")
    for name in names:
        server.put(f"/Bo/Trip/{name}", name.encode())
    ada.sync()
    for name in names:
        Path(TRIP, name).unlink()
    ada.sync()
    shutil.rmtree(TRIP)
    (ledger_file,) = ada.home.rglob("ledger.sqlite3")
    with Ledger(ledger_file) as ledger:
        records = ledger.journal.share_deletions
        records.update({path: ms - 3_600_000 for path, ms in records.all().items()})
    output = " ".join(ada.run("sync", "--all").split())
    assert "2 files that you deleted earlier stay deleted" in output
    history, restore = (shlex.split(text) for text in re.findall("`aeorsync (.*?)`", output)[:2])
    assert "b.txt" in ada.run(*history)
    ada.run(*restore)
    assert (server.read("/Bo/Trip/a.txt"), server.read("/Bo/Trip/b.txt")) == (b"a.txt", None)


def test_held_deletions_are_restored_in_shares_too(ada: Computer, server: NodeProcess) -> None:
    ada.config.write_text(ada.config.read_text() + "max_delete = 0\n")
    for path in ("/Ada/own.txt", "/Bo/Trip/plan.txt", "/Bo/Diary/secret.txt"):
        server.delete(path)
    ada.sync()
    assert "--held local" in ada.run("sync", "status", "--json", code=None)
    ada.run("restore", ".", "--held", "local")
    assert server.read("/Ada/own.txt") == server.read("/Bo/Trip/plan.txt") == b"first"
    assert server.read("/Bo/Diary/secret.txt") is None
    ada.run("sync", "--all")


@pytest.mark.real_processes
def test_the_conflicts_of_a_home_include_its_shares_and_no_others(
    ada: Computer, server: NodeProcess
) -> None:
    diary = ada.home / "diary"
    diary.mkdir()
    (diary / "secret.txt").write_text("local")
    ada.run("sync", str(diary), f"{server.url}/Bo/Diary", code=Exit.CONFLICTS)
    Path(TRIP, "plan.txt").write_text("local")
    server.put("/Bo/Trip/plan.txt", b"remote")
    ada.sync()
    listing = ada.run("conflicts", "list", ".")
    assert "/Bo/Trip/plan.txt" in listing
    assert "secret" not in listing
    ada.sign_in()
    assert '"/Bo/Trip/plan.txt"' in ada.client.get("/desktop/overview").text
    ada.run("conflicts", "resolve", "--all", SHARED, "--pick", "newest")
    listing = ada.run("conflicts", "list", "/")
    assert "secret" in listing
    assert "plan" not in listing


def test_a_folder_that_would_copy_a_share_into_itself_is_refused(
    ada: Computer, server: NodeProcess
) -> None:
    Path(TRIP, "inner").mkdir()
    ada.sync()
    ada.run("sync", f"{TRIP}/inner", f"{server.url}/Bo/Trip", code=Exit.CONFIG)
