"""Trusted devices of a private folder, in situations that differ from a plain folder."""

import os
import random
import shutil
import sqlite3
from contextlib import closing

import pytest

from aeorsync.client.private import deletion_records
from aeorsync.client.private.server import PrivateServer
from aeorsync.core.private import layout
from aeorsync.core.private.seals import pieces_hash
from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.guard.holds import release_forged
from aeorsync.device.folder.ledger.journal import Release
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Noted, ProblemReason
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.observe import forgeries
from aeorsync.device.folder.pair import ScanScope
from aeorsync.errors import FolderMismatchError
from aeorsync.runtime import randomness
from aeorsync.wire.blobs import CommitFile, CommitRequest
from tests.folder.scenarios import (
    are_equal,
    paths_and_reasons,
    record_calls,
    sync,
    sync_with_lost_response,
)
from tests.support.folders.synced_folders import SyncedFolder, tree
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, pair
from tests.support.private.folders import (
    OPTIONS,
    YEAR_MS,
    PrivateFolderSetup,
    SkewedClock,
    forged_paths,
)

LONG = "é" * 127


@pytest.fixture
def diary(node, tmp_path, monkeypatch):
    monkeypatch.setattr(forgeries, "RECHECK_DELAY_S", 0)
    with randomness.use_random_source(random.Random(tmp_path.name)):
        yield PrivateFolderSetup(node, f"/{tmp_path.name}", tmp_path)


def sync_all(*homes):
    for home in (*homes, *homes[:-1]):
        assert not home.sync().problems
    assert are_equal(*homes)


def notices(home):
    return [event.message for event in home.events if isinstance(event, Noted)]


def test_symlinks_modes_empty_entries_and_longest_names_are_synced_and_deleted(diary):
    a, b = diary.add_device(), diary.add_device()
    a.write(f"{LONG}/{LONG}", "deep")
    a.write("run", "")
    (a.path / "run").chmod(0o700)
    (a.path / "empty").mkdir()
    (a.path / "link").symlink_to("../outside")
    sync_all(a, b)
    assert (b.path / "run").stat().st_mode & 0o777 == 0o700
    shutil.rmtree(b.path / LONG)
    (b.path / "link").unlink()
    b.write("link/file", "a folder now")
    sync_all(b, a)
    assert a.names == ["empty", "link", "link/file", "run"]


def test_headers_of_synced_files_have_offsets_also_after_a_rename_and_chmod(diary):
    def offsets(name):
        async def look_up(calls):
            server = PrivateServer(calls, diary.root, diary.key)
            (file,) = (await server.look_up([f"{diary.root}/{name}"])).values()
            return server.known_offsets.get(pieces_hash([file.chunk_ids]))

        return diary.call(look_up)

    a, b = diary.add_device(), diary.add_device()
    (a.path / "film").write_bytes(random.Random(1).randbytes(3_000_000))
    sync_all(a, b)
    written = offsets("film")
    assert written is not None
    (b.path / "film").rename(b.path / "movie")
    sync_all(b, a)
    assert offsets("movie") == written
    (a.path / "movie").chmod(0o700)
    sync_all(a, b)
    assert offsets("movie") == written


def test_a_move_transfers_no_content_and_an_insertion_only_nearby_chunks(diary):
    a, b = diary.add_device(), diary.add_device()
    data = random.Random(1).randbytes(2_000_000)
    (a.path / "film").write_bytes(data)
    sync_all(a, b)
    (a.path / "film").rename(a.path / "moved")
    assert (a.sync().bytes_sent, b.sync().bytes_received) == (0, 0)
    (a.path / "moved").write_bytes(data[:1_000_000] + b"12345" + data[1_000_000:])
    assert 0 < a.sync().bytes_sent < 800_000
    assert 0 < b.sync().bytes_received < 800_000
    sync_all(a, b)


