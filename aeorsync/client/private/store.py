"""Looks at single versions in the encrypted part of a private folder, also at those of the past.

`server.PrivateServer` learns all from the list of changes, which knows only the present. Here a
seal is the beginning of a file that is read.
"""

import mimetypes
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from itertools import accumulate
from typing import Final, NamedTuple, TypeVar

from msgspec.structs import replace

from aeorsync.client.asynchronous import AsyncClient
from aeorsync.client.call import Backoff
from aeorsync.client.model import FILE, SYMLINK, Entry
from aeorsync.client.private import vault
from aeorsync.client.private.pieces import Pieces, Splitter, forged
from aeorsync.client.private.rewriting import visible_of
from aeorsync.client.private.server import BACK, NO_SEAL, PrivateServer
from aeorsync.core.chunks.chunking import MAX_CHUNK
from aeorsync.core.hashing import chunk_id, parse_ids
from aeorsync.core.private import layout, seals
from aeorsync.core.private.keys import FolderKey
from aeorsync.core.private.seals import Marked, bare
from aeorsync.errors import (
    AeorError,
    ForgedError,
    NotFoundError,
    PreconditionError,
    UnavailableError,
)
from aeorsync.runtime.concurrency.task_group import task_group
from aeorsync.wire.headers import NS_PER_MS
from aeorsync.wire.limits import MIB
from aeorsync.wire.sync import FileAdded, FolderAdded, LinkAdded, Loser

A = TypeVar("A")
T = TypeVar("T")
_Told = TypeVar("_Told", bound=FileAdded | LinkAdded | FolderAdded)

SHORT: Final = 4 * MIB
"""A version of so many bytes is read at once."""
_HEAD: Final = 1024
"""Bytes that hold nearly every seal."""
_AT_ONCE: Final = 8
_TRIES: Final = 8
FRESH_S: Final = 1.0
"""For so long, readers go by the notes of deletions that they have."""


class ForgedEntry(Entry, frozen=True, kw_only=True):
    """A name in a private folder under which the node shows what nobody with the key wrote there.

    It is listed as an empty file. It cannot be read, but it can be deleted or replaced.

    Attributes:
        flaw: What is wrong with it.
    """

    flaw: str


class State(NamedTuple):
    """Which version or tree to look into; all None for the present."""

    version: str | None = None
    snapshot: str | None = None
    fork: str | None = None


NOW: Final = State()


class Sealed(NamedTuple):
    """A version as its seal tells it, and where its pieces are."""

    entry: Entry
    state: State = NOW
    hidden: str = ""
    pieces: bytes = b""  # `Seal.pieces`
    whole: bytes | None = None  # all that the node has of it, if that was read

    def genuine(self) -> "Sealed":
        """Return it, or raise if its seal does not hold."""
        if isinstance(self.entry, ForgedEntry):
            raise flawed(self.entry.path, self.entry.flaw)
        return self


