"""A private folder supports the client's calls and returns only verified data."""

import io
import pickle
import tracemalloc
import zipfile
from random import Random

import pytest

from aeorsync import (
    BadRequestError,
    Client,
    CommitFile,
    CommitRequest,
    ConflictError,
    FolderMismatchError,
    ForgedEntry,
    ForgedError,
    NotFoundError,
    PassphraseError,
    PathTooLongError,
    PreconditionError,
    RestoreResult,
    TooLargeError,
)
from aeorsync.client.call import BaseCalls
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.client.private import reads, writes
from tests.support.library.clients import client_of
from tests.support.library.private_folders import chunks_of, contents, hidden, moment, plant
from tests.support.loopback.relay import Relay
from tests.support.messages import assert_mentions
from tests.support.timing.loops import run

LONG = Random(1).randbytes(4_500_000)
"""Content that is larger than one read batch."""


def test_only_its_passphrases_open_a_folder(client, folder):
    recovery = client.make_private(folder, passphrase="sesame")
    client.private(folder, passphrase="sesame").put(f"{folder}/a", b"one")
    opened = client.private(folder, passphrase=recovery)
    assert opened.read(f"{folder}/a") == b"one"
    again = pickle.loads(pickle.dumps(opened))  # noqa: S301
    assert again.read(f"{folder}/a") == b"one"
    again._client.close()
    with pytest.raises(PassphraseError):
        client.private(folder, passphrase="barley")
    with pytest.raises(FolderMismatchError):
        client.private(f"{folder}-not", passphrase="sesame")
    with pytest.raises(ConflictError):
        client.make_private(folder, passphrase="again")


def test_every_source_type_round_trips(diary, folder, tmp_path):
    (tmp_path / "run").write_bytes(LONG)
    (tmp_path / "run").chmod(0o750)
    halves = LONG[:2_000_000], LONG[2_000_000:]
    sources = {"path": tmp_path / "run", "file": io.BytesIO(LONG), "pieces": iter(halves)}
    for name, source in sources.items():
        assert diary.put(f"{folder}/{name}", source).size == len(LONG)
        assert diary.read(f"{folder}/{name}") == LONG
    got = diary.get(f"{folder}/path", tmp_path / "got")
    assert (got.mode, got.mtime_ns) == ("750", (tmp_path / "run").stat().st_mtime_ns)
    assert (tmp_path / "got").read_bytes() == LONG


def test_async_client_can_open_a_private_folder(node, folder):
    async def pieces():
        yield b"one "
        yield b"two"

    async def work():
        async with client_of(node) as client:
            await client.make_private(folder, passphrase="sesame")
            diary = await client.private(folder, passphrase="sesame")
            await diary.put(f"{folder}/a", pieces())
            async with diary.open(f"{folder}/a", start=2) as download:
                return await download.read(3), [one.name async for one in diary.list()]

    assert run(work()) == (b"e t", ["a"])


@pytest.mark.parametrize("is_past", [False, True])
def test_reader_can_seek_to_any_offset(diary, folder, is_past):
    diary.put(f"{folder}/a", LONG)
    version = diary.stat(f"{folder}/a").version if is_past else None
    random = Random(2)
    with diary.open(f"{folder}/a", version=version) as file:
        for at in (len(LONG) - 5, 0, *random.sample(range(len(LONG)), 12), len(LONG)):
            file.seek(at)
            assert file.read(300_000) == LONG[at : at + 300_000]


def test_the_end_of_a_long_file_is_read_without_the_rest(node, diary, folder):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr("long", LONG)
        archive.writestr("short", "text")
    diary.put(f"{folder}/a.zip", packed.getvalue())
    with Relay(node.port) as wire, Client(wire.url, node.key) as far:
        with far.private(folder, passphrase="sesame").open(f"{folder}/a.zip") as file:
            assert zipfile.ZipFile(file).read("short") == b"text"
        assert wire.bytes_returned < len(LONG) / 3


