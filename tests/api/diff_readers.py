"""Clients of `/sync/diff` that record the changes they receive, and test histories."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

import msgspec
from hypothesis import strategies as st

from aeorsync.core.paths import from_key, parse
from aeorsync.core.replication.cursors import parse_cursor
from aeorsync.core.versions import Entry, Kind, decode_entry
from aeorsync.errors import AeorError
from aeorsync.node.api.operations.damaged import PageMarks
from aeorsync.node.api.sync import diff
from aeorsync.node.cluster.feed import ReaderFilter
from aeorsync.node.storage.changes import operations as changes
from aeorsync.node.storage.changes.operations import SymlinkState
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.framing import Decoder
from aeorsync.wire.framing import Kind as Frame
from aeorsync.wire.sync import DiffEnd, DiffHeader, DiffReply, DiffRequest, KeyedEntry

SECRET = b"s" * 32
PATHS = ["/a", "/b", "/d", "/d/x", "/d/y", "/.aeordb-system/k"]

Operation = tuple[str, str, int]
operations: st.SearchStrategy[Operation] = st.tuples(
    st.sampled_from(["put", "put", "link", "mkdir", "delete", "delete"]),
    st.sampled_from(PATHS),
    st.integers(0, 3),
)


def perform(repository: Repository, operation: Operation) -> None:
    """Apply an operation, or skip it if it is impossible in the current state."""
    word, text, number = operation
    path = parse(text, allow_system=True)
    content = repository.store_bytes(b"%d" % number)
    acts: dict[str, Callable[[Draft], object]] = {
        "put": lambda draft: changes.put_file(
            draft, path, changes.FileState(content, "text/plain")
        ),
        "link": lambda draft: changes.put_symlink(
            draft, path, SymlinkState(f"/{number}", content)
        ),
        "mkdir": lambda draft: changes.make_folder(draft, path),
        "delete": lambda draft: changes.delete(draft, path, recursive=True),
    }
    with suppress(AeorError):
        repository.commit(acts[word]).result(timeout=30)


@dataclass
class Tree:
    """The state that an AeorDB node stores (files and symlinks separately), plus folders."""

    files: dict[str, str] = field(default_factory=dict)
    links: dict[str, str] = field(default_factory=dict)
    folders: set[str] = field(default_factory=set)

    @classmethod
    def from_repository(cls, repository: Repository, *, system: bool) -> Tree:
        """Build the tree of all live entries."""
        tree = cls()
        with repository.view() as view:
            for key, data in view.walk(system=system):
                version = decode_entry(data).versions[-1]
                path = from_key(key)
                if version.kind == Kind.FILE:
                    tree.files[path] = version.content.hash.hex()
                elif version.kind == Kind.SYMLINK:
                    tree.links[path] = version.target
                else:
                    tree.folders.add(path)
        return tree

    def copy(self) -> Tree:
        return Tree(dict(self.files), dict(self.links), set(self.folders))

    def apply(self, reply: DiffReply) -> None:
        """Apply one response in the same order as AeorDB."""
        told = reply.changes
        for file in (*told.files_added, *told.files_modified):
            self.files[file.path] = file.content_hash or ""
        for gone in told.files_deleted:
            self.files.pop(gone.path, None)
        for link in (*told.symlinks_added, *told.symlinks_modified):
            self.links[link.path] = link.target
        for gone in told.symlinks_deleted:
            self.links.pop(gone.path, None)
        self.folders |= {folder.path for folder in told.directories_added}
        self.folders -= {folder.path for folder in told.directories_deleted}


@dataclass
class JsonReader:
    """A JSON client that sends back the token from the previous response."""

    repository: Repository
    sieve: ReaderFilter = field(default_factory=ReaderFilter)
    is_peer: bool = False
    token: str | None = None
    tree: Tree = field(default_factory=Tree)

    def read_next_page(self) -> DiffReply:
        """Request and apply one page."""
        facts = {"repository": self.repository, "seal_secret": SECRET, "cluster": ""}
        node: Any = SimpleNamespace(**facts)
        asked = DiffRequest()
        body, _ = diff._json_page(
            node,
            self.token,
            self.sieve,
            asked,
            set(),
            is_peer=self.is_peer,
            omits_chunks=False,
            marks=PageMarks(),
        )
        reply = msgspec.json.decode(body, type=DiffReply)
        self.tree.apply(reply)
        self.token = reply.root_hash
        return reply

    def catch_up(self) -> None:
        while self.read_next_page().more:
            pass

    def copy(self) -> JsonReader:
        return JsonReader(self.repository, self.sieve, self.is_peer, self.token, self.tree.copy())


@dataclass
class FrameReader:
    """A peer node that reads frames and stores entries by key."""

    repository: Repository
    sieve: ReaderFilter = field(
        default_factory=lambda: ReaderFilter(shows_system=True, includes_tombstones=True)
    )
    cursor: str | None = None
    entries: dict[bytes, Entry] = field(default_factory=dict)
    told: list[bytes] = field(default_factory=list)

    def read_next_page(self) -> DiffEnd:
        """Request and apply one page."""
        cursor = None if self.cursor is None else parse_cursor(self.cursor)
        _, items, end = read_frames(diff._framed_page(self.repository, cursor, self.sieve)[0])
        for key, data in items:
            self.entries[key] = decode_entry(data)
            self.told.append(key)
        self.cursor = end.cursor
        return end

    def catch_up(self) -> None:
        while self.read_next_page().more:
            pass


def read_frames(body: bytes) -> tuple[DiffHeader, list[KeyedEntry], DiffEnd]:
    """Split a response into its header, items and end frame."""
    decoder = Decoder()
    frames = decoder.feed(body)
    decoder.finish()
    assert [frame.kind for frame in frames][:: len(frames) - 1] == [Frame.HEADER, Frame.END]
    items: list[KeyedEntry] = []
    for frame in frames[1:-1]:
        assert frame.kind == Frame.ENTRIES
        items += msgspec.msgpack.decode(frame.payload, type=list[KeyedEntry])
    return (
        msgspec.msgpack.decode(frames[0].payload, type=DiffHeader),
        items,
        msgspec.msgpack.decode(frames[-1].payload, type=DiffEnd),
    )


def all_entries(repository: Repository) -> dict[bytes, Entry]:
    """All entries, live and deleted, the system's included."""
    with repository.view() as view:
        pairs = [*view.walk(system=True), *view.tombstones(system=True)]
    return {key: decode_entry(data) for key, data in pairs}


def paths_by_change(answer: dict[str, Any]) -> dict[str, list[str]]:
    """Return the paths in a diff, grouped by kind of change."""
    changes = answer["changes"].items()
    return {kind: [one["path"] for one in found] for kind, found in changes if found}
