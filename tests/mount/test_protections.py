"""What protects or recognizes a synced folder does the same for a mount."""

import errno
import json
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.config.values import Exit
from aeorsync.device.folder.ledger.user_pauses import Pauses
from aeorsync.runtime import private_marker
from tests.mount.places import Place, error_of, files_in, place_on
from tests.support.commands.recommended import advised
from tests.support.desktop.page import computer_with_page
from tests.support.folders.mounted import MountProcess, copy_data
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.seeded import seeded_bytes


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


@pytest.fixture
def place(node: NodeProcess, tmp_path: Path) -> Iterator[Place]:
    with place_on(node, tmp_path / "home") as made:
        made.mount.environment["AEORSYNC_URL"] = made.relay.url
        yield made


@pytest.fixture
def diary(node: NodeProcess, tmp_path: Path) -> Iterator[Place]:
    with place_on(node, tmp_path / "home", is_private=True) as made:
        made.mount.environment["AEORSYNC_URL"] = made.relay.url
        yield made


def test_a_mount_has_no_desktop_trash_and_uploads_no_copied_one(place: Place) -> None:
    top = place.start({"hr/salaries": b"figures"})
    assert error_of((top / ".Trash-1000").mkdir) == errno.EPERM
    (top / "stick/.Trash-1000").mkdir(parents=True)
    (top / "hr/salaries").rename(top / "stick/.Trash-1000/salaries")
    place.mount.await_in_sync()
    assert (place.remote_files(), files_in(top)) == (
        {},
        {"stick/.Trash-1000/salaries": b"figures"},
    )


def test_put_skips_desktop_trash_and_folder_icons(place: Place, tmp_path: Path) -> None:
    stick = tmp_path / "stick"
    for path in ("kept", "Icon\r", "$RECYCLE.BIN/a", "d/.Trash-0/files/a", ".local/share/Trash/a"):
        (stick / path).parent.mkdir(parents=True, exist_ok=True)
        (stick / path).write_text("")
    url = place.node.url + place.root
    assert place.mount.run("put", stick, url).stderr.count("is a trash directory") == 3
    place.mount.run("put", stick / "kept", stick / "$RECYCLE.BIN", url)
    place.mount.run("put", stick / "d/.Trash-0/files", f"{url}/named")
    assert sorted(place.remote_files()) == ["kept", "named/a"]


@pytest.mark.parametrize("flags", [(), ("--at", "0s")], ids=["writable", "past"])
def test_nothing_of_a_private_mount_is_uploaded_unencrypted(
    diary: Place, tmp_path: Path, flags: tuple[str, ...]
) -> None:
    top, run = diary.start({"sub/page": b"SECRET text"}, *flags), diary.mount.run
    assert (top / "sub/page").read_bytes() == b"SECRET text"
    shutil.copytree(top, tmp_path / "outer/copy", copy_function=shutil.copyfile)
    if not flags:
        (top / private_marker.FILE).unlink()
        assert "mount forget" in run("private", "unmark", top, "--yes", code=Exit.USAGE).stderr
    with Relay(diary.node.port) as wire:
        wire.captured = bytearray()
        plain = f"{wire.url}{diary.root}-plain"
        assert "private" in run("put", top.parent, plain, code=Exit.FAILED).stderr
        for source in (top, top / "sub/page", tmp_path / "outer/copy"):
            assert "private folder" in run("put", source, plain, code=Exit.USAGE).stderr
        for source in (top, top / "sub", top.parent, tmp_path / "outer"):
            run("sync", source, f"{plain}-{source.name}", code=None)
        assert b"SECRET" not in wire.captured
    paths = [path for path in diary.node.paths() if path.startswith(f"{diary.root}-plain")]
    assert not [path for path in paths if "/page" in path or "/cache/" in path or ".key" in path]


def test_a_private_folder_that_is_copied_into_a_plain_mount_is_not_uploaded(
    place: Place, tmp_path: Path
) -> None:
    top = place.start({})
    (top / "diary").mkdir()
    (tmp_path / "diary").mkdir()
    private_marker.mark(tmp_path / "diary")
    shutil.copy(tmp_path / "diary" / private_marker.FILE, top / "diary")
    (top / "diary/page").write_text("secret")
    (top / "public").write_text("public")
    await_idle(place.mount)
    assert place.read("public")
    assert place.mount.read_status()["problems"]
    (top / "diary").chmod(0o750)  # a scan of only this path must not clear its problem
    (top / "later").write_text("later")
    await_idle(place.mount)
    assert place.read("later")
    assert not place.mount.read_status()["waiting"]
    assert [problem["path"] for problem in place.mount.status()["problems"]] == ["diary"]
    assert place.remote_files() == {"public": b"public", "later": b"later"}
    place.mount.run("private", "unmark", top / "diary", "--yes")
    await_idle(place.mount)
    assert place.read("diary/page") == b"secret"


