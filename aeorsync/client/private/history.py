"""Version history, trash and restores for a private folder.

A node that restored an old version itself would be indistinguishable from a node that forges data.
The client therefore reads the old version and writes it with a new authenticated header, as a
successor of the current version. The encrypted pieces are downloaded once to compute their IDs,
and are uploaded again only if the node lacks them.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import zip_longest
from typing import Final

from msgspec import Struct, convert
from msgspec.structs import replace

from aeorsync.client.call import Consistency, url_path
from aeorsync.client.calls.point_in_time import DryRunOptions, PointInTime, to_epoch_ms
from aeorsync.client.history import merge_versions
from aeorsync.client.model import (
    DIRECTORY,
    Conflict,
    Entry,
    History,
    HistoryRow,
    PointInTimeChange,
    RestoreResult,
    RetainedVersion,
    TrashEntry,
    UndeleteResult,
    Version,
)
from aeorsync.client.private.entries import HEADER_UNAVAILABLE, ListedEntry
from aeorsync.client.private.moves import MAX_MOVES, MoveFinder
from aeorsync.client.private.pieces import PIECES_PER_FETCH
from aeorsync.client.private.store import (
    CURRENT_STATE,
    SMALL_VERSION_SIZE,
    ForgedEntry,
    VersionSelector,
    is_stored_as,
    map_concurrently,
)
from aeorsync.client.private.vault import as_chunk
from aeorsync.client.private.writes import (
    AtomicStep,
    Change,
    PrivateWriteCalls,
    deepest_first,
)
from aeorsync.client.trash_selection import deleted_together
from aeorsync.core import paths
from aeorsync.core.dicts import without_keys, without_none
from aeorsync.core.hashing import parse_ids
from aeorsync.core.paths import TreePath, ancestors
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    CorruptError,
    FolderMismatchError,
    NotFoundError,
    UnavailableError,
    UnexpectedResponseError,
)
from aeorsync.runtime import command_lines
from aeorsync.runtime.clock import format_exact_time
from aeorsync.wire.blobs import CommitDelete, CommitFile, CommitFolder, CommitLink
from aeorsync.wire.limits import MAX_RESTORE_PAGE
from aeorsync.wire.sync import FileAdded

FORGED_KIND: Final = "forged"
"""The kind of a past version that fails authentication."""
_PastVersion = tuple[Entry, VersionSelector]
"""A past version and the state to read it from."""
_RestoreTargets = Mapping[str, _PastVersion | None]
"""The desired version at each path, or None to delete the path."""


class _RestorePlan(Struct):
    """The changes that a point-in-time restore makes."""

    wanted: dict[str, _PastVersion | None] = {}  # see `_RestoreTargets`
    losers: dict[str, list[_PastVersion]] = {}  # restored in conflict with the wanted versions
    changes: list[PointInTimeChange] = []
    unreadable: list[str] = []  # paths that stay, because a past version cannot be read


class PrivateHistoryCalls(PrivateWriteCalls):
    """History, trash and restore calls for a private folder."""

    async def history(
        self, path: str, limit: int = 200, *, consistency: Consistency | None = None
    ) -> History:
        """Return a path's history. Versions that fail authentication have kind ``forged``."""
        full_path = self._require_inside(path)
        with self._server.plaintext_errors():
            found = await self._node.history(
                self._server.encrypt_path(full_path), limit, consistency=consistency
            )

        async def decrypt_row(row: HistoryRow) -> HistoryRow:
            if row.version is None or row.entry_type == DIRECTORY:
                return row
            one = await self._version_entry(full_path, row.version) or Entry(path=full_path)
            fields = {"content_hash": one.content_hash, "content_type": one.content_type}
            return replace(row, entry_type=one.entry_type, size=one.size, **fields)

        rows, kept = (
            await map_concurrently(decrypt_row, found.history),
            await self._decrypt_retained(full_path, found.kept),
        )
        versions = merge_versions(rows, kept)[:limit]
        return replace(found, path=full_path[1:], history=rows, kept=kept, versions=versions)

    async def _decrypt_retained(
        self, path: str, some: Iterable[RetainedVersion]
    ) -> list[RetainedVersion]:
        """Return retained versions with the metadata from their authenticated headers."""

        async def decrypt_version(kept: RetainedVersion) -> RetainedVersion:
            if kept.kind == "directory":
                return replace(kept, restore="")
            one = await self._version_entry(path, kept.version) or Entry(path=path)
            return replace(
                kept,
                kind=FORGED_KIND if isinstance(one, ForgedEntry) else one.kind,
                size=one.size,
                content_hash=one.content_hash or "",
                mtime=one.mtime,
                restore="",
            )

        return await map_concurrently(decrypt_version, some)

    async def _version_entry(self, path: str, version: str) -> Entry | None:
        """Return a version, even if forged, or None if no node can provide its header."""
        with suppress(NotFoundError):
            return (await self.store.look_up(path, VersionSelector(version))).entry
        return None

    # Deleted files

    async def trash(
        self,
        path: str | None = None,
        limit: int | None = 1_000,
        *,
        consistency: Consistency | None = None,
    ) -> Sequence[TrashEntry]:
        """Return the deleted entries at and below a path, most recently deleted first."""

        async def with_size(one: TrashEntry) -> TrashEntry:
            last = None if one.entry_type == DIRECTORY else await self._last_deleted(one.path)
            if last is None:
                return replace(one, size=0)
            return replace(one, entry_type=last[0].entry_type, size=last[0].size)

        return await map_concurrently(
            with_size, (await self._list_trash(self._require_inside(path), consistency))[:limit]
        )

    async def _list_trash(self, path: str, consistency: Consistency | None) -> list[TrashEntry]:
        with self._server.plaintext_errors():
            some = await self._node.trash(
                self._server.encrypt_path(path), None, consistency=consistency
            )
        shown = ((self._server.decrypt_path(one.path), one) for one in some)
        return [
            replace(one, path=full_path, name=paths.name(full_path))
            for full_path, one in shown
            if full_path
        ]

    async def _last_deleted(self, path: str) -> tuple[Entry, VersionSelector] | None:
        """Return the most recently deleted version of a path, or None if its content is gone."""
        with suppress(NotFoundError), self._server.plaintext_errors():
            kept = (await self._node.history(self._server.encrypt_path(path))).kept
            for one in sorted(kept, key=lambda one: one.given_up_at, reverse=True):
                if one.end == "deleted":
                    found = await self._version_entry(path, one.version)
                    return None if found is None else (found, VersionSelector(one.version))
        return None

    async def undelete(
        self, path: str, *, recursive: bool = False, consistency: Consistency | None = None
    ) -> UndeleteResult:
        """Restore the most recently deleted entry at a path, writing new headers."""
        full_path = self._require_inside(path)
        current = await self._stat_or_none(full_path)
        deleted = await self._list_trash(full_path, consistency)
        some = deleted_together(full_path, deleted, current, recursive=recursive)
        if not some:
            if current is not None:
                raise ConflictError(f"{full_path} already exists; rename or delete it first")
            raise NotFoundError(f"nothing was deleted at {full_path}")
        now = await self._subtree_or_empty(full_path)
        files = {one for one, reported in now.items() if hasattr(reported, "etag")}
        blocked = {one.path for one in some if files.intersection(ancestors(TreePath(one.path)))}
        some = [one for one in some if one.path not in blocked]

        async def last(one: TrashEntry) -> tuple[Entry, VersionSelector] | None:
            is_folder = one.entry_type == DIRECTORY
            return (
                (_folder_entry(one.path), CURRENT_STATE)
                if is_folder
                else await self._last_deleted(one.path)
            )

        found = dict(
            zip((one.path for one in some), await map_concurrently(last, some), strict=True)
        )
        for inner, source in found.items():
            if source and isinstance(source[0], ForgedEntry) and inner != full_path:
                found[inner] = None  # do not let it block the other files
        missing = sorted(one for one, source in found.items() if source is None)
        if full_path in missing:
            raise NotFoundError(f"the content of {full_path} is no longer on any reachable node")
        wanted = without_none(found)
        await self._apply_restore(wanted, {}, consistency)
        restored = deepest_first(wanted)[::-1]
        return UndeleteResult(
            path=full_path,
            changed=len(restored),
            paths=restored,
            missing=missing,
            taken=sorted(blocked),
        )

    # Versions, snapshots and point-in-time restores

    async def restore(  # noqa: PLR0913  # all but the path are keywords
        self,
        path: str | None = None,
        *,
        snapshot: str | None = None,
        version: str | None = None,
        at: PointInTime | None = None,
        dry_run: bool = False,
        after: str | None = None,
        limit: int | None = None,
        check_content: bool = True,
        consistency: Consistency | None = None,
    ) -> RestoreResult:
        """Restore a file or folder, writing new headers. No automatic snapshot is created.

        A dry run lists all paths, regardless of ``limit``.
        """
        full_path, selectors = self._require_inside(path), (snapshot, version, at)
        if selectors.count(None) != len(selectors) - 1:
            raise BadRequestError(
                "specify exactly one of a snapshot, a time, or (with a path) a version"
            )
        if at is not None:
            preview = DryRunOptions(after, limit, check_content) if dry_run else None
            return await self._restore_point_in_time(full_path, at, consistency, preview)
        if dry_run or after is not None:
            raise BadRequestError("dry_run and after require at; nothing was changed")
        return await self._restore_version_or_snapshot(full_path, version, snapshot, consistency)

    async def _restore_version_or_snapshot(
        self,
        full_path: str,
        version: str | None,
        snapshot: str | None,
        consistency: Consistency | None,
    ) -> RestoreResult:
        state = VersionSelector(version, snapshot)
        top = (await self.store.look_up(full_path, state)).entry
        current = await self._stat_or_none(full_path)
        now = {} if current is None else await self._subtree(current, CURRENT_STATE)
        then = await self._subtree(top, state, now) if version is None else {full_path: top}
        if version is not None and current is not None and current.is_folder != top.is_folder:
            raise ConflictError(f"{full_path} is now a {current.kind}; nothing was changed")
        losers = {} if snapshot is None else await self._losers_in_snapshot(then, snapshot)
        unknown = sorted(
            one for one, old in then.items() if snapshot and old.conflict and one not in losers
        )
        conflicts = await self._server.look_up(
            inner for inner, entry in now.items() if snapshot is not None and entry.conflict
        )
        wanted: _RestoreTargets = {
            **dict.fromkeys(now.keys() - then.keys() if version is None else ()),
            **{
                one: (old, state)
                for one, old in then.items()
                if not _is_same_version(old, now.get(one))
                or not (one in unknown or _has_losers(conflicts.get(one), losers.get(one, ())))
            },
        }
        await self._read_replaced(wanted.keys() & now.keys())
        before = await self._apply_restore(wanted, now, consistency, losers)
        kept = []
        if wanted and current is not None and not current.is_folder:
            kept = await self._decrypt_retained(
                full_path, [RetainedVersion(version=current.version or "", end="replaced")]
            )
        return RestoreResult(
            changed=len(wanted),
            path=full_path,
            kept=kept,
            before=before,
            unknown=unknown,
            stays=len(unknown),
        )

    async def _read_replaced(self, replaced: Iterable[str]) -> None:
        """Have the node read current files, so that devices learn of damage in time.

        For a restore to a time, the node's comparison does that.
        """
        with suppress(UnexpectedResponseError):  # the listing itself has found damage
            entries = (await self._server.look_up(replaced)).values()
            ids = b"".join(one.chunk_ids for one in entries if isinstance(one, FileAdded))
            await self._server.find_unreadable(parse_ids(ids))

    async def _losers_in_snapshot(
        self, entries: Mapping[str, Entry], snapshot: str
    ) -> dict[str, list[_PastVersion]]:
        """Return the losing versions of those entries of a snapshot that are in conflict there.

        A path is left out if the node cannot list its versions.
        """

        async def read(entry: Entry) -> list[_PastVersion] | None:
            url = url_path("/sync/conflicts", self._server.encrypt_path(entry.path))
            try:
                reply = await self._node.call("GET", url, query={"snapshot": snapshot})
            except BadRequestError:  # a node of 0.6.0 does not list them
                return None
            _, *sides = convert(reply, Conflict).versions
            others = [side.id for side in sides if not side.deleted]
            losers: list[_PastVersion] = []
            for state in map(VersionSelector, others):
                loser = (await self.store.look_up(entry.path, state)).entry
                if not (loser.is_folder or isinstance(loser, ForgedEntry)):
                    losers.append((loser, state))
            return losers

        in_conflict = {path: one for path, one in entries.items() if one.conflict}
        found = await map_concurrently(read, in_conflict.values())
        return without_none(dict(zip(in_conflict, found, strict=True)))

    async def _subtree(
        self, top: Entry, state: VersionSelector, known: Mapping[str, Entry] | None = None
    ) -> dict[str, Entry]:
        """Return an entry and all its descendants. Headers of ``known`` versions are not read."""
        if not top.is_folder:
            return {top.path: top}
        _, stored = await self._list_encrypted(top.path, state, None, is_deep=True)
        same = {at: one for at, one in (known or {}).items() if is_stored_as(one, stored.get(at))}
        others = await self._decrypt_entries(without_keys(stored, same), state)
        return {one.path: one for one in (top, *others)} | same

    async def _restore_to_time(
        self, path: str, at: PointInTime, preview: DryRunOptions | None
    ) -> RestoreResult:
        return await self._restore_point_in_time(self._require_inside(path), at, None, preview)

    async def _restore_point_in_time(
        self,
        path: str,
        at: PointInTime,
        consistency: Consistency | None,
        preview: DryRunOptions | None,
    ) -> RestoreResult:
        check = preview is None or preview.check_content
        reply = await self._differences_since(path, at, check_content=check)
        current = await self._stat_or_none(path)
        now: dict[str, Entry] = {}
        if current is not None and reply.changes:
            now = await self._subtree(current, CURRENT_STATE)
        may_have_moved = reply.changes and not reply.unknown and path != self.root
        if may_have_moved and _was_created_later(reply.changes, now):
            moved = await self._differences_before_move(path, at, now, check_content=check)
            if moved is not None:
                changes, unknown = moved
                reply = replace(reply, changes=changes, unknown=unknown, earliest=None)

        # Once the deletion at its old path has expired, a renamed file looks like a new one.
        plan = await self._plan_restore(
            reply.changes, now, keep_new=check and reply.may_omit_deleted
        )
        before = None
        after_parts = [""]
        if preview is None:
            before = await self._apply_restore(plan.wanted, now, consistency, plan.losers)
        elif preview.after:
            after_parts = preview.after.split("/")
        unknown = reply.unknown + plan.unreadable
        return RestoreResult(
            changed=len(plan.changes),
            path=path,
            changes=[change for change in plan.changes if change.path.split("/") > after_parts],
            unknown=sorted(unknown),
            stays=len(unknown),
            before=before,
            content_checked=reply.content_checked and preview is not None,
            earliest=reply.earliest,
            unversioned=[path] if reply.unversioned else [],
            disconnected_peers=reply.disconnected_peers,
            may_omit_deleted=reply.may_omit_deleted,
            damaged={one: reply.damaged[one] for one in reply.damaged.keys() & plan.wanted},
        )

    async def _plan_restore(
        self, reported: Sequence[PointInTimeChange], now: Mapping[str, Entry], *, keep_new: bool
    ) -> _RestorePlan:
        """Read the past versions of the reported paths, and select those that really differ."""
        conflicts = await self._server.look_up(
            change.path for change in reported if change.path in now and now[change.path].conflict
        )
        past_versions = await map_concurrently(self._past_versions, reported)
        plan = _RestorePlan()
        for change, versions in zip(reported, past_versions, strict=True):
            path = change.path
            if getattr(now.get(path), "flaw", "") == HEADER_UNAVAILABLE:
                # A successor needs that header's history, or devices take it for a rollback.
                plan.unreadable.append(path)
            elif versions:
                winner, *losers = versions
                entry, _ = winner
                is_same_winner = _is_same_version(entry, now.get(path))
                if is_same_winner and _has_losers(conflicts.get(path), losers):
                    continue
                plan.wanted[path] = winner
                plan.losers[path] = losers
                plan.changes.append(replace(change, size=entry.size, kind=entry.kind))
            elif change.change == "gone" and not keep_new:
                plan.wanted[path] = None
                plan.changes.append(change)
            else:
                plan.unreadable.append(path)
        # Nodes keep no history of folders, so a recreated folder appears to be newer than it is.
        for path in _non_empty_folders(now, plan.wanted) & plan.wanted.keys() & now.keys():
            if plan.wanted[path] is None and now[path].is_folder:
                del plan.wanted[path]
        plan.changes = [change for change in plan.changes if change.path in plan.wanted]
        return plan

    async def _past_versions(self, change: PointInTimeChange) -> list[_PastVersion]:
        """Return a path's past versions, winner first, or an empty list if any is unreadable."""
        if change.kind == "directory":
            return [(_folder_entry(change.path), CURRENT_STATE)]
        versions: list[_PastVersion] = []
        for version in (change.version, *change.others) if change.version else ():
            found = await self._version_entry(change.was_at or change.path, version)
            if found is None:
                return []
            # A forged loser must not prevent the authentic version from being restored.
            if not (versions and (found.is_folder or isinstance(found, ForgedEntry))):
                versions.append((found, VersionSelector(version)))
        return versions

    async def _differences_before_move(
        self, path: str, at: PointInTime, now: Mapping[str, Entry], *, check_content: bool
    ) -> tuple[list[PointInTimeChange], list[str]] | None:
        """Return the changes and unknown paths of a path that was moved; None if it is new."""

        async def versions(file: str) -> list[Version]:
            return (await self.history(file)).versions

        async def last_deleted(file: str) -> Entry | None:
            last = await self._last_deleted(file)
            return None if last is None else last[0]

        finder = MoveFinder(
            await self._list_trash(self.root, None), to_epoch_ms(at), versions, last_deleted
        )
        candidate, current = path, now
        for _ in range(MAX_MOVES):
            files = [inner for inner, one in current.items() if not one.is_folder]
            origin = await finder.previous_path(candidate, files)
            if origin is None or not origin.startswith(f"{self.root}/"):
                return None
            top = await self._stat_or_none(origin)
            candidate, current = (
                origin,
                {} if top is None else await self._subtree(top, CURRENT_STATE),
            )
            reply = await self._differences_since(candidate, at, check_content=check_content)
            reported, unknown = reply.changes, reply.unknown
            if unknown or not _was_created_later(reported, current):
                return _map_to_new_path(
                    candidate, reported, unknown, path, now, is_gone=top is None
                )
        return None

    async def _differences_since(
        self, path: str, at: PointInTime, *, check_content: bool
    ) -> RestoreResult:
        """Return the node's list of paths that differ from a past time, and of unknown paths."""
        try:
            kdf = await self._node.version_at(self.store.kdf, at)
            if kdf.end is not None:
                data = await self._node.read(kdf.path or self.store.kdf, version=kdf.id)
                self.store.require_kdf(data)
        except (NotFoundError, FolderMismatchError) as error:
            # The node would treat all current files as newer and delete them.
            text = (
                f"{self.root} did not exist at that time, or had a different key. Nothing was "
                "changed"
            )
            raise NotFoundError(text + await self._history_start_hint(at)) from error
        changes, unknown, after = [], list[str](), None
        decrypt = self._server.decrypt_path
        while True:
            with self._server.plaintext_errors():
                page = await self._node.restore(
                    self._server.encrypt_path(path),
                    at=at,
                    dry_run=True,
                    after=after,
                    limit=MAX_RESTORE_PAGE,
                    check_content=check_content,
                )
            for one in page.changes:
                if (full_path := decrypt(one.path)) not in {None, self.root}:
                    changes.append(replace(one, path=full_path, was_at=None))
                    if one.was_at is not None and one.version is not None:
                        versions = one.version, *one.others
                        self.store.moved_paths.update(dict.fromkeys(versions, one.was_at))
            unknown += filter(None, map(decrypt, page.unknown))
            if (after := page.next) is None:
                changes.sort(key=lambda one: one.path.split("/"))
                damaged = {decrypt(at) or "": one for at, one in page.damaged.items()}
                return replace(page, changes=changes, unknown=unknown, damaged=damaged)

    async def _history_start_hint(self, at: PointInTime) -> str:
        """Return a sentence that says when the folder's history begins, if after ``at``."""
        store = self._server.encrypt_path(self.root)
        found = await self._node.restore(store, at=at, dry_run=True, check_content=False)
        if found.earliest is None:
            return ""
        return f". Its history begins at {command_lines.quote(format_exact_time(found.earliest))}"

    async def _apply_restore(
        self,
        wanted: _RestoreTargets,
        now: Mapping[str, Entry],
        consistency: Consistency | None,
        others: Mapping[str, Sequence[_PastVersion]] | None = None,
    ) -> int | None:
        """Apply the necessary writes and deletions, and return the node's time just before them.

        ``others`` holds the versions to restore as conflicts with the wanted versions.
        """
        deletes, writes = _deletes_and_writes(wanted, now)

        async def write(path: str, then: _PastVersion, base: str) -> AtomicStep:
            # A version without a base replaces nothing, and the version written last wins.
            losers = reversed((others or {}).get(path, ()))
            versions = [await self._prepare_rewrite(path, *loser, "") for loser in losers]
            return [*versions, await self._prepare_rewrite(path, *then, base)]

        written = await map_concurrently(lambda arguments: write(*arguments), reversed(writes))
        steps: list[AtomicStep] = [[delete] for delete in deletes]
        steps += [step for step in written if len(step) == 1]
        conflicts = [step for step in written if len(step) > 1]
        await self.apply(steps, consistency=consistency)
        # A commit takes a path only once with each base, so every side needs another commit.
        for sides in zip_longest(*conflicts):
            await self.apply(([side] for side in sides if side), "keep", consistency)
        applied = steps + conflicts
        if not applied:
            return None
        return await self._time_before_last_change(applied[0][0].path)

    async def _time_before_last_change(self, path: str) -> int | None:
        """Return the node's time just before the latest change of a path, if it is known."""
        with suppress(NotFoundError, UnavailableError):
            history = await self._node.history(self._server.encrypt_path(path), 1)
            times = (max(version.written_at, version.ended_at) - 1 for version in history.versions)
            return max(times, default=None)
        return None

    async def _prepare_rewrite(
        self, path: str, entry: Entry, state: VersionSelector, base: str
    ) -> Change:
        """Upload any missing pieces of a past version and return the change that writes it."""
        if entry.is_folder:
            return CommitFolder(path=path, mode=entry.mode or "755")
        sealed = (
            await self.store.look_up(entry.path, state, SMALL_VERSION_SIZE)
        ).require_authentic()
        entry = sealed.entry
        if entry.target is not None:
            return CommitLink(path=path, target=entry.target, base=base, mtime_ns=entry.mtime_ns)
        pieces = await self.store.verified_pieces(sealed)
        missing_ids = await self._server.check(pieces.ids)
        if not pieces.is_just_read:
            missing_ids |= await self._server.find_unreadable(pieces.ids)
        for at in range(0, len(pieces.ids), PIECES_PER_FETCH):
            if not missing_ids.isdisjoint(some := pieces.ids[at : at + PIECES_PER_FETCH]):
                try:
                    fetched = await pieces.fetch(range(at, at + len(some)))
                except (CorruptError, UnexpectedResponseError) as error:
                    text = f"that version of {path} is unreadable; nothing was changed: {error}"
                    raise CorruptError(text) from error
                await self._server.send_chunks(list(map(as_chunk, fetched)))
        return CommitFile(
            path=path,
            chunk_ids=b"".join(pieces.ids),
            content_hash=entry.content_hash,
            size=entry.size,
            base=base,
            mtime_ns=entry.mtime_ns,
            executable=entry.executable,
            mode=entry.mode or "644",
        )


