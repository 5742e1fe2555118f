"""What programs see in a mount: the table in `docs/reference/mounts.md`, with real calls."""

import errno
import os
import random
import shutil
import stat
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.local import Fingerprint
from aeorsync.wire.limits import KIB, MIB
from tests.mount.places import Place, error_of, files_in, names_in, place_on, read_or_none
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.processes.patches import patched
from tests.support.seeded import seeded_bytes
from tests.support.storage.rot import rot

LARGE = random.Random(1).randbytes(3 * MIB)
EVERYTHING_PROVEN = """
from aeorsync.device.mount import eviction

async def find_proven(_, files):
    return {synced.content for synced in files.values()}

eviction.find_proven = find_proven
"""
plain_only = pytest.mark.parametrize("place", ["plain"], indirect=True)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


@pytest.fixture(params=["plain", "private"])
def place(request, node: NodeProcess, tmp_path: Path) -> Iterator[Place]:
    with place_on(node, tmp_path, is_private=request.param == "private") as made:
        yield made


def test_offline_the_tree_is_listed_and_an_uncached_read_fails_with_eio(place):
    top = place.start({"seen": b"cached", "a/b/unseen": b"remote"})
    assert (top / "seen").read_bytes() == b"cached"
    assert place.mount.stop() == 0
    place.relay.cut()
    place.mount.start()
    assert (top / "a/b/unseen").stat().st_size == 6
    assert (top / "seen").read_bytes() == b"cached"
    assert error_of((top / "a/b/unseen").read_bytes) == errno.EIO
    assert error_of(lambda: (top / "a").rename(top / "c")) == errno.EHOSTDOWN
    assert error_of(lambda: (top / "a/b/unseen").chmod(0o700)) == errno.EHOSTDOWN
    (top / "seen").rename(top / "moved")
    place.relay.restore()
    wait_until(lambda: read_or_none(top / "a/b/unseen") == b"remote")
    place.mount.await_in_sync()
    assert place.remote_files() == {"moved": b"cached", "a/b/unseen": b"remote"}


@plain_only
def test_what_was_closed_survives_a_kill_and_nothing_else_changes(place):
    top = place.start({"appended": b"1", "replaced": b"2", "deleted": b"3", "d/kept": b"4"})
    (top / "appended").read_bytes()
    place.relay.cut()
    with (top / "appended").open("ab") as file:
        file.write(b"+")
    (top / "temporary").write_bytes(b"saved")
    (top / "temporary").replace(top / "replaced")
    (top / "deleted").unlink()
    place.mount.kill()
    place.relay.restore()
    place.mount.start()
    assert place.mount.await_in_sync()["conflicts"] == []
    expected = {"appended": b"1+", "replaced": b"saved", "d/kept": b"4"}
    assert place.remote_files() == files_in(top) == expected


@plain_only
def test_emptying_the_backing_folder_deletes_nothing_on_the_server(place):
    top = place.start({"d/online": b"1", ".aeorsyncignore": b"*.key\n"})
    (top / "d/written").write_bytes(b"2")
    (top / "link").symlink_to("d")
    place.mount.await_in_sync()
    before = place.remote_files()
    assert place.mount.stop() == 0
    backing = place.mount.state.backing
    shutil.rmtree(backing / "d")
    (backing / "link").unlink()
    (backing / ".aeorsyncignore").unlink()
    place.mount.start()
    place.mount.await_in_sync()
    assert files_in(top) == before
    assert place.is_local(".aeorsyncignore")
    assert (place.remote_files(), (top / "link").readlink()) == (before, Path("d"))


def test_a_remote_edit_gets_a_new_inode_and_an_open_file_keeps_its_version(place):
    top = place.start({"file": LARGE, "gone": b"x"})
    with (top / "file").open("rb", buffering=0) as old:
        first = old.read(10)
        place.put("file", b"new")
        place.server.delete(f"{place.root}/gone")
        place.await_shown("file", b"new")
        assert (top / "file").stat().st_ino != os.fstat(old.fileno()).st_ino
        assert first + old.readall() == LARGE
    await_idle(place.mount)
    assert names_in(top) == ["file"]
    assert not place.is_local("file")


@pytest.mark.parametrize("mode", ["ab", "wb"])
def test_an_edit_on_both_sides_keeps_both_versions(place, mode):
    top = place.start({"plan.txt": b"base"})
    (top / "plan.txt").read_bytes()
    place.relay.cut()
    with (top / "plan.txt").open(mode) as file:
        file.write(b" ours")
    place.put("plan.txt", b"theirs")
    place.relay.restore()
    ours = b"base ours" if mode == "ab" else b" ours"
    await_idle(place.mount)
    assert set(files_in(top).values()) == {ours, b"theirs"}


