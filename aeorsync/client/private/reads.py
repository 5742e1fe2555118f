"""Reads metadata, lists folders and reads files in a private folder.

The classes in this package override methods of `BaseClient`. All other methods use a connection
that rejects every request, so none of them can leak a plaintext name or content to a node.
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, NoReturn

from msgspec.structs import replace

from aeorsync.client.base import BaseClient
from aeorsync.client.call import RETRY_TIMEOUT_S, Consistency, Query
from aeorsync.client.calls.reads import Download
from aeorsync.client.model import Entry
from aeorsync.client.private.pieces import PrivateDownload
from aeorsync.client.private.store import (
    RECORD_CACHE_S,
    SMALL_VERSION_SIZE,
    EncryptedStore,
    StoredVersion,
    VersionSelector,
    entry_from_listing,
    map_concurrently,
)
from aeorsync.core import paths
from aeorsync.core.globs import Glob
from aeorsync.core.paths import TreePath
from aeorsync.core.private.keys import NAME_CONTINUATION, FolderKey
from aeorsync.core.private.seals import strip_mark
from aeorsync.errors import (
    BadRequestError,
    NotFoundError,
    PreconditionError,
    UnexpectedResponseError,
)
from aeorsync.remote.connection import Connection
from aeorsync.wire.limits import MAX_LINK_HOPS
from aeorsync.wire.sync import FolderAdded

_BULK_THRESHOLD: Final = 100
"""Above this many files, their headers are read in bulk."""


class _RejectingConnection(Connection):
    """A connection that rejects all requests."""

    def __init__(self, address: str, root: str) -> None:
        self.address = address
        self._root = root

    def ask_for(self, fields: object) -> None:
        del fields

    async def close(self) -> None:
        pass

    def exchange(self, *_args: object, **_kwargs: object) -> NoReturn:
        raise BadRequestError(
            f"{self._root} is private: this operation is not supported, because nodes cannot "
            "read the folder. Nothing was sent"
        )


class PrivateReadCalls(BaseClient):
    """Stat, list and read calls for a private folder.

    Attributes:
        root: The path of the private folder.
    """

    is_private = True

    def __init__(self, node: BaseClient, root: str, key: FolderKey) -> None:
        super().__init__(_RejectingConnection(node.address, root), RETRY_TIMEOUT_S)
        self.root = root
        self.store = EncryptedStore(node, root, key)
        self._node = node
        self._server = self.store.server

    def _require_inside(self, path: str | None) -> TreePath:
        """Normalize a path inside this folder. ``/`` and None mean the folder's root."""
        full_path = paths.parse(path or "/")
        if full_path == paths.ROOT:
            return TreePath(self.root)
        if not paths.is_inside(full_path, TreePath(self.root)):
            raise BadRequestError(
                f"{full_path} is not in the private folder {self.root}; nothing was changed"
            )
        return full_path

    async def _catch_up_with_quorum(self, path: str, consistency: Consistency | None) -> None:
        """Make the node catch up with a majority of the nodes for a path."""
        if consistency is not None:
            await self._node.exists(self._server.encrypt_path(path), consistency=consistency)

    async def stat(
        self,
        path: str,
        *,
        follow: bool = False,
        version: str | None = None,
        snapshot: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> Entry:
        """Return the metadata of a path. Raises `ForgedError` if authentication fails."""
        full_path, state = self._require_inside(path), VersionSelector(version, snapshot, fork)
        await self._catch_up_with_quorum(full_path, consistency)
        found = await (
            self._follow_symlinks(full_path, state)
            if follow
            else self.store.look_up(full_path, state)
        )
        entry = found.require_authentic().read_entry
        return replace(entry, path=full_path, name=paths.name(full_path))

    async def real_path(self, path: str, snapshot: str | None, fork: str | None) -> str:
        """Return the path with symbolic links resolved."""
        return (
            await self._follow_symlinks(
                self._require_inside(path), VersionSelector(None, snapshot, fork)
            )
        ).entry.path

    async def _follow_symlinks(
        self, path: TreePath, state: VersionSelector, *, with_content: bool = False
    ) -> StoredVersion:
        current = path
        for _ in range(MAX_LINK_HOPS + 1):
            look_up = self.store.look_up
            found = await (
                look_up(current, state, SMALL_VERSION_SIZE)
                if with_content
                else look_up(current, state)
            )
            if found.entry.target is None:
                return found
            remote = paths.resolve_link(current, found.entry.target)
            if remote is None or not paths.is_inside(remote, TreePath(self.root)):
                raise NotFoundError(
                    f"the symlink {current} points outside the private folder {self.root}"
                )
            current, state = remote, state._replace(version=None)
        raise BadRequestError(f"{path}: too many levels of symlinks, or a symlink loop")

    @asynccontextmanager
    async def open(
        self,
        path: str,
        *,
        start: int = 0,
        stop: int | None = None,
        version: str | None = None,
        snapshot: str | None = None,
        fork: str | None = None,
        if_match: str | None = None,
        consistency: Consistency | None = None,
    ) -> AsyncGenerator[Download]:
        """Open a file or byte range for reading. `pieces` describes how it seeks."""
        full_path = self._require_inside(path)
        await self._catch_up_with_quorum(full_path, consistency)
        found = (
            await self._follow_symlinks(
                full_path, VersionSelector(version, snapshot, fork), with_content=True
            )
        ).require_authentic()
        if found.entry.is_folder:
            raise BadRequestError(f"{full_path} is a directory, not a file")
        if if_match != found.winner_etag:
            require_etag_match(found.entry, if_match)
        entry = replace(found.read_entry, path=full_path, name=paths.name(full_path))
        pieces = await self.store.verified_pieces(found)
        download = PrivateDownload(entry, self.store.key, pieces, start, stop)
        try:
            yield download
        finally:
            await download.close()

    # Listings: `list`, `walk`, `search` and `query` get their pages here

    async def _pages_by_name(
        self, path: str, query: Query, start: str, consistency: Consistency | None
    ) -> AsyncGenerator[Sequence[Entry]]:
        state = VersionSelector(
            None, _str_or_none(query.get("snapshot")), _str_or_none(query.get("fork"))
        )
        name, depth = _str_or_none(query.get("name")), int(query.get("depth") or 0)
        folder, remote = await self._list_encrypted(
            path, state, consistency, is_deep=bool(depth or name)
        )
        names = {one: one[len(folder) + 1 :].split("/") for one in remote}
        after_parts = start.removeprefix(f"{folder}/").split("/")
        wanted = [
            one for one in _match_glob(remote, query.get("glob")) if names[one] > after_parts
        ]
        if name is not None:
            wanted = [
                one for one in wanted if paths.fold_case(name) in paths.fold_case(names[one][-1])
            ]
        elif depth:
            wanted = [one for one in wanted if not remote[one].is_folder]
            wanted = [one for one in wanted if depth < 0 or len(names[one]) <= depth + 1]
        yield await self._decrypt_entries(
            {one: remote[one] for one in sorted(wanted, key=names.__getitem__)}, state
        )

    async def _query_pages(
        self,
        body: dict[str, Any],
        state: dict[str, str | None],
        limit: int | None,
        consistency: Consistency | None,
    ) -> AsyncGenerator[list[Entry]]:
        tree = VersionSelector(**state)
        _, remote = await self._list_encrypted(body["path"], tree, consistency, is_deep=True)
        named = {one: remote[one] for one in _match_glob(remote, body.get("glob"))}
        found = [
            one for one in await self._decrypt_entries(named, tree) if _matches_query(one, body)
        ]
        found.sort(key=lambda one: one.path.split("/"))
        if body["sort"] != "name":
            found.sort(key=lambda one: getattr(one, body["sort"]))
        yield (found[::-1] if body["order"] == "desc" else found)[:limit]

    async def _list_encrypted(
        self, path: str, state: VersionSelector, consistency: Consistency | None, *, is_deep: bool
    ) -> tuple[str, dict[str, Entry]]:
        """Return the resolved folder path and the node's entries in it, by plaintext path."""
        full_path = self._require_inside(path)
        await self._catch_up_with_quorum(full_path, consistency)
        folder = (await self._follow_symlinks(full_path, state)).entry
        if not folder.is_folder:
            raise BadRequestError(f"{full_path} is a file, not a folder")
        found: dict[str, Entry] = {}
        pending, has_foreign_entries = [self._server.encrypt_path(folder.path)], False

        async def read(encrypted_path: str) -> list[Entry]:
            with (
                suppress(NotFoundError),
                self._server.plaintext_errors(),
            ):  # it was deleted meanwhile
                entries = self._node.list(
                    encrypted_path, after="", snapshot=state.snapshot, fork=state.fork
                )
                return [one async for one in entries]
            return []

        while pending:
            pages, pending = await map_concurrently(read, pending), []
            for one in (one for page in pages for one in page):
                plain = self._server.decrypt_path(one.path)
                if plain is not None:
                    found[plain] = one
                has_foreign_entries |= plain is None and not one.name.startswith(".")
                if one.is_folder and (one.path.endswith(NAME_CONTINUATION) or (is_deep and plain)):
                    pending.append(one.path)
        if has_foreign_entries or not found:
            await self.store.require_key(state)
        return folder.path, found

    async def _decrypt_entries(
        self, remote: dict[str, Entry], state: VersionSelector
    ) -> list[Entry]:
        """Return the authenticated form of the node's entries, omitting those deleted since."""
        files = [path for path, one in remote.items() if not one.is_folder]
        is_many = state == VersionSelector() and len(files) > _BULK_THRESHOLD
        listed = {}
        if is_many:
            await self._server.deletion_records.refresh(unless_within_s=RECORD_CACHE_S)
            with suppress(UnexpectedResponseError):  # one lost chunk list fails the whole page
                listed = await self._server.look_up(files)

        async def decrypt_entry(path: str) -> Entry | None:
            one = listed.get(path)
            if one is not None and not isinstance(one, FolderAdded):
                return entry_from_listing(self.store.mark_if_replayed(one), remote[path])
            with suppress(NotFoundError):
                return (await self.store.decrypt_entry(path, remote[path], state)).entry
            return None

        return [one for one in await map_concurrently(decrypt_entry, remote) if one is not None]


def require_etag_match(entry: Entry, etag: str | None) -> None:
    """Raise `PreconditionError` if an ETag is given and does not match the entry."""
    if etag not in {None, "*"} and strip_mark(etag) != strip_mark(entry.etag):
        raise PreconditionError(f"{entry.path} has changed; nothing was done")


def _str_or_none(value: object) -> str | None:
    return None if value is None else str(value)


def _match_glob(entries: dict[str, Entry], text: object) -> list[str]:
    """Return the paths matching a glob, by full path if it has a slash and else by name."""
    if text is None:
        return list(entries)
    return list(filter(Glob.parse(str(text)).matches_in_listing, entries))


def _matches_query(entry: Entry, query: dict[str, Any]) -> bool:
    """Return whether an entry's type, size and times match a query."""
    for field in {"size", "mtime", "created_at", "updated_at"} & query.keys():
        minimum, maximum, value = query[field]["min"], query[field]["max"], getattr(entry, field)
        if (minimum is not None and value < minimum) or (maximum is not None and value > maximum):
            return False
    if "size" in query and entry.kind != "file":
        return False
    kind = query.get("type")
    if kind in {"file", "folder", "symlink", None}:
        return kind in {None, "folder" if entry.is_folder else entry.kind}
    if "/" not in kind:
        raise BadRequestError("type must be file, folder, symlink, or a media type like text/*")
    return entry.content_type is not None and Glob.parse(kind).matches(entry.content_type)
