"""Lists a folder as it was at an earlier time or in a snapshot, for a read-only mount.

A snapshot is walked. For a time, the current listing is collected in a temporary table, and the
differences from that time are then applied to it. They are requested last, so that they also cover
the changes that were made during the listing.
"""

import sqlite3
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator, Mapping
from contextlib import aclosing, closing
from functools import partial
from itertools import chain, islice, pairwise
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.client.base import BaseClient
from aeorsync.client.calls.changes import diff_pages
from aeorsync.client.folder_at_time import FolderAtTime, fetch_folder_at_time
from aeorsync.client.model import Entry, PointInTimeChange
from aeorsync.client.private.folder import AsyncPrivateFolder
from aeorsync.client.private.store import ForgedEntry, map_concurrently
from aeorsync.core.private.layout import SUFFIX
from aeorsync.core.private.seals import MarkedId
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Kind
from aeorsync.device.folder.model.entry_state import to_remote_state
from aeorsync.device.folder.model.remote import RemoteScope, RemoteState, Server, read_page
from aeorsync.errors import BadRequestError, ForgedError, NotFoundError
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import format_exact_time
from aeorsync.wire.sync import DiffReply

BATCH_SIZE: Final = 2000
"""Maximum number of entries in a batch."""
_NOT_KEPT: Final = "its version from that time is no longer kept, so it is not shown"
_DIRECTORY: Final = RemoteState(Kind.DIRECTORY)


class PastEntry(msgspec.Struct, frozen=True):
    """A directory, symlink or file of the past.

    Attributes:
        path: The path relative to the mounted folder.
        state: Its state, without chunks. Read a file of a snapshot with ``snapshot=``, because its
            ``version`` may be empty. Its time may be rounded down to milliseconds.
        source: The absolute server path to read the version from, if the file has moved since.
    """

    path: str
    state: RemoteState
    source: str = ""


async def list_past(
    client: BaseClient,
    path: str,
    *,
    at: int | None = None,
    snapshot: str | None = None,
    on_problem: Callable[[str, str], None],
) -> AsyncIterator[list[PastEntry]]:
    """Yield everything that was in a folder, each path once and after its directory.

    Args:
        client: The client, which is the private one for a private folder.
        path: The absolute path of the folder.
        at: The time, in milliseconds since the Unix epoch.
        snapshot: The name or ID of a snapshot, instead of ``at``.
        on_problem: Receives the absolute path of each entry that is left out, and the reason. It
            is called on the event loop.

    Raises:
        NotFoundError: The path was not a folder then, or the snapshot does not exist.
    """
    scope = RemoteScope.from_path(path)
    if at is not None and snapshot is None:
        batches = _list_at_time(client, scope, at, on_problem)
    elif snapshot is not None and at is None:
        batches = _list_snapshot(client, scope, snapshot, on_problem)
    else:
        raise BadRequestError("specify either a time or a snapshot")
    async with aclosing(batches):
        async for batch in batches:
            yield batch


def _state_of(entry: Entry) -> RemoteState:
    return replace(
        to_remote_state(entry),
        executable=entry.executable,
        mtime_ns=entry.mtime * NS_PER_MS if entry.mtime_ns is None else entry.mtime_ns,
        version=entry.version or "",
    )


def _forged_text(reason: str) -> str:
    return f"it could not be authenticated ({reason}), so it is not shown"


# Snapshots


async def _list_snapshot(
    client: BaseClient, scope: RemoteScope, snapshot: str, on_problem: Callable[[str, str], None]
) -> AsyncGenerator[list[PastEntry]]:
    top = scope.absolute("")
    try:
        is_folder = (await client.stat(top, snapshot=snapshot)).is_folder
    except NotFoundError as error:
        raise NotFoundError(
            f"{top} cannot be read from the snapshot {snapshot}: {error.message}"
        ) from error
    if not is_folder:
        raise NotFoundError(f"{top} is not a folder in the snapshot {snapshot}")
    batch: list[PastEntry] = []
    async with aclosing(client.walk(top, snapshot=snapshot)) as entries:
        async for entry in entries:
            if not (inside := scope.relative(entry.path)):
                raise BadRequestError(f"the server listed {entry.path!r}, which is not in {top}")
            if isinstance(entry, ForgedEntry):
                on_problem(entry.path, _forged_text(entry.flaw))
            else:
                batch.append(PastEntry(inside, _state_of(entry)))
            if len(batch) == BATCH_SIZE:
                yield batch
                batch = []
    if batch:
        yield batch


# Times


class _Table:
    """Entries by path, in a temporary database. Blocking; for one thread at a time."""

    def __init__(self, *, may_use_disk: bool) -> None:
        # For the empty name, SQLite moves to a nameless file whatever exceeds its cache.
        self._db = sqlite3.connect("" if may_use_disk else ":memory:", check_same_thread=False)
        self._db.execute("CREATE TABLE entries (key BLOB PRIMARY KEY, entry BLOB) WITHOUT ROWID")

    def close(self) -> None:
        self._db.close()

    def update(self, changes: Mapping[str, PastEntry | None]) -> None:
        """Store some entries, and remove the paths that map to None."""
        encode = msgspec.msgpack.encode
        gone = ((_key(path),) for path, one in changes.items() if one is None)
        rows = ((_key(path), encode(one)) for path, one in changes.items() if one is not None)
        with self._db:
            self._db.executemany("DELETE FROM entries WHERE key = ?", gone)
            self._db.executemany("INSERT OR REPLACE INTO entries VALUES (?, ?)", rows)

    def remove_tree(self, path: str) -> None:
        """Remove a path and everything below it."""
        bounds = _key(path), _key(path) + (b"\1" if path else b"\xff")
        with self._db:
            self._db.execute("DELETE FROM entries WHERE key >= ? AND key < ?", bounds)

    def entries(self) -> Iterator[PastEntry]:
        """Yield all entries, with the contents of each path directly after it."""
        decode = msgspec.msgpack.Decoder(PastEntry).decode
        for (row,) in self._db.execute("SELECT entry FROM entries ORDER BY key"):
            yield decode(row)


