"""`aeorsync mount` and its subcommands, as real processes against a real node."""

import json
import os
import shutil
import signal
import stat
import sys
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest

from aeorsync import Client
from aeorsync.config.values import Exit
from aeorsync.runtime.clock import SystemClock, format_exact_time
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.recommended import advised
from tests.support.commands.terminal import Terminal
from tests.support.folders.mounted import MountFailedError, MountProcess
from tests.support.loopback.ports import REFUSING_URL
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.seeded import seeded_bytes
from tests.support.storage.rot import rot

PASSPHRASE = "a long enough passphrase"
_ROOTS = (f"/area {number}" for number in count())


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


@pytest.fixture
def root(node: NodeProcess) -> str:
    """Return a new folder on the node, with three files."""
    path = next(_ROOTS)
    for name in ("a.txt", "docs/b.txt", "docs/deep/c.txt"):
        node.put(f"{path}/{name}", name.encode())
    return path


@pytest.fixture
def relay(node: NodeProcess) -> Iterator[Relay]:
    with Relay(node.port) as started:
        yield started


@pytest.fixture
def prepared(node: NodeProcess, relay: Relay, root: str, tmp_path: Path) -> Iterator[MountProcess]:
    """Yield a mount through the relay that is not started. Its path needs quoting."""
    url = relay.url + root
    process = MountProcess(tmp_path / "my files", url, node.key)
    yield process
    process.close()


@pytest.fixture
def mount(prepared: MountProcess) -> MountProcess:
    prepared.start()
    return prepared


def names(directory: Path) -> list[str]:
    return sorted(path.relative_to(directory).as_posix() for path in directory.rglob("*.txt"))


def start_fails(mount: MountProcess) -> MountFailedError:
    with pytest.raises(MountFailedError) as caught:
        mount.start()
    return caught.value


def assert_no_backing_folder(mount: MountProcess) -> None:
    texts = [mount.run("mount", "status", *flag, code=None).stdout for flag in ([], ["--json"])]
    for text in (mount.output, *texts):
        assert str(mount.state.folder) not in text
        assert "aeorsync sync" not in text


# Starting and stopping


@pytest.mark.parametrize("end", ["SIGTERM", "SIGINT", "SIGHUP", "unmount"])
def test_a_mount_uploads_its_last_change_unmounts_and_exits_with_0(
    node: NodeProcess, root: str, mount: MountProcess, end: str
) -> None:
    assert (mount.path / "docs/b.txt").read_text() == "docs/b.txt"
    (mount.path / "last.txt").write_text("last")
    code = mount.unmount() if end == "unmount" else mount.stop(signal.Signals[end])
    assert code == Exit.OK, mount.output
    assert node.read(f"{root}/last.txt") == b"last"
    assert list(mount.path.iterdir()) == []
    assert [event["state"] for event in mount.events("ended")] == ["unmounted"]
    assert {event["folder"] for event in mount.events()} == {str(mount.path)}
    assert json.loads(mount.run("mount", "status", "--json").stdout) == {"mounts": []}


def test_unsent_changes_exit_with_31_stay_listed_and_are_uploaded_by_the_next_mount(
    node: NodeProcess, root: str, relay: Relay, mount: MountProcess
) -> None:
    relay.cut()
    (mount.path / "offline.txt").write_text("offline")
    assert mount.stop() == Exit.PROBLEMS
    assert "1 change is not uploaded yet" in mount.events("ended")[0]["reason"]
    shown = mount.run("mount", "status", code=Exit.PROBLEMS).stdout
    assert "not mounted" in shown
    assert advised(shown, "mount")[2] == str(mount.path)
    refusal = mount.run("mount", "forget", mount.path, code=Exit.PROBLEMS).stderr
    assert "nothing was forgotten" in refusal
    assert_no_backing_folder(mount)

    relay.restore()
    mount.url = node.url + root  # another address of the same cluster
    mount.start()
    mount.await_in_sync()
    assert node.read(f"{root}/offline.txt") == b"offline"


def test_a_killed_mount_is_reported_and_starts_again_while_the_server_is_silent(
    node: NodeProcess, root: str, relay: Relay, mount: MountProcess
) -> None:
    mount.await_in_sync()
    mount.kill()
    assert "ended without unmounting" in mount.run("mount", "status", code=Exit.FAILED).stdout
    assert_no_backing_folder(mount)
    relay.stall()
    mount.start()
    assert names(mount.path) == ["a.txt", "docs/b.txt", "docs/deep/c.txt"]
    relay.cut()
    mount.await_state("offline")
    mount.run("mount", "status", code=Exit.NODE_UNREACHABLE)
    relay.restore()
    (mount.path / "new.txt").write_text("new")
    await_idle(mount)
    assert node.read(f"{root}/new.txt") == b"new"