@pytest.mark.parametrize("many", [0, 100])
def test_listings_show_the_metadata_from_authenticated_headers(diary, folder, monkeypatch, many):
    monkeypatch.setattr(reads, "_BULK_THRESHOLD", many)
    long = "é" * 127 + "x"
    diary.put(f"{folder}/{long}/{long}", b"12345", mtime_ns=7_000_000)
    diary.put(f"{folder}/b *.txt", b"")
    diary.link(f"{folder}/link", f"{long}/{long}")
    assert [diary.mkdir(f"{folder}/empty") for _ in range(2)] == [True, False]
    kinds = [(one.name, one.kind) for one in diary.list()]
    assert kinds == [
        ("empty", "directory"),
        (long, "directory"),
        ("b *.txt", "file"),
        ("link", "symlink"),
    ]
    [deep] = diary.list(f"{folder}/{long}")
    assert (deep.size, deep.mtime) == (5, 7)
    assert diary.read(f"{folder}/link") == b"12345"
    assert [one.name for one in diary.list(depth=-1, after="b *.txt")] == ["link", long]
    assert [one.name for one in diary.query(type="text/*")] == ["b *.txt"]
    assert [one.path for one in diary.query(size=(1, None))] == [deep.path]
    assert [one.name for one in diary.search("EMP")] == ["empty"]


def test_a_path_too_long_for_a_glob_works_and_one_too_long_for_a_node_is_refused(diary, folder):
    deep = folder + "/d" * 40
    diary.put(f"{deep}/a", LONG)
    diary.move(f"{deep}/a", f"{deep}/b")
    assert diary.read(f"{deep}/b") == LONG
    with pytest.raises(PathTooLongError):
        diary.put(folder + "/d" * 100, b"")


def test_moves_and_copies_transfer_no_content_and_span_several_commits(
    node, diary, folder, monkeypatch
):
    monkeypatch.setattr(writes, "MAX_CHANGES", 3)
    want = {"a": None, "a/e": None, "a/in": None, "a/in/long": LONG, "a/l": "in/long"}
    want |= {f"a/{n}": b"%d" % n for n in range(5)}
    for path, what in want.items():
        if isinstance(what, bytes):
            diary.put(f"{folder}/{path}", what)
    diary.mkdir(f"{folder}/a/e")
    diary.link(f"{folder}/a/l", "in/long")
    with Relay(node.port) as wire, Client(wire.url, node.key) as far:
        there = far.private(folder, passphrase="sesame")
        there.move(f"{folder}/a", f"{folder}/b")
        assert len(there.copy(f"{folder}/b", f"{folder}/c", exact=True).copied) == len(want)
        assert wire.bytes_forwarded + wire.bytes_returned < 300_000
    assert contents(diary) == {top + path[1:]: what for top in "bc" for path, what in want.items()}


def test_rejected_operations_leave_existing_entries_unchanged(diary, folder):
    first = diary.put(f"{folder}/d/a", b"a")
    diary.put(f"{folder}/d/a", b"aa")
    diary.put(f"{folder}/b", b"b")
    refused = [
        (ConflictError, lambda: diary.move(f"{folder}/b", f"{folder}/d/a")),
        (ConflictError, lambda: diary.put(f"{folder}/d", b"")),
        (ConflictError, lambda: diary.put(f"{folder}/b/c", b"")),
        (ConflictError, lambda: diary.put(folder, b"")),
        (BadRequestError, lambda: diary.move(f"{folder}/d", f"{folder}/d/e")),
        (BadRequestError, lambda: diary.delete(f"{folder}/d")),
        (BadRequestError, lambda: diary.put(f"{folder}/b", b"", base='"plain"')),
        (PreconditionError, lambda: diary.put(f"{folder}/b", b"", on_conflict="refuse")),
        (PreconditionError, lambda: diary.delete(f"{folder}/d/a", if_match=first.etag)),
        (NotFoundError, lambda: diary.read(f"{folder}/nothing")),
    ]
    for kind, act in refused:
        with pytest.raises(kind) as caught:
            act()
        assert ".private" not in caught.value.message
    assert contents(diary) == {"d": None, "d/a": b"aa", "b": b"b"}
    diary.move(f"{folder}/b", f"{folder}/d/a", replace=True)
    assert contents(diary) == {"d": None, "d/a": b"b"}