def test_a_path_too_long_once_encrypted_is_reported_as_a_name_problem(diary):
    a = diary.add_device()
    a.write("d/" * 95 + "file", "deep")
    a.write("other", "goes on")
    assert {problem.why for problem in a.sync().problems} == {ProblemReason.NAME}
    b = diary.add_device()
    assert not b.sync().problems
    assert b.read("other") == "goes on"


@pytest.mark.parametrize(
    ("name", "choice"),
    [("plan", "copy goes"), (LONG, "file goes"), (LONG, "copy replaces it")],
    ids=lambda text: text[:16],
)
def test_resolving_a_conflict_for_the_device_with_the_earlier_clock_is_no_forgery(
    diary, name, choice
):
    a, b, away = (
        diary.add_device(clock=SkewedClock(YEAR_MS)),
        diary.add_device(),
        diary.add_device(),
    )
    a.write(name, "first")
    sync(a, b, away)
    a.write(name, "of a")
    sync(a, away)
    b.write(name, "of b")
    b.sync()
    b.write(name, "of b again")
    b.sync()
    (copy,) = b.copies
    if choice == "copy replaces it":
        (b.path / copy).rename(b.path / name)
    else:
        (b.path / (copy if choice == "copy goes" else name)).unlink()
    sync_all(b, a, away, diary.add_device())
    assert away.names == [name]
    assert away.read(name) == ("of b again" if choice == "copy goes" else "of a")


def test_the_remaining_version_of_a_conflict_is_not_treated_as_deleted(tmp_path):
    with pair(tmp_path) as nodes, randomness.use_random_source(random.Random(1)):
        diary = PrivateFolderSetup(nodes[0], "/diary", tmp_path)
        a, b = diary.add_device(nodes[0]), diary.add_device(nodes[1])

        def arrives(home):
            await_idle(*nodes)
            assert not home.sync().problems

        b.write("plan", "of b")
        os.utime(b.path / "plan", (1, 1))  # b signs both, and a's version wins
        a.write("plan", "of a")
        arrives(a)
        arrives(b)
        arrives(a)
        (a.path / "plan").unlink()
        arrives(a)
        new = diary.add_device(nodes[1])
        arrives(new)
        assert new.read("plan") == "of b"


def test_equal_files_from_two_devices_are_resolved_automatically(diary):
    a, b = diary.add_device(), diary.add_device()
    a.write("other", "so that both have begun")
    sync_all(a, b)
    a.write("photo", "the same")
    shutil.copy2(a.path / "photo", b.path / "photo")
    a.sync()
    b.sync_scope(ScanScope("local", frozenset({"photo"}), remote=False))
    sync_all(a, b)
    assert (a.names, a.status().conflicts) == (["other", "photo"], ())


def test_an_old_version_is_detected_although_its_etag_claims_to_be_newer(diary, monkeypatch):
    a, b = diary.add_device(), diary.add_device()
    a.write("f", "old")
    sync_all(a, b)
    old = diary.chunks("f")
    queries = record_calls(monkeypatch, PrivateServer, "version_status")
    a.write("f", "new")
    sync_all(a, b)
    assert not queries
    diary.put("f", old)
    assert forged_paths(b.sync()) == {"f"}
    assert b.read("f") == "new"


def test_a_node_that_drops_a_conflict_version_is_detected_and_the_copy_is_kept(diary):
    a, b = diary.add_device(), diary.add_device()
    a.write("plan", "of a")
    b.write("plan", "of b")
    sync_all(a, b)
    diary.call(lambda client: client.resolve(diary.encrypted_path("plan"), "winner"))
    before = tree(a.path)
    assert forged_paths(a.sync()) == {"plan"}
    assert tree(a.path) == before
    with Ledger(a.ledger) as ledger:
        release_forged(ledger)
    assert not a.sync().problems
    new = diary.add_device()
    new.sync()
    assert {new.read(name) for name in new.names} == {"of a", "of b"}


def test_deleting_the_local_file_accepts_the_version_on_the_node(diary):
    a = diary.add_device()
    a.write("plan", "old")
    a.sync()
    old = diary.chunks("plan")
    a.write("plan", "new")
    a.sync()
    diary.put("plan", old)
    assert forged_paths(a.sync()) == {"plan"}
    (a.path / "plan").unlink()
    a.sync()
    assert not a.sync().problems
    assert a.read("plan") == "old"