def _key(path: str) -> bytes:
    return path.replace("/", "\0").encode()


async def _list_at_time(
    client: BaseClient, scope: RemoteScope, at: int, on_problem: Callable[[str, str], None]
) -> AsyncGenerator[list[PastEntry]]:
    top = scope.absolute("")
    # The names in a private folder must not reach the system's temporary directory.
    with closing(_Table(may_use_disk=not client.is_private)) as table:
        now = await _current_folder(client, top)
        if now is not None:
            await _collect_current_entries(client, scope, table)
        earlier = await fetch_folder_at_time(client, top, at)
        if earlier is None:
            raise _no_folder_error(top, at)
        await _apply_differences(client, scope, earlier, table, on_problem)
        problems: list[tuple[str, str]] = []
        entries = _with_directories(_authentic(table.entries(), problems), problems)
        # A folder without an entry of its own existed only while it had contents.
        has_existed = bool(earlier.unknown or earlier.private or not scope.prefix)
        has_existed |= top in earlier.changes or (now is not None and now.created_at > 0)
        while True:
            batch = await blocking.run(lambda: list(islice(entries, BATCH_SIZE)))
            has_existed |= bool(batch or problems)
            for path, text in problems:
                on_problem(scope.absolute(path), text)
            problems.clear()
            if not batch:
                break
            yield batch
        if not has_existed:
            raise _no_folder_error(top, at)


def _no_folder_error(path: str, at: int) -> NotFoundError:
    return NotFoundError(f"there was no folder {path} at {format_exact_time(at)}")


async def _current_folder(client: BaseClient, path: str) -> Entry | None:
    try:
        entry = await client.stat(path)
    except NotFoundError:
        return None
    return entry if entry.is_folder else None


async def _collect_current_entries(client: BaseClient, scope: RemoteScope, table: _Table) -> None:
    server: Server = client
    if isinstance(client, AsyncPrivateFolder):
        server = client.store.subfolder_server(scope.prefix)

    def store(page: DiffReply) -> None:
        if page.begins:
            table.remove_tree("")
        table.update(
            {
                path: None if state is None else PastEntry(path, _winner_alone(state))
                for path, state in read_page(page, scope).items()
            }
        )

    async for page in diff_pages(partial(server.diff, omit_chunks=True), None, scope.globs):
        await blocking.run(store, page)


def _winner_alone(state: RemoteState) -> RemoteState:
    return replace(state, chunks=b"", losers=(), base="", etag="")


async def _apply_differences(
    client: BaseClient,
    scope: RemoteScope,
    earlier: FolderAtTime,
    table: _Table,
    on_problem: Callable[[str, str], None],
) -> None:
    async def past_entry(change: PointInTimeChange) -> PastEntry | None:
        inside = scope.relative(change.path) or ""
        if change.version is None:
            return None
        if change.kind == "directory":
            return PastEntry(inside, _DIRECTORY)
        try:
            entry = await client.stat(change.was_at or change.path, version=change.version)
        except NotFoundError:
            on_problem(change.path, _NOT_KEPT)
        except ForgedError as error:
            on_problem(change.path, _forged_text(error.message))
        else:
            state = replace(_state_of(entry), version=change.version)
            return PastEntry(inside, state, change.was_at or "")
        return None

    unknown = {inside: None for path in earlier.unknown if (inside := scope.relative(path))}
    await blocking.run(table.update, unknown)
    for path in earlier.unknown:
        on_problem(path, _NOT_KEPT)
    for root in earlier.private:
        await blocking.run(table.remove_tree, f"{scope.relative(root)}{SUFFIX}")
        on_problem(root, "it is private, so its files are not shown; mount it separately")
    changes = (
        (inside, one) for one in earlier.changes.values() if (inside := scope.relative(one.path))
    )
    while some := dict(islice(changes, BATCH_SIZE)):
        found = await map_concurrently(past_entry, some.values())
        await blocking.run(table.update, dict(zip(some, found, strict=True)))


def _authentic(
    entries: Iterable[PastEntry], problems: list[tuple[str, str]]
) -> Iterator[PastEntry]:
    """Omit the forged entries of a private folder, and give the others the node's version ids."""
    for entry in entries:
        version = MarkedId.parse(entry.state.version)
        if version.invalid_reason:
            problems.append((entry.path, _forged_text(version.invalid_reason)))
        elif version.text == entry.state.version:
            yield entry
        else:
            yield replace(entry, state=replace(entry.state, version=version.text))


def _with_directories(
    entries: Iterable[PastEntry], problems: list[tuple[str, str]]
) -> Iterator[PastEntry]:
    """Add the directories that exist only because they have contents.

    Two nodes can create a file and a directory with the same name. The directory is shown.
    """
    previous = ""
    for entry, following in pairwise(chain(entries, [PastEntry("", _DIRECTORY)])):
        if not entry.state.is_folder and following.path.startswith(f"{entry.path}/"):
            problems.append((entry.path, "a directory had the same name, and is shown instead"))
            continue
        missing = []
        parent = entry.path.rpartition("/")[0]
        while parent and not f"{previous}/".startswith(f"{parent}/"):
            missing.append(PastEntry(parent, _DIRECTORY))
            parent = parent.rpartition("/")[0]
        yield from reversed(missing)
        yield entry
        previous = entry.path
