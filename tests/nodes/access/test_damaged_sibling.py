"""A denied file stays hidden if it is moved out of a synced folder whose state is unreadable."""

from pathlib import Path

import pytest

from aeorsync.config.values import Exit
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess
from tools.folders.clients import FolderProcess

__all__ = ["commands_in_one_process", "runner"]


class TwoFolders:
    """Two synced folders of one login, and a reader who is denied ``pay.txt`` in the old one."""

    def __init__(self, node: NodeProcess, work: Path, *old_flags: str) -> None:
        self.node, self.top = node, f"/{work.name}"
        self.old = FolderProcess(work, "old", f"{node.url}{self.top}/old", node.key or "")
        self.new = FolderProcess(work, "new", f"{node.url}{self.top}/new", node.key or "")
        self.new.environment = self.old.environment
        (self.old.root / "pay.txt").write_text("secret")
        (self.old.root / "menu.txt").write_text("public")
        assert self.old.once().returncode == 0
        if old_flags:
            assert self.old.once(*old_flags).returncode == 0
        [self.old_ledger] = self.old.state.glob("aeorsync/folders/*/ledger.sqlite3")
        assert self.new.once().returncode == 0
        denied = f"{self.top}/old/pay.txt"
        rules = [{denied: "--------"}, {f"{self.top}/**": "crudl---"}, {"**": "--------"}]
        with node.client() as root:
            made = root.post("/auth/keys", json={"rules": rules, "follow": [denied]})
        self.reader_key = made.raise_for_status().json()["key"]

    def sync_new(self) -> str:
        """Sync the new folder, and return its output in one line."""
        done = self.new.once()
        assert done.returncode == 0, done.stdout + done.stderr
        return " ".join((done.stdout + done.stderr).split())

    def can_read(self, path: str) -> bool:
        """Whether the reader gets a file, which must be on the server."""
        with self.node.client() as root, self.node.client(self.reader_key) as reader:
            root.get(f"/files{self.top}/{path}").raise_for_status()
            return reader.get(f"/files{self.top}/{path}").is_success


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_denied_file_from_another_synced_folder_stays_hidden(
    node: NodeProcess, tmp_path: Path, *, is_damaged: bool
) -> None:
    folders = TwoFolders(node, tmp_path)
    if is_damaged:
        folders.old_ledger.write_bytes(b"damaged" * 1000)
    (folders.old.root / "pay.txt").rename(folders.new.root / "pay.txt")
    output = folders.sync_new()
    assert not folders.can_read("new/pay.txt")
    assert folders.can_read("old/menu.txt") is not is_damaged
    assert (f"{folders.old.root} could not be searched" in output) is is_damaged


def test_a_damaged_folder_suspends_nobody_while_no_file_is_new(
    node: NodeProcess, tmp_path: Path
) -> None:
    folders = TwoFolders(node, tmp_path)
    folders.old_ledger.write_bytes(b"damaged" * 1000)
    (folders.new.root / "empty").mkdir()
    assert "could not be searched" not in folders.sync_new()
    assert folders.can_read("old/menu.txt")


def test_a_damaged_folder_that_only_downloads_suspends_nobody(
    node: NodeProcess, tmp_path: Path
) -> None:
    folders = TwoFolders(node, tmp_path, "--direction", "pull")
    folders.old_ledger.write_bytes(b"damaged" * 1000)
    (folders.new.root / "notes.txt").write_text("new")
    assert "could not be searched" not in folders.sync_new()
    assert folders.can_read("new/notes.txt")


def test_a_damaged_status_file_is_warned_of_and_its_folder_reports_the_move_later(
    node: NodeProcess, tmp_path: Path
) -> None:
    folders = TwoFolders(node, tmp_path)
    folders.old_ledger.with_name("note.json").write_bytes(b"damaged")
    (folders.old.root / "pay.txt").rename(folders.new.root / "pay.txt")
    assert_mentions(folders.sync_new(), "note.json", "denials")
    assert folders.old.once().returncode == 0
    assert not folders.can_read("new/pay.txt")


def test_a_move_to_a_damaged_folder_is_not_sent_as_a_deletion(
    node: NodeProcess, tmp_path: Path
) -> None:
    folders = TwoFolders(node, tmp_path)
    [ledger] = set(folders.old_ledger.parents[1].glob("*/ledger.sqlite3")) - {folders.old_ledger}
    intact = ledger.read_bytes()
    ledger.write_bytes(b"damaged" * 1000)
    (folders.old.root / "menu.txt").rename(folders.new.root / "menu.txt")
    done = folders.old.once()
    assert done.returncode == Exit.MASS_DELETION
    assert_mentions(done.stdout + done.stderr, "menu.txt", str(folders.new.root), "release")
    assert folders.can_read("old/menu.txt")
    ledger.write_bytes(intact)
    assert folders.old.once().returncode == 0
    assert folders.can_read("new/menu.txt")


def test_a_move_to_a_folder_that_cannot_be_opened_is_not_sent_as_a_deletion(
    node: NodeProcess, tmp_path: Path
) -> None:
    folders = TwoFolders(node, tmp_path)
    root, aside = folders.new.root, tmp_path / "aside"
    (folders.old.root / "menu.txt").rename(root / "menu.txt")
    root.rename(aside)
    root.symlink_to(root)  # unlike a lack of permission, a loop also stops root
    done = folders.old.once()
    assert done.returncode == Exit.MASS_DELETION
    assert_mentions(done.stdout + done.stderr, "menu.txt", str(root), "release")
    assert folders.can_read("old/menu.txt")
    root.unlink()
    aside.rename(root)
    assert folders.old.once().returncode == 0
    assert folders.can_read("new/menu.txt")