def _deletes_and_writes(
    wanted: _RestoreTargets, now: Mapping[str, Entry]
) -> tuple[list[CommitDelete], list[tuple[str, _PastVersion, str]]]:
    """Return the deletions of a restore, and each write's path, version and base."""
    deletes = []
    writes = []
    non_empty = _non_empty_folders(now, wanted)
    for path in deepest_first(wanted):
        then = wanted[path]
        current = now.get(path)
        base = ""
        if current is not None:
            can_overwrite = then is not None and then[0].is_folder == current.is_folder
            if can_overwrite:
                base = current.etag or ""
            elif not current.is_folder:
                deletes.append(CommitDelete(path=path, base=current.etag, confirmed=True))
            elif path not in non_empty:
                deletes.append(CommitDelete(path=path, base=None, folder=True, confirmed=True))
        if then is not None:
            writes.append((path, then, base))
    return deletes, writes


def _was_created_later(changes: Sequence[PointInTimeChange], now: Mapping[str, Entry]) -> bool:
    """Return whether no file existed at or below a path at the requested time."""
    new = {one.path for one in changes if one.change == "gone"}
    had_files = any(one.kind not in {None, "directory"} for one in changes)
    return not had_files and all(one.is_folder or path in new for path, one in now.items())


def _map_to_new_path(
    origin: str,
    changes: Sequence[PointInTimeChange],
    unknown: Sequence[str],
    path: str,
    now: Mapping[str, Entry],
    *,
    is_gone: bool,
) -> tuple[list[PointInTimeChange], list[str]]:
    """Map the differences at an old path to the path that it was moved to."""
    moved_unknown = [path + one[len(origin) :] for one in unknown]
    # Nodes keep no history of directories, so the moved directory itself is kept.
    new = (
        now.keys() - {*moved_unknown} - ({path} if path in now and now[path].is_folder else set())
    )
    found = {one: PointInTimeChange(path=one, change="gone") for one in new}
    for one in changes:
        target = path + one.path[len(origin) :]
        # If the old directory still exists, other files may have been deleted in it.
        if one.change != "gone" and (is_gone or target in now):
            change = "older" if target in now else "back"
            found[target] = replace(one, path=target, change=change, was_at=one.path)
    return [found[one] for one in deepest_first(found)[::-1]], moved_unknown