def test_unsupported_calls_are_rejected_and_send_nothing(node, diary, folder):
    path = f"{diary.root}/a"
    with Relay(node.port) as wire, Client(wire.url, node.key) as far:
        there = far.private(folder, passphrase="sesame")
        before = wire.bytes_forwarded
        for act in (
            lambda: there.search_texts("word"),
            lambda: there.patch(path, {"a": 1}),
            lambda: there.share(path),
            lambda: list(there.watch(path)),
            lambda: list(there.watch_search("word")),
            lambda: list(there.events(prefix=path)),
            lambda: list(there.chunks([bytes(32)])),
            lambda: there.diff(None, [path]),
            lambda: there.call("PUT", f"/files{path}"),
            lambda: there.put(path, b"x", fork="f"),
            lambda: there.put(path, LONG, fork="f"),
            lambda: there.put(path, b"x", content_type="text/plain"),
            lambda: there.put("/outside", b"x"),
        ):
            with pytest.raises(BadRequestError, match="private"):
                act()
        assert wire.bytes_forwarded == before


@pytest.mark.parametrize("size", [600_000, len(LONG)])
def test_mixed_or_swapped_chunks_are_rejected_before_any_byte_is_returned(
    client, diary, folder, size
):
    a, b = f"{folder}/a", f"{folder}/b"
    diary.put(a, LONG[:size])
    diary.put(b, LONG[:size][::-1])
    ours, theirs = chunks_of(client, diary, a), chunks_of(client, diary, b)
    for ids in ([ours[0], theirs[1], *ours[2:]], ours[:-1], ours[1:], [], theirs):
        plant(client, diary, a, ids)
        for version in (None, client.stat(hidden(diary, a)).version):
            with pytest.raises(ForgedError, match="/a is forged"):
                diary.open(a, version=version)
        with pytest.raises(ForgedError):
            diary.copy(a, f"{folder}/c", exact=True)
    assert [type(one) is ForgedEntry for one in diary.list()] == [True, False]
    diary.delete(a)
    assert contents(diary).keys() == {"b"}


def test_previous_version_can_be_restored(diary, folder):
    path = f"{folder}/a"
    diary.put(path, LONG)
    moment()
    diary.put(path, b"two")
    moment()
    now, old = diary.history(path).versions
    assert (now.size, old.size, old.end) == (3, len(LONG), "replaced")
    done = diary.restore(path, version=old.id)
    assert diary.read(path) == LONG
    assert diary.read(path, version=done.kept[0].version) == b"two"
    assert diary.restore(path, version=old.id).changed == 0


def test_deleted_files_can_be_restored_from_the_trash(diary, folder):
    diary.put(f"{folder}/d/e/a", b"abc")
    diary.link(f"{folder}/d/l", "e/a")
    before = contents(diary)
    diary.delete(f"{folder}/d", recursive=True)
    sizes = {one.name: one.size for one in diary.trash()}
    assert (contents(diary), sizes) == ({}, {"d": 0, "e": 0, "a": 3, "l": 3})
    assert diary.undelete(f"{folder}/d", recursive=True).changed == 4
    assert contents(diary) == before
    with pytest.raises(ConflictError):
        diary.undelete(f"{folder}/d/l")


@pytest.mark.parametrize("way", ["at", "snapshot"])
def test_folder_is_restored_to_a_time_or_snapshot(client, diary, folder, way):
    for name in ("same", "edited", "deleted", "moved/a", "file", "folder/a"):
        diary.put(f"{folder}/{name}", name.encode())
    before = contents(diary)
    then = {"at": moment()} if way == "at" else {"snapshot": client.snapshot(folder[1:]).name}
    diary.put(f"{folder}/edited", b"other")
    diary.delete(f"{folder}/deleted")
    diary.move(f"{folder}/moved", f"{folder}/elsewhere")
    diary.delete(f"{folder}/file")
    diary.put(f"{folder}/file/a", b"in it")
    diary.delete(f"{folder}/folder", recursive=True)
    diary.put(f"{folder}/folder", b"a file")
    after = contents(diary)
    assert diary.read(f"{folder}/edited", **then) == b"edited"
    moment()
    done = diary.restore(**then)
    assert contents(diary) == before
    moment()
    assert diary.restore(**then) == RestoreResult(changed=0, path=folder)
    diary.restore(at=done.before)
    # Nodes keep no history of folders, so a recreated folder remains.
    assert {"moved": None} | contents(diary) == {"moved": None} | after


