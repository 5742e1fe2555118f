"""Checks each WebDAV write against the client's earlier reads, so no unread edit is lost.

WebDAV clients do not send the version that they edited, and many save in several requests. The
cluster therefore remembers what each client last read or wrote at a path
(`storage.records.dav_reads`). Only downloading content counts as a read, never a listing. If
someone else has changed the file since:

    the client                                     the unread version
    ----------                                     ------------------
    writes it, or moves or copies a file over it   is kept as a conflict
    deletes it, or deletes or replaces its folder  is kept, and the request is rejected once
    deletes it again, or moves it away             is removed, but returns as a conflict if the
                                                   client writes to the path within
                                                   `SAVE_WINDOW_MS`

A read may have been a preview, and a record can be lost. `api.dav.stale_saves` therefore also
compares the content of a write. A client that has not read the file simply deletes it.

If the file or its folder was archived since the read, and another one has taken its name, the
write is kept, and suspends the shares of that newcomer (`Bindings.guard_late_write`).

A client is identified by its API key, regardless of its address. Programs that share a key have
separate records. A program without a record of a path uses the latest record of the others.
"""

from collections.abc import Awaitable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from aeorsync.core import modes
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.plurals import join_first
from aeorsync.core.replication.knowledge import merge_vectors
from aeorsync.core.text_origin import MAX_EARLIER_VERSIONS
from aeorsync.core.versions import Content, Entry, Kind, Vector, Version, covers
from aeorsync.errors import DeniedError
from aeorsync.node.api.dav.clients import user_agent_digest
from aeorsync.node.api.dav.conflict_copies import conflict_copies_of
from aeorsync.node.api.dav.stale_saves import (
    StaleSave,
    find_stale_save,
    find_stale_save_without_history,
)
from aeorsync.node.api.request.credentials import client_address
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.changes import backups
from aeorsync.node.storage.commit.draft import MAX_OPEN_VERSIONS, Draft
from aeorsync.node.storage.commit.path_state import live_versions, state_of
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.commit.resolved_conflicts import (
    discarded_version_key,
    discarded_version_record,
)
from aeorsync.node.storage.records.dav_reads import (
    MAX_CONTEXT,
    NO_EARLIER_CONTENTS,
    DisplacedVersions,
    EarlierContents,
    ReadBeforeWrite,
    ReadRecord,
    ReadTable,
    SeenVersion,
    digest,
)
from aeorsync.node.storage.snapshots.history import readable_past
from aeorsync.node.storage.tree.move_records import EntryReader
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime.blocking import await_result

SAVE_WINDOW_MS: Final = 15 * 60_000
"""Longest time between the removal of a file and the write that completes its save."""
REREAD_WINDOW_MS: Final = 60_000
"""A write that follows a `ReadBeforeWrite` within this time is not based on it."""
_RECORD_REFRESH_MS: Final = 86_400_000
"""Age at which an unchanged record is written again, so that it does not expire."""


class UnreadEditError(DeniedError):
    """A request would delete versions that came after the client read the file."""

    def __init__(self, unread: Mapping[TreePath, bytes]) -> None:
        """``unread`` has the digest of those versions for each path."""
        self.unread = unread
        super().__init__(
            f"someone changed {join_first(list(unread), 1)} after this program read it; nothing"
            " was deleted. Open the new version, or repeat the request to delete it anyway"
        )


@dataclass(frozen=True, slots=True)
class SourceFile:
    """A file before a request deletes, moves or copies it."""

    path: TreePath
    read_record: ReadRecord | None
    unread_versions: Sequence[Version] = ()
    known_content_digest: bytes = (
        b""  # digest of the content that the client knows instead of an unread winner
    )
    is_backup: bool = False  # whether a save left it behind; see `ClientReads._is_save_backup`


