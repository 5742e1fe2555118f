"""Lists and resolves conflicts: paths with several versions, of which one has to be chosen."""

from aeorsync.client.call import BaseCalls, Call, Consistency, ItemsPage, url_path
from aeorsync.client.model import Conflict, ResolveResult

_Body = dict[str, str | None]


class ConflictsPage(ItemsPage[Conflict], frozen=True):
    """One page of conflicts in tree order; ``next`` is where the next page begins, if any."""


class ConflictCalls(BaseCalls):
    """Calls that list and resolve conflicts."""

    async def conflicts(self, *, consistency: Consistency | None = None) -> list[Conflict]:
        """Return all conflicts in tree order.

        Args:
            consistency: Overrides the client's `Consistency` for this call.

        Example:
            >>> for conflict in client.conflicts():
            ...     print(conflict.path, [version.id for version in conflict.versions])
        """
        return await self._request_all_items(
            Call("GET", "/sync/conflicts"), ConflictsPage, consistency
        )

    async def conflict(self, path: str, *, consistency: Consistency | None = None) -> Conflict:
        """Return the conflict at a path.

        Args:
            path: The path in conflict.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotFoundError: The path has no conflict.
        """
        return await self._request_json(Call("GET", _conflict_url(path)), Conflict, consistency)

    async def resolve(
        self,
        path: str,
        pick: str = "winner",
        if_match: str | None = None,
        *,
        consistency: Consistency | None = None,
    ) -> ResolveResult:
        """Resolve a conflict on all nodes.

        The discarded versions are listed in the result's ``kept`` and can be restored.

        Args:
            path: The path in conflict.
            pick: ``winner``, ``loser``, or the ID of the version to keep, which may be a deletion.
            if_match: Resolve only if the conflict still has this ``etag``.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            PreconditionError: The conflict no longer matches ``if_match``, or the content of the
                version is damaged. Nothing was changed.
            NotFoundError: The conflict or the version does not exist.
        """
        return await self._post_resolution(path, {"pick": pick}, if_match, consistency)

    async def keep_both(
        self,
        path: str,
        name: str = "",
        pick: str | None = None,
        if_match: str | None = None,
        *,
        consistency: Consistency | None = None,
    ) -> ResolveResult:
        """Resolve a conflict and save the other versions as copies next to the path.

        The copies are listed in the result's ``copies``.

        Args:
            path: The path in conflict.
            name: Name of the copy. Additional copies are numbered. If empty, names are generated.
            pick: The version to keep at the path, as in `resolve`. None keeps the version that
                readers see. In a conflict between a file and a folder, the folder is kept.
            if_match: Resolve only if the conflict still has this ``etag``.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            ConflictError: The name already exists. Nothing was changed.
            NotFoundError: The conflict or the version does not exist.

        Example:
            >>> client.keep_both("/plan.txt", "plan of Bob.txt").copies[0].path
            '/plan of Bob.txt'
        """
        return await self._post_resolution(
            path, {"keep_both": name, "pick": pick}, if_match, consistency
        )

    async def merge(
        self, path: str, if_match: str | None = None, *, consistency: Consistency | None = None
    ) -> ResolveResult:
        """Resolve a conflict by combining edits to different lines of a text file.

        The merged versions are listed in the result's ``kept`` and can be restored.

        Args:
            path: The path in conflict.
            if_match: Merge only if the conflict still has this ``etag``.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotMergeableError: The edits overlap, or the versions cannot be merged for another
                reason, which is in ``details["reason"]``. Nothing was changed.
            PreconditionError: The conflict no longer matches ``if_match``. Nothing was changed.
            NotFoundError: The path has no conflict.
        """
        return await self._post_resolution(path, {"pick": "merge"}, if_match, consistency)

    async def undo_resolve(
        self, path: str, version: str, *, consistency: Consistency | None = None
    ) -> ResolveResult:
        """Reopen a resolved conflict and remove the copies that the resolution saved.

        Args:
            path: The path of the conflict.
            version: The ``version`` from the result of `resolve`, `merge`, `keep_both` or
                `discard_version`.
            consistency: Overrides the client's `Consistency` for this call.

        Returns:
            The version that readers now see. ``copies`` lists the copies that were kept because
            someone modified them.

        Raises:
            ConflictError: The path was written after the resolution. Nothing was changed.
            NotFoundError: That version did not resolve a conflict at the path, or the resolution
                is too old.

        Example:
            >>> settled = client.resolve("/plan.txt", "loser")
            >>> client.undo_resolve("/plan.txt", settled.version)
        """
        return await self._post_resolution(path, {"undo": version}, None, consistency)

    async def discard_version(
        self,
        path: str,
        version: str,
        if_match: str | None = None,
        *,
        consistency: Consistency | None = None,
    ) -> ResolveResult:
        """Discard one losing version, keeping the winner and any other losing versions.

        Args:
            path: The path in conflict.
            version: ID of the version to discard.
            if_match: Discard only if the conflict still has this ``etag``.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotFoundError: The conflict or the version does not exist.
            ConflictError: The version is the winner, which readers see.
        """
        return await self._post_resolution(path, {"give_up": version}, if_match, consistency)

    async def _post_resolution(
        self, path: str, body: _Body, if_match: str | None, consistency: Consistency | None
    ) -> ResolveResult:
        headers = None if if_match is None else {"If-Match": if_match}
        call = Call("POST", _conflict_url(path), body=body, headers=headers)
        return await self._request_after_reading(call, ResolveResult, consistency)


def _conflict_url(path: str) -> str:
    return url_path("/sync/conflicts", path)
