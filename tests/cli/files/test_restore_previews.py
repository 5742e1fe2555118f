"""Previews and listings of the past agree with what a restore does, and say what they omit."""

import json
import re
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from aeorsync import Client
from aeorsync.cli.files import restore
from aeorsync.client.base import BaseClient
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.config.settings import Exit
from aeorsync.errors import UnavailableError
from tests.support.commands.in_process import Call
from tests.support.commands.laptops import checkpoint_time
from tests.support.nodes.processes import NodeProcess
from tests.support.private.fast_kdf import quick_stretch
from tests.support.processes.patches import patched
from tests.support.seeded import seeded_bytes
from tests.support.storage.rot import rot

__all__ = ["quick_stretch"]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """A node whose garbage collection does not spare new chunks."""
    no_grace = "import aeorsync.node.storage.maintenance.collector as c; c.FULL_DISK_GRACE_MS = -1"
    with NodeProcess(tmp_path_factory.mktemp("previews") / "data", **patched(no_grace)) as node:
        yield node


@pytest.fixture
def top(tmp_path: Path) -> str:
    return f"/{tmp_path.name}"


@pytest.fixture
def client(node: NodeProcess, top: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    monkeypatch.setenv("AEORSYNC_URL", node.url)
    monkeypatch.setenv("AEORSYNC_KEY", node.key or "")
    monkeypatch.setenv("AEORSYNC_PASSPHRASE", "sesame")
    with Client(node.url, node.key) as client:
        client.mkdir(top)
        client.put(f"{top}/a.txt", b"good")
        yield client


@pytest.fixture
def limited(aeorsync: Call, client: Client, monkeypatch: pytest.MonkeyPatch) -> Client:
    """Commands use a key from which the files named ``secret`` are hidden."""
    rules = "--rule", "/**/secret=--------", "--rule", "/**=crudlify"
    key = aeorsync("keys", "create", "limited", *rules).out.splitlines()[0]
    monkeypatch.setenv("AEORSYNC_KEY", key)
    return client


def paths_of_rows(rows: list[dict[str, Any]]) -> list[str]:
    return [one["path"] for one in rows]


def test_a_later_directory_with_hidden_files_stays_in_preview_and_restore(
    aeorsync: Call, limited: Client, top: str
) -> None:
    words = "restore", top, "--at", checkpoint_time(), "--json"
    for folder in ("later", "later/inner", "later/empty"):
        limited.mkdir(f"{top}/{folder}")
    limited.put(f"{top}/later/inner/secret", b"hidden")
    limited.put(f"{top}/later/inner/seen", b"seen")
    outputs = aeorsync(*words, "--dry-run").out, aeorsync(*words).out
    for output in outputs:
        reply = json.loads(output)
        assert paths_of_rows(reply["changes"]) == [f"{top}/later/empty", f"{top}/later/inner/seen"]
        assert reply["complete"]
        assert "secret" not in output
    assert limited.read(f"{top}/later/inner/secret") == b"hidden"


def test_a_file_replaced_by_a_directory_with_hidden_files_is_not_restored(
    aeorsync: Call, limited: Client, top: str
) -> None:
    limited.put(f"{top}/b", b"file")
    words = "restore", top, "--at", checkpoint_time(), "--json"
    limited.put(f"{top}/a.txt", b"bad")
    limited.delete(f"{top}/b")
    limited.mkdir(f"{top}/b")
    limited.put(f"{top}/b/secret", b"hidden")
    outputs = aeorsync(*words, "--dry-run").out, aeorsync(*words, code=Exit.FAILED).out
    for output in outputs:
        reply = json.loads(output)
        assert paths_of_rows(reply["changes"]) == [f"{top}/a.txt"]
        assert paths_of_rows(reply["not_restored"]) == [f"{top}/b"]
        assert "directory" in reply["not_restored"][0]["reason"]
        assert "secret" not in output
    assert (limited.read(f"{top}/a.txt"), limited.read(f"{top}/b/secret")) == (b"good", b"hidden")


def test_ls_at_fails_if_it_omits_a_changed_private_folder(
    aeorsync: Call, client: Client, top: str
) -> None:
    client.make_private(f"{top}/diary", passphrase="sesame")
    aeorsync("mkdir", f"{top}/diary/monday")
    then = checkpoint_time()
    aeorsync("ls", top, "--at", then)
    aeorsync("mkdir", f"{top}/diary/tuesday")
    done = aeorsync("ls", top, "--at", then, code=Exit.PROBLEMS)
    assert "a.txt" in done.out
    assert f"{top}/diary" in done.err
    assert aeorsync("ls", f"{top}/diary", "--at", then).out.split() == ["monday/"]


def test_ls_at_lists_no_subdirectory_without_recursive(
    aeorsync: Call, client: Client, top: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.mkdir(f"{top}/sub")
    client.put(f"{top}/sub/b.txt", b"b")
    client.put(f"{top}/implied/c.txt", b"c")
    before, then = aeorsync("ls", top).out, checkpoint_time()
    client.put(f"{top}/sub/b.txt", b"changed")
    monkeypatch.setattr(BaseClient, "walk", None)
    assert aeorsync("ls", top, "--at", then).out == before


@pytest.mark.parametrize("way", ["deleted", "emptied", "private"])
def test_the_preview_of_an_undelete_shows_files_that_were_deleted_just_before(
    aeorsync: Call, client: Client, top: str, tmp_path: Path, way: str
) -> None:
    if way == "private":
        client.make_private(top := f"{top}/diary", passphrase="sesame")
    folder, source = f"{top}/sub", tmp_path / "source"
    source.write_text("text")
    aeorsync("mkdir", folder)
    for name in ("earlier", "last"):
        aeorsync("put", source, f"{folder}/{name}")
    assert "nothing" in aeorsync("restore", folder, "--dry-run").out
    aeorsync("rm", f"{folder}/earlier")
    aeorsync("rm", "-r", "--yes", f"{folder}/last" if way == "emptied" else folder)
    assert f"{folder}/earlier" in aeorsync("restore", folder, "--dry-run").out
    preview = json.loads(aeorsync("restore", folder, "--dry-run", "--json").out)
    done = json.loads(aeorsync("restore", folder, "--json").out)
    assert f"{folder}/earlier" in done["paths"]
    assert sorted(preview["paths"]) == sorted(done["paths"])
    assert (preview["complete"], preview["not_compared"]) == (True, [])


@pytest.mark.parametrize("way", ["deleted", "emptied", "private", "renamed later"])
def test_the_preview_of_an_undelete_names_the_files_whose_content_is_gone(
    aeorsync: Call, client: Client, node: NodeProcess, top: str, tmp_path: Path, way: str
) -> None:
    if way == "private":
        client.make_private(top := f"{top}/diary", passphrase="sesame")
    folder, source = f"{top}/old/sub", tmp_path / "source"
    for name in ("old", "old/sub"):
        aeorsync("mkdir", f"{top}/{name}")
    for name in ("lost", "kept"):
        source.write_text(f"{top} {name}")
        aeorsync("put", source, f"{folder}/{name}")
    aeorsync("rm", f"{folder}/lost")
    node.collect_garbage(deleted=True)
    aeorsync("rm", "-r", "--yes", f"{folder}/kept" if way == "emptied" else folder)
    if way == "renamed later":
        aeorsync("mv", f"{top}/old", f"{top}/new")
        folder = f"{top}/new/sub"
    shown = aeorsync("restore", folder, "--dry-run").out
    assert f"{folder}/lost" in shown.partition("cannot be restored")[2]
    preview = json.loads(aeorsync("restore", folder, "--dry-run", "--json").out)
    done = json.loads(aeorsync("restore", folder, "--json", code=Exit.FAILED).out)
    for reply in (preview, done):
        assert paths_of_rows(reply["not_restored"]) == [f"{folder}/lost"]
        assert f"{folder}/kept" in reply["paths"]
        assert f"{folder}/lost" not in reply["paths"]


@pytest.mark.parametrize("to_a_time", [False, True])
def test_a_key_with_a_denial_is_told_that_temporary_files_are_not_restored(
    aeorsync: Call, limited: Client, top: str, *, to_a_time: bool
) -> None:
    limited.put(f"{top}/secret~", b"an editor's backup")
    options = ("--at", checkpoint_time()) if to_a_time else ()
    limited.delete(top, recursive=True)
    shown = aeorsync("restore", top, *options).out
    assert "temporary files" in shown
    assert "secret" not in shown
    assert [one.name for one in limited.list(top)] == ["a.txt"]


@pytest.mark.parametrize("to_a_time", [False, True])
@pytest.mark.parametrize(
    ("denied", "named"),
    [
        ("/**/secret*.dwg", ["a.txt.bak", "b~"]),
        ("/elsewhere/**", ["a.txt.bak", "b~", "secret.bak", "secret.dwg~", "~WRL0001.tmp"]),
    ],
)
def test_skipped_temporary_files_are_named_unless_a_name_may_stem_from_a_denied_file(
    aeorsync: Call,
    client: Client,
    top: str,
    monkeypatch: pytest.MonkeyPatch,
    denied: str,
    named: list[str],
    *,
    to_a_time: bool,
) -> None:
    for name in ("a.txt.bak", "b~", "secret.bak", "secret.dwg~", "~WRL0001.tmp"):
        client.put(f"{top}/{name}", b"a backup")
    rules = "--rule", f"{denied}=--------", "--rule", "/**=crudlify"
    key = aeorsync("keys", "create", "limited", *rules).out.splitlines()[0]
    monkeypatch.setenv("AEORSYNC_KEY", key)
    options = ("--at", checkpoint_time()) if to_a_time else ()
    client.delete(top, recursive=True)
    shown = aeorsync("restore", top, *options, "--json", code=Exit.FAILED).out
    assert paths_of_rows(json.loads(shown)["not_restored"]) == [f"{top}/{one}" for one in named]
    assert ("secret" in shown) == ("secret.bak" in named)
    assert [one.name for one in client.list(top)] == ["a.txt"]


def test_a_restore_reads_once_and_may_take_longer_than_a_request(
    aeorsync: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reads = tmp_path / "reads"
    slow_disk = f"""
import time
from aeorsync.node.api.state import readings
from aeorsync.node.storage.content.files import FileReader
def check_content(reader, content, check=FileReader.check_content):
    with open({str(reads)!r}, "a") as file:
        print(content.size, file=file)
    time.sleep(0.3)
    check(reader, content)
FileReader.check_content, readings._WAIT_S = check_content, 0.01
"""
    progress: list[int] = []
    monkeypatch.setattr(
        restore, "_show_reading", lambda: nullcontext(lambda _, total: progress.append(total))
    )
    with NodeProcess(tmp_path / "node", **patched(slow_disk)) as node:
        monkeypatch.setenv("AEORSYNC_URL", node.url)
        monkeypatch.setenv("AEORSYNC_KEY", node.key or "")
        node.put("/docs/a", b"old")
        then = checkpoint_time()
        node.put("/docs/a", b"newer")
        aeorsync("restore", "/docs", "--at", then)
        assert node.request("GET", "/files/docs/a").content == b"old"
    assert (reads.read_text().split(), set(progress)) == (["3"], {3})


@pytest.mark.parametrize("option", ["--version", "--at"])
def test_a_restore_says_that_the_replaced_version_is_damaged(
    aeorsync: Call, node: NodeProcess, client: Client, top: str, option: str
) -> None:
    path, newer = f"{top}/a.txt", seeded_bytes(20_000)
    old = client.stat(path).version if option == "--version" else checkpoint_time()
    client.put(path, newer)
    rot(node.data, newer)
    done = aeorsync("restore", path, option, old)
    assert client.read(path) == b"good"
    assert "the replaced version is damaged" in done.out
    assert "is kept" not in done.out


def test_a_restore_prints_its_undo_command_even_if_it_cannot_ask_about_damage(
    aeorsync, client, top, monkeypatch
):
    async def fail(*_):
        raise UnavailableError("the connection broke")

    path = f"{top}/a.txt"
    old = client.stat(path).version
    client.put(path, b"newer")
    newer = client.stat(path).version
    monkeypatch.setattr(SyncCalls, "find_damaged_versions", fail)
    done = aeorsync("restore", path, "--version", old)
    assert f"--version {newer}" in done.out
    assert "could not be checked" in done.out


def test_the_restore_of_a_folder_names_the_damaged_versions_that_it_replaces(
    aeorsync: Call, node: NodeProcess, client: Client, top: str
) -> None:
    then, newer = checkpoint_time(), seeded_bytes(20_000)
    client.put(f"{top}/a.txt", newer)
    client.put(f"{top}/b.txt", b"intact")
    rot(node.data, newer)
    done = aeorsync("restore", top, "--at", then)
    assert f"damaged, and now replaced: {top}/a.txt\n" in done.out


@pytest.mark.parametrize("option", ["--version", "--at"])
@pytest.mark.parametrize("target", ["server", "folder"])
def test_a_private_restore_reports_damage_unless_the_folder_has_repaired_it(
    aeorsync: Call,
    node: NodeProcess,
    client: Client,
    top: str,
    tmp_path: Path,
    target: str,
    option: str,
) -> None:
    folder, path = tmp_path / "diary", f"{top}/diary/day"
    folder.mkdir()
    sync = "sync", folder, f"{node.url}{top}/diary", "--private"
    (folder / "day").write_text("old")
    aeorsync(*sync)
    old = checkpoint_time()
    if option == "--version":
        old = json.loads(aeorsync("stat", path, "--json").out)["version"]
    (folder / "day").write_bytes(seeded_bytes(20_000))
    aeorsync(*sync)
    (file,) = (one for one in client.walk(f"{top}/diary.private") if one.size > 20_000)
    rot(node.data, client.read(file.path), 10_000)
    done = aeorsync("restore", path if target == "server" else folder / "day", option, old)
    assert ("the replaced version is damaged" in done.out) == (target == "server")


def test_the_history_shows_no_size_for_an_unreadable_private_version(
    aeorsync: Call, node: NodeProcess, client: Client, top: str, tmp_path: Path
) -> None:
    folder, path = tmp_path / "diary", f"{top}/diary/day"
    folder.mkdir()
    sync = "sync", folder, f"{node.url}{top}/diary", "--private"
    (folder / "day").write_bytes(seeded_bytes(20_000))
    aeorsync(*sync)
    (file,) = (one for one in client.walk(f"{top}/diary.private") if one.size > 20_000)
    stored = client.read(file.path)
    (folder / "day").write_text("newer")
    aeorsync(*sync)
    rot(node.data, stored, 10_000)
    for _ in range(2):  # the first time, the node finds the damage
        shown = aeorsync("history", path).out
        assert re.findall(r"[+-]?\d+ bytes", shown) == ["5 bytes"]
    assert "its content is not on this node" in shown
