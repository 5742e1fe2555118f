"""``aeorsync history DIRECTORY`` marks damage in a synced folder, and its commands work."""

import itertools
import os
import shlex
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync import Client, NotFoundError
from aeorsync.client.calls import timelines
from aeorsync.client.private.folder import AsyncPrivateFolder
from aeorsync.config.settings import Exit
from tests.support.commands.processes import Done, Run, aeorsync, told
from tests.support.folders.synced_folders import SyncedFolder
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree
from tests.support.private.folders import OPTIONS, PrivateFolderSetup
from tests.support.seeded import seeded_bytes
from tests.support.timing.clock import skewed

NAMES = [f"{'sub/' * (n % 2)}f{n:02d}.txt" for n in range(12)]
_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """A node on which a file was written ten days ago, and edited nine days ago."""
    data = tmp_path_factory.mktemp("timeline") / "data"
    with NodeProcess(data, **skewed(-10 * 86_400)) as node:
        node.put("/notes/plan.txt", b"good")
        for environment, text in ((skewed(-9 * 86_400), b"bad"), ({}, b"still bad")):
            node.stop()
            node.environment = environment
            node.start()
            node.put("/notes/plan.txt", text)
        yield node


def fill(home: SyncedFolder) -> SyncedFolder:
    for name in NAMES:
        home.write(name, f"good {name}")
    home.sync()
    return home


@pytest.fixture
def home(node: NodeProcess, tmp_path: Path) -> SyncedFolder:
    return fill(SyncedFolder(tmp_path / "home", node, f"/Ada's files {next(_NUMBERS)}", OPTIONS))


def commands(done: Done) -> list[list[str]]:
    lines = map(str.strip, done.stdout.decode().splitlines())
    return [shlex.split(line)[1:] for line in lines if line.startswith("aeorsync ")]


def ransomware(folder: Path) -> None:
    for name in NAMES:
        (folder / name).write_bytes(seeded_bytes(40))
        (folder / name).rename(folder / f"{name}.locked")


def remove_subdirectory(folder: Path) -> None:
    shutil.rmtree(folder / "sub")


def copy_old_backup(folder: Path) -> None:
    for name in NAMES:
        (folder / name).write_text("old")
        os.utime(folder / name, (10**9, 10**9))


@pytest.mark.parametrize(
    ("disaster", "counts", "reason"),
    [
        (ransomware, "12 changed, 12 renamed", "rewritten"),
        (remove_subdirectory, "6 deleted", "deleted"),
        (copy_old_backup, "12 changed", "replaced by older ones"),
    ],
)
def test_the_printed_command_returns_to_just_before_the_damage(
    run: Run, home: SyncedFolder, disaster, counts: str, reason: str
) -> None:
    disaster(home.path)
    home.sync()
    done = run("history", home.remote)
    _, burst, warning, *_, upload = done.stdout.decode().splitlines()
    assert counts in burst
    assert f"Possible damage: many files were {reason}" in warning
    assert "12 added" in upload
    [command] = commands(done)
    run(*command)
    home.sync()
    assert {name: home.read(name) for name in home.names if "." in name} == {
        n: f"good {n}" for n in NAMES
    }
    restore = told(run("history", home.remote, "--json"))["timeline"]["entries"][0]
    assert (restore["restored"] >= 6, restore["damage"]) == (True, None)


def test_a_renamed_directory_is_not_damage_and_json_keeps_its_fields(
    run: Run, home: SyncedFolder
) -> None:
    (home.path / "sub").rename(home.path / "other")
    home.sync()
    reply = told(run("history", home.remote, "--json"))
    entries = reply.pop("timeline")["entries"]
    assert reply == home.node.get(f"/versions/history{home.remote}")
    assert [(one["renamed"], one["added"], one["damage"]) for one in entries] == [
        (6, 0, None),
        (0, 12, None),
    ]
    assert entries[1]["restore_at"] is None


def test_paging_back_finds_a_bad_edit_of_nine_days_ago_in_any_time_zone(
    run: Run, node: NodeProcess, environment: dict[str, str]
) -> None:
    first = aeorsync("history", "/notes", "--limit=1", "--commands", **environment | {"TZ": "X-9"})
    _, earlier = commands(Done(first.stdout.encode(), b""))
    second = aeorsync(*earlier, **environment | {"TZ": "X+3:30"})
    assert time.strftime("%Y-", time.localtime(time.time() - 9 * 86_400)) in second.stdout
    [restore] = commands(Done(second.stdout.encode(), b""))
    run(*restore)
    assert node.read("/notes/plan.txt") == b"good"
    assert b"is a file" in run("history", "/notes/plan.txt", "--commands", code=Exit.USAGE).stderr


