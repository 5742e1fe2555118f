"""Finds private folders on a node. That takes no key, so it loads no cipher (`vault` does)."""

from collections.abc import Iterable

from aeorsync.client.calls.syncing import SyncCalls
from aeorsync.core.paths import literal
from aeorsync.core.private import layout
from aeorsync.errors import BadRequestError
from aeorsync.wire.sync import Changes, FileAdded


async def find_root(calls: SyncCalls, path: str) -> str | None:
    """Return the root of the private folder that a path is, or is in; None if it is in none.

    It asks from the top down, so the node hears no name below the root.
    """
    way = ""
    for name in filter(None, path.split("/")):
        way += f"/{name}"
        kdf = f"{store_of(way)}/{layout.KDF}"
        # By its keys it is known also if somebody has put a file over its sign.
        for file in await list_files(calls, [literal(way), literal(kdf)]):
            if file.path == kdf or (file.path == way and layout.is_sign(file.content_type)):
                return way
    return None


def store_of(root: str) -> str:
    """Return the folder on the node that holds what is encrypted."""
    return root + layout.SUFFIX


async def list_files(calls: SyncCalls, globs: Iterable[str]) -> list[FileAdded]:
    """Return the files that match some globs."""
    return (await list_changes(calls, globs)).files_added


async def list_changes(calls: SyncCalls, globs: Iterable[str]) -> Changes:
    """Return all that is there and matches some globs, as if it were added."""
    found, cursor, asked = Changes(), None, list(globs)
    while True:
        page = await calls.diff(cursor, asked, packed=True)
        if page.begins:
            found = Changes()
        found.files_added.extend((*page.changes.files_added, *page.changes.files_modified))
        found.symlinks_added.extend(page.changes.symlinks_added)
        found.directories_added.extend(page.changes.directories_added)
        if not page.more:
            return found
        if page.root_hash == cursor:
            raise BadRequestError("the server tells the same page again and again")
        cursor = page.root_hash
