"""A mount combined with other features: backups, key rules, pins, ignore files and conflicts."""

import os
import random
import shutil
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from aeorsync.core.versions import Kind
from aeorsync.device.folder.ledger.journal import ChangeKind
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import remote
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME
from aeorsync.wire.limits import MIB
from tests.folder.scenarios import sign_in_laptop
from tests.mount.places import PASSPHRASE, Place, files_in, names_in, place_on
from tests.support.api.public_links import CURL
from tests.support.folders.mounted import copy_data
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, pair, pause, wait_until


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as started:
        yield started


@pytest.fixture
def place(node: NodeProcess, tmp_path: Path) -> Iterator[Place]:
    with place_on(node, tmp_path) as made:
        yield made


def sync_another_file(place: Place, name: str) -> None:
    """Cause one more pass, which must not bring anything else back."""
    place.put(name, b"")
    place.await_shown(name, b"")


def test_a_server_restored_to_before_a_rename_keeps_its_only_copy(place, tmp_path):
    place.put("old", b"only copy")
    copy_data(place.node, place.node.data, tmp_path / "backup")
    top = place.start({})
    (top / "old").rename(top / "new")
    place.put("later", b"never read")
    await_idle(place.mount)
    assert (top / "later").exists()
    assert place.mount.stop() == 0
    copy_data(place.node, tmp_path / "backup", place.node.data)
    place.mount.start()
    place.mount.await_in_sync()
    assert not (top / "new").exists()
    assert place.remote_files() == files_in(top) == {"old": b"only copy"}


@pytest.mark.parametrize("denied", ["hr", "hr/pay"])
def test_a_rename_that_a_restored_server_has_lost_suspends_denied_readers(place, tmp_path, denied):
    for path in ("hr/pay", "hr/unread", "open"):
        place.put(path, path.encode())
    denied = f"{place.root}/{denied}"
    rules = [{denied: "--------"}, {f"{denied}/**": "--------"}, {"**": "crudl---"}]
    key = place.node.post("/auth/keys", rules=rules, follow=[denied])["key"]
    copy_data(place.node, place.node.data, tmp_path / "backup")
    top = place.start({})
    assert (top / "hr/pay").read_bytes() == b"hr/pay"
    (top / "hr").rename(top / "staff")
    await_idle(place.mount)
    assert place.mount.stop() == 0
    copy_data(place.node, tmp_path / "backup", place.node.data)
    place.mount.start()
    place.mount.await_in_sync()
    assert {b"hr/pay", b"hr/unread"} <= set(place.remote_files().values())
    for path in place.remote_files():
        assert place.node.request("GET", f"/files{place.root}/{path}", key).status_code != 200
    suspensions = place.node.get("/auth/suspensions")["suspensions"]
    assert any(one["path"].startswith(f"{place.root}/") for one in suspensions)


def test_a_denial_follows_renames_and_saves_and_a_deletion_suspends(place):
    for path in ("hr/pay", "pub/open"):
        place.put(path, path.encode())
    denied = f"{place.root}/hr/pay"
    rules = [{denied: "--------"}, {f"{denied}/**": "--------"}, {"**": "crudl---"}]
    key = place.node.post("/auth/keys", rules=rules, follow=[denied])["key"]

    def readable() -> list[str]:
        await_idle(place.mount)
        urls = {path: f"/files{place.root}/{path}" for path in place.remote_files()}
        return [path for path in urls if place.node.request("GET", urls[path], key).is_success]

    top = place.start({})
    (top / "hr/pay").rename(top / "hr/wages")
    assert readable() == ["pub/open"]
    (top / "hr").rename(top / "staff")
    assert readable() == ["pub/open"]
    (top / "staff/saving.tmp").write_bytes(b"raised")
    (top / "staff/saving.tmp").rename(top / "staff/wages")
    assert readable() == ["pub/open"]
    (top / "staff/wages").unlink()
    assert readable() == []


def test_a_file_stays_listed_if_a_restored_server_has_lost_its_new_mode(place, tmp_path):
    top = place.start({"script": b"text"})
    assert place.mount.stop() == 0
    with Ledger(place.mount.state.record.ledger) as ledger:
        cursor = ledger.journal.cursor
    copy_data(place.node, place.node.data, tmp_path / "backup")
    place.mount.start()
    (top / "script").chmod(0o755)
    assert place.mount.stop() == 0
    with Ledger(place.mount.state.record.ledger) as ledger:  # as if no pass had followed
        ledger.journal.cursor = cursor
        ledger.journal.unreported_changes.update({"script": ChangeKind.EDITED})
    copy_data(place.node, tmp_path / "backup", place.node.data)
    place.mount.start()
    await_idle(place.mount)
    assert not os.access(top / "script", os.X_OK)
    place.await_shown("script", b"text")


