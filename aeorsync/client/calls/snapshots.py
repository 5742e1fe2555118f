"""Calls for history, snapshots and forks. Most of them need a root key."""

from collections.abc import Mapping
from urllib.parse import quote

import msgspec

from aeorsync.client.call import LONG_TIMEOUT_S, Call, Consistency, Items, url_path
from aeorsync.client.calls.moments import Moment, MomentCalls, Preview
from aeorsync.client.model import Difference, Fork, History, Promoted, Restored, Snapshot
from aeorsync.client.past import merge_versions
from aeorsync.errors import BadRequestError


class VersionCalls(MomentCalls):
    """Look back, go back, try something else."""

    async def history(
        self, path: str, limit: int = 200, *, consistency: Consistency | None = None
    ) -> History:
        """Return what a path was: ``versions`` has all that can be had again, newest first.

        Args:
            path: Which.
            limit: At most so many versions, and states that snapshots saw.
            consistency: For this call only; see `Consistency`.

        Raises:
            NotFoundError: It is not there, and nothing of it is kept.

        Example:
            >>> for version in client.history("/plan.txt").versions:
            ...     print(version.written_at, version.end, version.size, version.id)
        """
        found: History | None = None
        after: str | None = None
        while True:
            left = limit - max(len(found.history), len(found.kept)) if found else limit
            call = Call(
                method="GET",
                path=url_path("/versions/history", path),
                query={"limit": left, "after": after},
                deadline_s=LONG_TIMEOUT_S,
            )
            page = await self._request_json(call, History, consistency)
            rows = page.history if found is None else found.history + page.history
            kept = page.kept if found is None else found.kept + page.kept
            found = msgspec.structs.replace(found or page, history=rows, kept=kept)
            after = page.next
            if after is None or max(len(rows), len(kept)) >= limit:
                versions = merge_versions(rows, kept)[:limit]
                return msgspec.structs.replace(found, versions=versions)

    async def restore(  # noqa: PLR0913  # all but the path are keywords
        self,
        path: str | None = None,
        *,
        snapshot: str | None = None,
        version: str | None = None,
        at: Moment | None = None,
        dry_run: bool = False,
        after: str | None = None,
        limit: int | None = None,
        check_content: bool = True,
        consistency: Consistency | None = None,
    ) -> Restored:
        """Make everything, or a file or folder, what it was.

        Args:
            path: What; None for everything.
            snapshot: Name or id of the snapshot to take it from.
            version: Instead, for a file: id of the version; also of one that was given up.
            at: Instead, a moment (see `version_at`): what came later goes, what was deleted since
                is back. No snapshot is needed.
            dry_run: With ``at``: only tell what would change.
            after: With that: only what comes after this path; ``next`` of what was told before.
            limit: With ``dry_run``: list at most so many paths, up to 100 000; by default 1000.
            check_content: With ``dry_run``: whether the node checks that the content still exists,
                for which it may fetch it from other nodes.
            consistency: For this call only; see `Consistency`.

        Returns:
            What was changed; ``is_complete`` is false if something could not be restored. What was
            there before is kept as ``auto_snapshot`` or in ``kept``; after ``at``,
            ``restore(path, at=...)`` with ``before`` brings it back.

        Raises:
            BadRequestError: Not exactly one of the three is given; or a version of everything.

        Example:
            >>> restored = client.restore("/docs", at=datetime(2026, 12, 21, 15))
            >>> client.restore("/docs", at=restored.before)  # undoes it
        """
        ways = (snapshot, version, at)
        if ways.count(None) != len(ways) - 1 or (path is None and version is not None):
            raise BadRequestError("say a snapshot, a moment, or for a path a version; one of them")
        if at is not None:
            if consistency is not None:
                text = "at goes by the consistency of the client; nothing was changed"
                raise BadRequestError(text)
            page = Preview(after, limit, check_content) if dry_run else None
            return await self._restore_to_time(path or "/", at, page)
        if dry_run or after is not None:
            raise BadRequestError("dry_run and after go with at; nothing was changed")
        body = {"snapshot": snapshot} if snapshot is not None else {"version": version}
        where = "/versions/restore"
        if path is None:
            # In this field the server looks for an id first, and then for a name.
            body = {"name": snapshot}
        else:
            where = url_path(where, path)
        call = Call(
            method="POST", path=where, body=body, may_repeat=True, deadline_s=LONG_TIMEOUT_S
        )
        return await self._request_json(call, Restored, consistency)

    async def snapshots(self, *, consistency: Consistency | None = None) -> list[Snapshot]:
        """Return the snapshots, oldest first.

        Args:
            consistency: For this call only; see `Consistency`.
        """
        call = Call(method="GET", path="/versions/snapshots")
        return (await self._request_json(call, Items[Snapshot], consistency)).items

    async def snapshot(
        self,
        name: str,
        metadata: Mapping[str, str] | None = None,
        *,
        consistency: Consistency | None = None,
    ) -> Snapshot:
        """Keep everything as it is, under a name.

        Args:
            name: A new one.
            metadata: What else to remember of it.
            consistency: For this call only; see `Consistency`.

        Raises:
            ConflictError: The name is taken.
        """
        body = {"name": name, "metadata": dict(metadata or {})}
        return await self._request_json(
            Call(method="POST", path="/versions/snapshots", body=body), Snapshot, consistency
        )

    async def rename_snapshot(
        self, snapshot: str, name: str, *, consistency: Consistency | None = None
    ) -> None:
        """Give a snapshot another name.

        Args:
            snapshot: Its name or id.
            name: The new name.
            consistency: For this call only; see `Consistency`.
        """
        call = Call(
            method="PATCH", path=_one("/versions/snapshots", snapshot), body={"name": name}
        )
        await self._request_bytes(call, consistency)

    async def delete_snapshot(
        self, snapshot: str, *, consistency: Consistency | None = None
    ) -> None:
        """Forget a snapshot; files that only it has are gone for good.

        Args:
            snapshot: Its name or id.
            consistency: For this call only; see `Consistency`.
        """
        await self._request_bytes(
            Call(method="DELETE", path=_one("/versions/snapshots", snapshot)), consistency
        )

    async def forks(self, *, consistency: Consistency | None = None) -> list[Fork]:
        """Return the forks, oldest first.

        Args:
            consistency: For this call only; see `Consistency`.
        """
        return (
            await self._request_json(
                Call(method="GET", path="/versions/forks"), Items[Fork], consistency
            )
        ).items

    async def fork(
        self, name: str, base: str | None = None, *, consistency: Consistency | None = None
    ) -> Fork:
        """Begin a fork: a second state of everything, written with ``fork=``.

        Args:
            name: Its name.
            base: Name or id of the snapshot to begin with; None for the present.
            consistency: For this call only; see `Consistency`.
        """
        body = {"name": name} if base is None else {"name": name, "base": base}
        return await self._request_json(
            Call(method="POST", path="/versions/forks", body=body), Fork, consistency
        )

    async def changes(
        self,
        *,
        fork: str | None = None,
        snapshot: str | None = None,
        consistency: Consistency | None = None,
    ) -> list[Difference]:
        """Return what was changed in a fork, or in the present since a snapshot, by path.

        Args:
            fork: Name or id of the fork.
            snapshot: Instead, name or id of the snapshot.
            consistency: For this call only; see `Consistency`.

        Raises:
            BadRequestError: Not exactly one of the two is given.
            NotFoundError: There is none of that name.
        """
        if (fork is None) == (snapshot is None):
            raise BadRequestError("say a fork or a snapshot; one of them")
        where = (
            _one("/versions/forks", fork) if fork else _one("/versions/snapshots", snapshot or "")
        )
        found: list[Difference] = []
        after: str | None = None
        while True:
            query = {"after": after}
            call = Call(
                method="GET", path=f"{where}/changes", query=query, deadline_s=LONG_TIMEOUT_S
            )
            page = await self._request_json(call, Items[Difference], consistency)
            found += page.items
            after = page.next
            if after is None:
                return found

    async def promote(self, fork: str, *, consistency: Consistency | None = None) -> Promoted:
        """Apply what a fork changed to the present, and end it.

        What was changed on both sides is kept as conflicts.

        Args:
            fork: Its name or id.
            consistency: For this call only; see `Consistency`.
        """
        call = Call(
            method="POST",
            path=f"{_one('/versions/forks', fork)}/promote",
            deadline_s=LONG_TIMEOUT_S,
        )
        return await self._request_json(call, Promoted, consistency)

    async def abandon(self, fork: str, *, consistency: Consistency | None = None) -> None:
        """End a fork and forget what it changed.

        Args:
            fork: Its name or id.
            consistency: For this call only; see `Consistency`.
        """
        await self._request_bytes(
            Call(method="DELETE", path=_one("/versions/forks", fork)), consistency
        )


def _one(prefix: str, name: str) -> str:
    return f"{prefix}/{quote(name, safe='')}"
