"""A malicious server for sync clients, whose responses each test chooses."""

import asyncio
import json
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from aeorsync.client.calls.chunk_frames import ChunkProducer
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.device.folder.model.events import Event, Outcome
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.session import FolderSync
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.wire.blobs import CommitReply, CommitRequest, CommittedPath
from aeorsync.wire.deltas import Delta, DeltaBases
from aeorsync.wire.framing import Chunk, Codec
from aeorsync.wire.sync import ClientVersion, DiffReply, VersionStatusReply
from aeorsync.wire.trash import TrashReply, TrashRequest
from tests.support.timing.loops import run

MTIME = 1_700_000_000_000_000_000


def file_entry(path: str, body: bytes = b"theirs", **changed: object) -> dict[str, Any]:
    """Return a valid file entry, with some fields overridden."""
    return {
        "path": path,
        "hash": content_hash(body).hex(),
        "size": len(body),
        "content_type": None,
        "chunk_hashes": [chunk_id(body).hex()] if body else [],
        "content_hash": content_hash(body).hex(),
        "etag": '"e"',
        "version": "7-1",
        "mtime_ns": MTIME,
        **changed,
    }


def link_entry(path: str, target: str, **changed: object) -> dict[str, Any]:
    """Return a valid symlink entry, with some fields overridden."""
    plain = {"path": path, "hash": "", "target": target, "mtime_ns": MTIME, "version": "7-2"}
    return {**plain, **changed}


def diff_page(
    *, full: bool = True, more: bool = False, root: str = "c1", **changes: object
) -> Any:
    """A page of changes, as JSON."""
    return {"root_hash": root, "changes": changes, "full": full, "more": more, "cluster": "c"}


@dataclass
class HostileServer:
    """Implements the server protocol of `aeorsync.device.folder.model.remote`.

    Attributes:
        pages: The changes to report once. Later pages report only what was committed.
        repeats: Whether to return the first page forever.
        bodies: The chunks that the server has.
        lies: Wrong chunks to send, by requested ID.
        commits: The commits that the server received.
    """

    pages: list[Any] = field(default_factory=lambda: [diff_page()])
    bodies: list[bytes] = field(default_factory=lambda: [b"theirs"])
    lies: dict[bytes, Chunk] = field(default_factory=dict)
    commits: list[CommitRequest] = field(default_factory=list)
    sent: list[Chunk] = field(default_factory=list)
    repeats: bool = False
    diff_count: int = 0
    told: int = 0

    async def diff(
        self,
        cursor: str | None = None,
        paths: Sequence[str] | None = None,
        *,
        packed: bool = False,
        inline: Sequence[bytes] = (),
        omit_chunks: bool = False,
    ) -> DiffReply:
        """Return the next page of changes."""
        del cursor, paths, packed, inline, omit_chunks
        await asyncio.sleep(0)
        self.diff_count += 1
        page = self.pages[0]
        if not self.repeats and len(self.pages) == 1:
            self.pages = [page, None]
        elif not self.repeats:
            page = diff_page(full=False, root=f"d{self.diff_count}", **self.committed_changes())
        try:
            return msgspec.json.decode(json.dumps(page).encode(), type=DiffReply)
        except (ValueError, RecursionError) as error:
            raise BadRequestError(f"broken answer: {error}") from error

    def committed_changes(self) -> dict[str, Any]:
        """Return the received commits as a list of changes."""
        version_fields = {"etag": '"e"', "version": "9-9"}
        found: dict[str, Any] = {"files_added": [], "symlinks_added": [], "directories_added": []}
        for request in self.commits:
            for one in request.files:
                size = one.size or 0
                plain = file_entry(
                    one.path, b"", **version_fields, size=size, mtime_ns=one.mtime_ns
                )
                hashes = {"chunk_hashes": one.chunks, "content_hash": one.content_hash}
                found["files_added"].append({**plain, **hashes})
            for link in request.links:
                stated = link_entry(
                    link.path, link.target, **version_fields, mtime_ns=link.mtime_ns
                )
                found["symlinks_added"].append(stated)
            found["directories_added"] += [{"path": one.path} for one in request.folders]
        return found

    async def version_status(self, versions: Mapping[str, ClientVersion]) -> VersionStatusReply:
        """Claim that every version was replaced."""
        return VersionStatusReply([], [*versions])

    async def shared_paths(self) -> list[str]:
        """Report no shares."""
        return []

    async def find_exposing_moves(self, moves: Mapping[str, str]) -> set[str]:
        """Nothing is shared here."""
        del moves
        return set()

    async def node_id(self) -> int:
        """Return the ID of the only node."""
        return 1

    async def report_vanished(
        self, items: Mapping[str, int], *, is_behind: bool, folders: Sequence[str] = ()
    ) -> None:
        """Ignore the report."""

    async def deletion_times(
        self, versions: Mapping[str, ClientVersion], *, confirm: bool = False
    ) -> dict[str, int]:
        """Report no deletion times."""
        del versions, confirm
        return {}

    async def find_replaced_contents(self, contents: Mapping[str, bytes]) -> set[str]:
        """Report that none of these contents ever existed."""
        del contents
        return set()

    find_moved_contents = find_replaced_contents

    async def deleted_versions(self, request: TrashRequest) -> TrashReply:
        """Report no deleted versions."""
        del request
        return TrashReply([])

    async def commit_result(self, op: str) -> CommitReply:
        """Report that the commit is unknown."""
        raise NotFoundError(op)

    async def check(self, hashes: Sequence[bytes]) -> set[bytes]:
        """Request all chunks."""
        return set(hashes)

    async def damaged_paths(self, folder: str) -> list[str]:
        """Report no damage."""
        del folder
        return []

    async def send_chunks(
        self,
        chunks: Sequence[Chunk],
        *,
        volatile: bool = False,
        after: bytes | None = None,
        coming: int = 0,
    ) -> None:
        """Record the chunks."""
        del volatile, after, coming
        self.sent += chunks

    async def chunk_parts(self, ids: Sequence[bytes]) -> dict[bytes, bytes]:
        """Return no parts."""
        del ids
        return {}

    async def send_recipes(self, recipes: Sequence[Delta]) -> set[bytes]:
        """Refuse all recipes."""
        return {recipe.id for recipe in recipes}

    async def commit(
        self,
        request: CommitRequest,
        chunks: Sequence[Chunk] = (),
        along: ChunkProducer | None = None,
    ) -> CommitReply:
        """Accept every commit."""
        del along
        self.commits.append(request)
        self.sent += chunks

        def done(items: Iterable[Any]) -> list[CommittedPath]:
            return [CommittedPath(path=one.path, etag='"e"', version="9-9") for one in items]

        return CommitReply(
            committed=1,
            files=done(request.files),
            deletes=done(request.deletes),
            folders=done(request.folders),
            links=done(request.links),
        )

    async def chunks(
        self, ids: Sequence[bytes], bases: DeltaBases | None = None, *, checked: bool = False
    ) -> AsyncIterator[Chunk | Delta]:
        """Yield the stored chunks, or the wrong ones from ``lies``."""
        del bases, checked
        held = {chunk_id(body): body for body in self.bodies}
        for name in ids:
            if name in self.lies:
                yield self.lies[name]
            elif name in held:
                yield Chunk(name, Codec.RAW, len(held[name]), held[name])

    async def resolve(self, path: str, pick: str, if_match: str | None = None) -> None:
        """Do nothing."""

    async def read(self, path: str, *, version: str) -> bytes:
        """Return content that no version has."""
        return f"{path} {version}".encode()

    async def merge_by_policy(self, paths: Sequence[str]) -> None:
        """Do nothing."""

    async def discard_version(self, path: str, version: str) -> None:
        """Do nothing."""

    async def events(
        self, kinds: Iterable[str] = (), prefix: str | None = None, last_id: str | None = None
    ) -> AsyncGenerator[Any]:
        """Wait forever without yielding an event."""
        del kinds, prefix, last_id
        await asyncio.Event().wait()
        yield None