def test_directories_that_become_hidden_are_removed_and_return_with_the_access(place):
    files = {"open/a": b"1", "closed/deep/b": b"2"}
    top = place.start(files)
    assert place.mount.stop() == 0
    rules = [{f"{place.root}/closed/**": "--------"}, {"/**": "crudlify"}]
    place.mount.environment["AEORSYNC_KEY"] = place.server.make_key(rules=rules).key
    place.mount.start()
    place.mount.await_in_sync()
    assert names_in(top / "closed") == []
    assert place.mount.stop() == 0
    place.mount.environment["AEORSYNC_KEY"] = place.node.key
    place.mount.start()
    await_idle(place.mount)
    assert files_in(top) == files
    assert place.remote_files() == files


def test_unsent_work_in_an_ended_share_stays_out_of_the_next_share_of_its_name(place):
    def share(name, person):
        place.node.post("/auth/shares", path=f"{place.root}/{name}", person=person, role="edit")

    place.mount.environment["AEORSYNC_KEY"] = sign_in_laptop(place.node, "Bo")
    sign_in_laptop(place.node, "Cy")
    for name in ("Trip", "Other"):
        place.put(f"{name}/a", b"first")
        share(name, "Bo")
    top = place.start({})
    place.await_shown("Trip/a", b"first")
    place.mount.run("sync", "pause")
    (top / "Trip/a").write_bytes(b"edited")
    (top / "Trip/new").write_bytes(b"added")
    with place.node.client() as client:
        terms = {"path": f"{place.root}/Trip", "person": "Bo"}
        client.delete("/auth/shares", params=terms).raise_for_status()
    place.mount.run("sync", "resume")
    sync_another_file(place, "Other/b")
    place.server.move(f"{place.root}/Trip", f"{place.root}/Old")
    place.put("Trip/next", b"next")
    share("Trip", "Cy")
    share("Trip", "Bo")
    place.await_shown("Trip/next", b"next")
    sync_another_file(place, "Other/c")
    assert files_in(top / "Trip") == {"a": b"edited", "new": b"added", "next": b"next"}
    place.mount.stop()
    assert [path for path in place.remote_files() if path.startswith("Trip/")] == ["Trip/next"]


def test_a_new_directory_keeps_its_mode_when_an_uncached_file_is_moved_into_it(place, tmp_path):
    top = place.start({"diary": b"secret"})
    place.mount.await_in_sync()
    (top / "closed").mkdir(0o700)
    (top / "diary").rename(top / "closed/diary")
    place.mount.await_in_sync()
    place.mount.run("sync", tmp_path / "other", place.mount.url)
    assert stat.S_IMODE((tmp_path / "other/closed").stat().st_mode) == 0o700


def test_an_uncached_file_that_is_moved_into_a_pinned_directory_is_downloaded(place):
    names = [f"{number}.txt" for number in range(5)]
    top = place.start({"pinned/a": b"a"} | {name: name.encode() for name in names})
    place.mount.run("mount", "pin", top / "pinned")
    for name in names:
        (top / name).rename(top / "pinned" / name)
    await_idle(place.mount)
    assert all(place.is_local(f"pinned/{name}") for name in names)


def test_a_directory_that_is_renamed_repeatedly_leaves_no_empty_directories(place):
    top = place.start({"0/sub/file": b"x"})
    for number in range(4):
        (top / str(number)).rename(top / str(number + 1))
    place.mount.await_in_sync()
    sync_another_file(place, "later")
    assert names_in(top) == ["4", "later"]


def test_files_do_not_vanish_when_their_directory_moves_to_where_they_are_ignored(place):
    top = place.start({f"shared/{IGNORE_FILE_NAME}": b"*.key\n", "d/a.key": b"key", "d/b": b"b"})
    shutil.move(top / "d", top / "shared/d")
    place.mount.await_in_sync()
    assert place.read("shared/d/a.key") is None
    assert files_in(top / "shared/d") == {"a.key": b"key", "b": b"b"}


def test_renaming_the_parent_of_a_private_folder_moves_that_folder(place):
    before, after = f"{place.root}/a/safe", f"{place.root}/b/safe"
    place.server.make_private(before, passphrase=PASSPHRASE)
    place.server.private(before, passphrase=PASSPHRASE).put(f"{before}/diary", b"secret")
    top = place.start({"a/plain": b"plain"})
    (top / "a").rename(top / "b")
    place.mount.await_in_sync()
    sync_another_file(place, "later")
    assert place.server.private(after, passphrase=PASSPHRASE).read(f"{after}/diary") == b"secret"
    assert names_in(top) == ["b", "later"]


