"""Saves, pins, directory times, signals, modes and groups behave in a mount as on other disks."""

import os
import random
import signal
import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from aeorsync.wire.limits import MIB
from tests.mount.places import Place, files_in, names_in, place_on
from tests.support.nodes.processes import NodeProcess, wait_until


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


@pytest.fixture
def place(node: NodeProcess, tmp_path: Path) -> Iterator[Place]:
    with place_on(node, tmp_path) as made:
        yield made


def test_a_pin_survives_a_save_that_renames_the_file_and_follows_other_renames(place):
    names = ["emacs", "ide", "moved", "vim"]
    top = place.start(dict.fromkeys(names, b"old"))
    place.mount.run("mount", "pin", *(top / name for name in names))
    for name, backup in [("vim", "vim~"), ("emacs", "emacs~")]:
        (top / name).rename(top / backup)
        (top / name).write_bytes(b"new")
    (top / "vim~").unlink()
    (top / "ide.tmp").write_bytes(b"new")
    (top / "ide").rename(top / "ide.old")
    (top / "ide.tmp").rename(top / "ide")
    (top / "ide.old").unlink()
    (top / "moved").rename(top / "target")
    assert place.mount.status()["pinned"] == ["emacs", "ide", "target", "vim"]


def test_the_time_of_a_directory_changes_when_an_uncached_file_arrives_or_goes(place):
    top = place.start({f"{folder}/{name}": b"x" for folder in "de" for name in "abcd"})
    changes = [
        lambda: place.put("d/new", b"new"),
        lambda: place.server.delete(f"{place.root}/d/a"),
        (top / "d/b").unlink,
        lambda: (top / "d/c").rename(top / "e/moved"),
        lambda: (top / "e/moved").rename(top / "d/back"),
    ]
    place.mount.await_in_sync()
    for change in changes:
        os.utime(top / "d", (1000, 1000))
        change()
        place.mount.await_in_sync()
        assert (top / "d").stat().st_mtime > 1000


def test_signals_during_the_first_write_do_not_restart_the_download(place):
    data = random.Random(1).randbytes(3 * MIB)
    top = place.start({"file": data})
    place.relay.rate = MIB
    script = (
        "import os, signal; signal.signal(signal.SIGALRM, lambda *_: None);"
        "signal.setitimer(signal.ITIMER_REAL, 0.1, 0.1);"
        "os.write(os.open('file', os.O_WRONLY), b'edit'); signal.setitimer(signal.ITIMER_REAL, 0)"
    )
    subprocess.run([sys.executable, "-c", script], cwd=top, check=True, timeout=60)
    assert (top / "file").read_bytes() == b"edit" + data[4:]


def test_offline_a_cached_directory_can_be_renamed_and_pinned(place):
    top = place.start({"a/1": b"1", "a/b/2": b"2", "c/3": b"3", "c/d/4": b"4"})
    files_in(top)
    place.relay.cut()
    (top / "a").rename(top / "moved")
    place.mount.run("mount", "pin", top / "c")
    assert place.is_local("c/d/4")
    place.relay.restore()
    expected = {"moved/1": b"1", "moved/b/2": b"2", "c/3": b"3", "c/d/4": b"4"}
    assert place.mount.await_in_sync()["conflicts"] == []
    assert place.remote_files() == files_in(top) == expected


def test_stopping_the_mount_during_a_save_does_not_publish_half_a_file(place):
    before = {".aeorsyncignore": b"*.log\n", "plan": b"whole", "flushed": b"old"}
    top = place.start(before)
    opened = {
        name: os.open(top / name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
        for name in ("plan", "new", "ignored.log", "flushed", "finished")
    }
    for descriptor in opened.values():
        os.write(descriptor, b"half")
    os.close(os.open(top / "new", os.O_WRONLY))  # as touch does; the first writer goes on
    os.fsync(opened["flushed"])
    wait_until(lambda: place.read("flushed") == b"half")
    place.mount.process.send_signal(signal.SIGTERM)
    os.write(opened["finished"], b" and the rest")
    os.close(opened.pop("finished"))
    assert place.mount.wait() == 0
    for descriptor in opened.values():
        with suppress(OSError):
            os.close(descriptor)
    expected = before | {"flushed": b"half", "finished": b"half and the rest"}
    assert place.remote_files() == expected
    place.mount.start()
    kept = [name for name in names_in(top) if ".unfinished-" in name]
    assert [name.split(".")[1] for name in kept] == ["#new", "#plan"]
    assert files_in(top) == expected | dict.fromkeys([*kept, "ignored.log"], b"half")
    place.mount.await_in_sync()
    assert place.remote_files() == expected


def test_an_unfinished_save_that_began_by_removing_the_file_does_not_delete_it(place):
    top = place.start({"plan": b"whole"})
    place.relay.cut()
    (top / "plan").unlink()
    with suppress(OSError), (top / "plan").open("wb", buffering=0) as file:
        file.write(b"half")
        place.mount.stop()  # closing the file then fails
    assert not place.mount.is_running
    place.relay.restore()
    place.mount.start()
    place.mount.await_in_sync()
    assert place.remote_files() == {"plan": b"whole"}


def test_the_owner_keeps_read_access_so_that_every_mode_can_be_uploaded(place):
    top = place.start({"old": b"old"})
    os.close(os.open(top / "created", os.O_WRONLY | os.O_CREAT, 0o200))
    (top / "changed").write_bytes(b"x")
    (top / "changed").chmod(0)
    (top / "directory").mkdir(0o300)
    modes = [(top / name).stat().st_mode for name in ("created", "changed", "directory")]
    assert list(map(stat.S_IMODE, modes)) == [0o600, 0o400, 0o700]


def test_a_file_can_be_given_to_a_secondary_group_of_the_user(place):
    if os.geteuid():
        pytest.skip("needs root")
    place.mount.environment["PYTHONUNBUFFERED"] = "2"  # a forked process would not get the group
    groups = os.getgroups()
    os.setgroups([*groups, 4242])
    try:
        top = place.start({"file": b"x"})
    finally:
        os.setgroups(groups)
    os.chown(top / "file", -1, 4242)
    with pytest.raises(PermissionError):
        os.chown(top / "file", -1, 4243)