def test_a_sync_inside_a_mount_may_not_feed_it(place: Place) -> None:
    top = place.start({"d/a": b"a"})
    done = place.mount.run("sync", top / "d", f"{place.mount.url}/d/copy", code=Exit.CONFIG)
    assert "endlessly" in done.stdout + done.stderr
    assert place.remote_files() == {"d/a": b"a"}


def test_a_suspended_mount_blocks_no_command_outside_it(place: Place, tmp_path: Path) -> None:
    place.start({"a": b"a"})
    assert place.mount.process is not None
    place.mount.process.send_signal(signal.SIGSTOP)
    place.mount.run("sync", tmp_path / "synced", place.mount.url)
    assert place.mount.run("cat", "./a", cwd=tmp_path / "synced").stdout == "a"


def test_commands_take_a_path_in_a_mount(place: Place) -> None:
    top, run = place.start({"d/plan": b"first", "gone": b"gone"}), place.mount.run
    first = place.server.stat(f"{place.root}/d/plan").version
    (top / "d/plan").write_bytes(b"second")
    (top / "gone").unlink()
    run("restore", top / "d/plan", "--version", first)
    assert (top / "d/plan").read_bytes() == b"first"
    run("restore", "./gone", cwd=top)
    assert (top / "gone").read_bytes() == b"gone"
    assert first in run("history", "plan", "--json", cwd=top / "d").stdout
    assert place.remote_files() == {"d/plan": b"first", "gone": b"gone"}


def test_get_and_sync_download_into_a_mount(place: Place) -> None:
    top, source = place.start({}), f"{place.root}-source"
    place.node.put(f"{source}/d/a", b"a")
    place.mount.run("get", f"{place.node.url}{source}/d/a", "-o", top / "single")
    place.mount.run("get", place.node.url + source, "-o", top / "got")
    place.mount.run("sync", top / "synced", place.node.url + source)
    place.mount.await_in_sync()
    assert place.remote_files() == dict.fromkeys(("single", "got/d/a", "synced/d/a"), b"a")


@pytest.mark.parametrize("deleted_on", ["mount", "server"])
def test_the_desktop_app_shows_a_mount_and_restores_its_held_deletions(
    node: NodeProcess, tmp_path: Path, deleted_on: str
) -> None:
    files = {f"many/{number}": b"text" for number in range(30)}
    with place_on(node, tmp_path) as place, computer_with_page(tmp_path / "home") as computer:
        place.mount.environment["XDG_STATE_HOME"] = str(computer.home / ".local/state")
        place.mount.environment["XDG_CONFIG_HOME"] = str(computer.home / ".config")
        place.mount.run("login", place.relay.url, "--key", node.key)
        top = place.start(files, "--max-delete", "5")
        place.mount.run("sync", "pause")
        if deleted_on == "mount":
            shutil.rmtree(top / "many")
        else:
            place.server.delete(f"{place.root}/many", recursive=True)
        computer.sign_in()
        computer.choose(top)
        computer.client.post("/desktop/resume", json={}).raise_for_status()
        wait_until(lambda: computer.client.get("/desktop/overview").json()["folders"][0]["held"])
        overview = computer.client.get("/desktop/overview")
        assert str(place.mount.state.backing) not in overview.text
        [held] = overview.json()["folders"][0]["held"]
        choice = {"side": held["side"], "count": held["count"]}
        computer.client.post("/desktop/held/restore", json=choice).raise_for_status()
        wait_until(lambda: files_in(top) == files)
        place.mount.await_in_sync()
        assert place.remote_files() == files


def test_a_paused_mount_syncs_nothing_until_it_is_resumed(place: Place) -> None:
    top, run = place.start({"a": b"a", "b": b"b"}), place.mount.run
    version = place.server.stat(f"{place.root}/a").version
    assert str(top) in run("sync", "pause").stdout
    (top / "a").write_bytes(b"edited")
    place.put("remote", b"")
    assert (place.mount.status()["state"], (top / "b").read_bytes()) == ("paused", b"b")
    refusal = run("restore", top / "a", "--version", version, code=Exit.PROBLEMS).stderr
    assert "has not uploaded a" in " ".join(refusal.split())
    assert not (top / "remote").exists()
    assert (place.mount.stop(), place.read("a")) == (Exit.PROBLEMS, b"a")
    place.mount.start()
    run(*advised(place.mount.run("mount", "pin", top, code=Exit.PAUSED).stderr, "sync resume"))
    place.mount.await_in_sync()
    assert place.read("a") == b"edited"
    paused = json.loads(run("sync", "pause", top / "a", "--json").stdout)["folders"]
    assert [(folder["local"], folder["is_paused"]) for folder in paused] == [(str(top), True)]


