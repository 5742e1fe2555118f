"""What the client library hands out: plain values with the names of the wire.

Times are milliseconds since the Unix epoch unless a name says otherwise, hashes are hex, sizes
bytes, paths ``/a/b``. An *etag* has its quotes and stands for what a reader has seen of a path:
send it back as ``if_match`` or ``base``. All of them become JSON by `to_json`.

A shape that a node sends just so is in `wire`. Those below differ from the answers they are read
from: they have None where an answer has no field, fewer fields, or the fields of several answers.
"""

from typing import Any, Final, Literal

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.wire.answers import Copied as Copied  # noqa: PLC0414  # public here
from aeorsync.wire.answers import Difference as Difference  # noqa: PLC0414  # public here
from aeorsync.wire.answers import MomentChange as MomentChange  # noqa: PLC0414  # public here
from aeorsync.wire.answers import Promoted as Promoted  # noqa: PLC0414  # public here
from aeorsync.wire.answers import Trashed as Trashed  # noqa: PLC0414  # public here
from aeorsync.wire.answers import Unanswered as Unanswered  # noqa: PLC0414  # public here
from aeorsync.wire.answers import Undeleted as Undeleted  # noqa: PLC0414  # public here
from aeorsync.wire.conflicts import Ancestor as Ancestor  # noqa: PLC0414  # public here
from aeorsync.wire.conflicts import Author as Author  # noqa: PLC0414  # public here
from aeorsync.wire.conflicts import BesideCopy as BesideCopy  # noqa: PLC0414  # public here
from aeorsync.wire.conflicts import ConflictVersion as ConflictVersion  # noqa: PLC0414  # public here
from aeorsync.wire.conflicts import Kept as Kept  # noqa: PLC0414  # public here

Kind = Literal["file", "directory", "symlink"]

FILE: Final = 2
DIRECTORY: Final = 3
SYMLINK: Final = 8
_KINDS: Final[dict[int, Kind]] = {FILE: "file", DIRECTORY: "directory", SYMLINK: "symlink"}


class Entry(msgspec.Struct, frozen=True, kw_only=True):
    """A file, a folder or a symbolic link.

    Attributes:
        path: Where.
        name: Last part of the path.
        entry_type: 2 file, 3 folder, 8 symbolic link; see `kind`.
        size: Bytes of a file; 0 of a folder.
        created_at: When the path came to be; 0 for a folder that exists through its contents.
        updated_at: When this version was accepted by a server; 0 likewise.
        mtime: When the content changed, as its writer stated; 0 where that is not told.
        content_type: Media type of a file.
        content_hash: BLAKE3 of a file's bytes.
        hash: Identity: path, media type and chunks; empty where it is not told.
        etag: None for a folder that exists only through its contents.
        executable: Whether a file may be executed.
        conflict: Whether other versions wait to be resolved.
        target: Where a symbolic link points, as it was written.
        version: Id of the version; only told by `stat`.
        mtime_ns: As ``mtime``, exactly; only told by `stat`.
        mode: Permission bits for a copy, three octal digits: who may not read the original may not
            read a copy. None where they are not told: of a link, of a folder that exists only
            through its contents, and in listings of older servers, whose `stat` tells them.
    """

    path: str
    name: str = ""
    entry_type: int = FILE
    size: int = 0
    created_at: int = 0
    updated_at: int = 0
    mtime: int = 0
    content_type: str | None = None
    content_hash: str | None = None
    hash: str = ""
    etag: str | None = None
    executable: bool = False
    conflict: bool = False
    target: str | None = None
    version: str | None = None
    mtime_ns: int | None = None
    mode: str | None = None

    @property
    def kind(self) -> Kind:
        """What it is, in a word."""
        return _KINDS.get(self.entry_type, "file")

    @property
    def is_folder(self) -> bool:
        """Whether it is a folder."""
        return self.entry_type == DIRECTORY


class Page(msgspec.Struct, frozen=True):
    """Part of a listing.

    Attributes:
        items: The entries asked for.
        total: How many there are in all; None in a page by name.
        next: The name that the next page stands behind, None at the end; absent in a page by
            number.
    """

    items: list[Entry]
    total: int | None = None
    next: str | UnsetType | None = UNSET


class Written(msgspec.Struct, frozen=True, kw_only=True):
    """What became of a file or link that was written.

    Attributes:
        path: Where.
        size: Bytes.
        etag: What its writer has seen by now: the base of the next edit.
        content_hash: BLAKE3 of the bytes; of a link empty.
        conflict: Whether somebody else's version is kept beside this one.
    """

    path: str
    size: int = 0
    etag: str = ""
    content_hash: str = ""
    conflict: bool = False