def test_a_pull_only_device_accepts_a_forged_path_once_it_is_released(diary):
    a, reader = diary.add_device(), diary.add_device()
    reader.options = Options(direction=Direction.PULL)
    a.write("plan", "old")
    a.sync()
    old = diary.chunks("plan")
    a.write("plan", "new")
    sync_all(a, reader)
    diary.put("plan", old)
    assert forged_paths(reader.sync()) == {"plan"}
    with Ledger(reader.ledger) as ledger:
        release_forged(ledger)
    assert not reader.sync().problems
    assert reader.read("plan") == "old"


def test_a_slightly_late_deletion_record_raises_no_alarm(diary, monkeypatch):
    a, b = diary.add_device(), diary.add_device()
    a.write("old", "text")
    sync_all(a, b)
    (a.path / "old").unlink()
    a.sync()
    deleted, asked = deletion_records.DeletionRecords.deleted_history, []

    def late(self, path):
        asked.append(path)
        return deleted(self, path) if asked.count(path) > 1 else {}

    monkeypatch.setattr(deletion_records.DeletionRecords, "deleted_history", late)
    assert not b.sync().problems
    assert (b.names, len(asked) > 1) == ([], True)


def test_compacted_deletion_records_still_work_for_an_offline_device(diary, monkeypatch):
    monkeypatch.setattr(deletion_records, "_COMPACT_THRESHOLD", 3)
    a, away = diary.add_device(), diary.add_device()
    for number in range(6):
        a.write(f"f{number}", f"{number}")
    sync_all(a, away)
    for number in range(5):
        (a.path / f"f{number}").unlink()
        a.sync()
    assert len(diary.deletion_records()) <= 3
    sync_all(away, a)
    assert away.names == ["f5"]


def test_a_commit_with_a_lost_response_is_neither_a_conflict_nor_a_forgery(diary):
    a, b = diary.add_device(), diary.add_device()
    a.write("edited", "one")
    a.write("deleted", "two")
    sync_all(a, b)
    a.write("edited", "three")
    (a.path / "deleted").unlink()
    sync_with_lost_response(a, server=PrivateServer)
    a.write("edited", "four")
    sync_all(a, b)
    assert (b.names, b.read("edited")) == (["edited"], "four")


def test_a_node_restored_from_a_backup_gets_back_what_it_lost_without_an_alarm(tmp_path):
    with NodeProcess(tmp_path / "node") as node:
        diary = PrivateFolderSetup(node, "/diary", tmp_path)
        a, b = diary.add_device(), diary.add_device()
        a.write("edited", "one")
        a.write("deleted", "two")
        sync_all(a, b)
        node.stop()
        shutil.copytree(node.data, tmp_path / "backup")
        node.start()
        a.write("edited", "three")
        a.write("new", "four")
        (a.path / "deleted").unlink()
        sync_all(a, b)
        before = tree(a.path)
        node.stop()
        shutil.rmtree(node.data)
        shutil.copytree(tmp_path / "backup", node.data)
        node.start()
        sync_all(b, a, diary.add_device())
        assert tree(b.path) == before


def test_a_plain_file_over_the_marker_is_replaced_and_purge_is_suggested(diary):
    a = diary.add_device()
    a.sync()
    diary.call(lambda client: client.put(diary.root, b"my plain secret"))
    diary.call(lambda client: client.put(f"{diary.store}/plain.txt", b"another"))
    assert not a.sync().problems
    foreign, sign = notices(a)
    assert_mentions(foreign, f"{diary.store}/plain.txt", "without the key")
    assert sign.endswith(f"aeorsync purge {diary.root}")
    assert diary.call(lambda client: client.read(diary.root)) == layout.MARKER_CONTENT
    assert a.names == []