@pytest.mark.parametrize("way", ["at", "snapshot"])
@pytest.mark.parametrize("then", ["deleted", "resolved", "left alone"])
def test_a_restore_brings_back_all_sides_of_a_conflict(client, diary, folder, then, way):
    plan = f"{folder}/d/plan"
    base = diary.put(plan, b"base").etag
    for text in (b"one", b"two", b"three"):
        diary.put(plan, text, base=base)
    past = {"at": moment()} if way == "at" else {"snapshot": client.snapshot(folder[1:]).name}
    if then == "deleted":
        diary.delete(plan)
    elif then == "resolved":
        diary.resolve(plan)
    done = diary.restore(**past)
    assert done.changed == (0 if then == "left alone" else 1)
    sides = [diary.read(plan, version=side.id) for side in diary.conflict(plan).versions]
    assert sides == [b"three", b"two", b"one"]


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_restore_is_incomplete_if_the_node_cannot_list_the_sides_in_a_snapshot(
    client, diary, folder, monkeypatch, is_deleted
):
    plan, call = f"{folder}/plan", BaseCalls.call
    base = diary.put(plan, b"base").etag
    for text in (b"one", b"two"):
        diary.put(plan, text, base=base)
    snapshot = client.snapshot(folder[1:]).name
    if is_deleted:
        diary.delete(plan)

    async def call_old_node(self, method, path, *body, **options):
        if path.startswith("/sync/conflicts/") and "snapshot" in options.get("query", {}):
            raise BadRequestError("unknown parameter")
        return await call(self, method, path, *body, **options)

    monkeypatch.setattr(BaseCalls, "call", call_old_node)
    done = diary.restore(snapshot=snapshot)
    assert (done.is_complete, done.unknown) == (False, [plan])
    assert diary.read(plan) == b"two"
    assert diary.stat(plan).conflict is not is_deleted


def test_a_private_folder_returns_from_the_trash_with_all_sides_of_a_conflict(client, folder):
    client.make_private(f"{folder}/diary", passphrase="sesame")
    diary, plan = client.private(f"{folder}/diary", passphrase="sesame"), f"{folder}/diary/plan"
    base = diary.put(plan, b"base").etag
    for text in (b"one", b"two", b"three"):
        diary.put(plan, text, base=base)
    client.delete(folder, recursive=True)
    client.undelete(folder, recursive=True)
    sides = [diary.read(plan, version=side.id) for side in diary.conflict(plan).versions]
    assert sides == [b"three", b"two", b"one"]


def test_restore_to_a_time_before_the_folder_existed_deletes_nothing(client, folder):
    before = moment()
    client.make_private(folder, passphrase="sesame")
    diary = client.private(folder, passphrase="sesame")
    diary.put(f"{folder}/a", b"a")
    with pytest.raises(NotFoundError, match="did not exist"):
        diary.restore(at=before)
    assert contents(diary) == {"a": b"a"}


def test_conflicts_are_decrypted_and_can_be_resolved(diary, folder):
    for name in "abcd":
        base = diary.put(f"{folder}/{name}", b"base").etag
        diary.put(f"{folder}/{name}", b"one", base=base)
        if name == "d":
            diary.delete(f"{folder}/d", base=base)
        else:
            assert diary.put(f"{folder}/{name}", b"other", base=base).conflict
    a, b, c, d = diary.conflicts()
    assert [one.size for one in a.versions] == [5, 3]
    with pytest.raises(ConflictError, match="in conflict"):
        diary.move(a.path, f"{folder}/z")
    with pytest.raises(PreconditionError):
        diary.resolve(a.path, if_match=b.etag)
    [kept] = diary.resolve(a.path, "loser", a.etag).kept
    assert diary.read(a.path, version=kept.version) == b"other"
    diary.keep_both(b.path, "b2")
    diary.discard_version(c.path, c.versions[1].id)
    diary.resolve(d.path, next(one.id for one in d.versions if one.deleted))
    assert diary.conflicts() == []
    assert contents(diary) == {"a": b"one", "b": b"other", "b2": b"one", "c": b"other"}


def test_a_deleted_file_can_be_read_after_a_new_one_was_made_at_its_path(client, diary, folder):
    for calls, path in ((client, f"{folder}-plain"), (diary, f"{folder}/a")):
        calls.put(path, b"one")
        moment()
        calls.delete(path)
        calls.put(path, b"two", base="")
        assert calls.read(path, version=calls.history(path).versions[1].id) == b"one"