class Store:
    """One private folder on a node. Belongs to one event loop; all paths are absolute."""

    def __init__(self, node: AsyncClient, root: str, key: FolderKey) -> None:
        self.node = node
        self.root = root
        self.key = key
        self.server = PrivateServer(node, root, key)
        self.kdf = f"{vault.store_of(root)}/{layout.KDF}"
        self.moved: dict[str, str] = {}
        """Where the node has versions that were moved with their whole folder, by their ids."""

    def part(self, folder: str) -> PrivateServer:
        """Return a server whose list of changes has only a folder in this one."""
        return PrivateServer(self.node, self.root, self.key, part=folder)

    async def require_key(self, state: State = NOW) -> None:
        """Raise `OtherFolderError` unless the folder has our key, now or in another tree."""
        try:
            data = await self.node.read(self.kdf, **state._asdict())
        except NotFoundError:
            if state != NOW:
                raise
            data = None
        self.require_kdf(data)

    def require_kdf(self, data: bytes | None) -> None:
        """Raise `OtherFolderError` unless this is ``kdf.json`` of our key."""
        vault.require_key(self.root, vault.parse_kdf(self.root, data), self.key)

    def is_back(self, path: str, told: FileAdded | LinkAdded | FolderAdded) -> bool:
        """Whether by the notes that were read, a node has put back what was deleted at a path."""
        if isinstance(told, FolderAdded) or any(one.deleted for one in told.losers):
            return False
        return self._was_deleted(path, Marked.parse(told.etag or "").history)

    def _was_deleted(self, path: str, history: seals.History) -> bool:
        return bool(history) and seals.covers(self.server.notes.deleted(path), history)

    def judged(self, told: _Told) -> _Told:
        """Return what `PrivateServer` has told of the present; with a flaw if it `is_back`."""
        if isinstance(told, FolderAdded) or not self.is_back(told.path, told):
            return told
        return replace(told, version=str(Marked(bare(told.version), {}, flaw=BACK)))

    async def look(self, path: str, state: State = NOW, most: int = _HEAD) -> Sealed:
        """Return what is at a path; a version of at most ``most`` bytes is read whole."""
        try:
            with self.server.plainly():
                there = await self.node.stat(self._place(path, state), **state._asdict())
        except NotFoundError:
            await self.require_key()
            raise
        return await self.open(path, there, state, most)

    def _place(self, path: str, state: State) -> str:
        return self.moved.get(state.version or "") or self.server.hide(path)

    async def open(self, path: str, there: Entry, state: State, most: int = _HEAD) -> Sealed:
        """Return what the seal says of an entry of the node."""
        if there.kind == "directory":
            return Sealed(_named(there, path, mtime=there.updated_at, mtime_ns=None), state)
        if there.kind == "symlink":  # ours are files on the node
            return Sealed(_forged(there, path, "it was written without the key"), state)
        found = await self.read_seal(path, state, most if there.size <= most else _HEAD)
        if state != NOW:
            return found
        await self.server.notes.read(unless_within_s=FRESH_S)
        history = Marked.parse(found.entry.etag or "").history
        # Who replaces all sides of a conflict has to know what each was made from.
        if found.entry.conflict or self._was_deleted(path, history):
            told = (await self.server.look_up([path])).get(path)
            if isinstance(told, FileAdded | LinkAdded) and (
                told.losers or self.is_back(path, told)
            ):
                return found._replace(entry=entry_of(self.judged(told), found.entry))
        return found

    async def read_seal(self, path: str, state: State, most: int = _HEAD) -> Sealed:
        """Return what the seal says of a version that is a file on the node."""
        hidden = self._place(path, state)
        with self.server.plainly():
            async with self.node.open(hidden, stop=most, **state._asdict()) as download:
                there, data = download.entry, await download.read()
        try:
            first = Splitter().feed(data[:MAX_CHUNK])[:1]
            if not first and len(data) < there.size and most < MAX_CHUNK:
                return await self.read_seal(path, state, MAX_CHUNK)
            inner = path[len(self.root) + 1 :]
            seal = seals.open_seal(self.key, b"".join(first), inner, None)
        except ForgedError as error:
            return Sealed(_forged(there, path, error.message), state)
        is_file = seal.kind == "file"
        entry = _named(
            there,
            path,
            entry_type=FILE if is_file else SYMLINK,
            size=seal.size if is_file else len(seal.target.encode()),
            mtime=seal.mtime_ns // NS_PER_MS,
            mtime_ns=seal.mtime_ns,
            content_type=_guessed(path) if is_file else None,
            content_hash=seal.content.hex() if is_file else None,
            etag=str(Marked(there.etag or "", seal.history, seal.mode)),
            executable=bool(seal.mode & 0o100),
            target=None if is_file else seal.target,
            mode=f"{seal.mode & 0o777:03o}" if is_file else None,
        )
        return Sealed(entry, state, hidden, seal.pieces, data if len(data) == there.size else None)

    async def pieces(self, sealed: Sealed) -> Pieces:
        """Return the pieces of a file, after holding their ids against its seal.

        Raises:
            ForgedError: They are others.
            PreconditionError: It has changed since it was looked at.
        """
        path = sealed.genuine().entry.path
        if sealed.whole is None and sealed.state == NOW:
            told = (await self.server.look_up([path])).get(path)
            if not isinstance(told, FileAdded) or bare(told.etag) != bare(sealed.entry.etag):
                raise PreconditionError(f"{path} was changed just now; try again")
            return self.pieces_of(path, visible_of(told))
        try:
            found = await (self._twice(sealed) if sealed.whole is None else _held(sealed.whole))
        except ForgedError as error:
            raise forged(path, error.message) from error
        if seals.pieces_hash(found.ids) != sealed.pieces:
            raise forged(path, "its pieces are not those that were written")
        return found

    def pieces_of(self, path: str, version: Loser) -> Pieces:
        """Return the pieces of a version that the list of changes has told of."""
        ids = parse_ids(genuine(path, version).chunk_ids)

        async def fetch(some: range) -> list[bytes]:
            wanted = ids[some.start : some.stop]
            found = await self._chunks(wanted)
            if not found.keys() >= set(wanted):
                raise UnavailableError(f"the node cannot give all of {path} just now")
            return [found[name] for name in wanted]

        return Pieces(ids, fetch)

    async def _chunks(self, ids: Sequence[bytes]) -> dict[bytes, bytes]:
        pauses = Backoff()
        for _ in range(_TRIES):
            try:
                return await vault.read_chunks(self.node, ids)
            except UnavailableError as error:
                if not error.is_passing:
                    raise
                await self.node.rest(pauses)
        return await vault.read_chunks(self.node, ids)

    async def _twice(self, sealed: Sealed) -> Pieces:
        reading = partial(self.node.open, sealed.hidden, **sealed.state._asdict())
        splitter, ids, sizes = Splitter(), [], []
        with self.server.plainly():
            async with reading() as download:
                async for data in download:
                    for piece in splitter.feed(data):
                        ids.append(chunk_id(piece))
                        sizes.append(len(piece))
        splitter.finish()
        ids, starts = ids[1:], list(accumulate(sizes))

        async def fetch(some: range) -> list[bytes]:
            with self.server.plainly():
                async with reading(start=starts[some.start], stop=starts[some.stop]) as download:
                    found = Splitter().feed(await download.read())
            if list(map(chunk_id, found)) != ids[some.start : some.stop]:
                raise forged(sealed.entry.path, "its pieces are not those that were written")
            return found

        return Pieces(ids, fetch)


