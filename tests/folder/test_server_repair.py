"""A synced folder sends the content that its server has lost, and nothing else."""

import os
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from random import Random

import pytest

from aeorsync.client.blocking import Client, PrivateFolder
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.core.hashing import HASH_SIZE, chunk_id, content_hash
from aeorsync.core.paths import parse
from aeorsync.core.reconcile import Direction
from aeorsync.core.versions import references
from aeorsync.device.folder.disk import file_content
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.observe import forgeries
from aeorsync.errors import AeorError
from tests.folder.scenarios import NO_DELETE_LIMIT, Person, record_calls
from tests.support.commands.laptops import checkpoint_time
from tests.support.folders.synced_folders import delete_ledger
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.private.folders import PrivateFolderSetup
from tests.support.processes.patches import patched
from tests.support.seeded import seeded_bytes
from tests.support.storage.backups import opened
from tests.support.storage.rot import rot

LARGE = 6_000_000  # the node stores its list of chunks in pieces


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "node") as process:
        yield process


@pytest.fixture
def ada(node: NodeProcess, tmp_path: Path) -> Person:
    return Person(tmp_path / "ada", node, "/docs", NO_DELETE_LIMIT)


def unreadable_files(node: NodeProcess) -> list[str]:
    """Have the node read everything, and return the files that it cannot."""
    return sorted(node.post("/system/repair")["unreadable_files"])


def rot_first_reference(node: NodeProcess, path: str) -> None:
    """Damage a file's header, or the first piece of its chunk list if that is long."""
    rot_reference(node, path, "first")


def rot_reference(node: NodeProcess, path: str, which: str) -> None:
    node.stop()
    with opened(node.data) as repository, repository.view() as view:
        content = view.visible_at(parse(path)).winner.content
        name, _ = [*references(content.refs)][0 if which == "first" else -1]
        (chunk,) = repository.store.peek([name])
        stored = bytes(chunk.data)
    rot(node.data, stored)
    node.start()


def key_with_rule(node: NodeProcess, glob: str, flags: str) -> str:
    return node.post("/auth/keys", label="limited", rules=[{glob: flags}])["key"]


@pytest.mark.parametrize("origin", ["uploaded", "downloaded", "found equal", "pull only"])
def test_lost_chunks_are_sent_without_a_new_version(
    node: NodeProcess, ada: Person, origin: str
) -> None:
    photo = seeded_bytes(300_000)
    if origin != "uploaded":
        node.put("/docs/photo.jpg", photo)
    if origin in {"uploaded", "found equal"}:
        ada.write("photo.jpg", photo)
    if origin == "pull only":
        ada.options = Options(direction=Direction.PULL)
    ada.sync()
    etag = node.request("HEAD", "/files/docs/photo.jpg").headers["etag"]
    rot(node.data, photo, 200_000)
    assert unreadable_files(node) == ["/docs/photo.jpg"]
    assert not ada.sync().problems
    assert node.read("/docs/photo.jpg") == photo
    assert node.request("HEAD", "/files/docs/photo.jpg").headers["etag"] == etag


@pytest.mark.parametrize("is_listed", [False, True], ids=["known", "yet to be listed"])
def test_a_lost_list_of_chunks_is_built_again(
    node: NodeProcess, ada: Person, *, is_listed: bool
) -> None:
    film = seeded_bytes(LARGE)
    ada.write("film.mp4", film)
    ada.sync()
    if is_listed:  # the page of changes then needs the list, and fails
        ada.options = Options(exclude=("a pattern, which makes the folder list everything",))
    rot_first_reference(node, "/docs/film.mp4")
    rot(node.data, film)
    assert unreadable_files(node) == ["/docs/film.mp4"]
    assert not ada.sync().problems
    assert node.read("/docs/film.mp4") == film


@pytest.mark.parametrize("size", [1000, LARGE])
@pytest.mark.parametrize("part", ["first reference", "content"])
def test_a_private_file_is_repaired(
    node: NodeProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, size: int, part: str
) -> None:
    monkeypatch.setattr(forgeries, "RECHECK_DELAY_S", 0)
    diary, content = PrivateFolderSetup(node, "/diary", tmp_path), seeded_bytes(size)
    ada, bo = diary.add_device(), diary.add_device()
    sent = record_calls(monkeypatch, SyncCalls, "commit")
    (ada.path / "day").write_bytes(content)
    ada.sync()
    (request,) = (one for one in sent if one.files)
    (file,) = request.files
    if part == "content":
        rot(node.data, node.request("GET", f"/blobs/{file.chunk_ids[-HASH_SIZE:].hex()}").content)
    else:
        rot_first_reference(node, file.path)
    assert unreadable_files(node) == [file.path]
    assert not ada.sync().problems
    assert not bo.sync().problems
    assert (bo.path / "day").read_bytes() == content
    assert ada.names == bo.names == ["day"]