def test_file_and_folder_with_the_same_name_can_both_be_kept(client, diary, folder):
    path, kdf = f"{folder}/a", diary.inner.store.kdf
    diary.put(path, b"file")
    sealed = client.read(hidden(diary, path))
    diary.delete(path)
    # A fork simulates a second node. Nodes refuse to promote a fork into a folder that has its
    # keys.
    fork = client.fork(folder[1:]).name
    client.put(hidden(diary, path), sealed, fork=fork)
    diary.put(f"{path}/in", b"in")
    client.move(kdf, f"{folder}-kdf")
    client.promote(fork)
    client.move(f"{folder}-kdf", kdf)
    assert diary.conflict(path).conflict_type == "FileDirectory"
    diary.keep_both(path, "b")
    assert (contents(diary), diary.conflicts()) == ({"a": None, "a/in": b"in", "b": b"file"}, [])


def test_deleted_folder_does_not_displace_a_file_with_the_same_name(diary, folder):
    path = f"{folder}/a"
    seen = diary.put(path, b"old").etag
    for act in (diary.delete, diary.mkdir, diary.delete):
        act(path)
    assert diary.put(path, b"edited", base=seen).conflict
    diary.keep_both(path, "b")
    assert (contents(diary), diary.conflicts()) == ({"a": b"edited"}, [])


@pytest.mark.parametrize("many", [0, 100])
@pytest.mark.parametrize("sides", [1, 2])
def test_a_deleted_file_that_a_node_puts_back_is_forged(
    client, diary, folder, monkeypatch, sides, many
):
    monkeypatch.setattr(reads, "_BULK_THRESHOLD", many)
    path, versions = f"{folder}/d/a", []
    for side in range(sides):
        diary.put(path, b"%d" % side)
        versions.append([one.hex() for one in chunks_of(client, diary, path)])
    diary.delete(path)
    for ids in versions:
        file = CommitFile(path=hidden(diary, path), chunks=ids, base="")
        client.commit(CommitRequest(files=[file], on_conflict="keep"))
    other = client.private(folder, passphrase="sesame")
    assert [type(one) for one in other.list(f"{folder}/d")] == [ForgedEntry]
    for act in (
        lambda: other.read(path),
        lambda: diary.copy([path], f"{folder}/b", exact=True),
        lambda: diary.move(f"{folder}/d", f"{folder}/e") if sides == 1 else diary.resolve(path),
    ):
        with pytest.raises(ForgedError, match="was deleted"):
            act()
    other.put(path, b"new")
    assert contents(other) == {"d": None, "d/a": b"new"}


def test_a_file_in_conflict_with_its_deletion_is_not_forged(client, diary, folder):
    path = f"{folder}/a"
    seen = diary.put(path, b"a").etag
    ids = [one.hex() for one in chunks_of(client, diary, path)]
    client.commit(CommitRequest(files=[CommitFile(path=hidden(diary, path), chunks=ids[:1])]))
    plant(client, diary, path, list(map(bytes.fromhex, ids)))
    assert diary.delete(path, base=seen).conflict
    assert any(one.deleted for one in diary.conflict(path).versions)
    assert client.private(folder, passphrase="sesame").read(path) == b"a"


def test_put_of_a_file_over_the_limit_names_the_limit(diary, folder, tmp_path):
    with (tmp_path / "image").open("wb") as image:
        image.truncate(101 << 30)
    with pytest.raises(TooLargeError) as caught:
        diary.put(f"{folder}/image", tmp_path / "image")
    assert_mentions(caught.value.message, "100 GiB")


async def test_a_commit_keeps_the_ids_of_a_large_file_packed(node, diary, monkeypatch):
    ids = Random(2).randbytes(32 * 100_000)
    file = CommitFile(
        path=f"{diary.root}/a", chunk_ids=ids, size=1, content_hash="00" * 32, base=""
    )
    peaks = []

    async def measure(*_args, **_kwargs):
        peaks.append(tracemalloc.get_traced_memory()[1])
        raise ConflictError("not sent")

    monkeypatch.setattr(SyncCalls, "_send_commit_request", measure)
    async with client_of(node) as client:
        server = (await client.private(diary.root, passphrase="sesame")).store.server
        tracemalloc.start()
        try:
            with pytest.raises(ConflictError):
                await server.commit(CommitRequest(files=[file]))
        finally:
            tracemalloc.stop()
    assert peaks[0] < 6 * len(ids)  # lists of raw and hex ids alone take that much
