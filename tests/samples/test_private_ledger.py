"""The current client keeps syncing a private folder from a release (folder ledger 2)."""

import io
import sqlite3
import zipfile
from contextlib import closing
from pathlib import Path

import pytest

from tests.samples.opening import FILES, differences, run, seen_on, settle_in
from tests.support.folders.synced_folders import tree
from tests.support.nodes.processes import NodeProcess
from tests.support.private import second_reader
from tests.support.storage.samples import Sample, of_kind
from tools.folders.clients import FolderProcess

pytestmark = of_kind("private")


@pytest.fixture
def diary(sample: Sample, node: NodeProcess) -> Path:
    """The private folder, as the release left it."""
    folder = sample.path / "folders/diary"
    settle_in(sample, folder, node.url)
    [file] = sample.path.glob("state/aeorsync/folders/*/ledger.sqlite3")
    with closing(sqlite3.connect(file)) as ledger:
        assert ledger.execute("PRAGMA user_version").fetchone() == (2,)
    return folder


def test_a_private_folder_continues_without_passphrase_plaintext_or_conflicts(
    sample: Sample, node: NodeProcess, diary: Path, tmp_path: Path
) -> None:
    before, there = files_in(diary), seen_on(node)
    assert list(differences(sample.answers[FILES], there[0])) == []
    run(sample, "sync", str(diary), f"{node.url}/diary")
    assert files_in(diary) == before
    assert seen_on(node) == there

    (diary / "summer/august.txt").write_text("Dear diary, a new page\n")
    other = FolderProcess(tmp_path, "other", f"{node.url}/diary", sample.facts["key"])
    other.environment["AEORSYNC_PASSPHRASE"] = sample.facts["passphrase"]
    assert other.once().returncode == 0
    (other.root / "summer/june.txt").write_text("Dear diary, from elsewhere\n")
    assert other.once().returncode == 0
    run(sample, "sync", str(diary), f"{node.url}/diary")
    assert (diary / "summer/june.txt").read_text() == "Dear diary, from elsewhere\n"
    assert other.once().returncode == 0
    assert files_in(other.root) == files_in(diary)
    assert_only_ciphertext(node)


def test_changes_made_before_the_upgrade_are_sent_as_edits_and_deletions(
    sample: Sample, node: NodeProcess, diary: Path, tmp_path: Path
) -> None:
    (diary / "wishes.txt").write_text("Dear diary, a third wish\n")
    (diary / "summer/july.txt").unlink()
    run(sample, "sync", str(diary), f"{node.url}/diary")
    assert_only_ciphertext(node)

    reply = node.request("POST", "/files/download", json={"paths": ["/diary.private"]})
    with zipfile.ZipFile(io.BytesIO(reply.raise_for_status().content)) as archive:
        archive.extractall(tmp_path)
    stored = second_reader.read(tmp_path / "diary.private", sample.facts["passphrase"])
    assert stored.files.pop("latest").target == "summer"
    assert {name: one.content for name, one in stored.files.items()} == {
        "summer/june.txt": b"Dear diary, this is summer/june.txt\n",
        "wishes.txt": b"Dear diary, a third wish\n",
    }
    assert stored.deleted_at("summer/july.txt")
    assert stored.deleted_at("torn-out.txt")


def test_a_sync_of_the_parent_skips_a_private_folder_that_has_no_marker_yet(
    sample: Sample, node: NodeProcess, diary: Path
) -> None:
    (diary.parent / "public.txt").write_text("for everyone\n")
    run(sample, "sync", str(diary.parent), f"{node.url}/backup")
    assert node.read("/backup/public.txt") == b"for everyone\n"
    assert_only_ciphertext(node)


def files_in(folder: Path) -> dict[str, object]:
    """The user's files in a folder, without the marker that today's client adds."""
    return {path: one for path, one in tree(folder).items() if path != ".aeorsync-tmp-private"}


def assert_only_ciphertext(node: NodeProcess) -> None:
    """Check that a node has no conflict, and no name or text of the diary."""
    files, conflicts = seen_on(node)
    assert conflicts["items"] == []
    for item in files["items"]:
        assert not any(name in item["path"] for name in ("summer", "wishes", "latest"))
        assert b"Dear diary" not in (node.read(item["path"]) or b"")