def test_a_damaged_private_version_is_not_restored(node: NodeProcess, tmp_path: Path) -> None:
    diary = PrivateFolderSetup(node, "/diary", tmp_path)
    ada = diary.add_device()
    (ada.path / "day").write_bytes(seeded_bytes(LARGE))
    ada.sync()
    piece = node.request("GET", f"/blobs/{diary.chunks('day')[-2].hex()}").content
    (ada.path / "day").write_bytes(b"good")
    ada.sync()
    rot(node.data, piece)

    with Client(node.url, node.key) as client:
        private = PrivateFolder(client, "/diary", diary.key.secret)
        (old,) = private.history("/diary/day").kept
        with pytest.raises(AeorError, match="/diary/day"):
            private.restore("/diary/day", version=old.version)
        assert private.read("/diary/day") == b"good"


def test_a_damaged_private_side_is_not_picked(node: NodeProcess, tmp_path: Path) -> None:
    diary = PrivateFolderSetup(node, "/diary", tmp_path)
    with Client(node.url, node.key) as client:
        private = PrivateFolder(client, "/diary", diary.key.secret)
        base = private.put("/diary/day", b"base").etag
        private.put("/diary/day", seeded_bytes(LARGE), base=base)
        piece = node.request("GET", f"/blobs/{diary.chunks('day')[-2].hex()}").content
        private.put("/diary/day", b"good", base=base)
        rot(node.data, piece)
        with pytest.raises(AeorError, match="/diary/day"):
            private.resolve("/diary/day", "loser")
        assert private.read("/diary/day") == b"good"


def test_the_losing_side_of_a_conflict_is_sent_from_its_copy(
    node: NodeProcess, ada: Person, tmp_path: Path
) -> None:
    bo, sides = Person(tmp_path / "bo", node, "/docs", NO_DELETE_LIMIT), []
    for person in (ada, bo):
        sides.append(seeded_bytes(1000))
        person.write("plan", sides[-1])
    for person in (ada, bo, ada):
        person.sync()
    for side in sides:
        rot(node.data, side)
    assert unreadable_files(node) == ["/docs/plan"]
    ada.sync()
    assert unreadable_files(node) == []


@pytest.mark.parametrize("is_private", [False, True])
def test_deleting_a_conflict_copy_waits_until_the_remaining_side_is_repaired(
    node: NodeProcess, tmp_path: Path, *, is_private: bool
) -> None:
    diary = PrivateFolderSetup(node, "/diary", tmp_path) if is_private else None
    ada, bo = (
        diary.add_device() if diary else Person(tmp_path / name, node, "/docs", NO_DELETE_LIMIT)
        for name in ("ada", "bo")
    )
    for person in (ada, bo):
        (person.path / "plan").write_bytes(seeded_bytes(100_000))
    for person in (ada, bo, ada, bo):
        person.sync()
    kept = (ada.path / "plan").read_bytes()
    stored = node.request("GET", f"/blobs/{diary.chunks('plan')[-1].hex()}") if diary else None
    rot(node.data, stored.content if stored else kept, 1000)
    (copy,) = ada.path.glob("plan (conflict*")
    copy.unlink()
    for person in (ada, ada, bo):
        outcome = person.sync()
        assert bool(outcome.problems) == bool(node.get("/sync/conflicts")["items"])
    assert unreadable_files(node) == []
    assert node.get("/sync/conflicts")["items"] == []
    assert [one.read_bytes() for one in bo.path.glob("plan*")] == [kept]


