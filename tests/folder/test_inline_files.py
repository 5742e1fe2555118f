"""A watching client receives small files together with the remote changes."""

import asyncio
from collections.abc import Callable
from random import Random
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from aeorsync.client.calls.inline import read_inline_chunks
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.client.private.events import decrypt_event
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.device.folder.model.events import Downloaded
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.pair import AnnouncedFile, ScanScope
from aeorsync.device.folder.stages.announced import MAX_INLINE_EDIT_BYTES, select_inline_contents
from aeorsync.device.folder.watch.triggers import PassTriggers, _small_files_of
from aeorsync.wire.sync import MAX_INLINE_BYTES, MAX_INLINE_FILES, Changes, DiffReply, InlineChunk
from tests.folder.scenarios import (
    PUSH,
    Person,
    PersonFactory,
    create_and_sync,
    has_event,
    record_calls,
    sync,
    watching_all,
)
from tests.support.private.folders import PrivateFolderSetup
from tests.support.timing.loops import until


def announce(path: str, data: bytes) -> AnnouncedFile:
    return AnnouncedFile(path, len(data), content_hash(data))


def remote_pass(*files: AnnouncedFile) -> ScanScope:
    return ScanScope("remote", frozenset(), announced=files)


async def test_a_watching_client_needs_no_request_for_content_or_versions(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    scopes, pop = [], PassTriggers.pop_next_scope

    def only_announced(self: PassTriggers, *args: float, **more: bool) -> ScanScope | None:
        """Skip passes for other reasons, which might see a save before its event arrives."""
        scope = pop(self, *args, **more)
        scopes.append(scope)
        return scope if scope and scope.announced else None

    a.create_files("edited")
    await a.sync_async()
    monkeypatch.setattr(PassTriggers, "pop_next_scope", only_announced)
    async with watching_all(b), a.client() as client:
        await until(lambda: any(x and x.remote and x.paths is not None for x in scopes))
        fetches = record_calls(monkeypatch, SyncCalls, "chunks")
        queries = record_calls(monkeypatch, SyncCalls, "version_status")
        for path in ("new", "edited", "new"):
            b.events.clear()
            text = f"{path} {len(scopes)}\n" * 500
            await client.put(f"{a.remote}/{path}", text.encode())
            # Polling the file could make its download wait for the reader, and for a later pass.
            await until(lambda: has_event(b, Downloaded))
            assert b.read(path) == text
    assert fetches == queries == []


def test_a_private_file_arrives_with_its_header(node, tmp_path, monkeypatch) -> None:
    diary = PrivateFolderSetup(node, f"/{tmp_path.name}", tmp_path)
    a, b = diary.add_device(), diary.add_device()
    a.write("f", "old")
    sync(a, b)
    a.write("f", "new")
    a.sync()
    stored = diary.call(lambda client: client.read(diary.encrypted_path("f")))
    entry = {"path": "encrypted", "size": len(stored), "hash": content_hash(stored).hex()}
    event = decrypt_event(SimpleNamespace(payload={"entries": [entry]}), lambda _: "/diary/f")
    fetches = record_calls(monkeypatch, SyncCalls, "chunks")
    assert not b.sync_scope(remote_pass(*_small_files_of(event, RemoteScope("/diary")))).problems
    assert b.read("f") == "new"
    assert {name for some in fetches for name in some}.isdisjoint(diary.chunks("f"))


@pytest.mark.parametrize(
    "alter",
    [
        lambda _: [],
        lambda one: [replace(one, data=b"wrong")],
        lambda one: [replace(one, zstd=True)],
        lambda one: [replace(one, size=-1), replace(one, hash="?")],
        lambda _: [InlineChunk(chunk_id(b"wrong").hex(), 5, b"wrong", zstd=False)],
    ],
    ids=["omitted", "damaged", "not zstd", "malformed", "another chunk"],
)
def test_a_chunk_that_does_not_arrive_intact_is_requested(
    a: Person,
    b: Person,
    monkeypatch: pytest.MonkeyPatch,
    alter: Callable[[InlineChunk], list[InlineChunk]],
) -> None:
    create_and_sync(a, b, "f")
    a.write("f", "right")
    a.sync()
    diff = SyncCalls.diff

    async def altered(*args: object, **more: object) -> DiffReply:
        page = await diff(*args, **more)
        return replace(page, inline=alter(page.inline[0])) if page.inline else page

    monkeypatch.setattr(SyncCalls, "diff", altered)
    fetches = record_calls(monkeypatch, SyncCalls, "chunks")
    assert not b.sync_scope(remote_pass(announce("f", b"right"))).problems
    assert (b.read("f"), fetches) == ("right", [[chunk_id(b"right")]])


def test_a_client_keeps_only_a_limited_amount_of_inline_data() -> None:
    halves = [bytes([number]) * (MAX_INLINE_BYTES // 2) for number in range(3)]
    chunks = [InlineChunk(chunk_id(one).hex(), len(one), one, zstd=False) for one in halves]
    page = DiffReply(root_hash="", changes=Changes(), inline=chunks)
    assert list(read_inline_chunks(page).values()) == halves[:2]


def selected_paths(who: Person, files: list[AnnouncedFile]) -> list[str]:
    async def select() -> list[bytes]:
        async with who.opened() as folder:
            return select_inline_contents(folder._open_pair, files, ["excluded"])

    contents = asyncio.run(select())
    return [one.path for one in files if one.content in contents]


def test_only_content_that_the_folder_needs_is_requested(person: PersonFactory) -> None:
    who = person("a", Options(exclude=("*.log",)))
    who.write(".aeorsyncignore", "build/\n")
    who.create_files("edited", "large edit", "moved away")
    who.sync()
    unwanted = ["a.log", "build/a", "excluded/a", "../outside"]
    sizes = {"large edit": MAX_INLINE_EDIT_BYTES + 1, "new/large": 40_000, "too much": 40_000}
    files = [
        announce("moved", b"moved away"),
        *(announce(path, Random(path).randbytes(size)) for path, size in sizes.items()),
        *(announce(path, b"new " + path.encode()) for path in (*unwanted, "edited")),
    ]
    assert selected_paths(who, files) == ["new/large", "edited"]
    who.options = PUSH
    assert selected_paths(who, files) == []


def test_only_the_latest_valid_announcements_are_passed_on_once() -> None:
    valid = {"path": "/in/f", "size": 1, "hash": "00" * 32}
    flaws = [{"path": "/out/f"}, {"size": MAX_INLINE_BYTES + 1}, {"size": "1"}, {"hash": "\r\n"}]
    event = SimpleNamespace(payload={"entries": [valid, 7, *(valid | one for one in flaws)]})
    assert _small_files_of(event, RemoteScope("/in")) == [AnnouncedFile("f", 1, bytes(32))]
    files = [announce(str(number), b"x") for number in range(2 * MAX_INLINE_FILES)]
    triggers = PassTriggers()
    triggers.add_announced(files)
    for expected in (files[::-1][:MAX_INLINE_FILES], []):
        triggers.add_remote()
        assert list(triggers.pop_next_scope(0).announced) == expected