@plain_only
def test_a_remote_edit_does_not_replace_a_file_that_is_open_for_writing(place):
    top = place.start({"plan.txt": b"base"})
    with (top / "plan.txt").open("r+b") as file:
        place.put("plan.txt", b"theirs")
        place.put("later", b"x")
        wait_until(lambda: read_or_none(top / "later") == b"x")  # an open file is not idle
        file.write(b"ours")
    await_idle(place.mount)
    assert set(files_in(top).values()) == {b"ours", b"theirs", b"x"}


@plain_only
def test_a_remote_edit_wins_over_a_deletion_that_had_not_seen_it(place):
    top = place.start({"d/file": b"old"})
    place.relay.cut()
    shutil.rmtree(top / "d")
    place.put("d/file", b"new")
    place.put("d/other", b"other")
    place.relay.restore()
    place.mount.await_in_sync()
    assert files_in(top) == {"d/file": b"new", "d/other": b"other"}
    assert place.remote_files() == files_in(top)


def test_renaming_and_changing_uncached_files_downloads_nothing(place):
    top = place.start({"a": LARGE, "old": b"old", "d/b": LARGE[1:], "d/e/c": LARGE[2:]})
    (top / "d/local").write_bytes(b"local")
    (top / "d").chmod(0o700)
    inode, received = (top / "a").stat().st_ino, place.relay.bytes_returned
    (top / "a").replace(top / "old")
    (top / "d").rename(top / "f")
    (top / "f/b").chmod(0o700)
    subprocess.run(["touch", "-d", "@1000", top / "f/e/c"], check=True)
    assert (top / "old").stat().st_ino == inode
    assert place.mount.await_in_sync()["conflicts"] == []
    assert place.relay.bytes_returned - received < 200 * KIB
    assert place.mount.stop() == 0
    place.mount.start()
    expected = {"old": LARGE, "f/b": LARGE[1:], "f/e/c": LARGE[2:], "f/local": b"local"}
    assert place.remote_files() == files_in(top) == expected
    assert stat.S_IMODE((top / "f/b").stat().st_mode) == 0o700
    assert (top / "f/e/c").stat().st_mtime == 1000
    changed = place.server.stat(f"{place.root}/f/b")
    assert (changed.executable, changed.mode) == (True, "700")
    assert place.server.stat(f"{place.root}/f/e/c").mtime == 1_000_000
    assert not place.server.exists(f"{place.root}/d")


@plain_only
def test_ignored_files_are_neither_shown_nor_sent_under_an_ignored_name(place):
    top = place.start({".aeorsyncignore": b"*.key\n", "a.key": b"1", "b": b"2", "c.log": b"3"})
    assert names_in(top) == [".aeorsyncignore", "b", "c.log"]
    (top / "b").rename(top / "b.key")
    place.put(".aeorsyncignore", b"*.key\n*.log\n")
    place.mount.await_in_sync()
    assert not (top / "c.log").exists()
    assert (top / "b.key").read_bytes() == b"2"
    assert set(place.remote_files()) == {".aeorsyncignore", "a.key", "c.log"}


@plain_only
def test_a_mapped_write_and_a_write_to_a_removed_file_work(place):
    top = place.start({"mapped": LARGE, "removed": b"content"})
    # A page fault in this process would hold the interpreter lock, and stop the relay.
    script = f"import mmap; mmap.mmap(3, 0)[{MIB}:{MIB + 4}] = b'edit'"
    subprocess.run(
        ["sh", "-c", '"$0" -c "$1" 3<>mapped', sys.executable, script], cwd=top, check=True
    )
    with (top / "removed").open("r+b", buffering=0) as file:
        (top / "removed").unlink()
        file.write(b"C")
        assert os.pread(file.fileno(), 10, 0) == b"Content"
    expected = {"mapped": LARGE[:MIB] + b"edit" + LARGE[MIB + 4 :]}
    await_idle(place.mount)
    assert place.remote_files() == expected


@plain_only
def test_a_thumbnailer_reads_only_cached_files(place, tmp_path):
    top = place.start({"cached": b"1", "uncached": b"2"})
    (top / "cached").read_bytes()
    program = shutil.copy(shutil.which("cat"), tmp_path / "video-thumbnailer")
    done = subprocess.run(
        [program, "cached", "uncached"], cwd=top, capture_output=True, check=False
    )
    assert (done.stdout, done.returncode) == (b"1", 1)


@plain_only
def test_what_cannot_be_synced_is_refused(place):
    top = place.start({"d/file": b"1"})
    assert error_of(lambda: os.link(top / "d/file", top / "link")) == errno.EPERM
    assert error_of(lambda: os.setxattr(top / "d/file", "user.a", b"")) == errno.EOPNOTSUPP
    assert error_of(lambda: os.mkfifo(top / "pipe")) == errno.EPERM
    assert error_of((top / os.fsdecode(b"\xff")).touch) == errno.EILSEQ
    assert error_of((top / ".aeorsync-tmp-folder").touch) == errno.EINVAL
    assert error_of((top / "d").rmdir) == errno.ENOTEMPTY
    assert files_in(top) == {"d/file": b"1"}


