"""The journal: the ledger's key-value records for everything except the synced state.

The table ``notes`` maps names to text values. Only this module knows the names and accesses the
table. Released ledgers must still open, so names and value formats must not change. Unknown
records are left alone.

    journal.cursor                       a value, or None if it is not set
    journal.cursor = page.root_hash      sets it; None removes it
    journal.made.get(path)               the value for a path; see `PathRecords`
    journal.made.update({path: kind})

A write takes effect immediately, or with the enclosing transaction. All records are read together
and cached, because the folder's lock excludes other clients. Only ``aeorsync sync release``
(`held`, `held_behind_uploads`, `folder_hold`, `forged`, `has_new_releases`, `withheld`,
`leftovers`, `needs_rescan`) and a client that is identifying its cluster (`cluster`) write while
another client runs. That client detects it with `LedgerFile.detect_external_writes`.

Blocking and thread-safe.
"""

import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec

from aeorsync.device.folder.ledger.database import LedgerFile
from aeorsync.device.folder.model.deletion_order import WaitingDeletions
from aeorsync.device.folder.model.events import Side
from aeorsync.device.folder.model.local import (
    UNKNOWN_FINGERPRINT,
    ConflictCopy,
    FolderEntry,
    SyncedState,
)
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.model.steps import SentChange

_TOMBSTONE_PREFIX: Final = "gone "
_TOMBSTONE_NAME_RANGE: Final = _TOMBSTONE_PREFIX, "gone!"
"""All tombstone names lie between these two, because "!" is the character after the space."""
_FOLDER_HOLD_NAME: Final = "held "
"""It is stored like the hold of the empty path, but is not one of `Journal.held`."""
_DAY_NS: Final = 86_400 * 1_000_000_000
_TOMBSTONE_RETENTION_DAYS: Final = 60
"""A node that was away for longer does not simply rejoin its cluster."""


class ChangeKind(Enum):
    """What a commit of this folder did to a path."""

    NEW = ""
    EDITED = "edited"
    DELETED = "deleted"


class Leftover(NamedTuple):
    """An entry that may have been deleted on the server, as it was when it was withheld."""

    size: int
    mtime_ns: int
    ctime_ns: int
    is_restorable: bool = False


class Release(Enum):
    """Whether the user has released something that waits for a decision."""

    WAITING = ""
    RELEASED = "released"


class TextCodec[T](msgspec.Struct, frozen=True):
    """Converts a value to text and back."""

    encode: Callable[[T], str | None]
    decode: Callable[[str], T]


TEXT_CODEC: Final[TextCodec[str]] = TextCodec(str, str)
NUMBER_CODEC: Final[TextCodec[int]] = TextCodec(str, int)
FLAG_CODEC: Final[TextCodec[bool]] = TextCodec(
    lambda is_there: "" if is_there else None, lambda _: True
)
"""A boolean that is true if the record exists."""
_DISK_PATH_CODEC: Final[TextCodec[str]] = TextCodec(
    lambda path: os.fsencode(path).hex(), lambda text: os.fsdecode(bytes.fromhex(text))
)
"""A path on the disk, which need not be UTF-8."""


def json_codec[T](shape: type[T]) -> TextCodec[T]:
    """Return a codec that stores values as JSON."""
    return TextCodec(
        lambda value: msgspec.json.encode(value).decode(), msgspec.json.Decoder(shape).decode
    )