def test_a_first_mount_without_a_server_or_a_valid_key_fails_and_leaves_no_state(
    prepared: MountProcess,
) -> None:
    prepared.environment["AEORSYNC_KEY"] = f"aeor_k_{'0' * 16}_{'0' * 64}"
    assert start_fails(prepared).code == Exit.NODE_REFUSED
    prepared.url = f"{REFUSING_URL}/docs"
    assert start_fails(prepared).code == Exit.NODE_UNREACHABLE
    assert not list(Path(prepared.environment["XDG_STATE_HOME"]).rglob("mount.json"))


def test_a_directory_with_files_is_refused(prepared: MountProcess) -> None:
    prepared.path.mkdir()
    (prepared.path / "mine.txt").write_text("mine")
    error = start_fails(prepared)
    assert (error.code, "is not empty" in error.output) == (Exit.CONFIG, True)
    assert names(prepared.path) == ["mine.txt"]


def test_a_second_mount_at_the_same_directory_is_refused(mount: MountProcess) -> None:
    link = mount.path.with_name("link")
    link.symlink_to(mount.path)
    mount.run("mount", mount.url, mount.path, code=Exit.DATA_LOCKED)
    mount.run("mount", f"{mount.url}/docs", link, "--at", "1s", code=Exit.DATA_LOCKED)
    mount.run("mount", "forget", mount.path, code=Exit.DATA_LOCKED)
    assert (mount.path / "a.txt").read_text() == "a.txt"


def test_a_synced_folder_is_refused_as_a_mount_point(
    node: NodeProcess, prepared: MountProcess
) -> None:
    prepared.run("sync", prepared.path, node.url + next(_ROOTS))
    error = start_fails(prepared)
    assert (error.code, "is a synced folder" in error.output) == (Exit.CONFIG, True)


def test_a_sync_around_a_mount_uploads_neither_the_mount_nor_its_state(
    node: NodeProcess, mount: MountProcess
) -> None:
    (mount.path / "new.txt").write_text("new")
    mount.run("mount", "pin", mount.path)
    outer = next(_ROOTS)
    mount.run("sync", mount.path.parent, node.url + outer, code=None)
    assert [path for path in node.paths() if path.startswith(f"{outer}/")] == [
        f"{outer}/mount.log"
    ]
    assert mount.stop() == Exit.OK
    mount.start()
    mount.await_in_sync()


def test_sync_commands_do_not_list_or_forget_a_mount(
    node: NodeProcess, root: str, mount: MountProcess
) -> None:
    assert json.loads(mount.run("sync", "status", "--json").stdout) == {"folders": []}
    for folder in (mount.path, mount.state.backing):
        mount.run("sync", "forget", folder, code=Exit.USAGE)
    for verb in ("status", "release", "forget"):
        refusal = mount.run("sync", verb, mount.path, code=Exit.USAGE).stderr
        assert advised(" ".join(refusal.split()), "mount") == ["mount", verb, str(mount.path)]
    (mount.path / "new.txt").write_text("new")
    mount.await_in_sync()
    assert node.read(f"{root}/new.txt") == b"new"
    for directory in (mount.state.backing, mount.state.cache):
        assert stat.S_IMODE(directory.stat().st_mode) == 0o700


def test_a_sync_does_not_remove_a_mount_from_the_list_of_devices(
    node: NodeProcess, root: str, mount: MountProcess, tmp_path: Path
) -> None:
    wait_until(
        lambda: f'"{root}"' in mount.run("devices", "list", "--json", *node.client_flags).stdout
    )
    assert mount.stop() == Exit.OK
    mount.run("sync", tmp_path / "synced", node.url + next(_ROOTS))
    assert f'"{root}"' in mount.run("devices", "list", "--json", *node.client_flags).stdout


def test_deleting_the_state_ends_the_mount_and_deletes_nothing_on_the_server(
    node: NodeProcess, root: str, mount: MountProcess
) -> None:
    mount.await_in_sync()
    shutil.rmtree(mount.state.record.folder, ignore_errors=True)
    assert mount.wait() == Exit.DATA_UNUSABLE, mount.output
    mount.start()
    mount.await_in_sync()
    assert names(mount.path) == ["a.txt", "docs/b.txt", "docs/deep/c.txt"]
    assert node.read(f"{root}/a.txt") == b"a.txt"


