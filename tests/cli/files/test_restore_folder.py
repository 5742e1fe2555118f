"""One ``aeorsync restore`` of a local path restores both the server and the local disk."""

import json
import os
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterable
from datetime import datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from aeorsync import Client
from aeorsync.client.base import BaseClient
from aeorsync.client.model import RestoreResult
from aeorsync.config.settings import Exit
from aeorsync.device.folder.ledger.registry import FolderRegistry
from aeorsync.device.service import local_restore
from tests.support.commands.in_process import Call
from tests.support.commands.laptops import Laptop, Make, checkpoint_time, laptop, node
from tests.support.commands.machines import accept
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess, pair, pause
from tests.support.private.fast_kdf import quick_stretch

__all__ = ["laptop", "node", "quick_stretch"]


FILES = {f"{('', 'tax/', 'photos/2025/')[n % 3]}f{n}.txt": f"file {n}" for n in range(15)}


also_private = pytest.mark.parametrize("laptop", ["plain", "private"], indirect=True)


def delete_unconfirmed(laptop: Laptop, names: Iterable[str]) -> None:
    """Delete files on the server, as a faulty program does."""
    with Client(os.environ["AEORSYNC_URL"], os.environ["AEORSYNC_KEY"]) as client:
        for name in names:
            client.delete(f"/{laptop.url.rpartition('/')[2]}/{name}")


def files_without_conflict_ids(files: dict[str, str]) -> list[tuple[str, str]]:
    """Return files without the ids in the names of conflict copies."""
    return sorted((name.partition(" (conflict")[0], text) for name, text in files.items())


@also_private
@pytest.mark.parametrize("synced", ["never", "held", "fully"])
def test_restore_after_ransomware_returns_disk_and_server_and_can_be_undone(
    laptop: Make, synced: str
) -> None:
    ada, bob = laptop(files=FILES), laptop()
    good = checkpoint_time()
    damaged = ada.simulate_ransomware()
    if synced == "held":
        ada.sync(code=Exit.MASS_DELETION)
    elif synced == "fully":
        ada.sync("--max-delete", "100%")
        bob.sync("--max-delete", "100%")
    preview = json.loads(ada.run("restore", ".", "--at", good, "--dry-run", "--json").out)
    assert sorted(one["change"] for one in preview["changes"]) == ["back"] * 15 + ["gone"] * 15
    assert ada.files() == damaged
    done = ada.run("restore", ".", "--at", good)
    assert "is restored to" in done.out
    assert ada.files() == FILES == laptop().files()
    ada.run("sync", "status")
    ada.run("sync", "release", ada.folder, code=None)
    for one in (ada, bob):
        one.sync()  # the guard does not ask
        assert one.files() == FILES
    ada.run_suggested_command(done.out)
    assert ada.files().items() >= damaged.items()


@also_private
def test_restore_keeps_unsynced_edits_as_versions_and_works_on_the_second_attempt(
    laptop: Make,
) -> None:
    ada = laptop(files=FILES)
    too_early = checkpoint_time()
    ada.write({"f0.txt": "good edit", "new/good.txt": "good"})
    ada.delete("f3.txt")
    ada.sync()
    good, wanted = checkpoint_time(), ada.files()
    (ada.folder / "tax").rename(ada.folder / "renamed")
    ada.sync()
    ada.write({"f0.txt": "never uploaded", "later/x.txt": "later"})
    before = ada.files()
    first = ada.run("restore", ".", "--at", too_early)
    assert ada.files() == FILES
    ada.run("restore", ".", "--at", good)
    assert ada.files() == wanted == laptop().files()
    assert not (ada.folder / "later").exists()
    ada.run_suggested_command(first.out)
    assert ada.files() == before