def test_eviction_spares_pinned_open_and_unsent_files(place):
    top = place.start({"pinned/a": LARGE}, "--cache-size", "1M")
    place.mount.run("mount", "pin", top / "pinned")
    place.put("pinned/later", b"later")
    (top / "open").write_bytes(LARGE[1:])
    with (top / "open").open("rb"):
        (top / "closed").write_bytes(LARGE[2:])
        await_idle(place.mount)
        assert not place.is_local("closed")
        assert place.is_local("pinned/later")
        assert place.is_local("open")
    wait_until(lambda: not place.is_local("open"))
    expected = {
        "pinned/a": LARGE,
        "pinned/later": b"later",
        "open": LARGE[1:],
        "closed": LARGE[2:],
    }
    assert files_in(top) == place.remote_files() == expected
    place.relay.cut()
    (top / "unsent").write_bytes(LARGE)
    assert place.mount.stop() == 31
    assert place.is_local("unsent")
    assert place.is_local("pinned/a")


@plain_only
def test_eviction_spares_an_unsent_edit_of_a_file_that_the_server_has(place):
    place.mount.environment |= patched(EVERYTHING_PROVEN)  # else nothing is evicted offline
    top = place.start({}, "--cache-size", "1M")
    edited, newer = top / "edited", top / "newer"
    edited.touch()
    newer.touch()
    with newer.open("rb"), edited.open("rb"):  # an open file is not evicted
        edited.write_bytes(LARGE)
        newer.write_bytes(LARGE[1:])
        await_idle(place.mount)
        assert place.read("edited") == LARGE
        place.relay.cut()
        with edited.open("ab") as file:
            file.write(b"edit")
    wait_until(lambda: not place.is_local("newer"))  # older files are considered first
    assert edited.read_bytes() == LARGE + b"edit"


@plain_only
def test_eviction_keeps_content_that_changed_without_its_times_as_a_conflict(place):
    top = place.start({}, "--cache-size", "1M")
    backing, changed = place.mount.state.backing / "file", LARGE[::-1]
    (top / "file").touch()
    with (top / "file").open("rb"):  # an open file is not evicted
        (top / "file").write_bytes(LARGE)
        await_idle(place.mount)
        before = backing.stat()
        backing.write_bytes(changed)
        os.utime(backing, ns=(before.st_atime_ns, before.st_mtime_ns))
        with Ledger(place.mount.state.record.ledger) as ledger:  # as if the ctime had stayed
            ledger.update_fingerprint("file", Fingerprint.from_stat(backing.stat()), is_racy=False)
    wait_until(lambda: len(names_in(top)) == 2)
    await_idle(place.mount)
    assert place.read("file") == LARGE
    assert set(files_in(top).values()) == {LARGE, changed}


@plain_only
def test_eviction_keeps_a_file_until_its_rotted_copy_on_the_server_is_repaired(place):
    top, photo = place.start({}, "--cache-size", "1M"), seeded_bytes(3 * MIB)
    (top / "photo").touch()
    with (top / "photo").open("rb"):  # an open file is not evicted
        (top / "photo").write_bytes(photo)
        await_idle(place.mount)
        rot(place.node.data, photo, MIB)
    wait_until(lambda: not place.is_local("photo"))
    assert place.read("photo") == photo


@plain_only
def test_a_cached_file_repairs_its_rotted_copy_on_the_server(place):
    photo = seeded_bytes(300_000)
    top = place.start({"photo": photo})
    assert (top / "photo").read_bytes() == photo
    rot(place.node.data, photo)
    assert place.node.post("/system/repair")["unreadable_files"] == [f"{place.root}/photo"]
    (top / "note").write_text("a pass reads the changes, and so learns of the damage")
    wait_until(lambda: not place.server.damaged_paths(place.root))
    assert place.read("photo") == photo


@plain_only
def test_a_cached_file_repairs_the_version_that_was_replaced_on_the_server(place):
    photo = seeded_bytes(300_000)
    top, path = place.start({"photo": photo}), f"{place.root}/photo"
    assert (top / "photo").read_bytes() == photo
    old = place.server.stat(path).version
    rot(place.node.data, photo)
    assert place.node.post("/system/repair")["unreadable_files"] == [path]
    place.server.put(path, b"newer")
    wait_until(lambda: (top / "photo").read_bytes() == b"newer")
    assert place.server.read(path, version=old) == photo


@plain_only
def test_a_remote_rename_of_most_files_is_not_a_mass_deletion(place):
    top = place.start({f"a/{number}": b"%d" % number for number in range(30)})
    place.server.move(f"{place.root}/a", f"{place.root}/b")
    assert place.mount.await_in_sync()["held"] == []
    assert (names_in(top), len(names_in(top / "b"))) == (["b"], 30)