class Conflict(msgspec.Struct, frozen=True, kw_only=True):
    """A path that somebody has to decide about.

    Attributes:
        path: Where.
        conflict_type: ``ConcurrentModify``, ``ConcurrentCreate``, ``ModifyDelete`` or
            ``FileDirectory``.
        created_at: When it arose.
        versions: All that may be picked, the winner first.
        etag: Give it to `resolve`, to decide only about what was shown.
        base: What all versions were made from; None where that is not known.
    """

    path: str
    conflict_type: str
    created_at: int = 0
    versions: list[ConflictVersion] = []
    etag: str = ""
    base: Ancestor | None = None


class Resolved(msgspec.Struct, frozen=True):
    """A conflict that is settled, and by which version.

    Attributes:
        path: Where.
        version: What readers see from now on; `undo_resolve` takes it.
        kept: What was given up; ``restore(path, version=...)`` brings it back. Empty also where an
            older server keeps nothing.
        copies: What was saved beside the path by `keep_both`.
    """

    path: str
    version: str
    kept: list[Kept] = []
    copies: list[BesideCopy] = []


class Event(msgspec.Struct, frozen=True):
    """Something that happened on the server.

    Attributes:
        id: Where to go on after it (``last_id``); means nothing to another node.
        kind: ``entries_created``, ``entries_deleted``, ``conflicts_created``,
            ``syncs_completed``, ``reset``, ... (see the protocol).
        timestamp: When.
        payload: What exactly; its shape depends on the kind.
    """

    id: str
    kind: str
    timestamp: int
    payload: dict[str, Any]


class Change(msgspec.Struct, frozen=True):
    """What changed about what a query finds.

    Attributes:
        id: Where to go on after it (``last_id``).
        kind: ``enter``, ``update`` or ``leave``; ``ready`` when all that matches was told;
            ``reset`` when everything has to be forgotten, and comes anew.
        entry: What it is about: as it is now, or of ``leave`` only its path and kind. None for
            ``ready`` and ``reset``.
    """

    id: str
    kind: Literal["enter", "update", "leave", "ready", "reset"]
    entry: Entry | None = None


class Key(msgspec.Struct, frozen=True, kw_only=True):
    """An API key.

    Attributes:
        key_id: Names it.
        label: For people.
        user_id: Whom it speaks for.
        created_at: When it was made.
        expires_at: When it ends.
        is_revoked: Whether it was withdrawn.
        rules: What it may do, in order, as the server tells them; empty for no limit.
        key: Its text, only where it was just made. Not in the ``repr``.
        warnings: Of one that was just made: about rules that may not open what was meant.
    """

    key_id: str
    label: str | None = None
    user_id: str = ""
    created_at: int = 0
    expires_at: int = 0
    is_revoked: bool = False
    rules: list[Any] = []
    key: str | None = None
    warnings: list[str] = []

    def __repr__(self) -> str:
        return f"Key(key_id={self.key_id!r}, label={self.label!r})"


class PublicLink(msgspec.Struct, frozen=True, kw_only=True):
    """A link for people without a key.

    Attributes:
        url: Its page. Whoever has it is in, so it is not in the ``repr``.
        key_id: Names it; `revoke_key` ends it.
        path: What it shows, or where files are handed in.
        title: What its page is called.
        hand_in: Whether files are handed in, and none are shown.
        expires_at: When it ends.
    """

    url: str
    key_id: str
    path: str
    title: str = ""
    hand_in: bool = False
    expires_at: int = 0

    @property
    def download_url(self) -> str:
        """Where a browser saves the file under its name, or the folder as a ZIP archive."""
        return f"{self.url}?download=1"

    def __repr__(self) -> str:
        return f"PublicLink(key_id={self.key_id!r}, path={self.path!r})"


class Snapshot(msgspec.Struct, frozen=True, kw_only=True):
    """A state of the whole tree that is kept."""

    id: str
    name: str
    root_hash: str = ""
    created_at: int = 0
    metadata: dict[str, str] = {}
    node_id: int = 0
    available: bool = True
    duplicate: bool = False


class Fork(msgspec.Struct, frozen=True, kw_only=True):
    """A second state of the tree, to try changes in."""

    name: str
    id: str = ""
    root_hash: str = ""
    created_at: int = 0
    base: str | None = None
    node_id: int = 0
    available: bool = True


