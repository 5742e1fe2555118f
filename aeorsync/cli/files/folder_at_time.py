"""Reconstructs a folder's contents at an earlier time, for ``aeorsync get --at``."""

from collections.abc import Callable
from dataclasses import dataclass, field

from aeorsync.cli.files.transfer_report import TransferReport
from aeorsync.cli.private.opening import as_private_client
from aeorsync.client.base import BaseClient
from aeorsync.client.model import Entry, PointInTimeChange
from aeorsync.core.hashing import parse_hash
from aeorsync.core.private.layout import SUFFIX
from aeorsync.core.versions import Kind
from aeorsync.errors import NotFoundError
from aeorsync.folder.model.remote import RemoteScope, RemoteState
from aeorsync.wire.headers import parse_closed


@dataclass(slots=True)
class FolderAtTime:
    """The differences between a folder now and at an earlier time.

    Attributes:
        path: The folder.
        at: The earlier time.
        changes: The differences, by path.
        unknown: Paths whose earlier state is unknown.
        private: Private folders that differ. Nodes give no details when a parent is queried.
        sources: The path and version id from which to read each earlier file.
    """

    path: str
    at: int
    changes: dict[str, PointInTimeChange] = field(default_factory=dict)
    unknown: list[str] = field(default_factory=list)
    private: list[str] = field(default_factory=list)
    sources: dict[str, tuple[str, str]] = field(default_factory=dict)

    async def fetch_differences(self, client: BaseClient) -> None:
        """Fetch the current differences. Stops early if the path was not a folder."""
        after, inside = None, f"{self.path.rstrip('/')}/"
        while True:
            page = await client.restore(
                self.path, at=self.at, dry_run=True, after=after, check_content=False
            )
            self.changes.update((one.path, one) for one in page.changes)
            self.unknown += page.unknown
            # For a path inside a private folder, nodes report all details.
            self.private = [root for root in page.private if root.startswith(inside)]
            own, after = self.changes.get(self.path), page.next
            if after is None or (own is not None and own.kind != "directory"):
                return

    async def rewind_listing(
        self,
        client: BaseClient,
        scope: RemoteScope,
        found: dict[str, RemoteState],
        report: TransferReport,
    ) -> None:
        """Change the current listing ``found`` into the listing of the earlier time."""
        await self.fetch_differences(
            client
        )  # the listing may include changes made since the first request
        strip_mark: Callable[[str], str] = str
        if as_private_client(client):
            from aeorsync.core.private.seals import strip_mark  # noqa: PLC0415  # loads the ciphers
        for listed, state in found.items():
            if state.version:
                path = scope.absolute(listed)
                self.sources[path] = path, strip_mark(state.version)
        for path in self.unknown:
            if found.pop(scope.relative(path) or "", None) is not None:
                report.problems.append(
                    (path, "its version from that time is not kept; it was not fetched")
                )
        for root in self.private:
            store = f"{scope.relative(root)}{SUFFIX}/"
            for sealed in [one for one in found if f"{one}/".startswith(store)]:
                del found[sealed]
            report.problems.append(
                (root, "it is private, so it was not fetched; fetch it separately")
            )
        for path, change in self.changes.items():
            inside = scope.relative(path)
            if not inside:
                continue
            if change.version is None:
                found.pop(inside, None)
            elif change.kind == "directory":
                found[inside] = RemoteState(Kind.DIRECTORY)
            else:
                source = change.was_at or path, change.version
                found[inside] = to_remote_state(await client.stat(source[0], version=source[1]))
                self.sources[path] = source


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


def to_remote_state(entry: Entry) -> RemoteState:
    """Return an entry's state without its chunks, so that it is downloaded separately."""
    content = (entry.target or "").encode()
    if not content and entry.content_hash:
        content = parse_hash(entry.content_hash)
    closed = 0 if entry.mode is None else parse_closed(entry.mode)
    return RemoteState(entry.entry_type, content, entry.size, closed=closed)