def test_reads_follow_a_new_login(
    node: NodeProcess, prepared: MountProcess, tmp_path: Path
) -> None:
    del prepared.environment["AEORSYNC_KEY"]
    prepared.environment["XDG_CONFIG_HOME"] = str(tmp_path / "config")
    server = prepared.url.rpartition("/")[0]
    created = json.loads(prepared.run("keys", "create", "--json", *node.client_flags).stdout)
    prepared.run("login", server, "--key", created["key"])
    prepared.start()
    assert (prepared.path / "a.txt").read_text() == "a.txt"
    prepared.run("keys", "revoke", created["key_id"], "--yes", *node.client_flags)
    prepared.run("login", server, "--key", str(node.key))

    def is_readable() -> bool:
        try:
            return (prepared.path / "docs/b.txt").read_text() == "docs/b.txt"
        except OSError:
            return False

    wait_until(is_readable)


def test_a_terminal_shows_the_mount_and_ctrl_c_ends_it(prepared: MountProcess) -> None:
    command = [sys.executable, "-m", "aeorsync", "mount", prepared.url, str(prepared.path)]
    with Terminal(command, prepared.environment) as terminal:
        terminal.await_text("mounted")
        (prepared.path / "typed.txt").write_text("typed")
        terminal.await_text("typed.txt")
        terminal.type("\x03")
        assert terminal.await_end() == Exit.OK
    assert not os.path.ismount(prepared.path)


# Status and pins


def test_status_has_the_fields_of_sync_status_and_the_pins_and_cache_size(
    node: NodeProcess, mount: MountProcess, tmp_path: Path
) -> None:
    mount.run("sync", tmp_path / "synced", node.url + next(_ROOTS))
    [synced] = json.loads(mount.run("sync", "status", "--json").stdout)["folders"]
    mount.await_in_sync()
    status = mount.status()
    assert status.keys() == {*synced, "pinned", "cache_bytes"}
    assert (status["local"], status["pinned"], status["is_running"]) == (str(mount.path), [], True)
    (mount.path / "a.txt").read_bytes()
    wait_until(lambda: mount.read_status()["cache_bytes"] > 0)
    mount.run("mount", "status", tmp_path, code=Exit.USAGE)


def test_pin_returns_when_the_files_can_be_read_offline(relay: Relay, mount: MountProcess) -> None:
    mount.run("mount", "pin", "deep", "../a.txt", cwd=mount.path / "docs")
    relay.cut()
    assert (mount.path / "docs/deep/c.txt").read_text() == "docs/deep/c.txt"
    assert (mount.path / "a.txt").read_text() == "a.txt"
    assert mount.status()["pinned"] == ["a.txt", "docs/deep"]

    refusal = mount.run("mount", "unpin", mount.path / "docs/deep/c.txt", code=Exit.USAGE).stderr
    mount.run(*advised(refusal, "mount unpin"))
    assert mount.status()["pinned"] == ["a.txt"]
    mount.run("mount", "unpin", mount.path / "docs", code=Exit.USAGE)
    mount.run("mount", "unpin", mount.path)
    assert mount.status()["pinned"] == []


def test_pin_fails_for_a_missing_path_while_offline_and_without_a_mount(
    relay: Relay, mount: MountProcess
) -> None:
    mount.run("mount", "pin", mount.path / "none", code=Exit.NOT_FOUND)
    mount.run("mount", "pin", mount.path.parent, code=Exit.USAGE)
    relay.cut()
    error = mount.run("mount", "pin", mount.path / "docs", code=Exit.NODE_UNREACHABLE).stderr
    assert "2 files could not be downloaded yet" in error
    assert mount.stop() == Exit.OK
    assert "is not mounted" in mount.run("mount", "pin", mount.path, code=Exit.USAGE).stderr
    assert mount.status()["pinned"] == ["docs"]


def test_the_advice_for_a_conflict_of_an_online_only_file_resolves_it(
    node: NodeProcess, root: str, mount: MountProcess
) -> None:
    fork = ("--fork", "other", *node.client_flags)
    mount.run("fork", "create", "other", *node.client_flags)
    mount.run("put", __file__, f"{root}/both.txt", *fork)
    node.put(f"{root}/both.txt", b"main")
    mount.run("fork", "promote", "other", *node.client_flags, code=None)
    assert mount.await_in_sync()["state"] == "conflicts"
    shown = mount.run("mount", "status", code=Exit.CONFLICTS).stdout
    assert "deleted" not in shown
    mount.run(*advised(shown, "conflicts show"))
    mount.run(*advised(shown, "conflicts resolve"))
    assert mount.await_in_sync()["state"] == "in-sync"