class Restored(msgspec.Struct, frozen=True, kw_only=True):
    """What was brought back, or after a dry run, what would be.

    Attributes:
        changed: How many paths.
        auto_snapshot: Name of the snapshot that has what was replaced, if one was made.
        path: Which; None for everything.
        name: Name of the snapshot that everything came from.
        kept: What a single version replaced.
        changes: What came from a moment: each path; with ``unknown`` at most 1000, or ``limit``.
        unknown: Those that changed since that moment, and of which no version from before is kept,
            or no reachable node has the content: they stay as they are.
        stays: How many these are in all.
        next: What the others come after: ``after`` of a dry run lists them. None without any.
        before: The moment right before: ``restore(path, at=...)`` with it undoes this.
        private: Private folders that were different, and stay as they are.
        content_checked: After a dry run: whether the node has checked that the content of
            ``changes`` still exists. Nodes up to 0.1.1907 cannot.
        earliest: After a dry run, if the path had never had a file by that moment, so that all its
            files would be deleted: the earliest useful moment.
        unversioned: After a dry run: the path itself, or folders in it, if they keep replaced
            versions for less than an hour. Nodes up to 0.1.1907 do not say.
        blocked: Those of ``unknown`` that stay because a directory is in their place, and
            something in it stays.
    """

    changed: int
    auto_snapshot: str | None = None
    path: str | None = None
    name: str | None = None
    kept: list[Kept] = []
    changes: list[MomentChange] = []
    unknown: list[str] = []
    before: int | None = None
    stays: int = 0
    next: str | None = None
    private: list[str] = []
    content_checked: bool = False
    earliest: int | None = None
    unversioned: list[str] = []
    blocked: list[str] = []

    @property
    def is_complete(self) -> bool:
        """Whether no path stays as it is; see ``unknown`` and ``private``."""
        return not (self.stays or self.unknown or self.private)


class Version(msgspec.Struct, frozen=True, kw_only=True):
    """A version of a path, from the past or the present one.

    Attributes:
        id: What to give as ``version`` to `read`, `get` and `restore`.
        written_at: When it came to the path; a guess where it was deleted or given up.
        end: What became of it: ``replaced``, ``deleted``, ``given up``, or ``in conflict`` with
            the present one; None: it is there now.
        ended_at: When; 0 where that is not known.
        kind: ``file``, ``directory`` or ``symlink``.
        size: Bytes.
        content_hash: BLAKE3 of a file's bytes.
        author: Who wrote it; None when unknown.
        snapshot: Name of the first snapshot that has it.
        conflict: Whether other versions wait to be resolved.
        path: Where to read it, if it has been moved since.
        content_missing: Whether the node lacks its content; another node may still have it.
    """

    id: str
    written_at: int = 0
    end: str | None = None
    ended_at: int = 0
    kind: str = "file"
    size: int = 0
    content_hash: str | None = None
    author: Author | None = None
    snapshot: str | None = None
    conflict: bool = False
    path: str | None = None
    content_missing: bool = False


class HistoryRow(msgspec.Struct, frozen=True, kw_only=True):
    """What a path was in one snapshot, or is now (``HEAD``)."""

    id: str
    snapshot: str
    timestamp: int
    change_type: str
    entry_type: int = FILE
    conflict: bool = False
    version: str | None = None
    updated_at: int = 0
    size: int = 0
    content_hash: str | None = None
    content_type: str | None = None
    node_id: int = 0
    node_name: str | None = None
    author: Author | None = None


class History(msgspec.Struct, frozen=True):
    """What a path was.

    Attributes:
        path: Without its leading slash.
        history: What it was in each snapshot, and is now; newest first.
        unavailable: Names of snapshots that could not be looked at.
        kept: Versions that were replaced, deleted or given up; the latest first.
        next: What older rows of ``history`` stand behind.
        versions: All versions of both lists, each once; the newest first.
    """

    path: str
    history: list[HistoryRow]
    unavailable: list[str] = []
    kept: list[Kept] = []
    next: str | None = None
    versions: list[Version] = []


class Snippet(msgspec.Struct, frozen=True):
    """A short part of a text.

    Attributes:
        text: On one line.
        places: Start and length of each match in it, in characters.
    """

    text: str
    places: list[tuple[int, int]] = []


class Match(msgspec.Struct, frozen=True):
    """Something that `search_texts` found.

    Attributes:
        entry: The file, folder or link.
        score: How well it fits; compare it within one answer only.
        found_in: Whether the words are in its name or in its text.
        snippet: The place that shows it.
    """

    entry: Entry
    score: float
    found_in: Literal["name", "content"]
    snippet: Snippet


class Found(msgspec.Struct, frozen=True):
    """What `search_texts` found.

    Attributes:
        items: The best first.
        next: What the next page goes on ``after``; None at the end.
        indexed: Part of the files that can be found by now, 0 to 1.
        unanswered: Nodes that did not take part, if all were asked.
    """

    items: list[Match]
    next: str | None = None
    indexed: float = 1.0
    unanswered: list[Unanswered] = []


def to_json(value: object) -> Any:  # noqa: ANN401  # any JSON
    """Plain JSON types for a value of this module, or a container of some."""
    return msgspec.to_builtins(value)