def test_a_metered_network_pauses_a_mount_until_it_is_left(place: Place) -> None:
    top = place.start({})
    pauses = Pauses(Path(place.mount.environment["XDG_STATE_HOME"], "aeorsync"))
    pauses.renew_metered()
    wait_until(lambda: place.mount.events("paused"))
    (top / "a").write_bytes(b"a")
    assert (place.mount.status()["state"], place.read("a")) == ("paused", None)
    pauses.end_metered()
    await_idle(place.mount)
    assert place.read("a") == b"a"


def test_a_folder_in_a_mount_is_not_converted_to_a_private_one(place: Place) -> None:
    top = place.start({"d/a": b"a"})
    for local, url in ((top, place.mount.url), (top / "d", f"{place.mount.url}/d")):
        refusal = place.mount.run("private", "convert", local, url, "--yes", code=Exit.USAGE)
        assert "is a mount; nothing was changed" in " ".join(refusal.stderr.split())
    assert place.remote_files() == files_in(top) == {"d/a": b"a"}
    assert not list(top.rglob(private_marker.FILE))


@pytest.mark.parametrize("option", ["-a", "-r"], ids=["with attributes", "without"])
def test_a_mount_syncs_after_its_home_directory_is_copied(
    place: Place, tmp_path: Path, option: str
) -> None:
    top = place.start({"online": b"1", "d/pinned": b"2", "d/changed": b"3", "d/deleted": b"4"})
    place.mount.run("mount", "pin", top / "d")
    place.mount.run("sync", "pause")
    (top / "unsent").write_bytes(b"5")
    assert place.mount.stop() == Exit.PROBLEMS
    place.mount.run("sync", "resume")
    place.put("d/changed", b"elsewhere")
    place.server.delete(f"{place.root}/d/deleted")
    top.parent.rename(tmp_path / "old disk")
    subprocess.run(["cp", option, tmp_path / "old disk", top.parent], check=True)
    place.mount.start()
    (top / "today").write_bytes(b"6")
    if option == "-r":  # nothing shows that the file was not put back, so its owner decides
        wait_until(lambda: "release --withheld" in str(place.mount.read_status()["problems"]))
        (top / "d/deleted").unlink()
    assert place.mount.await_in_sync()["state"] == "in-sync"
    expected = {"online": b"1", "d/pinned": b"2", "d/changed": b"elsewhere"}
    assert place.remote_files() == files_in(top) == {**expected, "unsent": b"5", "today": b"6"}


def test_the_advice_after_a_server_is_reinstalled_keeps_all_local_files(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "old") as old, Relay(old.port) as relay:
        for name in ("online", "cached", "d/pinned"):
            old.put(f"/docs/{name}", name.encode())
        with MountProcess(tmp_path / "home", f"{relay.url}/docs", old.key) as mount:
            assert (mount.path / "cached").read_bytes() == b"cached"
            mount.run("mount", "pin", mount.path / "d")
            assert mount.stop() == Exit.OK
        with NodeProcess(tmp_path / "new") as new:
            relay.target = new.port
            mount.environment["AEORSYNC_KEY"] = new.key
            with mount:
                (mount.path / "today").write_bytes(b"today")
                wait_until(lambda: "--keep-files" in mount.read_status()["reason"])
                advice = advised(mount.status()["reason"], "mount forget")
                assert mount.unmount() == Exit.PROBLEMS
            assert "today" in mount.run("mount", "forget", mount.path, code=Exit.PROBLEMS).stderr
            mount.run(*advice)
            mount.url = f"{new.url}/docs"
            with mount:
                mount.await_in_sync()
                expected = {name: name.encode() for name in ("cached", "d/pinned", "today")}
                assert files_in(mount.path) == expected
                assert {name: new.read(f"/docs/{name}") for name in expected} == expected


@pytest.mark.parametrize("is_private", [False, True], ids=["plain", "private"])
def test_cached_files_that_a_restored_server_has_lost_are_uploaded_again(
    node: NodeProcess, tmp_path: Path, *, is_private: bool
) -> None:
    cached = {"edited": b"second", "new/large": seeded_bytes(300_000), "new/empty": b""}
    with place_on(node, tmp_path, is_private=is_private) as place:
        place.put("edited", b"first")
        copy_data(node, node.data, tmp_path / "backup")
        top = place.start({**cached, "uncached": b"never read"})
        assert {path: (top / path).read_bytes() for path in cached} == cached
        assert place.mount.stop() == Exit.OK
        copy_data(node, tmp_path / "backup", node.data)
        place.mount.start()
        await_idle(place.mount)
        assert place.remote_files() == cached
        assert {path: (top / path).read_bytes() for path in cached} == cached
        assert "uncached" in [event["path"] for event in place.mount.events("noted")]
