"""Calls for history, snapshots and forks. Most of them need a root key."""

from collections.abc import Mapping
from urllib.parse import quote

from msgspec.structs import replace

from aeorsync.client.call import LONG_TIMEOUT_S, Call, Consistency, ItemsPage, url_path
from aeorsync.client.calls.point_in_time import DryRunOptions, PointInTime, PointInTimeCalls
from aeorsync.client.history import merge_versions
from aeorsync.client.model import Difference, Fork, History, PromoteResult, RestoreResult, Snapshot
from aeorsync.errors import BadRequestError


class VersionCalls(PointInTimeCalls):
    """Calls for version history, restores, snapshots and forks."""

    async def history(
        self, path: str, limit: int = 200, *, consistency: Consistency | None = None
    ) -> History:
        """Return the version history of a path.

        The result's ``versions`` lists all restorable versions, newest first.

        Args:
            path: The path to look up.
            limit: Maximum number of versions, and of snapshot states.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotFoundError: The path does not exist and has no retained versions.

        Example:
            >>> for version in client.history("/plan.txt").versions:
            ...     print(version.written_at, version.end, version.size, version.id)
        """
        found: History | None = None
        after: str | None = None
        while True:
            left = limit - max(len(found.history), len(found.kept)) if found else limit
            call = Call(
                "GET",
                url_path("/versions/history", path),
                query={"limit": left, "after": after},
                deadline_s=LONG_TIMEOUT_S,
            )
            page = await self._request_json(call, History, consistency)
            rows = page.history if found is None else found.history + page.history
            kept = page.kept if found is None else found.kept + page.kept
            found = replace(found or page, history=rows, kept=kept)
            after = page.next
            if after is None or max(len(rows), len(kept)) >= limit:
                versions = merge_versions(rows, kept)[:limit]
                return replace(found, versions=versions)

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
        """Restore a file, a folder or the whole tree to an earlier state.

        Give exactly one of ``snapshot``, ``version`` and ``at``.

        Args:
            path: The file or folder to restore, or None for the whole tree.
            snapshot: Name or ID of the snapshot to restore from.
            version: ID of the file version to restore, which may be a discarded version.
            at: The point in time to restore (see `version_at`). Files created later are deleted,
                and files deleted later are restored. No snapshot is needed.
            dry_run: Only report what would change. Requires ``at``.
            after: In a dry run, list only the paths after this one. Pass the ``next`` value of the
                previous result.
            limit: In a dry run, the maximum number of paths to list, up to 100,000. The default is
                1000.
            check_content: In a dry run, whether the node checks that the content still exists. The
                node may fetch content from other nodes to do so.
            consistency: Overrides the client's `Consistency` for this call.

        Returns:
            The changes. ``is_complete`` is false if something could not be restored. The replaced
            state is retained in ``auto_snapshot`` or ``kept``. To undo a point-in-time restore,
            pass the result's ``before`` to ``restore(path, at=...)``.

        Raises:
            BadRequestError: Not exactly one of ``snapshot``, ``version`` and ``at`` was given, or
                ``version`` was given without a path.

        Example:
            >>> restored = client.restore("/docs", at=datetime(2026, 12, 21, 15))
            >>> client.restore("/docs", at=restored.before)  # undo the restore
        """
        selectors = (snapshot, version, at)
        if selectors.count(None) != len(selectors) - 1 or (path is None and version is not None):
            raise BadRequestError(
                "specify exactly one of a snapshot, a time, or (with a path) a version"
            )
        if at is not None:
            if consistency is not None:
                text = "at cannot be combined with a per-call consistency; nothing was changed"
                raise BadRequestError(text)
            page = DryRunOptions(after, limit, check_content) if dry_run else None
            return await self._restore_to_time(path or "/", at, page)
        if dry_run or after is not None:
            raise BadRequestError("dry_run and after require at; nothing was changed")
        body = {"snapshot": snapshot} if snapshot is not None else {"version": version}
        where = "/versions/restore"
        if path is None:
            # The server matches this field against IDs first, then against names.
            body = {"name": snapshot}
        else:
            where = url_path(where, path)
        call = Call("POST", where, body=body, may_repeat=True, deadline_s=LONG_TIMEOUT_S)
        return await self._request_after_reading(call, RestoreResult, consistency)

    async def snapshots(self, *, consistency: Consistency | None = None) -> list[Snapshot]:
        """Return the snapshots, oldest first.

        Args:
            consistency: Overrides the client's `Consistency` for this call.
        """
        call = Call("GET", "/versions/snapshots")
        return (await self._request_json(call, ItemsPage[Snapshot], consistency)).items

    async def snapshot(
        self,
        name: str,
        metadata: Mapping[str, str] | None = None,
        *,
        consistency: Consistency | None = None,
    ) -> Snapshot:
        """Create a named snapshot of the whole tree.

        Args:
            name: A name that is not in use.
            metadata: Key-value pairs to store with the snapshot.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            ConflictError: A snapshot with this name already exists.
        """
        body = {"name": name, "metadata": dict(metadata or {})}
        return await self._request_json(
            Call("POST", "/versions/snapshots", body=body), Snapshot, consistency
        )

    async def rename_snapshot(
        self, snapshot: str, name: str, *, consistency: Consistency | None = None
    ) -> None:
        """Rename a snapshot.

        Args:
            snapshot: Name or ID of the snapshot.
            name: The new name.
            consistency: Overrides the client's `Consistency` for this call.
        """
        call = Call("PATCH", _item_url("/versions/snapshots", snapshot), body={"name": name})
        await self._request_bytes(call, consistency)

    async def delete_snapshot(
        self, snapshot: str, *, consistency: Consistency | None = None
    ) -> None:
        """Delete a snapshot. Files that only this snapshot retains are lost permanently.

        Args:
            snapshot: Name or ID of the snapshot.
            consistency: Overrides the client's `Consistency` for this call.
        """
        await self._request_bytes(
            Call("DELETE", _item_url("/versions/snapshots", snapshot)), consistency
        )

    async def forks(self, *, consistency: Consistency | None = None) -> list[Fork]:
        """Return the forks, oldest first.

        Args:
            consistency: Overrides the client's `Consistency` for this call.
        """
        return (
            await self._request_json(Call("GET", "/versions/forks"), ItemsPage[Fork], consistency)
        ).items

    async def fork(
        self, name: str, base: str | None = None, *, consistency: Consistency | None = None
    ) -> Fork:
        """Create a fork, a separate state of the tree that calls can write to with ``fork=``.

        Args:
            name: Name of the fork.
            base: Name or ID of the snapshot to start from, or None for the current state.
            consistency: Overrides the client's `Consistency` for this call.
        """
        body = {"name": name} if base is None else {"name": name, "base": base}
        return await self._request_json(
            Call("POST", "/versions/forks", body=body), Fork, consistency
        )

    async def changes(
        self,
        *,
        fork: str | None = None,
        snapshot: str | None = None,
        consistency: Consistency | None = None,
    ) -> list[Difference]:
        """Return the changes made in a fork, or since a snapshot, ordered by path.

        Args:
            fork: Name or ID of the fork.
            snapshot: Name or ID of the snapshot to compare with the current state.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            BadRequestError: Not exactly one of ``fork`` and ``snapshot`` was given.
            NotFoundError: The fork or snapshot does not exist.
        """
        if (fork is None) == (snapshot is None):
            raise BadRequestError("specify exactly one of a fork or a snapshot")
        where = (
            _item_url("/versions/forks", fork)
            if fork
            else _item_url("/versions/snapshots", snapshot or "")
        )
        call = Call("GET", f"{where}/changes", deadline_s=LONG_TIMEOUT_S)
        return await self._request_all_items(call, ItemsPage[Difference], consistency)

    async def promote(self, fork: str, *, consistency: Consistency | None = None) -> PromoteResult:
        """Apply a fork's changes to the current state and delete the fork.

        Paths that were changed on both sides become conflicts.

        Args:
            fork: Name or ID of the fork.
            consistency: Overrides the client's `Consistency` for this call.
        """
        call = Call(
            "POST", f"{_item_url('/versions/forks', fork)}/promote", deadline_s=LONG_TIMEOUT_S
        )
        return await self._request_json(call, PromoteResult, consistency)

    async def abandon(self, fork: str, *, consistency: Consistency | None = None) -> None:
        """Delete a fork and discard its changes.

        Args:
            fork: Name or ID of the fork.
            consistency: Overrides the client's `Consistency` for this call.
        """
        await self._request_bytes(Call("DELETE", _item_url("/versions/forks", fork)), consistency)


def _item_url(prefix: str, name: str) -> str:
    return f"{prefix}/{quote(name, safe='')}"