@pytest.mark.parametrize("is_renamed", [False, True])
def test_a_folder_that_chooses_its_conflict_copy_repairs_that_side(
    node: NodeProcess, ada: Person, tmp_path: Path, *, is_renamed: bool
) -> None:
    bo = Person(tmp_path / "bo", node, "/docs", NO_DELETE_LIMIT)
    for person in (ada, bo):
        person.write("plan", seeded_bytes(100_000))
    for person in (ada, bo, ada):
        person.sync()
    (copy,) = ada.path.glob("plan (conflict*")
    chosen = copy.read_bytes()
    rot(node.data, chosen)
    (ada.path / "plan").unlink()
    if is_renamed:
        copy.rename(ada.path / "plan")
    ada.sync()
    ada.sync()
    assert node.request("GET", "/files/docs/plan").content == chosen
    assert [one.read_bytes() for one in ada.path.glob("plan*")] == [chosen]


def test_a_picked_side_is_repaired_from_a_peer(node: NodeProcess, tmp_path: Path) -> None:
    photo = seeded_bytes(100_000)
    with Client(node.url, node.key) as client, node.start_peer(tmp_path / "peer") as peer:
        for content in (photo, b"good"):
            client.put("/photo", content, base="")
        await_idle(node, peer)
        rot(node.data, photo)
        client.resolve("/photo", "loser")
        peer.stop()
        assert client.read("/photo") == photo


def test_a_folder_that_cannot_send_the_last_good_copy_is_not_in_sync(
    node: NodeProcess, ada: Person
) -> None:
    photo = seeded_bytes(1000)
    node.put("/docs/photo.jpg", photo)
    ada.token = key_with_rule(node, "/docs{,/**}", "-r--l---")
    ada.sync()
    rot(node.data, photo)
    unreadable_files(node)
    (problem,) = ada.sync().problems
    assert (problem.path, "Keep this copy" in problem.message) == ("photo.jpg", True)


