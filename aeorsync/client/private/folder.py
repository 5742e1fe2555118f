"""The client for an unlocked private folder, including its conflict calls."""

from collections.abc import Iterable
from contextlib import suppress
from functools import reduce
from operator import or_
from typing import Any, Final, NoReturn
from urllib.parse import parse_qs, urlsplit

from msgspec.structs import replace

from aeorsync.client.call import Consistency
from aeorsync.client.calls.point_in_time import PointInTime
from aeorsync.client.calls.writes import WriteOptions
from aeorsync.client.model import (
    Ancestor,
    Conflict,
    ConflictVersion,
    ResolveResult,
    RetainedVersion,
    SavedConflictCopy,
)
from aeorsync.client.private import merging
from aeorsync.client.private.crossed_modes import mark_if_kept
from aeorsync.client.private.history import FORGED_KIND, PrivateHistoryCalls
from aeorsync.client.private.pieces import forged_error
from aeorsync.client.private.server import REPLAYED
from aeorsync.client.private.store import ForgedEntry, VersionSelector, map_concurrently
from aeorsync.client.private.writes import Change
from aeorsync.core import paths
from aeorsync.core.copy_names import conflict_copy_name, next_numbered_name
from aeorsync.core.private.seals import MarkedId, strip_mark
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError, PreconditionError
from aeorsync.wire.authors import device_name
from aeorsync.wire.blobs import CommitDelete, CommitReply
from aeorsync.wire.damaged import HeldCopy
from aeorsync.wire.headers import parse_closed
from aeorsync.wire.timeline import Timeline, TimelineDetail, TimelineFile

_NEW_FILE_BASE: Final = ""
"""The ``base`` of a change that creates a file; see `wire.blobs.CommitFile`."""


