"""Calls for folders and paths: list, walk, move, copy, delete, link."""

import math
from collections import deque
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing
from typing import Any, Final, Literal, TypeAlias

import msgspec
from msgspec import UNSET

from aeorsync.client.call import LONG_TIMEOUT_S, Call, Caller, Consistency, Items, Query, url_path
from aeorsync.client.flow import Flow
from aeorsync.client.model import Copied, Entry, Page, Trashed, Undeleted, Written
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.wire.headers import CONFIRMED
from aeorsync.wire.limits import MAX_PAGE

MAX_ROWS: Final = 2_000
"""Entries requested at a time."""
MAX_COUNTED: Final = 25_000
"""Entries requested at a time from an older server, which skips names between pages when files are
deleted meanwhile."""
Sort = Literal["name", "size", "mtime", "created_at", "updated_at"]


_Pages: TypeAlias = AsyncGenerator[Sequence[Entry], None]
Entries = Flow
"""Its released name."""


class TreeCalls(Caller):
    """What may be done to paths."""

    def list(  # noqa: PLR0913  # how to list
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
    ) -> AsyncGenerator[Entry, None]:
        """Yield what is in a folder, folders first.

        What is there all the while is told once, whatever others write, rename or delete
        meanwhile. What comes, goes or is renamed meanwhile may be told or not.

        Args:
            path: The folder.
            glob: Only what matches: with a slash the whole path, else the name.
            sort: By what.
            descending: The largest first.
            after: Only what stands behind this name, in the order of the bytes of names, folders
                among files. They come as they are read, while sorting holds a folder in memory:
                for very many, begin with ``""``, and go on later after the last one you had.
            depth: 0: what is directly inside. n: files and links down to n levels further; -1:
                all of them. A name is the path below the folder then.
            snapshot: Name or id of a snapshot to look into.
            fork: Name or id of a fork to look into.
            consistency: For this call only; see `Consistency`.

        Raises:
            NotFoundError: No such folder.
            BadRequestError: It is a file; or ``after`` and another order than that by name.

        Example:
            >>> for entry in client.list("/photos", sort="size", descending=True):
            ...     print(entry.size, entry.name)
        """
        if after is not None and (sort != "name" or descending):
            raise BadRequestError("after goes by name: leave out sort and descending")
        query = {"glob": glob, "depth": depth, "snapshot": snapshot, "fork": fork}
        pages = self._named(path, query, after or "", consistency)
        return Flow(pages if after is not None else _sorted(pages, sort, descending=descending))

    async def _named(
        self, path: str, query: Query, start: str, consistency: Consistency | None
    ) -> _Pages:
        """Yield what stands behind a name, in the order of names."""
        after: str | None = start
        while after is not None:
            try:
                page = await self._page(path, {**query, "after": after}, consistency)
            except NotFoundError:
                if after == start:
                    raise
                return  # all that was left in it is gone
            if page.next is UNSET:
                yield await self._counted(path, query, start)
                return
            yield page.items
            after = page.next

    async def _counted(self, path: str, query: Query, start: str) -> Sequence[Entry]:
        """Return the entries behind a name from an older server, in a few large numbered pages."""
        found: dict[str, Entry] = {}
        at, total = 0, 1
        while at < total:
            page = await self._page(path, {**query, "limit": MAX_COUNTED, "offset": at})
            found.update((entry.path, entry) for entry in page.items)
            at, total = at + MAX_COUNTED, page.total or 0
        own = f"{path.rstrip('/')}/" if query["depth"] else ""
        names = {(one.path if own else one.name).removeprefix(own): one for one in found.values()}
        order = sorted((name.split("/"), name) for name in names)
        return [names[name] for parts, name in order if not start or parts > start.split("/")]

    async def _page(self, path: str, query: Query, consistency: Consistency | None = None) -> Page:
        # With a slash at its end, so that a file is not read instead.
        url = url_path("/files", path) + ("/" if path.strip("/") else "")
        query = {"limit": MAX_ROWS, **query}
        call = Call(method="GET", path=url, query=query, deadline_s=LONG_TIMEOUT_S)
        return await self._request_json(call, Page, consistency)

    def search(
        self,
        name: str,
        path: str = "/",
        *,
        snapshot: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> AsyncGenerator[Entry, None]:
        """Yield the files, links and folders at any depth whose names contain a text.

        Case does not matter, nor how letters are composed.

        Args:
            name: The text.
            path: The folder to look in.
            snapshot: Name or id of a snapshot to look into.
            fork: Name or id of a fork to look into.
            consistency: For this call only; see `Consistency`.
        """
        query = {"name": name, "snapshot": snapshot, "fork": fork}
        return Flow(self._named(path, query, "", consistency))

    def walk(
        self,
        path: str = "/",
        *,
        depth: int | None = None,
        snapshot: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> AsyncGenerator[Entry, None]:
        """Yield everything below a folder, each folder before what is in it.

        Symbolic links are told, not followed. What is there all the while is told once; what
        changes meanwhile may be told or not.

        Args:
            path: The folder.
            depth: How many levels; None for all.
            snapshot: Name or id of a snapshot to look into.
            fork: Name or id of a fork to look into.
            consistency: For this call only; see `Consistency`.
        """
        state = {"snapshot": snapshot, "fork": fork}
        return Flow(self._walked(path, depth, state, consistency))

    async def _walked(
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
            here = folders.popleft()
            if deepest is not None and here.rstrip("/").count("/") >= deepest:
                continue
            query = {"glob": None, "depth": 0, **state}
            async with aclosing(
                _sorted(self._named(here, query, "", consistency), "name")
            ) as pages:
                try:
                    async for page in pages:
                        yield page
                        found += (entry for entry in page if entry.is_folder)
                except NotFoundError:
                    if here == path:
                        raise
            folders.extendleft(entry.path for entry in reversed(found))

    async def mkdir(
        self, path: str, *, fork: str | None = None, consistency: Consistency | None = None
    ) -> bool:
        """Make a folder and those above it; returns whether it was not there before.

        Args:
            path: Where.
            fork: Name or id of a fork to make it in.
            consistency: For this call only; see `Consistency`.

        Raises:
            ConflictError: A file is there, or above.
        """
        call = Call(
            method="POST",
            path="/files/mkdir",
            query={"fork": fork},
            body={"path": path},
            may_repeat=True,
        )
        return (await self._request_json(call, _Made, consistency)).created

    async def link(
        self,
        path: str,
        target: str,
        *,
        base: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> Written:
        """Make a symbolic link, or point it elsewhere.

        Args:
            path: Where.
            target: Where it points, kept as it is: relative to its folder, or absolute in the
                tree.
            base: ETag of what was edited; see `put`.
            fork: Name or id of a fork to make it in.
            consistency: For this call only; see `Consistency`.
        """
        call = Call(
            method="PUT",
            path=url_path("/links", path),
            query={"fork": fork},
            body={"target": target},
            headers=None if base is None else {"X-AeorSync-Base": base or '""'},
        )
        return await self._request_json(call, Written, consistency)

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
    ) -> None:
        """Delete a file, a link (not what it points at) or a folder.

        Args:
            path: Where.
            recursive: A folder with all that is in it, too.
            base: ETag of what was seen; what came since stays, in conflict with the deletion.
            if_match: Only if it still has this ETag.
            fork: Name or id of a fork to delete in.
            consistency: For this call only; see `Consistency`.
            confirmed: A person has confirmed it, so synced folders do not hold it as a mass
                deletion.

        Raises:
            NotFoundError: Nothing is there.
            BadRequestError: A folder that is not empty, without ``recursive``.
            PreconditionError: It is not what ``if_match`` names any more.
        """
        if not path.strip("/"):
            raise BadRequestError("the root cannot be deleted; delete what is in it")
        fields = {"X-AeorSync-Base": base, "If-Match": if_match}
        fields[CONFIRMED] = "true" if confirmed else None
        call = Call(
            method="DELETE",
            path=url_path("/files", path),
            query={"recursive": recursive or None, "fork": fork},
            headers={name: value for name, value in fields.items() if value is not None},
            deadline_s=LONG_TIMEOUT_S,
            # If the first request succeeded and its answer was lost, a second one would fail with
            # `NotFoundError`.
            may_repeat=False,
        )
        await self._request_bytes(call, consistency)

    async def move(  # what may be said of it
        self,
        path: str,
        to: str,
        *,
        replace: bool = False,
        if_match: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> int:
        """Move a file, a link, or a folder with all that is in it, at once.

        Args:
            path: What.
            to: Its new path.
            replace: Take the place of what is there, in the same step.
            if_match: ETag that it must have.
            fork: Name or id of a fork to move it in.
            consistency: For this call only; see `Consistency`.

        Returns:
            How many public links went along.

        Raises:
            NotFoundError: Nothing is at ``path``.
            ConflictError: Something is at ``to``, without ``replace``; nothing was changed.
        """
        call = Call(
            method="PATCH",
            path=url_path("/files", path),
            query={"fork": fork},
            # Servers that do not know ``replace`` refuse it.
            body={"to": to, "replace": True} if replace else {"to": to},
            headers=None if if_match is None else {"If-Match": if_match},
            deadline_s=LONG_TIMEOUT_S,
        )
        return (await self._request_json(call, _Moved, consistency)).public_links

    async def patch(  # what may be said of it
        self,
        path: str,
        changes: Mapping[str, object],
        *,
        depth: int | None = None,
        base: str | None = None,
        if_match: str | None = None,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> Written:
        """Change parts of a JSON document, and leave the rest as it was written (RFC 7396).

        What others change at the same time counts, too.

        Args:
            path: Of the document; made where there is none.
            changes: Members to set; those that are None go.
            depth: Levels of objects that are merged, what lies deeper is replaced; None for all.
            base: ETag of what was edited: what somebody else wrote since stays, as a conflict.
            if_match: ETag that the document must have.
            fork: Name or id of a fork to change it in.
            consistency: For this call only; see `Consistency`.

        Raises:
            PreconditionError: It is not what ``if_match`` names.
            BadRequestError: What is there is no JSON, or a number in ``changes`` is none.

        Example:
            >>> client.patch("/settings.json", {"theme": "dark", "old": None})
        """
        if _has_no_number(msgspec.to_builtins(changes)):
            text = (
                "JSON has neither infinity nor nan, which would delete a member; nothing was sent"
            )
            raise BadRequestError(text)
        fields = {"If-Match": if_match, "X-AeorSync-Base": base}
        call = Call(
            method="PATCH",
            path=url_path("/files", path),
            query={"depth": depth, "fork": fork},
            body=changes,
            headers={
                "Content-Type": "application/merge-patch+json",
                **{name: value for name, value in fields.items() if value is not None},
            },
            deadline_s=LONG_TIMEOUT_S,
        )
        return await self._request_json(call, Written, consistency)

    async def copy(  # what may be said of it
        self,
        paths: Sequence[str],
        folder: str,
        *,
        exact: bool = False,
        replace: bool = False,
        fork: str | None = None,
        consistency: Consistency | None = None,
    ) -> Copied:
        """Copy files, links and folders into a folder, each under its own name; or one to a path.

        Args:
            paths: What; each succeeds or fails alone.
            folder: The folder, which is made. A file of the same name in it is replaced.
            exact: Instead, ``folder`` is the new path itself, of the only one.
            replace: With ``exact``: take the place of what is there.
            fork: Name or id of a fork to copy in.
            consistency: For this call only; see `Consistency`.

        Returns:
            What was made, and why a source was not copied.

        Raises:
            NotFoundError: With ``exact``: nothing is there.
            ConflictError: With ``exact``: something is at the new path, without ``replace``;
                nothing was changed.

        Example:
            >>> client.copy("/plan.txt", "/plan.txt.bak", exact=True).copied
            ['/plan.txt.bak']
        """
        if exact and await self._deduplicates_requests() is False:
            # It would not look at that, and make a folder.
            raise BadRequestError("the server is too old to copy to a path; nothing was copied")
        sources = [paths] if isinstance(paths, str) else list(paths)
        body: dict[str, object] = {"paths": sources, "destination": folder}
        body |= {name: True for name, given in (("exact", exact), ("replace", replace)) if given}
        call = Call(
            method="POST",
            path="/files/copy",
            query={"fork": fork},
            body=body,
            may_repeat=not exact,
            deadline_s=LONG_TIMEOUT_S,
        )
        return await self._request_json(call, Copied, consistency)

    async def trash(
        self,
        path: str | None = None,
        limit: int | None = 1_000,
        *,
        consistency: Consistency | None = None,
    ) -> Sequence[Trashed]:
        """Return what was deleted at and below a path, the latest first.

        Args:
            path: Where; None for everything.
            limit: At most so many; None for all.
            consistency: For this call only; see `Consistency`.
        """
        query: Query = {"path": path or "/", "limit": MAX_PAGE if limit is None else limit}
        found: list[Trashed] = []
        after = "" if limit is None else None
        while True:
            call = Call(method="GET", path="/files/deleted", query={**query, "after": after})
            page = await self._request_json(call, Items[Trashed], consistency)
            found += page.items
            after = page.next
            if after is None:
                break
        if limit is None:
            found.sort(key=lambda one: (one.deleted_at, one.path), reverse=True)
        return found

    async def undelete(
        self, path: str, *, recursive: bool = False, consistency: Consistency | None = None
    ) -> Undeleted:
        """Bring back what was deleted last at a path.

        Args:
            path: Where.
            recursive: Of a folder also what was deleted with it. What was made there since stays.
            consistency: For this call only; see `Consistency`.

        Raises:
            NotFoundError: Nothing was deleted there.
            ConflictError: Something is there.
        """
        body: dict[str, object] = {"path": path}
        if recursive:
            body["recursive"] = True
        call = Call(method="POST", path="/files/restore", body=body, deadline_s=LONG_TIMEOUT_S)
        return await self._request_json(call, Undeleted, consistency)


async def _sorted(pages: _Pages, sort: Sort, *, descending: bool = False) -> _Pages:
    """All of them as one page, folders first."""
    async with aclosing(pages):
        entries = [entry async for page in pages for entry in page]
    entries.sort(key=_ORDERS[sort], reverse=descending)
    entries.sort(key=lambda entry: not entry.is_folder)
    yield entries


def _by_name(entry: Entry) -> tuple[str, str]:
    return entry.name.casefold(), entry.path


_ORDERS: Final[dict[Sort, Callable[[Entry], Any]]] = {
    "name": _by_name,
    "size": lambda entry: (entry.size, _by_name(entry)),
    "mtime": lambda entry: (entry.mtime, _by_name(entry)),
    "created_at": lambda entry: (entry.created_at, _by_name(entry)),
    "updated_at": lambda entry: (entry.updated_at, _by_name(entry)),
}
"""As a server sorts."""


class _Made(msgspec.Struct, frozen=True):
    """Whether a folder was made."""

    created: bool = True


def _has_no_number(value: object) -> bool:
    """Whether there is a number in a value that JSON cannot hold."""
    if isinstance(value, Mapping):
        return any(map(_has_no_number, value.values()))
    if isinstance(value, list | tuple):
        return any(map(_has_no_number, value))
    return isinstance(value, float) and not math.isfinite(value)


class _Moved(msgspec.Struct, frozen=True):
    """What is read of the answer to a move."""

    public_links: int = 0