@dataclass
class Victim:
    """A folder with a real sync client, and sentinel files outside it that must not change.

    Attributes:
        base: The parent folder. Only `folder` inside it is synced.
        server: The server that the client uses.
    """

    base: Path
    server: HostileServer
    options: Options = field(default_factory=Options)
    events: list[Event] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.folder.mkdir()
        self.outside.mkdir()
        (self.outside / "secret").write_text("sentinel")
        (self.outside / "inner").mkdir()
        (self.outside / "inner/x").write_text("sentinel")
        (self.base / "x").write_text("sentinel")
        self._before = self._snapshot_outside()

    @property
    def folder(self) -> Path:
        """The synced folder."""
        return self.base / "folder"

    @property
    def outside(self) -> Path:
        """A folder that the client must not touch."""
        return self.base / "outside"

    def sync(self) -> Outcome:
        """Run one sync pass."""
        return run(self._sync(), 60)

    async def _sync(self) -> Outcome:
        self.events = []
        ledger = self.base / "state" / "ledger.sqlite3"
        ledger.parent.mkdir(exist_ok=True)
        async with FolderSync(self.folder, self.server, "/", self.options, ledger) as sync:
            return await sync.run_once(self.events.append)

    def check_outside(self) -> None:
        """Assert that nothing outside the folder was changed, created or uploaded."""
        assert self._snapshot_outside() == self._before
        assert b"sentinel" not in b"".join(bytes(chunk.stored) for chunk in self.server.sent)

    def names(self) -> list[str]:
        """Return the paths in the folder, without following symlinks."""
        return sorted(str(path.relative_to(self.folder)) for path in self.folder.rglob("*"))

    def _snapshot_outside(self) -> dict[str, object]:
        found: dict[str, object] = {}
        for path in sorted(self.base.rglob("*")):
            name = str(path.relative_to(self.base))
            if not name.startswith(("folder", "state")):
                stat = path.lstat()
                body = path.read_bytes() if path.is_file() else b""
                found[name] = body, stat.st_mode, stat.st_mtime_ns, stat.st_ino
        return found