@also_private
def test_restore_brings_back_both_sides_of_a_conflict_and_removes_later_ones(laptop: Make) -> None:
    ada, bob = laptop(files=FILES), laptop()
    calm = checkpoint_time()
    for one, text in ((ada, "by ada"), (bob, "by bob")):
        one.write({"f0.txt": text})
    ada.sync()
    bob.sync(code=Exit.CONFLICTS)
    ada.sync(code=Exit.CONFLICTS)
    disputed, both = checkpoint_time(), ada.files()
    ada.write({name: "edited copy" for name in both if "(conflict" in name})
    back = ada.run("restore", ".", "--at", calm)
    assert ada.files() == FILES
    ada.run("restore", ".", "--at", disputed)
    assert (files_without_conflict_ids(ada.files()), ada.files()["f0.txt"]) == (
        files_without_conflict_ids(both),
        both["f0.txt"],
    )
    bob.sync(code=Exit.CONFLICTS)
    assert files_without_conflict_ids(bob.files()) == files_without_conflict_ids(both)
    ada.delete(*(name for name in ada.files() if "(conflict" in name))
    preview = json.loads(ada.run("restore", ".", "--at", disputed, "--dry-run", "--json").out)
    assert [one["path"].rpartition("/")[2] for one in preview["changes"]] == ["f0.txt"]
    ada.run("restore", ".", "--at", disputed)
    assert files_without_conflict_ids(ada.files()) == files_without_conflict_ids(both)
    ada.run_suggested_command(back.out)
    assert "edited copy" in ada.files().values()


@also_private
@pytest.mark.parametrize("path", ["photos", "photos/2025/f2.txt"])
def test_restore_of_a_part_changes_and_uploads_nothing_else(laptop: Make, path: str) -> None:
    ada = laptop(files=FILES)
    good = checkpoint_time()
    ada.delete("photos", "f3.txt")
    ada.write({"f0.txt": "work in progress"})
    expected = ada.files() | {name: text for name, text in FILES.items() if name.startswith(path)}
    ada.run("restore", f"./{path}", "--at", good)
    assert ada.files() == expected
    assert laptop().files() == FILES
    ada.sync()
    assert ada.files() == expected == laptop().files()


def test_restore_replaces_a_file_that_took_the_place_of_a_directory_and_the_reverse(
    laptop: Make,
) -> None:
    ada = laptop(files=FILES)
    good = checkpoint_time()
    ada.delete("tax", "f0.txt")
    ada.write({"tax": "a file", "f0.txt/inside": "in a directory"})
    before = ada.files()
    done = ada.run("restore", ".", "--at", good)
    assert ada.files() == FILES
    ada.run_suggested_command(done.out)
    assert ada.files() == before


def test_restore_releases_deletions_that_are_held_against_this_disk(laptop: Make) -> None:
    ada, bob = laptop(files={"old.txt": "old"}), laptop()
    good = checkpoint_time()
    bob.write(FILES)
    for one in (bob, ada):
        one.sync()
    full = checkpoint_time()
    delete_unconfirmed(ada, FILES)
    ada.sync(code=Exit.MASS_DELETION)
    ada.run("restore", ".", "--at", full)
    assert ada.files() == FILES | {"old.txt": "old"} == laptop().files()
    ada.run("restore", ".", "--at", good)
    assert ada.files() == {"old.txt": "old"}


def test_restore_leaves_ignored_files_alone_despite_a_damaged_ignore_file(
    laptop: Make,
) -> None:
    own = {".env": "secret one", "cache/x": "secret two"}
    ada = laptop("--exclude", "cache/", files={**FILES, **own, ".aeorsyncignore": ".env\n"})
    good, wanted = checkpoint_time(), ada.files()
    ada.write({".aeorsyncignore": "garbage\n", "later/.env": "secret three", "later/a": "a"})
    ada.run("restore", ".", "--at", good)
    assert ada.files() == wanted | {"later/.env": "secret three"}
    for name in (*own, "later/.env"):
        ada.run("history", f"{ada.url}/{name}", code=Exit.NOT_FOUND)


def test_restore_around_a_private_folder_fails_only_if_that_has_changed(laptop: Make) -> None:
    ada = laptop(files=FILES)
    inner = "sync", ada.folder / "diary", f"{ada.url}/diary", "--private"
    ada.write({"diary/a": "secret"})
    ada.run(*inner)
    ada.sync()
    good, wanted = checkpoint_time(), ada.files()
    ada.write({"f0.txt": "bad"})
    ada.run("restore", ".", "--at", good)
    ada.write({"diary/a": "bad"})
    ada.run(*inner)
    ada.run_suggested_command(ada.run("restore", ".", "--at", good, code=Exit.FAILED).out)
    assert ada.files() == wanted


