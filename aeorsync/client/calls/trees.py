"""Calls for folders and paths: list, walk, move, copy, delete, link."""

import math
from collections import deque
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing
from typing import Any, Final, Literal

import msgspec

from aeorsync.client.batched_iterator import BatchedIterator
from aeorsync.client.call import (
    LONG_TIMEOUT_S,
    BaseCalls,
    Call,
    Consistency,
    ItemsPage,
    Query,
    url_path,
)
from aeorsync.client.model import (
    CopyResult,
    DeleteResult,
    Entry,
    Page,
    TrashEntry,
    UndeleteResult,
    WriteResult,
)
from aeorsync.core.dicts import without_none
from aeorsync.core.paths import name_sort_key
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.wire.headers import CONFIRMED
from aeorsync.wire.limits import MAX_PAGE

MAX_PAGE_ROWS: Final = 2_000
"""Entries requested at a time."""
Sort = Literal["name", "size", "mtime", "created_at", "updated_at"]


type _Pages = AsyncGenerator[Sequence[Entry]]


class TreeCalls(BaseCalls):
    """Calls that list and modify folders and paths."""

    def list(  # noqa: PLR0913  # listing options
        self,
        path: str = "/",
        *,
        glob: str | None = None,
        sort: Sort = "name",
        descending: bool = False,
        after: str | None = None,
        depth: int = 0,
        snapshot: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> AsyncGenerator[Entry]:
        """Yield the entries of a folder, with subfolders first.

        An entry that exists throughout the listing is yielded exactly once, even with concurrent
        writes. Entries that are created, deleted or renamed during the listing may or may not be
        yielded.

        Args:
            path: The folder to list.
            glob: A pattern for the name, or for the whole path if the pattern contains a slash.
            sort: The sort key.
            descending: Sort in descending order.
            after: Yield only entries after this name, in bytewise order with folders and files
                mixed. These entries are streamed, whereas sorting loads the whole folder into
                memory. For a very large folder, start with ``""`` and resume after the last name
                received.
            depth: 0 lists direct children. A positive number lists files and links that many
                levels deeper, and -1 lists all of them. Names are then paths relative to the
                folder.
            snapshot: Name or ID of a snapshot to list.
            fork: Name or ID of a fork to list.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotFoundError: The folder does not exist.
            BadRequestError: The path is a file, or ``after`` was combined with an order other than
                ascending by name.

        Example:
            >>> for entry in client.list("/photos", sort="size", descending=True):
            ...     print(entry.size, entry.name)
        """
        if after is not None and (sort != "name" or descending):
            raise BadRequestError("after requires ordering by name: omit sort and descending")
        query = {"glob": glob, "depth": depth, "snapshot": snapshot, "fork": fork}
        pages = self._pages_by_name(path, query, after or "", consistency)
        return BatchedIterator(
            pages if after is not None else _as_one_sorted_page(pages, sort, descending=descending)
        )

    async def _pages_by_name(
        self, path: str, query: Query, start: str, consistency: Consistency | None
    ) -> _Pages:
        """Yield pages of the entries after a name, ordered by name."""
        after: str | None = start
        while after is not None:
            try:
                page = await self._fetch_page(path, {**query, "after": after}, consistency)
            except NotFoundError:
                if after == start:
                    raise
                return  # the remaining entries were deleted
            yield page.items
            after = page.next

    async def _fetch_page(
        self, path: str, query: Query, consistency: Consistency | None = None
    ) -> Page:
        # The trailing slash prevents the server from returning a file's content.
        url = url_path("/files", path) + ("/" if path.strip("/") else "")
        query = {"limit": MAX_PAGE_ROWS, **query}
        call = Call("GET", url, query=query, deadline_s=LONG_TIMEOUT_S)
        return await self._request_json(call, Page, consistency)

    def search(
        self,
        name: str,
        path: str = "/",
        *,
        snapshot: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> AsyncGenerator[Entry]:
        """Yield the files, links and folders at any depth whose names contain a string.

        The match ignores case and Unicode normalization.

        Args:
            name: The string to search for.
            path: The folder to search.
            snapshot: Name or ID of a snapshot to search.
            fork: Name or ID of a fork to search.
            consistency: Overrides the client's `Consistency` for this call.
        """
        query = {"name": name, "snapshot": snapshot, "fork": fork}
        return BatchedIterator(self._pages_by_name(path, query, "", consistency))

    def walk(
        self,
        path: str = "/",
        *,
        depth: int | None = None,
        snapshot: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> AsyncGenerator[Entry]:
        """Yield all entries below a folder, each subfolder before its contents.

        Symbolic links are yielded but not followed. An entry that exists throughout the walk is
        yielded exactly once. Entries that change during the walk may or may not be yielded.

        Args:
            path: The folder to walk.
            depth: Maximum number of levels, or None for no limit.
            snapshot: Name or ID of a snapshot to walk.
            fork: Name or ID of a fork to walk.
            consistency: Overrides the client's `Consistency` for this call.
        """
        state = {"snapshot": snapshot, "fork": fork}
        return BatchedIterator(self._walk_pages(path, depth, state, consistency))

    async def _walk_pages(
        self,
        path: str,
        depth: int | None,
        state: dict[str, str | None],
        consistency: Consistency | None,
    ) -> _Pages:
        deepest = None if depth is None else path.rstrip("/").count("/") + depth
        folders = deque([path])
        while folders:
            found: list[Entry] = []
            current = folders.popleft()
            if deepest is not None and current.rstrip("/").count("/") >= deepest:
                continue
            query = {"glob": None, "depth": 0, **state}
            async with aclosing(
                _as_one_sorted_page(self._pages_by_name(current, query, "", consistency), "name")
            ) as pages:
                try:
                    async for page in pages:
                        yield page
                        found += (entry for entry in page if entry.is_folder)
                except NotFoundError:
                    if current == path:
                        raise
            folders.extendleft(entry.path for entry in reversed(found))

    async def mkdir(
        self, path: str, *, fork: str | None = None, consistency: Consistency | None = None
    ) -> bool:
        """Create a folder and its parents, and return whether the folder is new.

        Args:
            path: Path of the folder.
            fork: Name or ID of a fork to write to.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            ConflictError: The path or one of its parents is a file.
        """
        call = Call(
            "POST", "/files/mkdir", query={"fork": fork}, body={"path": path}, may_repeat=True
        )
        return (await self._request_json(call, _MkdirResponse, consistency)).created

    async def link(
        self,
        path: str,
        target: str,
        *,
        base: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> WriteResult:
        """Create a symbolic link or change its target.

        Args:
            path: Path of the link.
            target: The target, stored as given. It is relative to the link's folder, or absolute
                within the tree.
            base: ETag of the version that was edited. See `put`.
            fork: Name or ID of a fork to write to.
            consistency: Overrides the client's `Consistency` for this call.
        """
        call = Call(
            "PUT",
            url_path("/links", path),
            query={"fork": fork},
            body={"target": target},
            headers=None if base is None else {"X-AeorSync-Base": base or '""'},
        )
        return await self._request_json(call, WriteResult, consistency)

    async def delete(
        self,
        path: str,
        *,
        recursive: bool = False,
        base: str | None = None,
        if_match: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
        confirmed: bool = False,
    ) -> DeleteResult:
        """Delete a file, a folder or a symbolic link (not its target).

        Args:
            path: The path to delete.
            recursive: Also delete the contents of a folder.
            base: ETag of the version that the caller saw. Newer versions are kept and conflict
                with the deletion.
            if_match: Delete only if the path still has this ETag.
            fork: Name or ID of a fork to delete from.
            consistency: Overrides the client's `Consistency` for this call.
            confirmed: A person confirmed the deletion, so the mass-deletion guard of synced
                folders does not hold it.

        Raises:
            NotFoundError: The path does not exist.
            BadRequestError: The folder is not empty and ``recursive`` is not set.
            PreconditionError: The ETag no longer matches ``if_match``.
        """
        if not path.strip("/"):
            raise BadRequestError("the root cannot be deleted; delete its contents instead")
        fields = {"X-AeorSync-Base": base, "If-Match": if_match}
        fields[CONFIRMED] = "true" if confirmed else None
        call = Call(
            "DELETE",
            url_path("/files", path),
            query={"recursive": recursive or None, "fork": fork},
            headers=without_none(fields),
            deadline_s=LONG_TIMEOUT_S,
            # If the first request succeeded and its response was lost, a retry would fail with
            # `NotFoundError`.
            may_repeat=False,
        )
        return await self._request_json(call, DeleteResult, consistency)

    async def move(  # move options
        self,
        path: str,
        to: str,
        *,
        replace: bool = False,
        if_match: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> int:
        """Atomically move a file, a link, or a folder with its contents.

        Args:
            path: The source path.
            to: The destination path.
            replace: Replace an existing destination in the same step.
            if_match: ETag that the source must have.
            fork: Name or ID of a fork to write to.
            consistency: Overrides the client's `Consistency` for this call.

        Returns:
            The number of public links that now point to the new location.

        Raises:
            NotFoundError: ``path`` does not exist.
            ConflictError: ``to`` exists and ``replace`` is not set. Nothing was changed.
        """
        call = Call(
            "PATCH",
            url_path("/files", path),
            query={"fork": fork},
            # Servers that do not know ``replace`` refuse it.
            body={"to": to, "replace": True} if replace else {"to": to},
            headers=None if if_match is None else {"If-Match": if_match},
            deadline_s=LONG_TIMEOUT_S,
        )
        return (await self._request_json(call, _MoveResponse, consistency)).public_links

    async def patch(  # patch options
        self,
        path: str,
        changes: Mapping[str, object],
        *,
        depth: int | None = None,
        base: str | None = None,
        if_match: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> WriteResult:
        """Apply a JSON merge patch (RFC 7396), leaving the rest of the document as written.

        Concurrent changes by other clients also take effect.

        Args:
            path: Path of the document. It is created if it does not exist.
            changes: The members to set. A value of None removes the member.
            depth: Number of object levels to merge, or None for all. Deeper objects are replaced.
            base: ETag of the version that was edited. A newer version by another writer is kept as
                a conflict.
            if_match: ETag that the document must have.
            fork: Name or ID of a fork to write to.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            PreconditionError: The ETag does not match ``if_match``.
            BadRequestError: The document is not JSON, or ``changes`` contains infinity or NaN.

        Example:
            >>> client.patch("/settings.json", {"theme": "dark", "old": None})
        """
        if _has_non_finite_number(msgspec.to_builtins(changes)):
            text = (
                "JSON cannot represent infinity or nan, and sending null instead would "
                "delete a member; nothing was sent"
            )
            raise BadRequestError(text)
        fields = {"If-Match": if_match, "X-AeorSync-Base": base}
        call = Call(
            "PATCH",
            url_path("/files", path),
            query={"depth": depth, "fork": fork},
            body=changes,
            headers={
                "Content-Type": "application/merge-patch+json",
                **without_none(fields),
            },
            deadline_s=LONG_TIMEOUT_S,
        )
        return await self._request_json(call, WriteResult, consistency)

    async def copy(  # copy options
        self,
        paths: Sequence[str],
        folder: str,
        *,
        exact: bool = False,
        replace: bool = False,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> CopyResult:
        """Copy files, links and folders into a folder, or copy one of them to an exact path.

        Args:
            paths: The source paths. Each succeeds or fails independently.
            folder: The destination folder, which is created if needed. Files of the same name in
                it are replaced.
            exact: Treat ``folder`` as the full destination path of a single source.
            replace: With ``exact``, replace an existing destination.
            fork: Name or ID of a fork to write to.
            consistency: Overrides the client's `Consistency` for this call.

        Returns:
            The created paths, and the reason for each source that was not copied.

        Raises:
            NotFoundError: With ``exact``, the source does not exist.
            ConflictError: With ``exact``, the destination exists and ``replace`` is not set.
                Nothing was changed.

        Example:
            >>> client.copy("/plan.txt", "/plan.txt.bak", exact=True).copied
            ['/plan.txt.bak']
        """
        sources = [paths] if isinstance(paths, str) else list(paths)
        body: dict[str, object] = {"paths": sources, "destination": folder}
        body |= {name: True for name, given in (("exact", exact), ("replace", replace)) if given}
        call = Call(
            "POST",
            "/files/copy",
            query={"fork": fork},
            body=body,
            may_repeat=not exact,
            deadline_s=LONG_TIMEOUT_S,
        )
        return await self._request_json(call, CopyResult, consistency)

    async def trash(
        self,
        path: str | None = None,
        limit: int | None = 1_000,
        *,
        consistency: Consistency | None = None,
    ) -> Sequence[TrashEntry]:
        """Return the deleted entries at and below a path, most recently deleted first.

        Args:
            path: The path to list, or None for the whole tree.
            limit: Maximum number of entries, or None for no limit.
            consistency: Overrides the client's `Consistency` for this call.
        """
        query: Query = {"path": path or "/", "limit": MAX_PAGE if limit is None else limit}
        after = "" if limit is None else None
        call = Call("GET", "/files/deleted", query={**query, "after": after})
        found = await self._request_all_items(call, ItemsPage[TrashEntry], consistency)
        if limit is None:
            found.sort(key=lambda one: (one.deleted_at, one.path), reverse=True)
        return found

    async def undelete(
        self, path: str, *, recursive: bool = False, consistency: Consistency | None = None
    ) -> UndeleteResult:
        """Restore the most recently deleted entry at a path.

        Args:
            path: The deleted path.
            recursive: For a folder, also restore the contents that were deleted with it. Entries
                created since then are kept.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotFoundError: The trash has no entry at the path.
            ConflictError: The path already exists.
        """
        body: dict[str, object] = {"path": path}
        if recursive:
            body["recursive"] = True
        call = Call("POST", "/files/restore", body=body, deadline_s=LONG_TIMEOUT_S)
        return await self._request_after_reading(call, UndeleteResult, consistency)


async def _as_one_sorted_page(pages: _Pages, sort: Sort, *, descending: bool = False) -> _Pages:
    """Yield all entries as one sorted page, with folders first."""
    async with aclosing(pages):
        entries = [entry async for page in pages for entry in page]
    entries.sort(key=_SORT_KEYS[sort], reverse=descending)
    entries.sort(key=lambda entry: not entry.is_folder)
    yield entries


def _name_sort_key(entry: Entry) -> tuple[str, str]:
    return name_sort_key(entry.name), entry.path


_SORT_KEYS: Final[dict[Sort, Callable[[Entry], Any]]] = {
    "name": _name_sort_key,
    "size": lambda entry: (entry.size, _name_sort_key(entry)),
    "mtime": lambda entry: (entry.mtime, _name_sort_key(entry)),
    "created_at": lambda entry: (entry.created_at, _name_sort_key(entry)),
    "updated_at": lambda entry: (entry.updated_at, _name_sort_key(entry)),
}
"""The same sort keys that the server uses."""


class _MkdirResponse(msgspec.Struct, frozen=True):
    """The response to a mkdir request."""

    created: bool = True


def _has_non_finite_number(value: object) -> bool:
    """Return whether a value contains infinity or NaN, which JSON cannot represent."""
    if isinstance(value, Mapping):
        return any(map(_has_non_finite_number, value.values()))
    if isinstance(value, list | tuple):
        return any(map(_has_non_finite_number, value))
    return isinstance(value, float) and not math.isfinite(value)


class _MoveResponse(msgspec.Struct, frozen=True):
    """The part of a move response that the client uses."""

    public_links: int = 0