def test_a_deleted_directory_has_a_timeline_and_its_exit_code(
    run: Run, home: SyncedFolder
) -> None:
    run("rm", "-r", "--yes", home.remote)
    done = run("history", home.remote, code=Exit.NOT_FOUND)
    assert b"12 deleted" in done.stdout
    run(*commands(done)[0])
    assert home.node.read(f"{home.remote}/f00.txt") == b"good f00.txt"


def test_the_library_lists_the_root_and_refuses_an_unknown_directory(home: SyncedFolder) -> None:
    with Client(home.node.url, home.node.key) as client:
        page = client.timeline(limit=1)
        assert page.entries[0].authors[0].username == "root"
        assert client.timeline(before=page.next).entries[0].ended_at < page.next
        with pytest.raises(NotFoundError):
            client.timeline("/never")


def test_a_missing_timeline_is_reported_and_the_versions_are_still_shown(
    run: Run, home: SyncedFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(timelines, "url_path", lambda *_: "/versions/timeline/never")
    done = run("history", home.remote)
    assert (b"current" in done.stdout, b"no directory" in done.stderr) == (True, True)


def test_details_list_who_did_what_to_which_files(node: NodeProcess, home: SyncedFolder) -> None:
    (home.path / "f00.txt").rename(home.path / "first.txt")
    home.sync()
    done = aeorsync("history", home.remote, "--details", *node.client_flags)
    lines = [line.strip() for line in done.stdout.splitlines()]
    assert f"1 file in {home.remote} renamed by root" in lines
    assert "f00.txt -> first.txt" in lines


def test_a_private_folder_has_a_timeline_with_plain_names(
    node: NodeProcess, tmp_path: Path
) -> None:
    diary = PrivateFolderSetup(node, "/above/diary", tmp_path)
    home = fill(diary.add_device())
    ransomware(home.path)
    home.sync()

    async def restore_rename_and_list(client):
        folder = AsyncPrivateFolder(client, diary.root, diary.key)
        await folder.restore(at=(await folder.timeline()).entries[0].restore_at)
        await folder.move(f"{diary.root}/sub", f"{diary.root}/other")
        return await folder.timeline(details=True), await client.timeline("/above")

    inside, above = diary.call(restore_rename_and_list)
    rename, restore, burst, upload = inside.entries
    assert (rename.renamed, restore.restored, upload.added) == (6, 12, 12)
    assert [one.damage is not None for one in inside.entries] == [False, False, True, False]
    assert set(burst.examples) <= {f"{diary.root}/{name}" for name in NAMES}
    assert burst.examples
    [moved] = rename.details
    assert (moved.folder, moved.renamed_to) == (f"{diary.root}/sub", f"{diary.root}/other")
    assert moved.files[0].current_path.startswith(f"{diary.root}/other/f")
    # A restore of the parent directory skips the private folder, so only its marker is listed.
    assert [one.examples for one in above.entries] == [[diary.root]]


def test_history_of_the_current_directory_prints_a_command_for_that_directory(
    run: Run, monkeypatch: pytest.MonkeyPatch, node: NodeProcess, tmp_path: Path
) -> None:
    folder = tmp_path / "my docs"
    (folder / "sub").mkdir(parents=True)
    for text in ("good", "damaged"):
        for name in NAMES:
            (folder / name).write_text(f"{text} {name}")
        run("sync", str(folder), f"{node.url}/local", XDG_STATE_HOME=str(tmp_path))
    monkeypatch.chdir(folder)
    [command] = commands(run("history", ".", XDG_STATE_HOME=str(tmp_path)))
    assert command[:2] == ["restore", str(folder)]
    monkeypatch.chdir(tmp_path)
    run(*command, XDG_STATE_HOME=str(tmp_path))
    assert node.read("/local/f00.txt") == b"good f00.txt"


def test_activity_includes_changes_of_other_nodes_and_survives_a_restart(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as here:
        user = here.post("/system/users", username="Bo Lindqvist", rules=[{"**": "crudl---"}])
        key = here.post("/auth/keys", label="laptop", user_id=user["user_id"])["key"]
        with here.start_peer(tmp_path / "b") as there, there.client(key) as bo:
            await_idle(here, there)
            bo.put("/files/docs/a.txt", content=b"a").raise_for_status()
            await_idle(here, there)
            assert have_same_tree(here, there)
        here.restart()
        [entry] = here.get("/versions/timeline/docs", details="true")["entries"]
    [detail] = entry["details"]
    assert (detail["action"], detail["author"]["username"]) == ("added", "Bo Lindqvist")