def test_the_ignore_file_is_restored_with_a_deleted_marker(diary):
    a, ignore_file = diary.add_device(), f"{diary.store}/{layout.IGNORE_FILE}"
    a.sync()
    for path in (diary.root, ignore_file):  # as a plain client of the parent does
        diary.call(lambda client, path=path: client.delete(path))
    a.sync()
    [notice] = notices(a)
    assert_mentions(notice, f"marker file {diary.root}", "deleted", "restored")
    assert diary.call(lambda client: client.read(ignore_file)) == b"*\n"


@pytest.mark.parametrize("instead", ["nothing", "another key", "a plain folder"])
def test_a_device_stops_and_uploads_nothing_if_the_node_lacks_its_folder(diary, instead):
    a = diary.add_device()
    a.write("old", "text")
    a.sync()
    if instead == "nothing":
        diary.call(lambda client: client.delete(diary.store, recursive=True))
    elif instead == "another key":
        other = PrivateFolderSetup(diary.node, f"{diary.root}-other", diary.base)
        kdf = diary.call(lambda client: client.read(f"{other.store}/{layout.KDF_FILE}"))
        diary.call(lambda client: client.put(f"{diary.store}/{layout.KDF_FILE}", kdf))
    else:
        diary.call(lambda client: client.delete(diary.root))
        diary.call(lambda client: client.put(f"{diary.root}/plain", b"text"))
    a.write("new", "text")
    for look in (ScanScope(), ScanScope("local", frozenset({"new"}), remote=False)):
        with pytest.raises(FolderMismatchError):
            a.sync_scope(look)
    assert a.names == ["new", "old"]
    assert not diary.call(lambda client: client.exists(diary.encrypted_path("new")))


def test_a_plain_client_refuses_the_ledger_of_a_private_folder(diary):
    a = diary.add_device()
    a.sync()
    with closing(sqlite3.connect(a.ledger)) as ledger:
        assert ledger.execute("PRAGMA user_version").fetchone() == (2,)
    a.private = None
    with pytest.raises(FolderMismatchError):
        a.sync()


@pytest.mark.parametrize("had_the_sign", [False, True])
def test_a_plain_sync_of_a_parent_uploads_nothing_into_the_private_folder(
    node, tmp_path, had_the_sign
):
    PrivateFolderSetup(node, f"/{tmp_path.name}/diary", tmp_path)
    above = SyncedFolder(tmp_path / "above", node, f"/{tmp_path.name}", OPTIONS)
    if had_the_sign:
        above.sync()
        (above.path / "diary").unlink()
    above.write("diary/may.txt", secret := f"the plain text of {tmp_path.name}")
    above.write("other", "goes on")
    outcome = above.sync()
    assert paths_and_reasons(outcome.problems) == [("diary", ProblemReason.CLASH)]
    assert outcome.uploaded == 1
    assert not any(secret.encode() in pack.read_bytes() for pack in node.data.rglob("*.pack"))


def test_deleted_versions_replayed_as_a_conflict_are_detected_as_forged(diary):
    a, old = diary.add_device(), []
    for text in ("one", "two"):
        a.write("plan", text)
        a.sync()
        old.append([name.hex() for name in diary.chunks("plan")])
    (a.path / "plan").unlink()
    a.sync()
    for ids in old:
        asked = CommitRequest(
            files=[CommitFile(path=diary.encrypted_path("plan"), chunks=ids, base="")]
        )
        diary.call(lambda client, asked=asked: client.commit(asked))
    assert forged_paths(a.sync()) == forged_paths(diary.add_device().sync()) == {"plan"}


def test_releasing_a_forged_path_does_not_release_held_deletions(diary):
    a = diary.add_device()
    a.write("plan", "text")
    a.sync()
    diary.drop("plan")
    a.sync()
    with Ledger(a.ledger) as ledger:
        ledger.journal.held.update({"many": Release.WAITING})
        assert (release_forged(ledger), release_forged(ledger)) == (1, 0)
        assert ledger.journal.held.all() == {"many": Release.WAITING}