def test_a_removed_directory_with_ignored_files_on_the_server_is_not_an_unsent_change(place):
    top = place.start({IGNORE_FILE_NAME: b"*.key\n", "d/a.key": b"key", "d/b": b"b"})
    shutil.rmtree(top / "d")
    await_idle(place.mount)
    assert place.read("d/b") is None
    assert place.mount.stop() == 0
    assert place.read("d/a.key") == b"key"


def test_a_renamed_directory_does_not_overwrite_remote_files_that_were_never_shown(place):
    top = place.start({"final/report": b"theirs"})
    assert place.mount.stop() == 0
    # The mount was stopped after it had stored the file, and before it created the directory.
    (place.mount.state.backing / "final").rmdir()
    with Ledger(place.mount.state.record.ledger) as ledger:
        ledger.forget(["final"])
        ledger.add_pending({"final": remote.encode(remote.RemoteState(Kind.DIRECTORY))})
    place.relay.cut()
    place.mount.start()
    (top / "draft").mkdir()
    (top / "draft/report").write_bytes(b"ours")
    (top / "draft").rename(top / "final")
    place.relay.restore()
    await_idle(place.mount)
    assert {*files_in(top).values()} == {b"ours", b"theirs"}


def test_a_new_remote_file_is_shown_in_a_directory_whose_deletion_is_held(place):
    top = place.start({f"d/{number}": b"%d" % number for number in range(30)}, "--max-delete", "5")
    place.mount.await_in_sync()
    place.relay.cut()
    shutil.rmtree(top / "d")
    place.relay.restore()
    await_idle(place.mount)
    assert place.mount.read_status()["held"]
    place.put("d/new", b"new")
    await_idle(place.mount)
    assert files_in(top) == {"d/new": b"new"}


@pytest.mark.parametrize("path", ["d/new", "d/sub/new", "d/sub/old"])
def test_a_file_from_another_node_is_shown_in_a_directory_that_the_mount_deleted(tmp_path, path):
    with pair(tmp_path) as (ours, theirs), place_on(ours, tmp_path) as place:
        top = place.start({"d/sub/old": b"old", "other": b"other"})
        await_idle(ours, theirs)
        pause(ours, theirs, is_paused=True)
        shutil.rmtree(top / "d")
        await_idle(place.mount)
        assert f"{place.root}/d" not in ours.paths()
        sync_another_file(place, "later")
        theirs.put(f"{place.root}/{path}", b"theirs")
        pause(ours, theirs, is_paused=False)
        await_idle(ours, theirs)
        place.mount.await_in_sync()
        assert files_in(top).get(path) == b"theirs"
        shutil.rmtree(top / "d")
        await_idle(place.mount)
        assert f"{place.root}/d" not in ours.paths()


def test_directories_that_a_new_ignore_file_covers_are_never_shown(place):
    top = place.start({"other": b"other"})
    place.relay.cut()
    place.put("d/build/deep/output", b"output")
    place.put(f"d/{IGNORE_FILE_NAME}", b"build/\n")
    place.relay.restore()
    place.await_shown(f"d/{IGNORE_FILE_NAME}", b"build/\n")
    sync_another_file(place, "later")
    assert names_in(top / "d") == [IGNORE_FILE_NAME]


def test_a_first_mount_shows_a_directory_that_exists_only_through_its_files(tmp_path):
    with pair(tmp_path) as (ours, theirs), place_on(ours, tmp_path) as place:
        place.put("d/sub/old", b"old")
        await_idle(ours, theirs)
        pause(ours, theirs, is_paused=True)
        ours.request_json("DELETE", f"/files{place.root}/d?recursive=true")
        theirs.put(f"{place.root}/d/sub/new", b"new")
        pause(ours, theirs, is_paused=False)
        await_idle(ours, theirs)
        assert files_in(place.start({})) == {"d/sub/new": b"new"}
        place.mount.await_in_sync()


@pytest.mark.parametrize("is_private", [False, True])
def test_editing_a_conflict_copy_keeps_a_visible_version_that_was_fetched(
    node, tmp_path, is_private
):
    with place_on(node, tmp_path, is_private=is_private) as place:
        place.put("plan", b"first")
        place.server.put(f"{place.root}/plan", b"second", base="")
        top = place.start({})
        visible = (top / "plan").read_bytes()
        (top / "plan").chmod(0o664)  # this fetches the file, and is not a change to upload
        (top / IGNORE_FILE_NAME).write_bytes(b"*.key\n")  # the conflict is listed again
        await_idle(place.mount)
        assert list(top.glob("plan?*"))
        next(top.glob("plan?*")).write_bytes(b"edited")
        await_idle(place.mount)
        assert any(one["path"] == "plan" for one in place.mount.events("uploaded"))
        assert place.read("plan") == visible


