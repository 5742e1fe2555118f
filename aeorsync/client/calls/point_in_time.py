"""Point-in-time lookups and restores. The server determines the state at a given time."""

from datetime import datetime
from typing import NamedTuple

from aeorsync.client.call import LONG_TIMEOUT_S, Call, url_path
from aeorsync.client.calls.reads import ReadCalls
from aeorsync.client.model import Entry, RestoreResult, Version
from aeorsync.errors import (
    BadRequestError,
    NotFoundError,
    PreconditionError,
)

PointInTime = datetime | int
"""A datetime (local time if naive), or milliseconds since the Unix epoch."""


class DryRunOptions(NamedTuple):
    """The options of a dry run; see `restore`."""

    after: str | None = None
    limit: int | None = None
    check_content: bool = False


class PointInTimeCalls(ReadCalls):
    """Calls that read or restore the state at a point in time."""

    async def version_at(self, path: str, at: PointInTime) -> Version:
        """Return the version of a file that was current at a given time.

        Args:
            path: Path of the file.
            at: The time. An ``int`` is milliseconds since the Unix epoch.

        Raises:
            NotFoundError: The file did not exist at that time, or that version is no longer
                retained.
            BadRequestError: The path is a folder.
            PreconditionError: The file changed during the call. Call the method again.

        Example:
            >>> client.version_at("/plan.txt", datetime(2026, 12, 21, 15)).size
            1024
        """
        full_path, when = "/" + path.strip("/"), to_epoch_ms(at)
        now = await self._stat_or_none(full_path)
        then = await self._restore_to_time(full_path, when, DryRunOptions())
        change = next((one for one in then.changes if one.path == full_path), None)
        if full_path in then.unknown:
            raise NotFoundError(f"the version of {full_path} from that time is no longer retained")
        if change is None and now is not None:
            if now.is_folder:
                raise BadRequestError(f"{full_path} is a folder, and only files have versions")
            if now != await self._stat_or_none(full_path):
                raise PreconditionError(f"{full_path} was changed concurrently; try again")
            return version_from_entry(now)
        if change is None or change.version is None:
            raise NotFoundError(f"{full_path} did not exist at that time")
        return Version(
            id=change.version,
            written_at=change.written_at or 0,
            end="deleted" if change.change == "back" else "replaced",
            size=change.size,
            kind=change.kind or "file",
            path=change.was_at,
        )

    async def _stat_or_none(self, path: str) -> Entry | None:
        try:
            return await self.stat(path)
        except NotFoundError:
            return None

    async def _restore_to_time(
        self, path: str, at: PointInTime, preview: DryRunOptions | None
    ) -> RestoreResult:
        """Restore a path recursively to a point in time, or do a dry run if ``preview`` is set.

        Raises:
            BadRequestError: The time is in the future.
        """
        given = {name: one for name, one in (preview or DryRunOptions())._asdict().items() if one}
        call = Call(
            "POST",
            url_path("/versions/restore", path) + "/" * (not path.strip("/")),
            body={"at": to_epoch_ms(at), "dry_run": preview is not None, **given},
            may_repeat=True,
            deadline_s=LONG_TIMEOUT_S,
        )
        return await self._request_after_reading(call, RestoreResult)


def version_from_entry(entry: Entry) -> Version:
    """Return the version that an entry shows."""
    return Version(
        id=entry.version or "",
        written_at=entry.updated_at,
        kind=entry.kind,
        size=entry.size,
        content_hash=entry.content_hash,
        conflict=entry.conflict,
    )


def to_epoch_ms(at: PointInTime) -> int:
    """Convert a time to milliseconds since the Unix epoch."""
    return at if isinstance(at, int) else round(at.timestamp() * 1000)