class ClientReads:
    """The read records of a request's client, in one view or draft. Blocking.

    The methods that take a draft change records. `save` must follow in the same operation.
    """

    def __init__(self, call: Call, entries: EntryReader, now_ms: int | None = None) -> None:
        """``now_ms`` is when the request began, if its body may have taken long."""
        self._call = call
        self._entries = entries
        self._owner, self._program = call.caller.owner, user_agent_digest(call)
        self._secret = call.caller.secret or self._owner
        self._table = ReadTable(entries, self._owner)
        self._now_ms = call.node.wall.now_ms() if now_ms is None else now_ms

    # Reading

    def has_read(self, path: TreePath, version: Version) -> bool:
        """Whether this same program last received the content of a version."""
        read = self._last_read(path)
        if read is None or read.program != self._program:
            return False
        return read.seen.content == self._content_digest(version)

    def build_read_record(
        self, path: TreePath, version: Version, *, is_reread: bool
    ) -> ReadRecord | None:
        """Return the record for a version that is being sent; None if nothing would change.

        With ``is_reread``, the content may never reach the program that has the file open.
        """
        file, seen, reread = self._path_digest(path), self._to_seen_version(version), None
        last = self._last_read_by_digest(file)
        if last is None:
            return self._new_record(file, seen)
        if is_reread and (before := self._version_known_to_client(last)).content != seen.content:
            reread = ReadBeforeWrite(self._now_ms, before)
        read = self._new_record(
            file,
            seen,
            reread=reread,
            displaced=self._displaced_versions(path),
            earlier=self._earlier_contents(seen, last),
        )
        is_same = replace(last, at_ms=read.at_ms) == read
        return None if is_same and self._is_recent(last.at_ms, _RECORD_REFRESH_MS) else read

    def base_vector_for_write(self, path: TreePath, *, names_etag: bool = False) -> Vector | None:
        """Return the versions that a write replaces; None for all.

        With ``names_etag``, the request names the ETag of the current content.
        """
        entry = self._entries.entry(to_key(path))
        visible = live_versions(entry)
        if entry is None or visible is None:
            return None
        read = self._last_read(path)
        if read is not None and not (
            names_etag and self._version_known_to_client(read) is read.seen
        ):
            return (
                None
                if self._is_save_backup(path, read, entry)
                else self._vector_of_read(read, entry)
            )
        # Conflict copies are files of their own to the client, so they stay.
        has_copies = visible.losers and conflict_copies_of(self._call.node, self._entries, path)
        return visible.winner.context if names_etag or has_copies else None

    def may_have_earlier_version(self, path: TreePath, *, names_etag: bool = False) -> bool:
        """Whether a write may come from a version that its base does not name."""
        if (read := self._last_read(path)) is not None:
            return bool(read.earlier.digests) and not self._has_replaced_earlier(read)
        visible = live_versions(self._entries.entry(to_key(path)))
        if visible is None or names_etag:
            return False
        return visible.winner.is_file and visible.winner.author != self._call.intent.author

    def find_stale_save(
        self, view: View, path: TreePath, save: bytes | Content
    ) -> StaleSave | None:
        """Compare a write with the versions that the client has had, or may have had."""
        access = self._call.caller.access
        visible = view.visible_at(path)
        kept = [one.version for one in readable_past(view, path, access)]
        kept += [] if visible is None else [visible.winner]
        kept = [one for one in kept if one.is_file] if access.may_read(path) else []
        if (read := self._last_read(path)) is None:
            return find_stale_save(self._call, save, kept, is_read=False)
        by_digest = {self._content_digest(one): one for one in kept}
        first, *later = (by_digest.get(one) for one in (*read.earlier.digests, read.seen.content))
        # An empty file is only the first step of a save.
        later = [one for one in later if one is None or one.content.size]
        had = [first, *later]
        stale = find_stale_save(self._call, save, had, is_read=True)
        if stale is None and len(kept) > 1 and had[-2:] == [None, kept[-1]]:
            return find_stale_save_without_history(self._call, save, *kept[-2:])
        return stale

    # Deleting and moving

    def source_files(
        self, draft: Draft, path: TreePath, *, names_etag: bool = False
    ) -> list[SourceFile]:
        """Return the file at a path, or the files in a folder of which the client has a record."""
        inside = [one for one in map(from_key, draft.keys_inside(path)) if self._last_read(one)]
        found = (
            self._source_file(one, names_etag=names_etag and one == path)
            for one in (path, *inside)
        )
        return [one for one in found if one is not None]

    def is_deletable(self, source: SourceFile, top: TreePath) -> bool:
        """Whether a request that deletes ``top`` may delete a file at or below it.

        The client must have read all its versions, or have been refused the same request before.
        """
        if source.read_record is None or not source.unread_versions:
            return True
        return source.read_record.deletable == self._versions_digest(source.unread_versions, top)

    def require_deletable(self, sources: Iterable[SourceFile], top: TreePath) -> None:
        """Raise `UnreadEditError` unless all these files may be deleted; see `is_deletable`."""
        refused = [one for one in sources if not self.is_deletable(one, top)]
        if refused:
            raise UnreadEditError(
                {one.path: self._versions_digest(one.unread_versions, top) for one in refused}
            )

    def record_removal(self, draft: Draft, source: SourceFile, to: TreePath | None = None) -> None:
        """Record that a file was just deleted, or moved ``to`` another path."""
        if source.read_record is None or draft.live(source.path) is not None:
            return
        displaced, unread = (
            self._displaced_versions(source.path),
            source.unread_versions[:MAX_OPEN_VERSIONS],
        )
        if unread:
            draft.write_tombstones(
                discarded_version_record(to_key(source.path), one) for one in unread
            )
            moved_to = b"" if to is None else self._path_digest(to)
            displaced = DisplacedVersions(self._now_ms, tuple(one.dot for one in unread), moved_to)
        seen = self._version_known_to_client(source.read_record)
        self._table.put(
            self._new_record(
                source.read_record.file,
                seen,
                removed_ms=self._now_ms,
                displaced=displaced,
                earlier=self._earlier_contents(seen, source.read_record),
            )
        )

    # Writing

    def has_record(self, path: TreePath) -> bool:
        """Whether the client has read or written a file at a path."""
        return self._last_read(path) is not None

    def record_write(
        self,
        draft: Draft,
        path: TreePath,
        version: Version,
        before: Entry | None,
        stale: StaleSave | None = None,
    ) -> Version:
        """Complete a save with the version just written over ``before``; return the final one."""
        if not version.is_file:
            return version
        version = self.preserve_mode(draft, path, version, before)
        version = self._guard_late_write(draft, path, version)
        if stale is not None:
            version = stale.keep_both(draft, path, version)
        displaced = self._displaced_versions(path)
        # Many programs create an empty file first, and send the content later.
        if displaced is not None and version.content.size:
            self._restore_displaced(draft, path, version, displaced)
            displaced = None
        seen, last = self._to_seen_version(version), self._last_read(path)
        earlier = NO_EARLIER_CONTENTS
        if last is not None:
            # An empty file is only the first step of a save.
            address = self._address() if version.content.size else last.earlier.replaced_from
            earlier = EarlierContents(_digests_before(seen, last), address)
        read = self._new_record(
            self._path_digest(path), seen, displaced=displaced, earlier=earlier
        )
        if last is None or replace(last, at_ms=read.at_ms) != read:
            self._table.put(read)
        return version

    def record_move(self, draft: Draft, source: SourceFile, to: TreePath) -> None:
        """Record that a file was just moved; an unread version stays unread at its new path."""
        self.record_removal(draft, source, to)
        if source.known_content_digest:
            self._table.put(
                self._new_record(
                    self._path_digest(to), SeenVersion(source.known_content_digest, ())
                )
            )

    def record_unread_edit_warning(self, unread: Mapping[TreePath, bytes]) -> None:
        """Record that the client was warned about unread versions; see `UnreadEditError`."""
        for path, contents in unread.items():
            self._allow_deletion(self._path_digest(path), contents)

    def save(self, draft: Draft) -> None:
        """Write the changed records."""
        self._table.save(draft)

    def preserve_mode(
        self, draft: Draft, path: TreePath, version: Version, before: Entry | None
    ) -> Version:
        """Give a version the identity and permission bits of the file that it saves."""
        old = None if before is None else visible_versions(before).winner
        if old is None or not old.is_file or (before and version in before.versions):
            return version
        if old.deleted and not (old.author == draft.author and self._is_recent(old.updated)):
            return version
        version = backups.complete_save(draft, path, old, version, self._now_ms)
        content_type = modes.restrict_read_bits(version.content_type, old.restricted_read_bits)
        executable = version.executable or old.executable
        if (content_type, executable) == (version.content_type, version.executable):
            return version
        state = state_of(version, content_type=content_type, executable=executable)
        return draft.write(path, state, version.context)

    def _guard_late_write(self, draft: Draft, path: TreePath, version: Version) -> Version:
        """Protect a save of a file that has been archived. Return the final version."""
        read = self._last_read(path)
        if read is None:
            return version
        read_ms = read.at_ms
        if read.reread or read.removed_ms or read.deletable:  # the record is newer than the read
            known = self._version_known_to_client(read).content
            ends = (
                past.until - 1
                for past in past_versions(draft.view, path)
                if self._content_digest(past.version) == known
            )
            read_ms = max(ends, default=read_ms)
        self._call.node.accounts.bindings.guard_late_write(draft, path, read_ms)
        visible = draft.live(path)
        if visible is not None and covers(visible.winner.vector, version.dot):
            return visible.winner
        return version

    def _restore_displaced(
        self, draft: Draft, path: TreePath, winner: Version, displaced: DisplacedVersions
    ) -> None:
        """Put displaced versions in conflict with the one that took their path."""
        versions = list(_load_displaced_versions(draft, path, displaced))
        for one in versions:
            if one.content.hash != winner.content.hash:
                state = state_of(one, deleted=False, author=one.author, created=winner.created)
                # The restored version has an earlier stamp, so the client's write still wins.
                draft.write(path, state, winner.vector, one)
        if displaced.moved_to:
            self._allow_deletion(displaced.moved_to, self._versions_digest(versions))

    def _allow_deletion(self, file: bytes, contents: bytes) -> None:
        if (read := self._last_read_by_digest(file)) is not None:
            self._table.put(
                self._new_record(
                    file, read.seen, reread=read.reread, deletable=contents, earlier=read.earlier
                )
            )

    # Records

    def _all_reads(self, file: bytes) -> list[ReadRecord]:
        """Return the records of all programs for a path, the latest first."""
        pending = self._call.node.files.dav_reads.pending.find(self._owner, file)
        return sorted((*pending, *self._table.find(file)), key=lambda one: -one.at_ms)

    def _last_read(self, path: TreePath) -> ReadRecord | None:
        return self._last_read_by_digest(self._path_digest(path))

    def _last_read_by_digest(self, file: bytes) -> ReadRecord | None:
        reads = self._all_reads(file)
        if not reads or (reads[0].removed_ms and not self._is_recent(reads[0].removed_ms)):
            return None  # the current entry is unrelated to the removed file
        return next((one for one in reads if one.program == self._program), reads[0])

    def _displaced_versions(self, path: TreePath) -> DisplacedVersions | None:
        found = next((one.displaced for one in self._all_reads(self._path_digest(path))), None)
        return found if found is not None and self._is_recent(found.at_ms) else None

    def _earlier_contents(self, seen: SeenVersion, last: ReadRecord) -> EarlierContents:
        """Return what the client may still have open, once it has received another version."""
        if seen.content == last.seen.content:
            return last.earlier
        if self._has_replaced_earlier(last):
            return EarlierContents((last.seen.content,))
        return EarlierContents(_digests_before(seen, last))

    def _has_replaced_earlier(self, read: ReadRecord) -> bool:
        """Whether this device has saved over the earlier contents. Another one may have them."""
        return read.earlier.replaced_from == self._address()

    def _address(self) -> bytes:
        return digest(self._secret, client_address(self._call.request.scope).encode())

    def _new_record(self, file: bytes, seen: SeenVersion, **fields: object) -> ReadRecord:
        """Return a record that is later than all others of its path, whatever the clocks say."""
        at_ms = max([self._now_ms, *(one.at_ms + 1 for one in self._all_reads(file))])
        return replace(ReadRecord(file, self._program, at_ms, seen), **fields)

    def _source_file(self, path: TreePath, *, names_etag: bool) -> SourceFile | None:
        entry, read = self._entries.entry(to_key(path)), self._last_read(path)
        visible = live_versions(entry)
        if entry is None or visible is None or not visible.winner.is_file:
            return None
        if read is None or not self._call.caller.access.may_know_exists(path):
            return SourceFile(path, read)
        base = self.base_vector_for_write(path, names_etag=names_etag)
        if base is None:
            return SourceFile(path, read, is_backup=self._is_save_backup(path, read, entry))
        unread = self._unread_versions(path, entry, base)
        known = self._version_known_to_client(read).content if visible.winner in unread else b""
        return SourceFile(path, read, unread, known)

    def _unread_versions(self, path: TreePath, entry: Entry, base: Vector) -> list[Version]:
        """Return the files that clients see at a path, and that a base does not cover."""
        shown = self._call.node.repository.apply_conflict_policy(path, visible_versions(entry))
        files = (v for v in shown.sides if v.is_live_file)
        return [one for one in files if not covers(base, one.dot)]

    def _is_save_backup(self, path: TreePath, read: ReadRecord, entry: Entry) -> bool:
        """Whether a save moved a file here, and has since restored its unread versions."""
        if not read.deletable:
            return False
        unread = self._unread_versions(path, entry, self._vector_of_read(read, entry))
        return read.deletable == self._versions_digest(unread)

    def _version_known_to_client(self, read: ReadRecord) -> SeenVersion:
        """Return the version that the program behind a record has."""
        if read.reread is not None and self._is_recent(read.reread.at_ms, REREAD_WINDOW_MS):
            return read.reread.before
        return read.seen

    def _vector_of_read(self, read: ReadRecord, entry: Entry) -> Vector:
        """Return the context of what was read, and of current versions with the same content."""
        known = self._version_known_to_client(read)
        context = known.context
        for one in entry.versions:
            if not one.deleted and self._content_digest(one) == known.content:
                context = merge_vectors(context, one.context)
        return context

    def _to_seen_version(self, version: Version) -> SeenVersion:
        context = version.context
        return SeenVersion(
            self._content_digest(version), context if len(context) <= MAX_CONTEXT else ()
        )

    def _path_digest(self, path: TreePath) -> bytes:
        return digest(self._secret, to_key(path))

    def _content_digest(self, version: Version) -> bytes:
        return digest(self._secret, version.content.hash)

    def _versions_digest(self, versions: Iterable[Version], top: str = "") -> bytes:
        hashes = sorted({one.content.hash for one in versions})
        return digest(self._secret, b"".join(hashes) + top.encode())

    def _is_recent(self, at_ms: int, span_ms: int = SAVE_WINDOW_MS) -> bool:
        return abs(self._now_ms - at_ms) <= span_ms


