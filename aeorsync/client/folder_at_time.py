"""Determines how a folder differed at an earlier time, using the dry run of a restore."""

from dataclasses import dataclass, field

from aeorsync.client.base import BaseClient
from aeorsync.client.model import PointInTimeChange
from aeorsync.errors import NotFoundError
from aeorsync.wire.limits import MAX_RESTORE_PAGE


@dataclass(slots=True)
class FolderAtTime:
    """The differences between a folder now and at an earlier time.

    Attributes:
        path: The folder.
        at: The earlier time.
        changes: The differences, by path.
        unknown: Paths whose earlier state is unknown.
        private: Private folders that differ. Nodes give no details when a parent is queried.
    """

    path: str
    at: int
    changes: dict[str, PointInTimeChange] = field(default_factory=dict)
    unknown: list[str] = field(default_factory=list)
    private: list[str] = field(default_factory=list)

    async def fetch_differences(self, client: BaseClient) -> None:
        """Fetch the current differences. Stops early if the path was not a folder."""
        after, inside = None, f"{self.path.rstrip('/')}/"
        while True:
            page = await client.restore(
                self.path,
                at=self.at,
                dry_run=True,
                after=after,
                limit=MAX_RESTORE_PAGE,
                check_content=False,
            )
            self.changes.update((one.path, one) for one in page.changes)
            self.unknown += page.unknown
            # For a path inside a private folder, nodes report all details.
            self.private = [root for root in page.private if root.startswith(inside)]
            own, after = self.changes.get(self.path), page.next
            if after is None or (own is not None and own.kind != "directory"):
                return


async def fetch_folder_at_time(client: BaseClient, path: str, at: int) -> FolderAtTime | None:
    """Return a folder's differences from an earlier time, or None if it was not a folder."""
    earlier = FolderAtTime(path, at)
    await earlier.fetch_differences(client)
    if path in earlier.changes:
        return earlier if earlier.changes[path].kind == "directory" else None
    try:
        is_folder = (await client.stat(path)).is_folder
    except NotFoundError:
        is_folder = any(one.version for one in earlier.changes.values())
    return earlier if is_folder else None