async def _held(whole: bytes) -> Pieces:
    splitter = Splitter()
    pieces = splitter.feed(whole)[1:]
    splitter.finish()

    async def fetch(some: range) -> list[bytes]:
        return pieces[some.start : some.stop]

    return Pieces(list(map(chunk_id, pieces)), fetch)


def flawed(path: str, flaw: str) -> AeorError:
    """Return the error about a version that has no seal that holds."""
    return UnavailableError(f"{path}: {flaw} just now") if flaw == NO_SEAL else forged(path, flaw)


def genuine(path: str, version: Loser) -> Loser:
    """Return a version that `PrivateServer` has told of, or raise if it has a flaw."""
    if flaw := Marked.parse(version.version).flaw:
        raise flawed(path, flaw)
    return version


def entry_of(told: FileAdded | LinkAdded, there: Entry) -> Entry:
    """Return the entry for what `PrivateServer` has told; ``there`` has the times of the node."""
    if flaw := Marked.parse(told.version or "").flaw:
        return replace(_forged(there, told.path, flaw), etag=told.etag)
    entry = Entry(
        path=told.path,
        name=told.path.rpartition("/")[2],
        created_at=there.created_at,
        updated_at=told.updated_at or 0,
        mtime=told.mtime or 0,
        mtime_ns=told.mtime_ns,
        etag=told.etag,
        conflict=bool(told.losers),
        version=bare(told.version),
    )
    if isinstance(told, LinkAdded):
        size = len(told.target.encode())
        return replace(entry, entry_type=SYMLINK, size=size, target=told.target)
    return replace(
        entry,
        size=told.size,
        content_type=_guessed(told.path),
        content_hash=told.content_hash,
        executable=bool(told.executable),
        mode=told.mode,
    )


def _named(there: Entry, path: str, **facts: object) -> Entry:
    return replace(there, path=path, name=path.rpartition("/")[2], hash="", **facts)


def _forged(there: Entry, path: str, flaw: str) -> ForgedEntry:
    kept = {name: getattr(there, name) for name in ("created_at", "updated_at", "conflict")}
    return ForgedEntry(
        path=path,
        name=path.rpartition("/")[2],
        etag=str(Marked(bare(there.etag), {})),
        version=there.version,
        flaw=flaw,
        **kept,
    )


def _guessed(path: str) -> str:
    return mimetypes.guess_type(path)[0] or "application/octet-stream"


async def each(act: Callable[[A], Awaitable[T]], some: Iterable[A]) -> list[T]:
    """Return the results of a call for each of some things, of which several run at a time."""
    waiting, found = enumerate(some), {}

    async def work() -> None:
        for number, one in waiting:
            found[number] = await act(one)

    await task_group(*(work() for _ in range(_AT_ONCE)))
    return [found[number] for number in sorted(found)]