# Held deletions, and forgetting


def hold_deletions(node: NodeProcess, root: str, mount: MountProcess, side: str) -> str:
    """Delete 30 files on one side at once, and return the status that shows them as held."""
    for number in range(30):
        node.put(f"{root}/many/{number}.txt")
    mount.flags = ("--max-delete", "5")
    mount.start()
    mount.await_in_sync()
    if side == "server":
        mount.run("rm", "-r", "--yes", f"{root}/many", *node.client_flags)
    else:
        shutil.rmtree(mount.path / "many")
    status = mount.idle_status()
    assert status["state"] == "problems"
    assert any(one["count"] >= 25 for one in status["held"])
    assert_no_backing_folder(mount)
    return mount.run("mount", "status", code=Exit.MASS_DELETION).stdout


def count_on_server(node: NodeProcess, root: str) -> int:
    return sum(path.startswith(f"{root}/many/") for path in node.paths())


@pytest.mark.parametrize("side", ["mount", "server"])
def test_the_advised_release_carries_out_held_deletions(
    node: NodeProcess, root: str, prepared: MountProcess, side: str
) -> None:
    shown = hold_deletions(node, root, prepared, side)
    prepared.run(*advised(shown, "mount release"))
    assert prepared.await_in_sync()["state"] == "in-sync"
    assert (count_on_server(node, root), names(prepared.path / "many")) == (0, [])
    prepared.run("mount", "release", prepared.path, code=Exit.USAGE)


def test_the_advised_restore_brings_back_files_that_were_deleted_in_the_mount(
    node: NodeProcess, root: str, prepared: MountProcess
) -> None:
    shown = hold_deletions(node, root, prepared, "mount")
    result = prepared.run(*advised(shown, "mount restore")).stdout
    if "aeorsync restore" in result:  # some were deleted before the limit was reached
        prepared.run(*advised(result, "restore"), "--yes")
    prepared.await_in_sync()
    assert len(names(prepared.path / "many")) == 30
    assert count_on_server(node, root) == 30
    prepared.run("mount", "restore", prepared.path, code=Exit.USAGE)


def test_the_advised_restore_brings_back_files_that_were_deleted_on_the_server(
    node: NodeProcess, root: str, prepared: MountProcess
) -> None:
    shown = hold_deletions(node, root, prepared, "server")
    prepared.run(*advised(shown, "restore"), "--yes")
    assert prepared.await_in_sync()["state"] == "in-sync"
    assert count_on_server(node, root) == len(names(prepared.path / "many")) == 30


def test_the_advised_release_uploads_a_withheld_file(
    node: NodeProcess, root: str, prepared: MountProcess
) -> None:
    node.put(f"{root}/.aeorsyncignore", b"*.env\n")
    prepared.start()
    (prepared.path / "local.env").write_text("secret")
    prepared.await_in_sync()
    node.put(f"{root}/.aeorsyncignore", b"")
    [problem] = prepared.idle_status()["problems"]
    assert_no_backing_folder(prepared)
    assert node.read(f"{root}/local.env") is None
    prepared.run(*find_recommended_command(problem["message"], "mount release"))
    prepared.await_in_sync()
    assert node.read(f"{root}/local.env") == b"secret"


def test_forget_keeps_ignored_files_unless_told_to_discard_them(
    node: NodeProcess, root: str, mount: MountProcess
) -> None:
    (mount.path / ".aeorsyncignore").write_text("*.local\n")
    mount.await_in_sync()
    (mount.path / "only here.local").write_text("not uploaded")
    assert mount.stop() == Exit.OK
    folder = mount.state.folder
    refusal = mount.run("mount", "forget", mount.path, code=Exit.PROBLEMS).stderr
    assert "only here.local" in refusal
    mount.run(*advised(refusal, "mount forget"))
    assert not folder.exists()
    mount.start()
    mount.await_in_sync()
    assert mount.stop() == Exit.OK
    mount.run("mount", "forget", mount.path)
    assert node.read(f"{root}/a.txt") == b"a.txt"


