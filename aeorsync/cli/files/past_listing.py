"""Lists a path as it was at an earlier time, for ``ls --at``."""

from dataclasses import dataclass

from msgspec.structs import replace

from aeorsync.cli.files.folder_then import folder_at
from aeorsync.client import AsyncClient
from aeorsync.client.model import Entry, MomentChange
from aeorsync.core import paths
from aeorsync.core.private.layout import SUFFIX
from aeorsync.core.versions import Kind
from aeorsync.errors import NotFoundError


@dataclass(frozen=True, slots=True)
class PastListing:
    """The entries of a folder and of all below it, or the entry of one file.

    Attributes:
        entries: Each folder comes before its contents.
        unknown: Paths whose state at that time is not kept. They are not among the entries.
        private: Private folders that have changed since. They are not among the entries either.
    """

    entries: list[Entry]
    unknown: list[str]
    private: list[str]


async def list_at(client: AsyncClient, path: str, at_ms: int) -> PastListing:
    """Return what was at a path and below it.

    Raises:
        NotFoundError: Nothing was there.
    """
    then = await folder_at(client, path, at_ms)
    if then is None:
        version = await client.version_at(path, at_ms)
        entry = await client.stat(version.path or path, version=version.id)
        return PastListing([_renamed(entry, path)], [], [])
    found = {entry.path: entry for entry in await _walk(client, path)}
    await then.ask(client)  # the walk may include changes made since the first request
    for unknown in then.unknown:
        found.pop(unknown, None)
    if then.private:  # from above, a node does not say what was different in them
        omitted = {*then.private, *(root + SUFFIX for root in then.private)}
        found = {
            at: one
            for at, one in found.items()
            if omitted.isdisjoint((at, *paths.ancestors(paths.TreePath(at))))
        }
    for changed, change in then.changes.items():
        if change.version is None:
            found.pop(changed, None)
        elif changed != path:
            found[changed] = await _entry_of(client, change)
    # A folder without an entry of its own existed only while it had contents.
    found = {at: one for at, one in found.items() if not one.is_folder or one.created_at}
    for inner in list(found):
        for folder in paths.ancestors(paths.TreePath(inner)):
            if len(folder) > len(path) and folder not in found:
                found[folder] = _renamed(Entry(path=folder, entry_type=Kind.DIRECTORY), folder)
    ordered = [found[at] for at in sorted(found, key=lambda at: at.split("/"))]
    return PastListing(ordered, sorted(set(then.unknown)), then.private)


async def _walk(client: AsyncClient, path: str) -> list[Entry]:
    """Return everything below a path; nothing if it is not a folder now."""
    try:
        if (await client.stat(path)).is_folder:
            return [entry async for entry in client.walk(path)]
    except NotFoundError:
        pass
    return []


async def _entry_of(client: AsyncClient, change: MomentChange) -> Entry:
    if change.kind == "symlink":  # a change does not have the target
        entry = await client.stat(change.was_at or change.path, version=change.version)
    else:
        written = change.written_at or 1
        entry = Entry(
            path=change.path,
            entry_type=Kind.DIRECTORY if change.kind == "directory" else Kind.FILE,
            size=change.size,
            created_at=written,
            updated_at=written,
            version=change.version,
        )
    return _renamed(entry, change.path)


def _renamed(entry: Entry, path: str) -> Entry:
    return replace(entry, path=path, name=path.rpartition("/")[2])