def test_a_restored_private_folder_is_reported_and_a_release_accepts_its_files(node, tmp_path):
    with place_on(node, tmp_path, is_private=True) as place:
        place.put("old", b"only copy")
        copy_data(node, node.data, tmp_path / "backup")
        top = place.start({})
        (top / "old").rename(top / "new")
        place.put("later", b"never read")
        await_idle(place.mount)
        assert (top / "later").exists()
        assert place.mount.stop() == 0
        copy_data(node, tmp_path / "backup", node.data)
        place.mount.start()
        problems = place.mount.idle_status()["problems"]
        forged = {one["path"] for one in problems if one["why"] == "forged"}
        assert (forged, names_in(top)) == ({"later", "new", "old"}, ["later", "new"])
        place.mount.run("mount", "release", top)
        await_idle(place.mount)
        assert files_in(top) == {"old": b"only copy"}


def test_an_uncached_file_that_is_renamed_to_an_ignore_file_applies_at_once(place):
    top = place.start({"template": b"*.key\n"})
    (top / "template").rename(top / IGNORE_FILE_NAME)
    (top / "secret.key").write_bytes(b"secret")
    assert place.is_local(IGNORE_FILE_NAME)
    place.mount.await_in_sync()
    assert place.remote_files() == {IGNORE_FILE_NAME: b"*.key\n"}


def test_packing_refs_on_both_sides_does_not_rewind_an_uncached_branch(place):
    old, new = "a" * 40, "b" * 40
    files = {"HEAD": "ref: refs/heads/main", "refs/heads/main": new, "packed-refs": ""}
    files |= {"objects/x": "object"}
    top = place.start({f"r/.git/{name}": f"{text}\n".encode() for name, text in files.items()})
    place.relay.cut()
    (top / "r/.git/HEAD").write_text("ref: refs/heads/main\n")
    (top / "r/.git/packed-refs").write_text(f"{old} refs/heads/main\n{old} refs/heads/ours\n")
    place.put("r/.git/packed-refs", f"{old} refs/heads/theirs\n".encode())
    place.relay.restore()
    place.mount.await_in_sync()
    assert place.read("r/.git/refs/heads/ours")
    assert place.read("r/.git/refs/heads/main") == f"{new}\n".encode()
    assert not place.is_local("r/.git/objects/x")


@pytest.mark.parametrize("size", [100_000, 20 * MIB], ids=["batch", "large"])
@pytest.mark.parametrize("removed", ["d/sub/a", "d/sub"])
def test_what_is_removed_during_the_download_of_a_pin_stays_removed(place, removed, size):
    files = {"d/sub/a": random.Random(1).randbytes(size), "d/b": b"kept"}
    top = place.start(files)
    place.mount.await_in_sync()
    before, place.relay.rate = place.relay.bytes_returned, 10_000
    with Ledger(place.mount.state.record.ledger) as ledger:
        ledger.online.pin("d")
    wait_until(lambda: place.relay.bytes_returned > before + 20_000)
    subprocess.run(["rm", "-r", top / removed], check=True)
    place.relay.rate = 0
    place.mount.await_in_sync()
    assert place.is_local("d/b")
    assert not (top / removed).exists()
    assert place.remote_files() == files_in(top) == {"d/b": b"kept"}


def test_a_rename_in_a_mount_moves_conflicts_and_links_and_downloads_nothing(place):
    place.put("client/plan", b"first")
    place.server.put(f"{place.root}/client/plan", b"second", base="")
    top = place.start({"client/photo": b"photo"})
    link = place.node.post("/auth/keys", public_link={"path": f"{place.root}/client"})
    (top / "client").rename(top / "miller")
    (top / "miller/plan").rename(top / "miller/final")
    await_idle(place.mount)
    assert place.remote_files().keys() == {"miller/final", "miller/photo"}
    conflicts = [conflict.path for conflict in place.server.conflicts()]
    assert [path for path in conflicts if place.root in path] == [f"{place.root}/miller/final"]
    address = f"{place.node.url}/s/{link['url'].rpartition('/')[2]}/photo"
    assert httpx.get(address, headers=CURL, trust_env=False).content == b"photo"
    assert not place.is_local("miller/photo")