def _non_empty_folders(now: Mapping[str, Entry], wanted: _RestoreTargets) -> set[str]:
    """Return the folders that will still contain something after the restore."""
    left = (path for path in {*now, *wanted} if wanted.get(path, True))
    return {one for path in left for one in ancestors(TreePath(path))}


def _folder_entry(path: str) -> Entry:
    return Entry(path=path, entry_type=DIRECTORY)


def _is_same_version(old: Entry, now: Entry | None) -> bool:
    """Return whether two versions are equal except for their authenticated headers."""
    if old is now:
        return True
    if now is None or old.is_folder or now.is_folder:
        return now is not None and old.is_folder and now.is_folder
    if isinstance(old, ForgedEntry) or isinstance(now, ForgedEntry):
        return False
    fields = ("content_hash", "target", "executable", "mtime_ns")
    return all(getattr(old, field) == getattr(now, field) for field in fields)


def _has_losers(now: ListedEntry | None, losers: Sequence[_PastVersion]) -> bool:
    """Return whether the current losing versions have exactly the contents of ``losers``."""
    live = [] if now is None else [one for one in now.losers if not one.deleted]
    contents = sorted(one.target or one.content_hash or "" for one in live)
    return contents == sorted(one.target or one.content_hash or "" for one, _ in losers)
