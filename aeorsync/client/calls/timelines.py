"""Requests the timeline of a directory."""

from aeorsync.client.call import LONG_TIMEOUT_S, Call, Consistency, url_path
from aeorsync.client.calls.point_in_time import PointInTime, to_epoch_ms
from aeorsync.client.calls.reads import ReadCalls
from aeorsync.wire.timeline import Timeline


class TimelineCalls(ReadCalls):
    """Calls that list the changes in a directory."""

    async def timeline(
        self,
        path: str = "/",
        limit: int = 20,
        *,
        before: PointInTime | None = None,
        details: bool = False,
        consistency: Consistency | None = None,
    ) -> Timeline:
        """Return one page of the changes in a directory and below it, newest first.

        Args:
            path: The directory, which may have been deleted.
            limit: Maximum number of entries. A page of a large directory may have fewer.
            before: Return only changes before this time. Pass ``next`` to get the following page.
            details: Also list who did what to which files, in each entry's ``details``.
            consistency: Overrides the client's `Consistency` for this call.

        Raises:
            NotFoundError: No directory is known at the path.

        Example:
            >>> for entry in client.timeline("/docs").entries:
            ...     print(entry.began_at, entry.changed, entry.damage, entry.restore_at)
        """
        call = Call(
            "GET",
            url_path("/versions/timeline", path) + "/" * (not path.strip("/")),
            query={
                "limit": limit,
                "before": None if before is None else to_epoch_ms(before),
                "details": "true" if details else None,
            },
            deadline_s=LONG_TIMEOUT_S,
        )
        return await self._request_json(call, Timeline, consistency)