class AsyncPrivateFolder(PrivateHistoryCalls):
    """An asynchronous client for a private folder, returned by `AsyncClient.private`.

    The object is usable until the parent client is closed. It has the client's methods, which take
    full server paths inside the folder, such as ``/diary/may.txt``. Names and content are
    encrypted locally. An entry that a node has tampered with raises `ForgedError` and is listed as
    a `ForgedEntry`. Methods that need a node to read plaintext (``search_texts``, ``watch``,
    ``patch``, ``share`` and others) raise `BadRequestError` without sending anything.

    The client keeps no state between runs. Unlike a synced folder, it therefore cannot detect that
    a node withholds a file or serves an older version.
    """

    async def private(self, path: str, *, passphrase: str) -> NoReturn:
        """Raise `BadRequestError`, because private folders cannot be nested."""
        del path, passphrase
        raise BadRequestError(f"{self.root} is already private. Nothing was sent")

    async def make_private(self, path: str, *, passphrase: str) -> NoReturn:
        """Raise `BadRequestError`, because private folders cannot be nested."""
        await self.private(path, passphrase=passphrase)

    async def search_texts(self, *_words: Any, **_how: Any) -> NoReturn:  # noqa: ANN401
        """Raise `BadRequestError`. Use `search` or `query`, which match names locally."""
        raise BadRequestError(f"{self.root} is private: nodes cannot search it")

    async def find_damaged_versions(self, held: Iterable[HeldCopy]) -> set[HeldCopy]:
        """Return the copies of versions of which the node knows lost parts. Each needs its id."""
        return await self._server.find_damaged_versions(held)

    async def undo_resolve(self, *_which: Any, **_how: Any) -> NoReturn:  # noqa: ANN401
        """Raise `BadRequestError`. Use `restore` to recover a discarded version."""
        raise BadRequestError(
            f"{self.root} is private: a resolved conflict cannot be reopened, but each of its "
            "versions can be recovered with restore. Nothing was changed"
        )

    async def timeline(
        self,
        path: str = "/",
        limit: int = 20,
        *,
        before: PointInTime | None = None,
        details: bool = False,
        consistency: Consistency | None = None,
    ) -> Timeline:
        """Return the changes in a directory, which the node derives from the encrypted files."""
        full_path, server = self._require_inside(path), self._server
        with server.plaintext_errors():
            page = await self._node.timeline(
                server.encrypt_path(full_path),
                limit,
                before=before,
                details=details,
                consistency=consistency,
            )
        entries = [
            replace(
                entry,
                examples=[*filter(None, map(server.decrypt_path, entry.examples))],
                details=[self._decrypt_detail(one) for one in entry.details],
            )
            for entry in page.entries
        ]
        return replace(page, path=full_path, entries=entries)

    def _decrypt_detail(self, detail: TimelineDetail) -> TimelineDetail:
        """Return a timeline detail with plain paths, omitting files whose names are forged."""
        decrypt = self._server.decrypt_path
        files = [
            TimelineFile(
                path=path,
                renamed_to=one.renamed_to and decrypt(one.renamed_to),
                current_path=one.current_path and decrypt(one.current_path),
            )
            for one in detail.files
            if (path := decrypt(one.path))
        ]
        return replace(
            detail,
            folder=decrypt(detail.folder) or self.root,
            renamed_to=detail.renamed_to and (decrypt(detail.renamed_to) or self.root),
            files=files,
        )

    async def conflicts(self, *, consistency: Consistency | None = None) -> list[Conflict]:
        """Return the conflicts in this folder, in tree order."""
        found = await self._node.conflicts(consistency=consistency)
        by_path = {path: one for one in found if (path := self._server.decrypt_path(one.path))}
        order = sorted(by_path, key=lambda path: path.split("/"))
        return await map_concurrently(
            lambda path: self._decrypt_conflict(path, by_path[path]), order
        )

    async def conflict(self, path: str, *, consistency: Consistency | None = None) -> Conflict:
        """Return the conflict at a path.

        Versions that fail authentication have kind ``forged``.
        """
        full_path = self._require_inside(path)
        with self._server.plaintext_errors():
            found = await self._node.conflict(
                self._server.encrypt_path(full_path), consistency=consistency
            )
        return await self._decrypt_conflict(full_path, found)

    async def _decrypt_conflict(self, path: str, conflict: Conflict) -> Conflict:
        async def decrypt_version(version: ConflictVersion) -> ConflictVersion:
            version = replace(version, href=None, size=0, content_hash="", content_type=None)
            if version.deleted or version.kind == "directory":
                return version
            one = await self._version_entry(path, version.id)
            if one is None or isinstance(one, ForgedEntry):
                return replace(
                    version, kind=version.kind if one is None else FORGED_KIND, target=None
                )
            return replace(
                version,
                kind=one.kind,
                size=one.size,
                content_hash=one.content_hash or "",
                content_type=one.content_type,
                target=one.target,
                mtime=one.mtime,
            )

        base = None
        href = None if conflict.base is None else conflict.base.href
        for name in parse_qs(urlsplit(href or "").query).get("version", ()):
            if (one := await self._version_entry(path, name)) and one.content_hash:
                base = Ancestor(one.content_hash, href)
        versions = [await decrypt_version(one) for one in conflict.versions]
        return replace(conflict, path=path, versions=versions, base=base)

    async def resolve(
        self,
        path: str,
        pick: str = "winner",
        if_match: str | None = None,
        *,
        consistency: Consistency | None = None,
    ) -> ResolveResult:
        """Resolve a conflict by rewriting the chosen version as a successor of all versions."""
        return await self._resolve(path, pick, if_match, consistency, keeps_both=False)

    async def keep_both(
        self,
        path: str,
        name: str = "",
        pick: str | None = None,
        if_match: str | None = None,
        *,
        consistency: Consistency | None = None,
    ) -> ResolveResult:
        """Resolve a conflict and save the other versions as copies in the same commit."""
        if "/" in name:
            raise BadRequestError("the name of a copy cannot contain a slash; nothing was changed")
        return await self._resolve(
            path, pick, if_match, consistency, keeps_both=True, copy_name=name
        )

    async def merge(
        self, path: str, if_match: str | None = None, *, consistency: Consistency | None = None
    ) -> ResolveResult:
        """Resolve a conflict by merging its versions on this machine and encrypting the result."""
        conflict = await self._require_unchanged_conflict(path, if_match, consistency)
        full_path = conflict.path
        text, ancestor, sides = await merging.merge_versions(
            self.store, conflict, lambda version: self.read(full_path, version=version)
        )
        current = await self._stat_or_none(full_path)
        if current is None or strip_mark(current.etag) != conflict.etag:
            raise PreconditionError(f"{full_path} was changed concurrently; try again")
        executable = [bool(one.executable) for one in sides]
        options = WriteOptions(
            executable=all(executable) if ancestor and ancestor.executable else any(executable),
            closed=reduce(or_, (parse_closed(one.mode or "644") for one in sides)),
            base=current.etag,
            on_conflict="refuse",
            consistency=consistency,
        )
        await self._put_small(full_path, text, options, is_merge=True)
        merged = await self._stat_or_none(full_path)
        version = (merged and merged.version) or ""
        kept = [replace(side, merged=True) for side in _as_retained(conflict.versions)]
        return ResolveResult(full_path, version, kept)

    async def discard_version(
        self,
        path: str,
        version: str,
        if_match: str | None = None,
        *,
        consistency: Consistency | None = None,
    ) -> ResolveResult:
        """Discard one losing version of a conflict."""
        conflict = await self._require_unchanged_conflict(path, if_match, consistency)
        discarded = _pick_version(conflict, version)
        if discarded.is_winner:
            raise ConflictError(f"cannot discard the winning version of {conflict.path}")
        with self._server.plaintext_errors():
            await self._server.discard_version(conflict.path, discarded.id)
        current = await self._stat_or_none(conflict.path)
        return ResolveResult(
            conflict.path, (current and current.version) or "", _as_retained([discarded])
        )

    async def _require_unchanged_conflict(
        self, path: str, etag: str | None, consistency: Consistency | None
    ) -> Conflict:
        conflict = await self.conflict(path, consistency=consistency)
        if etag is not None and strip_mark(etag) != conflict.etag:
            raise PreconditionError(f"{conflict.path} has changed; nothing was done")
        await self._server.deletion_records.refresh()
        listed = (await self._server.look_up([conflict.path])).get(conflict.path)
        if listed is not None and self.store.is_replayed(conflict.path, listed):
            raise forged_error(conflict.path, REPLAYED)
        return conflict

    async def _resolve(
        self,
        path: str,
        pick: str | None,
        if_match: str | None,
        consistency: Consistency | None,
        *,
        keeps_both: bool,
        copy_name: str = "",
    ) -> ResolveResult:
        """Keep one version at the path. With ``keeps_both``, save the others as copies.

        Without a ``copy_name``, the copies are named like conflict copies.
        """
        conflict = await self._require_unchanged_conflict(path, if_match, consistency)
        full_path = conflict.path
        folder = _find_folder_version(conflict)
        if keeps_both and folder is not None:
            chosen = folder  # only files can be saved as copies
        else:
            chosen = _pick_version(conflict, pick or "winner")
        discards_folder = folder is not None and chosen is not folder
        base = await self._require_resolvable(conflict, discards_folder=discards_folder)

        others = [
            version
            for version in conflict.versions
            if version is not chosen and not version.deleted
        ]
        copies: dict[str, ConflictVersion] = {}
        if keeps_both:
            copies = await self._choose_copy_paths(full_path, copy_name, others)
        changes = [
            await self._rewrite_change(full_path, version, copy_path, _NEW_FILE_BASE)
            for copy_path, version in copies.items()
        ]
        if chosen.deleted or chosen is folder:
            changes.append(CommitDelete(path=full_path, base=base))
        else:
            marked = mark_if_kept(MarkedId.parse(base or ""), conflict.versions)
            changes.append(await self._rewrite_change(full_path, chosen, full_path, str(marked)))

        [reply] = await self.apply([changes], consistency=consistency)
        ids = _committed_version_ids(reply)
        saved = [SavedConflictCopy(copy_path, ids[copy_path]) for copy_path in copies]
        return ResolveResult(full_path, ids.get(full_path, ""), _as_retained(others), saved)

    async def _require_resolvable(
        self, conflict: Conflict, *, discards_folder: bool
    ) -> str | None:
        """Return the ETag on which a resolution is based.

        Raises:
            ConflictError: The path holds no file, or the resolution would discard a folder.
            PreconditionError: The path has changed since the conflict was read.
        """
        current = await self._stat_or_none(conflict.path)
        if current is None or current.is_folder or discards_folder:
            raise ConflictError(
                f"{conflict.path} is both a file and a folder. Keep both, then delete one; "
                "nothing was changed"
            )
        if strip_mark(current.etag) != conflict.etag:
            raise PreconditionError(f"{conflict.path} was changed concurrently; try again")
        return current.etag

    async def _rewrite_change(
        self, path: str, version: ConflictVersion, to: str, base: str
    ) -> Change:
        state = VersionSelector(version.id)
        return await self._prepare_rewrite(
            to, (await self.store.look_up(path, state)).entry, state, base
        )

    async def _choose_copy_paths(
        self, path: str, name: str, versions: list[ConflictVersion]
    ) -> dict[str, ConflictVersion]:
        """Return an unused path in the same folder for each version."""
        folder, _, file_name = path.rpartition("/")
        used_names: set[str] = set()
        with suppress(NotFoundError):
            _, current = await self._list_encrypted(folder, VersionSelector(), None, is_deep=False)
            used_names = {paths.name(one) for one in current}
        if name in used_names:
            raise ConflictError(f"{folder}/{name} already exists; nothing was changed")
        found: dict[str, ConflictVersion] = {}
        for one in versions:
            device = device_name(one.author, one.node_name)
            chosen = name or conflict_copy_name(
                file_name, one.id, one.updated_at, used_names, device=device
            )
            chosen = next_numbered_name(chosen, used_names) if chosen in used_names else chosen
            used_names.add(chosen)
            found[paths.parse(f"{folder}/{chosen}")] = one
        return found


def _committed_version_ids(reply: CommitReply) -> dict[str, str]:
    results = (*reply.deletes, *reply.files, *reply.links)
    return {result.path: strip_mark(result.version) for result in results}


def _find_folder_version(conflict: Conflict) -> ConflictVersion | None:
    """Return the version of a conflict that is a folder, if there is one."""
    for version in conflict.versions:
        if version.kind == "directory" and not version.deleted:
            return version
    return None


def _pick_version(conflict: Conflict, pick: str) -> ConflictVersion:
    named = {one.id: one for one in conflict.versions}
    named.update(zip(("winner", "loser"), conflict.versions, strict=False))
    if pick not in named:
        raise NotFoundError(f"the conflict at {conflict.path} has no such version")
    return named[pick]


def _as_retained(versions: list[ConflictVersion]) -> list[RetainedVersion]:
    return [
        RetainedVersion(
            version=one.id,
            kind=one.kind,
            size=one.size,
            content_hash=one.content_hash,
            mtime=one.mtime,
            written_at=one.updated_at,
        )
        for one in versions
        if not one.deleted
    ]