class _RecordCache:
    """A cache of the table, without tombstones. A record's kind ends at the first space."""

    def __init__(self, file: LedgerFile) -> None:
        self._file = file
        self._known: defaultdict[str, dict[str, str]] = defaultdict(dict)
        self._cache_epoch = -1

    def get(self, kind: str, key: str) -> str | None:
        with self._file.lock:
            return self._read()[kind].get(key)

    def all(self, kind: str) -> dict[str, str]:
        """Return the records of one kind, sorted by key."""
        with self._file.lock:
            return dict(sorted(self._read()[kind].items()))

    def count(self, kind: str) -> int:
        with self._file.lock:
            return len(self._read()[kind])

    def write(self, kind: str, texts: Mapping[str, str | None]) -> None:
        """Write the records that have changed. None removes a record."""
        with self._file.lock:
            known = self._read()[kind]
            changed = [(key, text) for key, text in texts.items() if known.get(key) != text]
            if not changed:
                return
            gone = [(kind + key,) for key, text in changed if text is None]
            kept = [(kind + key, text) for key, text in changed if text is not None]
            with self._file.transaction():
                self._file.write("DELETE FROM notes WHERE name = ?", gone)
                self._file.write("INSERT OR REPLACE INTO notes (name, value) VALUES (?,?)", kept)
                for key, text in changed:
                    if text is None:
                        del known[key]
                    else:
                        known[key] = text

    def _read(self) -> defaultdict[str, dict[str, str]]:
        """Return the cached records, reloading them if they are outdated."""
        if self._cache_epoch != self._file.cache_epoch:
            self._known.clear()
            for name, text in self._file.select(
                "SELECT name, value FROM notes WHERE name < ?"
                " UNION ALL SELECT name, value FROM notes WHERE name >= ?",
                _TOMBSTONE_NAME_RANGE,
            ):
                kind, key = _split_kind_and_key(name)
                self._known[kind][key] = text
            self._cache_epoch = self._file.cache_epoch
        return self._known


def _split_kind_and_key(name: str) -> tuple[str, str]:
    """Split a record's name into its kind, including the space, and its key."""
    kind, blank, key = name.partition(" ")
    return (kind, blank) if name == _FOLDER_HOLD_NAME else (kind + blank, key)


class NamedRecord[T]:
    """A descriptor for a single named record of the journal."""

    def __init__(self, name: str, codec: TextCodec[T]) -> None:
        self._kind, self._key = _split_kind_and_key(name)
        self._codec = codec

    def __get__(self, journal: Journal, _: type) -> T | None:
        text = journal.record_cache.get(self._kind, self._key)
        return None if text is None else self._codec.decode(text)

    def __set__(self, journal: Journal, value: T | None) -> None:
        text = None if value is None else self._codec.encode(value)
        journal.record_cache.write(self._kind, {self._key: text})


class PathRecords[T]:
    """The records of one kind, keyed by path."""

    def __init__(self, texts: _RecordCache, kind: str, codec: TextCodec[T]) -> None:
        self._texts = texts
        self._kind = f"{kind} "
        self._codec = codec

    def __contains__(self, path: str) -> bool:
        return self._texts.get(self._kind, path) is not None

    def __len__(self) -> int:
        return self._texts.count(self._kind)

    def get(self, path: str) -> T | None:
        """Return the value of a path; None if it has none."""
        text = self._texts.get(self._kind, path)
        return None if text is None else self._codec.decode(text)

    def all(self) -> dict[str, T]:
        """Return all values, sorted by path."""
        return {
            path: self._codec.decode(text) for path, text in self._texts.all(self._kind).items()
        }

    def update(self, values: Mapping[str, T | None]) -> None:
        """Store the values of the given paths. None removes a value."""
        texts = {
            path: None if one is None else self._codec.encode(one) for path, one in values.items()
        }
        self._texts.write(self._kind, texts)

    def remove(self, paths: Iterable[str]) -> None:
        """Remove the records of the given paths."""
        self._texts.write(self._kind, dict.fromkeys(paths))

    def clear(self) -> None:
        """Remove all records of this kind."""
        self.remove(self._texts.all(self._kind))


def _loser_name(path: str, version: str) -> str:
    """Return the name of a losing version's tombstone. No path contains two adjacent slashes."""
    return f"{path}//{version}"