def _digests_before(seen: SeenVersion, last: ReadRecord) -> tuple[bytes, ...]:
    """Return the digests of a record's contents, except the one that follows them."""
    digests = [one for one in (*last.earlier.digests, last.seen.content) if one != seen.content]
    return tuple(digests[-MAX_EARLIER_VERSIONS:])


def _load_displaced_versions(
    draft: Draft, path: TreePath, displaced: DisplacedVersions
) -> Iterator[Version]:
    """Yield the tombstones that `ClientReads.record_removal` wrote, unless purged since."""
    for incarnation, n in displaced.dots:
        storage_key = discarded_version_key(to_key(path), f"{incarnation:x}-{n:x}")
        entry = None if storage_key is None else draft.entry(storage_key)
        if entry is not None and (kept := visible_versions(entry).winner).kind == Kind.FILE:
            yield kept


async def commit_or_warn_once[T](call: Call, request: Awaitable[T]) -> T:
    """Await a commit. If it raises `UnreadEditError`, record that, so that a retry succeeds."""
    try:
        return await request
    except UnreadEditError as error:
        unread = error.unread

        def operation(draft: Draft) -> None:
            client = ClientReads(call, draft)
            client.record_unread_edit_warning(unread)
            client.save(draft)

        await await_result(call.node.repository.commit(operation, call.intent))
        raise