def test_a_copy_that_has_rotted_in_the_same_place_is_reported_and_gives_its_other_parts(
    node: NodeProcess, ada: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    photo = seeded_bytes(600_000)
    ada.write("photo.jpg", photo)
    ada.sync()
    rot(node.data, photo)
    rot(node.data, photo, 590_000)
    unreadable_files(node)
    read_range = file_content.read_range

    def read_with_rot(handle, chunk_range, chunking):
        shifted = chunk_range if chunk_range.start else chunk_range._replace(start=1)
        return read_range(handle, shifted, chunking)

    monkeypatch.setattr(file_content, "read_range", read_with_rot)
    assert [problem.path for problem in ada.sync().problems] == ["photo.jpg"]
    tail = node.request("GET", "/files/docs/photo.jpg", headers={"Range": "bytes=590000-"})
    assert tail.content == photo[590_000:]


def test_a_key_learns_nothing_about_damage_that_it_may_not_read(node: NodeProcess) -> None:
    secret = seeded_bytes(1000)
    node.put("/hidden/secret", secret)
    rot(node.data, secret)
    assert unreadable_files(node) == ["/hidden/secret"]
    with node.client(key_with_rule(node, "/docs{,/**}", "crudl---")) as limited:
        assert limited.post("/sync/damaged", json={}).json() == {"paths": [], "next": None}
        assert "damage" not in limited.post("/sync/diff", json={}).json()
    assert node.post("/sync/damaged", path="/hidden")["paths"] == ["/hidden/secret"]
    assert node.post("/sync/damaged", path="/hid")["paths"] == []
    assert node.post("/sync/diff", include_needed=False)["damage"]


def test_folders_refill_a_node_that_has_lost_its_packs(node: NodeProcess, ada: Person) -> None:
    contents = {"film.mp4": seeded_bytes(LARGE), "a/note": seeded_bytes(1000)}
    node.put("/first", first := seeded_bytes(100))
    for path, content in contents.items():
        ada.write(path, content)
    ada.sync()
    node.stop()
    (pack,) = (node.data / "packs").glob("*.pack")
    os.truncate(pack, pack.read_bytes().index(first) + len(first))
    node.start()
    assert not ada.sync().problems
    assert {path: node.read(f"/docs/{path}") for path in contents} == contents


@pytest.mark.parametrize("seed", range(3))
def test_a_file_with_one_good_copy_is_served_again_whatever_happens_meanwhile(
    node: NodeProcess, ada: Person, tmp_path: Path, seed: int
) -> None:
    random, bo = Random(seed), Person(tmp_path / "bo", node, "/docs", NO_DELETE_LIMIT)
    expected: dict[str, bytes] = {}
    for step in range(25):
        person = random.choice((ada, bo))
        action = random.choice(("write", "write", "rot", "rot", "sync", "read", "lose ledger"))
        if action == "write" or not expected:
            expected[f"f{step}"] = random.randbytes(random.choice((500, 300_000)))
            person.write(f"f{step}", expected[f"f{step}"])
            person.sync()
        elif action == "rot":
            content = random.choice(list(expected.values()))
            rot(node.data, content, 32 * step % (len(content) - 32))
        elif action == "read":
            unreadable_files(node)
        elif action == "lose ledger":
            person.sync()
            delete_ledger(person)
        else:
            person.sync()
    unreadable_files(node)
    for person in (ada, bo, ada):
        outcome = person.sync()
    assert not outcome.problems
    assert {name: node.read(f"/docs/{name}") for name in expected} == expected


def old_contents(node: NodeProcess, path: str) -> list[bytes]:
    with Client(node.url, node.key) as client:
        return [client.read(path, version=one.version) for one in client.history(path).kept]


@pytest.mark.parametrize("is_limited", [False, True], ids=["root key", "limited key"])
@pytest.mark.parametrize("change", ["replaced", "deleted", "replaced and moved"])
def test_a_damaged_version_is_sent_before_it_is_given_up(
    node: NodeProcess, ada: Person, change: str, *, is_limited: bool
) -> None:
    film = seeded_bytes(LARGE)
    if is_limited:
        ada.token = key_with_rule(node, "/docs{,/**}", "crudl---")
    ada.write("a/film", film)
    ada.sync()
    rot(node.data, film)
    assert unreadable_files(node) == ["/docs/a/film"]
    rot(node.data, film, LARGE // 2)  # the node has yet to notice this part
    with Client(node.url, node.key) as client:
        if change == "deleted":
            client.delete("/docs/a/film")
        else:
            client.put("/docs/a/film", b"newer")
        if change == "replaced and moved":
            client.move("/docs/a", "/docs/b")
    node.stop()
    node.start()
    assert not ada.sync().problems
    files = [one.read_bytes() for one in ada.path.glob("*/film")]
    assert files == ([] if change == "deleted" else [b"newer"])
    assert film in old_contents(node, "/docs/a/film")


@pytest.mark.parametrize("part", ["content", "header"])
def test_a_damaged_private_version_is_sent_or_kept(
    node: NodeProcess, tmp_path: Path, part: str
) -> None:
    diary, content = PrivateFolderSetup(node, "/diary", tmp_path), seeded_bytes(1000)
    ada, bo = diary.add_device(), diary.add_device()
    (ada.path / "day").write_bytes(content)
    ada.sync()
    bo.sync()
    piece = node.request("GET", f"/blobs/{diary.chunks('day')[-1].hex()}").content
    if part == "header":
        with Client(node.url, node.key) as client:
            (file,) = (one for one in client.diff().changes.files_added if one.size > 1000)
        rot_first_reference(node, file.path)
    else:
        rot(node.data, piece)
    with Client(node.url, node.key) as client:
        private = PrivateFolder(client, "/diary", diary.key.secret)
        (bo.path / "day").write_bytes(b"newer")
        bo.sync()
        unreadable_files(node)
        problems = ada.sync().problems
        if part == "header":  # which no device can write again
            assert [one.path for one in problems] == ["day"]
            assert (ada.path / "day").read_bytes() == content
        else:
            (old,) = private.history("/diary/day").kept
            assert private.read("/diary/day", version=old.version) == content
            assert not problems


def test_a_damaged_side_is_sent_before_its_conflict_copy_is_removed(
    node: NodeProcess, ada: Person, tmp_path: Path
) -> None:
    bo = Person(tmp_path / "bo", node, "/docs", NO_DELETE_LIMIT)
    for person in (ada, bo):
        person.write("plan", seeded_bytes(1000))
    for person in (ada, bo, ada):
        person.sync()
    (copy,) = ada.path.glob("plan (conflict*")
    loser = copy.read_bytes()
    with Client(node.url, node.key) as client:
        client.resolve("/docs/plan", "winner")
    rot(node.data, loser)
    unreadable_files(node)
    assert not ada.sync().problems
    assert not copy.exists()
    assert loser in old_contents(node, "/docs/plan")


def test_a_last_good_copy_that_cannot_be_sent_waits_alone_until_it_is_moved_out(
    node: NodeProcess, ada: Person, tmp_path: Path
) -> None:
    photo = seeded_bytes(1000)
    node.put("/docs/a/photo", photo)
    node.put("/docs/note", b"old")
    ada.token = key_with_rule(node, "/docs{,/**}", "-r--l---")
    ada.sync()
    rot(node.data, photo)
    unreadable_files(node)
    with Client(node.url, node.key) as client:
        client.delete("/docs/a", recursive=True)
    node.put("/docs/note", b"new")
    for _ in range(2):
        (problem,) = ada.sync().problems
        assert (problem.path, "Move it out" in problem.message) == ("a/photo", True)
    assert (ada.path / "note").read_bytes() == b"new"
    assert (ada.path / "a/photo").rename(tmp_path / "saved").read_bytes() == photo
    assert not ada.sync().problems
    assert ada.names == ["note"]


def test_a_key_learns_nothing_about_old_versions_that_it_may_not_read(node: NodeProcess) -> None:
    secret = seeded_bytes(1000)
    node.put("/hidden/secret", secret)
    node.put("/hidden/secret", b"newer")
    node.put("/docs/secret", b"another file")
    held = [
        {"path": path, "version": "", "content_hash": content_hash(secret).hex()}
        for path in ("/hidden/secret", "/docs/secret")
    ]
    with node.client(key_with_rule(node, "/docs{,/**}", "crudl---")) as limited:

        def observe() -> list[object]:
            page = limited.post("/sync/diff", json={}).json()
            needed = limited.post("/sync/damaged", json={"held": held}).json()["needed"]
            return [page.get("damage"), page["may_need_copies"], needed]

        assert observe() == [None, True, []]
        assert "may_need_copies" not in node.post("/sync/diff", include_needed=False)
        rot(node.data, secret)
        unreadable_files(node)
        assert observe() == [None, True, []]
    assert node.post("/sync/damaged", held=held)["needed"] == held[:1]


def while_file_exists(marker: Path, statement: str) -> dict[str, str]:
    """Return a patch that has a node run a statement before each search of a file for damage."""
    return patched(f"""
import os, time
from aeorsync.node.storage.maintenance import scrub
def open_source(store, original=scrub.NonQuarantiningSource):
    while os.path.exists({str(marker)!r}):
        {statement}
    return original(store)
scrub.NonQuarantiningSource = open_source
""")


@pytest.mark.parametrize("is_limited", [False, True], ids=["root key", "limited key"])
def test_a_copy_is_kept_while_the_node_cannot_tell_whether_it_needs_it(
    tmp_path: Path, *, is_limited: bool
) -> None:
    failing, photo = tmp_path / "failing", seeded_bytes(1000)
    with NodeProcess(tmp_path / "node", **while_file_exists(failing, "raise OSError")) as node:
        ada = Person(tmp_path / "ada", node, "/docs", NO_DELETE_LIMIT)
        if is_limited:
            ada.token = key_with_rule(node, "/docs{,/**}", "crudl---")
        ada.write("photo", photo)
        ada.sync()
        node.put("/docs/photo", b"newer")
        rot(node.data, photo)
        unreadable_files(node)
        failing.touch()
        with suppress(AeorError):
            ada.sync()
        assert (ada.path / "photo").read_bytes() == photo
        failing.unlink()
        assert not ada.sync().problems
        assert (ada.path / "photo").read_bytes() == b"newer"
        assert old_contents(node, "/docs/photo") == [photo]


def test_a_page_of_changes_does_not_wait_for_the_search_for_damage(tmp_path: Path) -> None:
    slow, photo = tmp_path / "slow", seeded_bytes(1000)
    with NodeProcess(tmp_path / "node", **while_file_exists(slow, "time.sleep(0.05)")) as node:
        node.put("/docs/photo", photo)
        rot(node.data, photo)
        slow.touch()
        try:
            assert node.request("GET", "/files/docs/photo").is_server_error
            for key in (key_with_rule(node, "/docs{,/**}", "crudl---"), node.key):
                with node.client(key) as client:
                    page = client.post("/sync/diff", json={}, timeout=15).json()
                assert page["may_need_copies"]
        finally:
            slow.unlink()
        wait_until(lambda: "damage" in node.post("/sync/diff", include_needed=False))


def test_a_purged_copy_is_not_sent(node: NodeProcess, ada: Person) -> None:
    secret = seeded_bytes(1000)
    ada.write("note", secret)
    ada.sync()
    rot(node.data, secret)
    unreadable_files(node)
    assert node.post("/sync/diff", include_needed=False)["damage"]
    with Client(node.url, node.key) as client:
        client.purge("/docs/note")
    assert not ada.sync().problems
    assert ada.names == []
    assert node.post("/blobs/check", hashes=[chunk_id(secret).hex()])["have"] == []


@pytest.mark.parametrize("source", ["at", "version"])
def test_a_private_restore_has_the_device_repair_what_it_replaces(
    node: NodeProcess, tmp_path: Path, source: str
) -> None:
    diary, newer = PrivateFolderSetup(node, "/diary", tmp_path), seeded_bytes(600_000)
    ada = diary.add_device()
    (ada.path / "day").write_bytes(b"old")
    ada.sync()
    then = datetime.fromisoformat(checkpoint_time())
    (ada.path / "day").write_bytes(newer)
    ada.sync()
    rot(node.data, node.request("GET", f"/blobs/{diary.chunks('day')[-1].hex()}").content)
    with Client(node.url, node.key) as client:
        private = PrivateFolder(client, "/diary", diary.key.secret)
        replaced, old = private.history("/diary/day").versions
        private.restore("/diary/day", **{source: then if source == "at" else old.id})
        assert not ada.sync().problems
        assert (ada.path / "day").read_bytes() == b"old"
        assert private.read("/diary/day", version=replaced.id) == newer


@pytest.mark.parametrize("is_changed", [False, True], ids=["unchanged", "changed"])
@pytest.mark.parametrize("part", ["header", "content"])
def test_a_damaged_current_file_does_not_block_a_private_restore(
    node: NodeProcess, tmp_path: Path, part: str, *, is_changed: bool
) -> None:
    diary, photo = PrivateFolderSetup(node, "/diary", tmp_path), seeded_bytes(20_000)
    diary.add_device().sync()
    with Client(node.url, node.key) as client:
        private = PrivateFolder(client, "/diary", diary.key.secret)
        private.put("/diary/photo", b"old" if is_changed else photo)
        private.put("/diary/note", b"good")
        then = datetime.fromisoformat(checkpoint_time())
        private.put("/diary/note", b"bad")
        if is_changed:
            private.put("/diary/photo", photo)
        (file,) = (one for one in client.diff().changes.files_added if one.size > len(photo))
        if part == "header":
            rot_first_reference(node, file.path)
        else:
            rot(node.data, client.read(file.path), 10_000)
        left = ["/diary/photo"] if is_changed and part == "header" else []
        for is_dry_run in (True, False):
            assert private.restore("/diary", at=then, dry_run=is_dry_run).unknown == left
        assert private.read("/diary/note") == b"good"
        if is_changed and not left:
            assert private.read("/diary/photo") == b"old"


@pytest.mark.parametrize("source", ["at", "snapshot"])
@pytest.mark.parametrize("is_changed", [False, True], ids=["unchanged", "changed"])
@pytest.mark.parametrize("piece", ["first", "last"])
def test_a_lost_list_of_chunks_does_not_block_a_private_restore(
    node: NodeProcess, tmp_path: Path, piece: str, source: str, *, is_changed: bool
) -> None:
    diary, film = PrivateFolderSetup(node, "/diary", tmp_path), seeded_bytes(LARGE)
    ada = diary.add_device()
    for number in range(101):  # the headers of so many files are read from a page of changes
        ada.write(f"note {number}", "good")
    ada.sync()
    with Client(node.url, node.key) as client:
        private = PrivateFolder(client, "/diary", diary.key.secret)
        private.put("/diary/film", film[:2_000_000] if is_changed else film)
        client.snapshot("then")
        then = datetime.fromisoformat(checkpoint_time()) if source == "at" else "then"
        private.put("/diary/note 0", b"bad")
        if is_changed:
            private.put("/diary/film", film)
        (file,) = (one for one in client.diff().changes.files_added if one.size > LARGE)
        rot_reference(node, file.path, piece)
        done = private.restore("/diary", **{source: then})
        assert private.read("/diary/note 0") == b"good"
        is_skipped = (is_changed, piece, source) == (True, "first", "at")  # it has no header
        assert done.unknown == (["/diary/film"] if is_skipped else [])
        if is_changed and not is_skipped:
            assert private.read("/diary/film") == film[:2_000_000]