class Tombstones:
    """The versions that both sides have deleted, kept for `_TOMBSTONE_RETENTION_DAYS`.

    A node that has not received a deletion yet, or was restored from an older backup, still lists
    the deleted file. With the tombstone, the client can ask the server whether it knows that the
    version was deleted (`observe.unseen`). A newer version is downloaded like any other.

    Tombstones can be numerous, so they are not cached in memory.
    """

    def __init__(self, file: LedgerFile, texts: _RecordCache) -> None:
        self._file = file
        self._texts = texts

    def __bool__(self) -> bool:
        text = "SELECT 1 FROM notes WHERE name >= ? AND name < ? LIMIT 1"
        return bool(self._file.select(text, _TOMBSTONE_NAME_RANGE))

    def get(self, path: str) -> SyncedState | None:
        """Return the version and ETag that were deleted at a path; None if it has no tombstone."""
        rows = self._file.select(
            "SELECT value FROM notes WHERE name = ?", (_TOMBSTONE_PREFIX + path,)
        )
        if not rows:
            return None
        _, version, base = rows[0][0].split(" ", 2)
        return SyncedState(UNKNOWN_FINGERPRINT, base=base, version=version)

    def has_loser(self, path: str, version: str) -> bool:
        """Whether a losing version of a conflict has moved away from a path on both sides."""
        return self.get(_loser_name(path, version)) is not None

    def add_losers(self, copies: Iterable[ConflictCopy], now_ns: int) -> None:
        """Write tombstones for the versions of conflict copies. `add` covers only the winner."""
        gone = [
            (
                _loser_name(copy.path, copy.version),
                SyncedState(UNKNOWN_FINGERPRINT, base=copy.etag, version=copy.version),
            )
            for copy in copies
        ]
        self.add(gone, now_ns)

    def is_recent(self, path: str, now_ns: int) -> bool:
        """Whether both sides have deleted a file at a path today or yesterday."""
        text = "SELECT 1 FROM notes WHERE name = ? AND CAST(value AS INTEGER) >= ?"
        return bool(self._file.select(text, (_TOMBSTONE_PREFIX + path, now_ns // _DAY_NS - 1)))

    def has_folder(self, path: str) -> bool:
        """Whether both sides have deleted a folder at a path."""
        return self.get(f"{path}/") is not None

    def add(self, gone: Iterable[tuple[str, SyncedState]], now_ns: int) -> None:
        """Write tombstones from the synced states of paths. Expire old ones once a day."""
        day = now_ns // _DAY_NS
        rows = [
            # The slash marks a folder, which has no version.
            (
                _TOMBSTONE_PREFIX + path + "/" * is_folder(synced),
                f"{day} {synced.version} {synced.base}",
            )
            for path, synced in gone
            if (synced.version and synced.base) or is_folder(synced)
        ]
        if not rows:
            return
        with self._file.transaction(durable=False):
            self._file.write("INSERT OR REPLACE INTO notes (name, value) VALUES (?,?)", rows)
            if self._texts.get("graves ", "swept") != str(day):
                # A text begins with its day, and SQLite reads it as that number.
                text = (
                    "DELETE FROM notes WHERE name >= ? AND name < ? AND CAST(value AS INTEGER) < ?"
                )
                self._file.write(text, [(*_TOMBSTONE_NAME_RANGE, day - _TOMBSTONE_RETENTION_DAYS)])
                self._texts.write("graves ", {"swept": str(day)})

    def entries(self) -> list[FolderEntry]:
        """Return the deleted files and directories, without the losing versions of conflicts."""
        rows = self._file.select(
            "SELECT name FROM notes WHERE name >= ? AND name < ?", _TOMBSTONE_NAME_RANGE
        )
        names = (name.removeprefix(_TOMBSTONE_PREFIX) for (name,) in rows)
        return [
            FolderEntry(name.removesuffix("/"), is_folder=name.endswith("/"))
            for name in names
            if "//" not in name  # see `_loser_name`
        ]

    def remove(self, paths: Iterable[str]) -> None:
        """Delete the tombstones of the files at some paths."""
        self.remove_entries(FolderEntry(path, is_folder=False) for path in paths)

    def remove_entries(self, entries: Iterable[FolderEntry]) -> None:
        """Delete the tombstones of some files and directories."""
        names = [(_TOMBSTONE_PREFIX + path + "/" * is_folder,) for path, is_folder in entries]
        self._file.write("DELETE FROM notes WHERE name = ?", names)

    def clear(self) -> None:
        """Delete all tombstones."""
        self._file.write("DELETE FROM notes WHERE name >= ? AND name < ?", [_TOMBSTONE_NAME_RANGE])


class Hold(msgspec.Struct, frozen=True, kw_only=True):
    """A summary of the deletions that are held on one side (`guard.holds`).

    Attributes:
        side: Where the files are kept.
        directory: The deepest directory that has all of them.
        before_ms: A moment just before the deletions began, in milliseconds since the Unix epoch.
        earlier: How many deletions were carried out before the limit was reached.
        total: How many files the folder has.
        is_restored: Whether the server has undone changes that came with these deletions.
        empties_share: Whether they exceed the limit of a share (`guard.share_deletions`).
        is_one_owner: Whether they exceed the limit only among the files of one owner.
        is_uncertain: Whether they are held at any limit, because only an outdated record shows
            them (`guard.unsent_deletions`).
        is_within_limit: Whether they are too few to exceed the limit, and only continue a hold.
    """

    side: Side
    directory: str
    before_ms: int
    earlier: int = 0
    count: int = 0
    total: int = 0
    limit: str = ""
    is_restored: bool = False
    empties_share: bool = False
    is_one_owner: bool = False
    is_uncertain: bool = False
    is_within_limit: bool = False


class PastVersion(msgspec.Struct, frozen=True, array_like=True):
    """A version that the server's history may have, by the path and ID that it had when synced."""

    path: str
    id: str
    content: bytes
    size: int
    checksums: bytes = b""  # of its lines (`saves.texts`)


class OpenVersion(msgspec.Struct, frozen=True, omit_defaults=True):
    """A version that a program may have open, although a download replaced it (`saves.bases`).

    Attributes:
        base: Its ETag.
        used_ns: When a program last used it.
        downloaded: The content hash of the download. Empty if the record lasts until the next
            save, whatever the path has by then.
        is_used: Whether a program is likely to have it. Otherwise only a text can show that.
        is_observed: Whether a watching client could have noticed a read of the download.
        is_read: Whether a program has read the download.
        is_overwritten: Whether a save has replaced the download, which nobody had read.
        loaded_before_ns: The latest time at which a program can have loaded it.
        replaced_ns: When the download was installed.
        older: The versions before it that a program may have open too, oldest first.
        appended_to: The download, if a program has appended to it since.
    """

    base: str
    content: bytes
    size: int
    used_ns: int
    path: str = ""
    version: str = ""
    checksums: bytes = b""
    downloaded: bytes = b""
    is_used: bool = True
    is_observed: bool = False
    is_read: bool = False
    is_overwritten: bool = False
    loaded_before_ns: int | None = None
    replaced_ns: int = 0
    older: tuple[PastVersion, ...] = ()
    appended_to: PastVersion | None = None

    @property
    def versions(self) -> tuple[PastVersion, ...]:
        """All versions that a program may have open, oldest first."""
        latest = PastVersion(self.path, self.version, self.content, self.size, self.checksums)
        return (*self.older, latest)

    @property
    def awaits_read(self) -> bool:
        """Whether a save needs a read of the download, unless its text shows enough."""
        return self.is_used and not self.is_read


class VacatedPath(msgspec.Struct, frozen=True):
    """A server path that the synced directory has recently left (`moves.synced_path`).

    Attributes:
        created: The directory's identity at that path.
        moved_ms: When it left, by the server's clock.
        noticed_ms: When the client learned of that, by its own clock.
    """

    created: int
    moved_ms: int
    noticed_ms: int


class PathChoice(msgspec.Struct, frozen=True):
    """The two server paths between which the user must choose, and the choice once it is made."""

    old: str
    new: str
    chosen: str | None = None


class Receipt(msgspec.Struct, frozen=True, array_like=True):
    """The proof that nodes have confirmed the report of a path (`ledger.receipts`).

    Attributes:
        subject: What was reported. If that changes, the path is reported again.
        nodes: The IDs of the nodes.
        cursor: The folder's cursor before the last report.
    """

    subject: str
    nodes: list[int]
    cursor: str


class ExposingMove(msgspec.Struct, frozen=True):
    """A move that waits for the user's release.

    Attributes:
        target: The item's path on the server.
        unsent: The synced paths of its new and edited files, by their paths on the disk.
    """

    target: str
    unsent: dict[str, str]
    is_released: bool = False


_RELEASE_CODEC: Final[TextCodec[Release]] = TextCodec(
    attrgetter("value"), lambda text: Release.RELEASED if text == "released" else Release.WAITING
)


class Journal:
    """The key-value records of one ledger. See the module docstring."""

    # The server

    cursor = NamedRecord("cursor", TEXT_CODEC)
    """The position up to which remote changes were read. See also `request_listing`."""
    cluster = NamedRecord("cluster", TEXT_CODEC)
    """Name of the cluster that the folder is synced with (`observe.changes`)."""
    has_voided_etags = NamedRecord("bare-versions", FLAG_CODEC)
    """Whether a new signing key has voided the ETags. Their versions are still queried."""
    policies = NamedRecord("policies", TEXT_CODEC)
    """The server's policies at the cursor. Other policies may cause other conflicts."""
    server_in_doubt = NamedRecord("doubt", FLAG_CODEC)
    """Whether the server may be a different one than before. This stays set while changes from
    such a server are pending (`observe.changes`), or until the user releases them."""
    remote_root_gone = NamedRecord("remote-gone", FLAG_CODEC)
    """Whether the synced path itself is gone from the server (`guard.deletion_guard`)."""
    knows_items = NamedRecord("items", FLAG_CODEC)
    """Whether the server reports identities, and their listing has begun (`ledger.items`)."""
    moved_to = NamedRecord("moved-to", TEXT_CODEC)
    """The server's path of the folder, if it was moved away from the configured one."""
    moved_from = NamedRecord("moved-from", TEXT_CODEC)
    """The path before that move, until the synced versions are those of the new path."""
    vacated_paths = NamedRecord("vacated", json_codec(dict[str, VacatedPath]))
    """The folder's former paths that may yet be refilled."""
    path_choice = NamedRecord("path-choice", json_codec(PathChoice))
    """The question that one of them has raised. ``aeorsync sync release`` answers it."""
    shares = NamedRecord("shares", json_codec(list[str]))
    """The paths in the folder that others share, as last requested (`stages.shares`)."""
    has_unchecked_shares = NamedRecord("unchecked-shares", FLAG_CODEC)
    """Set until a full pass has withheld what a new home came with (`plan.found_in_shares`)."""

    # The folder

    root = NamedRecord("root", TEXT_CODEC)
    """Inode and file system of the folder (`disk.identity`)."""
    folder_id = NamedRecord("folder id", TEXT_CODEC)
    """The id in the folder; ledgers from before the ids have only `root`."""
    generation = NamedRecord("generation", TEXT_CODEC)
    """Key, generation, and the next one while it is written (`disk.generation`)."""
    tag = NamedRecord("tag", TEXT_CODEC)
    """The tag in the names of this folder's temporary files."""

    # The rules that the last pass used

    patterns_digest = NamedRecord("rules", TEXT_CODEC)
    """Digest of the patterns in the options."""
    ignore_files = NamedRecord("ignore-files", json_codec(dict[str, str]))
    """Digests of all ignore files, by their folders, at the last comparison of everything."""
    deletion_flags = NamedRecord("deletions", TEXT_CODEC)
    """Which directions of deletions were synced (`local_checks.state_reset`)."""
    delete_limit = NamedRecord("limit", TEXT_CODEC)
    """The `DeleteLimit` of the last pass. Raising it for a single run counts as a confirmation."""
    fresh_start = NamedRecord("fresh-start", NUMBER_CODEC)
    """Set until a full pass has searched for `guard.leftovers`. The value is 0, or the time in
    milliseconds since the Unix epoch after which a written file is not a leftover."""
    knows_permissions = NamedRecord("permissions", FLAG_CODEC)
    """Whether the listing has started that fills in permissions missing from older ledgers."""
    knows_exclusions = NamedRecord("places", FLAG_CODEC)
    """Whether `exclusions` includes those that an older release skipped without a record."""

    is_listed = NamedRecord("listed", FLAG_CODEC)
    """Whether a mount has stored the server's whole tree (`folder.on_demand`)."""

    lending_request = NamedRecord("lending", TEXT_CODEC)
    """The ID of the request for which the last sweep was begun (`ledger.unlent`)."""
    lending_cursor = NamedRecord("lending-cursor", json_codec(tuple[int, str]))
    """The directory ID and name of the last file that an unfinished sweep has listed."""
    lent_to = NamedRecord("lent-to", TEXT_CODEC)
    """The ID of the node's data folder to which files were last lent."""

    # For the user

    last_full_pass_ms = NamedRecord("ended", NUMBER_CODEC)
    """End of the last full pass, in milliseconds since the Unix epoch."""
    problems = NamedRecord("problems", json_codec(list[tuple[str, str, str]]))
    """Path, reason and text of the last problems."""
    pending_count = NamedRecord("waiting", NUMBER_CODEC)
    """How many changes of the server still had to be applied after the last pass."""
    holds = NamedRecord("holds", json_codec(list[Hold]))
    """A summary of `held` for each side."""
    waiting_deletions = NamedRecord("deletions-behind", json_codec(list[WaitingDeletions]))
    """The deletions that wait for new files, or for a sibling folder."""
    folder_hold = NamedRecord(_FOLDER_HOLD_NAME, _RELEASE_CODEC)
    """A question about the whole folder, such as whether the server is the right one."""
    has_new_releases = NamedRecord("released", FLAG_CODEC)
    """Whether the user has released deletions in `held` that no pass has processed."""
    needs_rescan = NamedRecord("rescan", FLAG_CODEC)
    """Whether a watching client has yet to process released `withheld` paths, or a request to
    lend (`lending.switch`)."""

    def __init__(self, file: LedgerFile) -> None:
        self.record_cache = texts = _RecordCache(file)

        # Operations that were started and may not have completed

        self.unconfirmed_commits = PathRecords(texts, "sent", json_codec(list[SentChange]))
        """Commits without a response, by ID, with the states to record if they succeeded."""
        self.unreported_changes = PathRecords(
            texts, "made", TextCodec(attrgetter("value"), ChangeKind)
        )
        """What this folder changed on the server since the cursor (`observe.changes`)."""
        self.replacing = PathRecords(texts, "placing", FLAG_CODEC)
        """Paths whose synced versions are being replaced locally (`observe.interrupted`)."""
        self.held = PathRecords(texts, "held", _RELEASE_CODEC)
        """Deletions that need the user's release (`guard.holds`)."""
        self.held_behind_uploads = PathRecords(texts, "held-behind", _RELEASE_CODEC)
        """The `waiting_deletions` that the user was told of, and may release."""
        self.unreadable_directories = PathRecords(texts, "unreadable", NUMBER_CODEC)
        """The ctimes up to which they have received no move (`stages.unreadable_directories`)."""
        self.share_deletions = PathRecords(texts, "share-deletion", NUMBER_CODEC)
        """When unconfirmed deletions in shares were planned (`guard.share_deletions`)."""

        # Reports that nodes have confirmed (`moves.vanished`)

        self.reported_items = PathRecords(texts, "vanished", json_codec(Receipt))
        """Items that have left their synced paths. The subject is the item's identity."""
        self.reported_losses = PathRecords(texts, "lost", json_codec(Receipt))
        """Paths whose versions or moves the node lacks. The subject is empty."""
        self.reported_for_siblings = PathRecords(texts, "vanished-nearby", json_codec(Receipt))
        """Items that have left other folders, by their paths on the server (`sibling_reports`)."""
        self.reported_folders = PathRecords(texts, "vanished-folder", json_codec(Receipt))
        """Folders that are gone although their contents were not deleted, by server path."""

        # Paths that need special handling

        self.found_in_shares = PathRecords(texts, "found", FLAG_CODEC)
        """The `withheld` paths that a new home came with (`plan.found_in_shares`)."""
        self.conflicts = PathRecords(
            texts, "conflict", TextCodec("[{}]".format, lambda text: int(text[1:-1]))
        )
        """Paths with several versions, and how many of these are deletions."""
        self.exclusions = PathRecords(texts, "place", TEXT_CODEC)
        """Automatically excluded paths and their kinds (`local_checks.exclusions`)."""
        self.placeholders = PathRecords(texts, "elsewhere", FLAG_CODEC)
        """Paths that have a placeholder, or whose parent has one (`local_checks.placeholders`)."""
        self.hidden = PathRecords(texts, "hidden", json_codec(SyncedState))
        """The former synced state of paths that this user may no longer see (`observe.unseen`)."""
        self.forged = PathRecords(texts, "forged", _RELEASE_CODEC)
        """Paths of a private folder that were changed without its key (`observe.forgeries`)."""
        self.accepted_rules = PathRecords(texts, "accepted-rules", json_codec(list[str]))
        """The texts of the ignore files at the last full pass, by folder (`plan.withheld`)."""
        self.withheld = PathRecords(texts, "withheld", NUMBER_CODEC)
        """Paths that used to be ignored, with the id of the directory they are in (likewise)."""
        self.withheld_directories = PathRecords(texts, "withheld-directory", NUMBER_CODEC)
        """The IDs of the directories at and below `withheld` paths, to recognize a rename."""
        self.left_behind = PathRecords(texts, "left-behind", FLAG_CODEC)
        """The `withheld` paths whose place may have other readers now (`withheld_paths`)."""
        self.exposing_moves = PathRecords(texts, "exposing", json_codec(ExposingMove))
        """Items whose unsent work would get more readers (`moves.exposure`)."""
        self.invalid_moves = PathRecords(texts, "invalid-move", _DISK_PATH_CODEC)
        """Items that were moved to invalid paths, with those paths (`siblings.invalid_names`)."""
        self.moves_in_use = PathRecords(texts, "in-use", TEXT_CODEC)
        """Items whose rename has waited for a program, each with its file (`plan.open_files`)."""
        self.deselected = PathRecords(texts, "deselected", TEXT_CODEC)
        """The current paths of moved deselected directories, each with its pattern."""
        self.stale_copies = PathRecords(texts, "stale", json_codec(tuple[str, str]))
        """Leftovers that release 0.6.0 was about to delete (`local_checks.state_reset`)."""
        self.leftovers = PathRecords(texts, "leftover", json_codec(Leftover))
        """Entries that may have been deleted on the server (`guard.leftovers`)."""
        self.missing = PathRecords(texts, "missing", TEXT_CODEC)
        """Missing paths that an outdated record had synced (`guard.unsent_deletions`)."""
        self.open_versions = PathRecords(texts, "open", json_codec(OpenVersion))
        """Replaced versions that a program may still have open (`saves.bases`)."""
        self.tombstones = Tombstones(file, texts)

    @property
    def sends_no_deletions(self) -> bool:
        """Whether the last pass had options that send no local deletions."""
        return (self.deletion_flags or "").startswith("0")

    def request_listing(self) -> None:
        """Have the server list all paths again, in a full pass.

        Call it in the transaction that drops the state which the listing replaces. Otherwise a
        crash would leave paths that are neither synced nor pending.
        """
        self.cursor = None