def test_forget_keeps_pinned_files_until_the_server_confirms_that_it_has_them(
    node: NodeProcess, root: str, relay: Relay, mount: MountProcess
) -> None:
    mount.run("mount", "pin", mount.path / "a.txt")
    assert mount.stop() == Exit.OK
    relay.cut()
    refusal = mount.run("mount", "forget", mount.path, code=Exit.PROBLEMS).stderr
    assert "could not confirm" in " ".join(refusal.split())
    relay.restore()
    node.delete(f"{root}/a.txt")
    refusal = mount.run("mount", "forget", mount.path, code=Exit.PROBLEMS).stderr
    assert "only on this disk: a.txt" in " ".join(refusal.split())
    node.put(f"{root}/a.txt", b"a.txt")
    mount.run("mount", "forget", mount.path)


@pytest.mark.parametrize("is_pinned", [False, True], ids=["cached", "pinned"])
def test_forget_keeps_a_file_whose_copy_on_the_server_has_rotted(
    node: NodeProcess, root: str, prepared: MountProcess, *, is_pinned: bool
) -> None:
    photo = seeded_bytes(300_000)
    node.put(f"{root}/photo.jpg", photo)
    prepared.start()
    prepared.await_in_sync()
    if is_pinned:
        prepared.run("mount", "pin", prepared.path / "photo.jpg")
    assert (prepared.path / "photo.jpg").read_bytes() == photo
    assert (prepared.path / "a.txt").read_bytes() == b"a.txt"
    assert prepared.stop() == Exit.OK
    node.put(f"{root}/a.txt", b"an edit does not make the cached version precious")
    rot(node.data, photo)
    refusal = prepared.run("mount", "forget", prepared.path, code=Exit.PROBLEMS).stderr
    assert "has damaged or lost these files: photo.jpg." in " ".join(refusal.split())


# Private folders and the past


def test_a_private_mount_asks_for_its_passphrase_once_and_stays_private(
    node: NodeProcess, tmp_path: Path
) -> None:
    root = next(_ROOTS)
    with Client(node.url, node.key) as client:
        client.make_private(root, passphrase=PASSPHRASE)
        private = client.private(root, passphrase=PASSPHRASE)
        private.put(f"{root}/diary.txt", b"secret")
        mount = MountProcess(tmp_path, node.url + root, node.key)
        assert start_fails(mount).code == Exit.USAGE  # there is no terminal to ask at
        mount.environment["AEORSYNC_PASSPHRASE"] = PASSPHRASE
        with mount:
            assert mount.stop() == Exit.OK
            del mount.environment["AEORSYNC_PASSPHRASE"]
            mount.start()
            assert (mount.path / "diary.txt").read_text() == "secret"
            (mount.path / "new.txt").write_text("new")
            assert mount.await_in_sync()["is_private"]
            assert mount.stop() == Exit.OK
            mount.flags = ("--at", "0s")
            mount.start()
            assert (mount.path / "diary.txt").read_text() == "secret"
        assert private.read(f"{root}/new.txt") == b"new"
    assert not any("new.txt" in path for path in node.paths() if path.startswith(f"{root}."))


def test_the_past_is_mounted_read_only_and_leaves_no_files_even_after_a_kill(
    node: NodeProcess, root: str, prepared: MountProcess
) -> None:
    with Client(node.url, node.key) as client:
        then = client.stat(f"{root}/docs/deep/c.txt").updated_at
    wait_until(lambda: SystemClock().now_ms() > then + 10)
    node.put(f"{root}/a.txt", b"changed")
    prepared.flags = ("--snapshot", "unknown")
    assert start_fails(prepared).code == Exit.NOT_FOUND
    prepared.flags = ("--at", format_exact_time(then))
    prepared.start()
    assert (prepared.path / "a.txt").read_text() == "a.txt"
    with pytest.raises(OSError, match="Read-only"):
        (prepared.path / "new.txt").write_text("new")
    state = Path(prepared.environment["XDG_STATE_HOME"])
    [scratch] = state.rglob("past")
    assert stat.S_IMODE(scratch.stat().st_mode) == 0o700
    (scratch / "left").touch()
    prepared.kill()
    prepared.start()
    assert not (scratch / "left").exists()
    assert prepared.stop(signal.SIGINT) == Exit.OK
    assert not scratch.exists()
    assert not os.path.ismount(prepared.path)


def test_a_snapshot_is_mounted_with_its_files(
    node: NodeProcess, root: str, prepared: MountProcess
) -> None:
    prepared.run("snapshots", "create", "before", *node.client_flags)
    node.put(f"{root}/a.txt", b"changed")
    prepared.flags = ("--snapshot", "before")
    prepared.start()
    assert names(prepared.path) == ["a.txt", "docs/b.txt", "docs/deep/c.txt"]
    assert (prepared.path / "a.txt").read_text() == "a.txt"