def test_restore_of_a_folder_that_is_gone_from_the_disk_says_how_to_download_it(
    laptop: Make, aeorsync: Call, monkeypatch: pytest.MonkeyPatch
) -> None:
    ada = laptop(files=FILES)
    good = checkpoint_time()
    monkeypatch.chdir(ada.folder.parent)
    shutil.rmtree(ada.folder)
    done = aeorsync("restore", ada.folder, "--at", good, code=Exit.FAILED)
    assert f"aeorsync sync forget {ada.folder}" in done.out
    aeorsync("sync", "forget", ada.folder)
    aeorsync("sync", ada.folder, ada.url)
    assert ada.files() == FILES


def test_restore_pauses_a_watching_client_which_then_continues(laptop: Make) -> None:
    ada = laptop(files=FILES)
    command = [sys.executable, "-m", "aeorsync", "sync", str(ada.folder), ada.url, "-w", "--json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as watcher:

        def wait_for(*words: str) -> None:
            assert any(all(word in line for word in words) for line in watcher.stdout or ())

        try:
            wait_for("pass-ended")
            good = checkpoint_time()
            ada.simulate_ransomware()
            wait_for('"held"')
            ada.run("restore", ".", "--at", good)
            assert ada.files() == FILES
            ada.write({"after.txt": "after"})
            wait_for("uploaded", "after.txt")
            assert laptop().files() == FILES | {"after.txt": "after"}
        finally:
            watcher.terminate()


def test_restore_changes_nothing_while_another_process_keeps_the_folder_open(
    laptop: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    ada = laptop(files=FILES)
    good = checkpoint_time()
    ada.write({"f0.txt": "bad"})
    ada.sync()
    monkeypatch.setattr(local_restore, "CLOSE_TIMEOUT_S", 0.1)
    [(record, _)] = FolderRegistry(ada.state / "aeorsync").all()
    with record.mark_running():
        ada.run("restore", ".", "--at", good, code=Exit.DATA_LOCKED)
    assert laptop().files()["f0.txt"] == "bad"


def test_restore_does_not_guess_the_options_of_a_folder_that_an_older_client_synced(
    laptop: Make,
) -> None:
    ada = laptop("--exclude", "secret", files={**FILES, "secret": "mine"})
    good = checkpoint_time()
    [note] = ada.state.rglob("note.json")
    note.write_text(json.dumps({**json.loads(note.read_text()), "options": None}))
    assert "older aeorsync" in ada.run("restore", ".", "--at", good, code=Exit.FAILED).out
    assert laptop().files() == FILES


def test_restore_in_a_download_only_folder_lists_local_edits_and_uploads_nothing(
    laptop: Make,
) -> None:
    ada, bob = laptop(files=FILES), laptop("--direction", "pull")
    good = checkpoint_time()
    ada.write({"f0.txt": "bad"})
    for one in (ada, bob):
        one.sync()
    bob.write({"f3.txt": "only here"})
    bob.delete("tax")
    assert "f3.txt" in bob.run("restore", ".", "--at", good, "--dry-run").out.split("cannot")[1]
    done = bob.run("restore", ".", "--at", good, code=Exit.FAILED)
    assert "is not fully restored to" in done.out
    assert f"{bob.folder}/f3.txt" in done.out
    assert (bob.files(), laptop().files()) == (FILES | {"f3.txt": "only here"}, FILES)
    bob.delete("f3.txt")
    bob.run("restore", ".", "--at", good)
    assert bob.files() == FILES


def test_restore_in_an_upload_only_folder_prints_the_command_that_downloads(laptop: Make) -> None:
    ada = laptop("--direction", "push", files=FILES)
    good = checkpoint_time()
    ada.write({"f0.txt": "bad"})
    ada.delete("tax")
    before = ada.files()
    done = ada.run("restore", ".", "--at", good, code=Exit.FAILED)
    ada.sync()
    assert (ada.files(), laptop().files()) == (before, FILES)
    ada.run_suggested_command(done.out.partition("to undo")[0])
    assert ada.files() == FILES
    ada.run("restore", ".", "--at", good)


@also_private
@pytest.mark.parametrize("path", [".", "./tax"])
def test_restore_to_before_the_first_sync_is_refused_and_names_the_earliest_time(
    laptop: Make, path: str
) -> None:
    ada = laptop(files=FILES)
    checkpoint_time()
    ada.write({"tax/f1.txt": "bad"})
    ada.sync()
    refused = ada.run("restore", path, "--at", "yesterday", "--yes", code=Exit.NOT_FOUND)
    assert ada.files() == laptop().files() == FILES | {"tax/f1.txt": "bad"}
    if "--private" in ada.options:
        ada.run("restore", path, "--at", shlex.split(refused.err.rpartition("begins at")[2])[0])
    else:
        ada.run_suggested_command(refused.err)
    assert ada.files() == FILES


@pytest.mark.parametrize("damage", ["edited", "deleted"])
def test_restore_lists_files_whose_content_is_gone_and_keeps_the_copy_on_this_disk(
    laptop: Make, monkeypatch: pytest.MonkeyPatch, damage: str
) -> None:
    ada, bob = laptop(files=FILES), laptop()
    good = checkpoint_time()
    if damage == "edited":
        bob.write({"f0.txt": "bad", "f3.txt": "bad"})
        bob.sync()
    else:
        delete_unconfirmed(ada, FILES)
        ada.sync(code=Exit.MASS_DELETION)
    real = BaseClient.restore

    async def without_f0(client: BaseClient, path: str, **options: Any) -> RestoreResult:
        """Reply as a node that has lost the old content of one file."""
        plan = await real(client, path, **options | {"dry_run": True})
        rest = [one for one in plan.changes if one.path != f"{path}/f0.txt"]
        for one in () if options.get("dry_run") else rest:
            await real(client, one.path, **options)
        return replace(plan, changed=len(rest), changes=rest, unknown=[f"{path}/f0.txt"], stays=1)

    monkeypatch.setattr(BaseClient, "restore", without_f0)
    done = ada.run("restore", ".", "--at", good, code=Exit.FAILED)
    assert all(words in done.out for words in ("is not fully restored to", "/f0.txt", "copy them"))
    assert ada.files() == FILES
    reply = json.loads(ada.run("restore", ada.url, "--at", good, "--json", code=Exit.FAILED).out)
    assert (reply["complete"], len(reply["not_restored"])) == (False, 1)
    if damage == "deleted":
        ada.sync(code=Exit.MASS_DELETION)  # the last copy stays held
        assert ada.files() == FILES


def test_restore_of_a_server_path_prints_the_command_for_this_disk(laptop: Make) -> None:
    ada = laptop(files=FILES)
    good = checkpoint_time()
    ada.delete("tax")
    ada.run_suggested_command(ada.run("restore", ada.url, "--at", good).out)
    assert ada.files() == FILES


@pytest.mark.parametrize("path", ["./tax", "./f0.txt"])
def test_undo_of_a_restore_of_something_deleted_deletes_it_again(laptop: Make, path: str) -> None:
    ada = laptop(files=FILES)
    good = checkpoint_time()
    ada.delete(path)
    ada.sync()
    before = ada.files()
    done = ada.run("restore", path, "--at", good)
    assert ada.files() == FILES
    ada.run_suggested_command(done.out)
    ada.sync()
    assert ada.files() == before


@also_private
@pytest.mark.parametrize("is_synced", [False, True])
def test_restore_without_a_time_brings_back_a_deleted_or_emptied_directory(
    laptop: Make, *, is_synced: bool
) -> None:
    ada = laptop(files=FILES)
    ada.write({"f0.txt": "an edit that stays"})
    wanted = ada.files()
    for path, deleted in (
        ("./tax", [name for name in FILES if name.startswith("tax/")]),
        ("./photos", ["photos"]),
        (".", ["tax"]),
    ):
        ada.delete(*deleted)
        if is_synced:
            ada.sync()
        if is_synced and path == ".":
            ada.run_suggested_command(ada.run("restore", path, code=Exit.FAILED).err)
        else:
            ada.run("restore", path)
        assert ada.files() == wanted
    assert "aeorsync history" in ada.run("restore", ".", code=Exit.FAILED).err


@pytest.mark.parametrize("clock_lead_s", [0, 3600])
def test_restore_of_a_version_or_snapshot_reaches_the_disk_and_keeps_local_edits(
    laptop: Make, clock_lead_s: int, monkeypatch
) -> None:
    clock = SimpleNamespace(now_ms=lambda: int(1000 * (time.time() + clock_lead_s)))
    monkeypatch.setattr("aeorsync.cli.files.restore_version.SystemClock", lambda: clock)
    ada, snapshot = laptop(files=FILES), f"good-{clock_lead_s}"
    ada.run("snapshots", "create", snapshot)
    version = json.loads(ada.run("stat", f"{ada.url}/f0.txt", "--json").out)["version"]
    for words in (("./f0.txt", "--version", version), (".", "--snapshot", snapshot)):
        ada.write({"f0.txt": f"unsynced before {words[1]}"})
        before = ada.files()
        ada.run("restore", *words[:2], "1-1", code=Exit.NOT_FOUND)
        assert before["f0.txt"] != laptop().files()["f0.txt"]
        done = ada.run("restore", *words)
        assert ada.files() == FILES
        ada.run_suggested_command(done.out)
        assert ada.files() == before


def test_auto_pre_restore_names_the_snapshot_of_the_latest_restore(laptop: Make) -> None:
    ada = laptop(files=FILES)
    ada.run("snapshots", "create", "first")
    for text in ("one", "two"):
        ada.write({"f0.txt": text})
        ada.sync()
        ada.run("snapshots", "restore", "first")
        ada.sync()
    ada.run("snapshots", "restore", "auto-pre-restore")
    ada.sync()
    assert ada.files()["f0.txt"] == "two"
    ada.run("restore", ".", "--snapshot", "auto-pre-restore")
    assert ada.files() == FILES


@pytest.mark.parametrize(
    ("laptop", "folder"), [("plain", ""), ("plain", "/tax"), ("private", "")], indirect=["laptop"]
)
def test_restore_leaves_local_changes_alone_where_the_server_keeps_no_versions(
    laptop: Make, folder: str
) -> None:
    ada = laptop(files=FILES)
    ada.run("policies", "set", f"/{ada.url.rpartition('/')[2]}{folder}", "--keep-versions", "0")
    good = checkpoint_time()
    changes = {"tax/f1.txt": "bad", "tax/new/a.txt": "the only copy"}
    ada.write(changes | ({"f0.txt": "bad"} if folder else {}))
    preview = ada.run("restore", ".", "--at", good, "--dry-run").out
    assert "tax/new/a.txt" in preview.partition("cannot be restored")[2]
    ada.run("restore", ".", "--at", good, code=Exit.FAILED)
    assert (ada.files(), laptop().files()) == (FILES | changes, FILES)
    ada.delete("tax")
    ada.run("restore", ".", "--at", good)
    assert ada.files() == FILES


@also_private
@pytest.mark.parametrize("path", [".", "tax/f1.txt"])
def test_restore_of_a_snapshot_keeps_a_local_edit_where_the_server_keeps_no_versions(
    laptop: Make, path: str
) -> None:
    ada = laptop(files=FILES)
    name = ada.url.rpartition("/")[2]
    ada.run("policies", "set", f"/{name}", "--keep-versions", "0")
    ada.run("snapshots", "create", name)
    ada.write({"tax/f1.txt": "bad"})
    ada.sync()
    edit = {"tax/f1.txt": "the only copy"}
    ada.write(edit)
    ada.run("restore", path, "--snapshot", name, code=Exit.FAILED)
    assert (ada.files(), laptop().files()) == (FILES | edit, FILES)
    ada.delete("tax/f1.txt")
    ada.run("restore", path, "--snapshot", name)
    assert ada.files() == FILES


@also_private
@pytest.mark.parametrize("path", ["photos/2025/f2.txt", "photos"])
@pytest.mark.parametrize("how", ["deselected", "ignored"])
def test_restore_of_a_path_that_is_not_synced_fails_and_prints_the_command_that_downloads(
    laptop: Make, path: str, how: str
) -> None:
    ada = laptop(files=FILES)
    if how == "ignored":
        ada.write({".aeorsyncignore": "/photos/\n"})
    else:
        ada.options += ["--exclude", "/photos/"]
    ada.sync()
    good, wanted = checkpoint_time(), ada.files()
    ada.write({"photos/2025/f2.txt": "damaged"})
    preview = ada.run("restore", path, "--at", good, "--dry-run").out
    done = ada.run("restore", path, "--at", good, code=Exit.FAILED).out
    for text in (preview, done):
        assert "not synced on this computer" in text
        assert "already matches" not in text
    assert ada.files()["photos/2025/f2.txt"] == "damaged"
    ada.run_suggested_command(done)
    assert ada.files() == wanted


@also_private
def test_restore_fails_for_a_deselected_subfolder_that_it_leaves_on_this_disk(
    laptop: Make,
) -> None:
    ada = laptop(files=FILES)
    ada.sync("--exclude", "/photos/", "--exclude", "/tax/")
    good = checkpoint_time()
    ada.delete("tax")
    wanted = ada.files()
    ada.write({"photos/2025/f2.txt": "damaged", "f0.txt": "damaged"})
    for flags, code in ((["--dry-run"], Exit.OK), ([], Exit.FAILED)):
        reply = json.loads(ada.run("restore", ".", "--at", good, "--json", *flags, code=code).out)
        assert [one["path"] for one in reply["not_restored"]] == [str(ada.folder / "photos")]
        assert not reply["complete"]
    out = ada.run("restore", ".", "--at", good, code=Exit.FAILED).out
    assert "is not fully restored" in out
    ada.run_suggested_command(out)
    assert ada.files() == wanted
    ada.delete("f0.txt")
    ada.run("restore", ".")  # it replaces nothing, so it leaves nothing out
    ada.delete("photos")
    assert "already matches" in ada.run("restore", ".", "--at", good).out


def test_restore_on_a_lagging_node_names_the_peer_and_fails_if_it_restores_nothing(
    aeorsync: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pair(tmp_path) as (lagging, other):
        lagging.put("/docs/a.txt", b"good")
        good = checkpoint_time()
        rules = [{"/docs/**": "crudlify"}, {"/docs": "crudlify"}]
        monkeypatch.setenv("AEORSYNC_KEY", lagging.post("/auth/keys", rules=rules)["key"])
        words = "restore", f"{lagging.url}/docs/a.txt", "--at", good
        assert "already matches" in aeorsync(*words).out
        pause(lagging, other, is_paused=True)
        other.put("/docs/a.txt", b"damaged")
        warning = f"not connected to {other.get('/sync/status')['name']}"
        for flags, code in (([], Exit.FAILED), (["--dry-run"], Exit.OK)):
            out = aeorsync(*words, *flags, code=code).out
            assert warning in out
            assert "already matches" not in out
            reply = json.loads(aeorsync(*words, *flags, "--json", code=code).out)
            assert not reply["complete"]
            assert warning in reply["not_compared"][0]
        lagging.put("/docs/a.txt", b"damaged here too")
        out = aeorsync(*words).out
        assert "is restored" in out
        assert warning in out


def test_a_restore_to_before_the_trash_begins_does_not_claim_to_be_complete(
    aeorsync: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with NodeProcess(tmp_path / "data", "--tombstone-retention", "1s") as node:
        node.put("/docs/a.txt", b"good")
        good = checkpoint_time()
        time.sleep(1.1)
        monkeypatch.setenv("AEORSYNC_KEY", node.key)
        words = "restore", f"{node.url}/docs", "--at", good
        out = aeorsync(*words, code=Exit.FAILED).out
        assert "trash" in out
        assert "already matches" not in out
        assert "already matches" in aeorsync("restore", f"{node.url}/docs/a.txt", "--at", good).out
        node.put("/docs/a.txt", b"damaged")
        assert "trash" in aeorsync(*words).out
        assert node.read("/docs/a.txt") == b"good"


@pytest.mark.parametrize("is_private", [False, True])
def test_a_restore_to_before_the_trash_begins_keeps_a_file_whose_old_path_does_not_return(
    tmp_path: Path, *, is_private: bool
) -> None:
    with (
        NodeProcess(tmp_path / "data", "--tombstone-retention", "1s") as node,
        Client(node.url, node.key) as client,
    ):
        folder: Any = client
        if is_private:
            passphrase = "correct horse battery staple"
            client.make_private("/top", passphrase=passphrase)
            folder = client.private("/top", passphrase=passphrase)
        folder.put("/top/docs/edited", b"good")
        folder.put("/top/old", b"only copy")
        good = checkpoint_time()
        folder.put("/top/docs/edited", b"damaged")
        folder.move("/top/old", "/top/docs/new")
        time.sleep(1.1)
        result = folder.restore("/top/docs", at=datetime.fromisoformat(good))
        assert result.unknown == ["/top/docs/new"]
        assert folder.read("/top/docs/new") == b"only copy"
        assert folder.read("/top/docs/edited") == b"good"


@also_private
def test_a_read_only_key_is_told_that_it_may_not_write(
    laptop: Make, node: NodeProcess, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    ada = laptop(files=FILES)
    good = checkpoint_time()
    version = json.loads(ada.run("stat", "./f3.txt", "--json").out)["version"]
    ada.delete("f0.txt", "tax")
    ada.write({"f3.txt": "changed"})
    ada.sync()
    wanted = ada.files()
    rules = [{f"/{tmp_path.name}*": "-r--l---"}, {f"/{tmp_path.name}*/**": "-r--l---"}]
    rules.append({"/elsewhere/**": "crudlify"})
    monkeypatch.setenv("AEORSYNC_KEY", node.post("/auth/keys", rules=rules)["key"])
    for words in (
        ("restore", "./f0.txt"),
        ("restore", "./tax"),
        ("restore", ".", "--at", good),
        ("restore", "./f3.txt", "--version", version),
        ("mkdir", "./new"),
        ("ln", "f3.txt", "./new"),
        ("rm", "./f3.txt"),
        ("mv", "./f3.txt", "./new"),
        ("cp", "./f3.txt", "./new"),
    ):
        error = " ".join(ada.run(*words, code=Exit.NOT_FOUND).err.split())
        assert "this key may not" in error, words
        assert "synced first" not in error, words
    for words in (("restore", "./never"), ("rm", "./never"), ("mv", "./never", "./new")):
        assert "may not" not in ada.run(*words, code=Exit.NOT_FOUND).err
    ada.delete("f3.txt")
    ada.run("restore", "./f3.txt")  # only this disk lacks it
    assert ada.files() == wanted


def test_a_refusal_does_not_reveal_what_the_key_may_not_read(
    aeorsync: Call, node: NodeProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("kept", "gone"):
        node.put(f"/hidden/{name}", b"secret")
    node.request_json("DELETE", "/files/hidden/gone")
    key = node.post("/auth/keys", rules=[{"/public/**": "-r--l---"}])["key"]
    monkeypatch.setenv("AEORSYNC_KEY", key)
    for command in ("restore", "mkdir", "rm"):
        errors = {
            aeorsync(command, f"{node.url}/hidden/{name}", code=Exit.NOT_FOUND).err.replace(
                name, ""
            )
            for name in ("kept", "gone", "none")
        }
        assert len(errors) == 1, errors


def test_restore_of_held_files_ends_the_hold_in_the_status_while_other_changes_wait(
    laptop: Make,
) -> None:
    ada = laptop(files=FILES)
    ada.delete(*FILES)
    ada.sync(code=Exit.MASS_DELETION)
    ada.write({"new.txt": "new"})
    ada.run("restore", ".", "--held", "remote")
    status = ada.run("sync", "status", code=None).out
    assert "not in sync yet: 1 path" in status
    assert "deleted" not in status


@also_private
def test_restore_with_a_read_only_key_says_that_it_lacks_permission(
    laptop: Make, node: NodeProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    ada, bob = laptop(files=FILES), laptop("--max-delete", "3")
    good = checkpoint_time()
    ada.delete(*FILES)
    ada.sync("--max-delete", "100%")
    monkeypatch.setenv("AEORSYNC_KEY", node.post("/auth/keys", rules=[{"/**": "-r--l---"}])["key"])
    bob.sync(code=Exit.MASS_DELETION)
    out = bob.run("restore", ".", "--held", "local", code=Exit.FAILED).out
    assert_mentions(out.splitlines()[0], "15 paths not restored", "may not write")
    assert "other versions" not in out
    error = bob.run("restore", ".", "--at", good, code=None).err
    assert "this key may not change" in error or "supply a key with this permission" in error
    assert bob.files() == FILES


def test_a_revoked_folder_says_so_and_that_its_files_are_kept(
    laptop: Make, node: NodeProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    ada = laptop(files=FILES)
    path = ada.url.removeprefix(node.url)
    device = accept(node, path)
    monkeypatch.setenv("AEORSYNC_KEY", device.key)
    ada.sync()
    node.request_json("DELETE", f"/devices/{device.key_id}", params={"folder": path})
    done = ada.sync(code=Exit.NODE_REFUSED)
    said = " ".join((done.out + done.err).split())
    assert_mentions(said, f"access to {path}", "revoked", "are kept")
