"""Finds whether a path is in a private folder, without revealing names inside the folder.

The client checks each ancestor from the top down and stops at the first marker file. For
unencrypted paths this costs one request per ancestor, and the ciphers are not loaded.
"""

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from aeorsync.client.call import url_path
from aeorsync.client.calls.queries import QueryCalls
from aeorsync.client.calls.reads import ReadCalls
from aeorsync.client.model import Entry
from aeorsync.core.paths import TreePath, ancestors, path_to_literal_glob
from aeorsync.core.private import layout
from aeorsync.errors import BadRequestError, DeniedError, FolderMismatchError, NotFoundError
from aeorsync.runtime.command_lines import quote
from aeorsync.runtime.concurrency.task_group import task_group

if TYPE_CHECKING:
    from aeorsync.client.calls.sync import SyncCalls

_INACCESSIBLE: Final = (NotFoundError, DeniedError, BadRequestError)


class PrivateRootFinder:
    """Finds the roots of private folders on one node, looking up each path only once.

    Attributes:
        seen: The cached entry of each path that was looked up, or None if it does not exist.
    """

    def __init__(self, calls: ReadCalls) -> None:
        self.cached_entries: dict[str, Entry | None] = {}
        self._calls = calls

    async def containing_root(self, path: str, *, is_folder: bool = False) -> str | None:
        """Return the root of the private folder that contains a path, or None.

        With ``is_folder``, the lookup is for the contents of the path, so the path itself may be
        the root.

        Raises:
            FolderMismatchError: The path is in a private folder that was deleted or moved away.
        """
        own = [path] if is_folder and path != "/" else []
        exists = True
        for ancestor in (*reversed(ancestors(TreePath(path))), *own):
            if exists and await self.is_root(ancestor):
                return ancestor
            entry = self.cached_entries[ancestor] if exists else None
            if entry is None and await self.was_root(ancestor):
                raise FolderMismatchError(
                    f"the private folder {ancestor} was deleted or moved. Nothing was "
                    f"changed. To restore it: aeorsync restore {quote(ancestor)}. To "
                    "use its name for unencrypted files: aeorsync mkdir "
                    f"{quote(ancestor)}"
                )
            if entry is not None and not entry.is_folder:
                break
            exists = entry is not None  # a missing folder may have held a private folder
        return None

    async def is_marker(self, path: str) -> bool:
        """Return whether a path in an unencrypted folder is a private folder's marker file."""
        entry = await self._cached_stat(path)
        return entry is not None and layout.is_marker_type(entry.content_type)

    async def is_folder(self, path: str) -> bool:
        """Return whether a path is an unencrypted folder."""
        entry = await self._cached_stat(path)
        return entry is not None and entry.is_folder

    async def is_root(self, path: str) -> bool:
        """Return whether a path is a private root, even if its marker was deleted or replaced."""
        if await self.is_marker(path):
            return True
        return not await self.is_folder(path) and await self.has_key_files(path)

    async def has_key_files(self, root: str) -> bool:
        """Return whether the encrypted store of a private folder exists."""
        return await self._cached_stat(_kdf_path(root)) is not None

    async def has_marker_or_key_files(self, path: str) -> bool:
        """Return whether `is_marker` or `has_key_files` holds, with concurrent requests."""
        await task_group(self._look_up(path), self._look_up(_kdf_path(path)))
        return await self.is_marker(path) or await self.has_key_files(path)

    async def was_root(self, path: str) -> bool:
        """Return whether the trash has a private folder that was deleted or moved from a path."""
        with suppress(*_INACCESSIBLE):
            query = {"path": _kdf_path(path), "limit": "1"}
            return bool((await self._calls.call("GET", "/files/deleted", query=query))["items"])
        return False

    async def _cached_stat(self, path: str) -> Entry | None:
        await self._look_up(path)
        return self.cached_entries[path]

    async def _look_up(self, path: str) -> None:
        if path not in self.cached_entries:
            found = None
            with suppress(*_INACCESSIBLE):
                found = await self._calls.stat(path)
            self.cached_entries[path] = found


async def find_roots_below(calls: QueryCalls, folder: str) -> list[str]:
    """Return the roots of all private folders below an unencrypted folder."""
    tail = _kdf_path("")
    with suppress(*_INACCESSIBLE):
        found = calls.query(folder, glob=f"/**/*{path_to_literal_glob(tail)}")
        return [one.path.removesuffix(tail) async for one in found]
    return []


async def has_access_rules(calls: ReadCalls, root: str) -> bool:
    """Return whether access rules restrict the API key or its user, as for all except root.

    Paths hidden by rules appear to be missing, so no request can show whether the rules hide any
    part of this private folder.
    """
    with suppress(NotFoundError, DeniedError):
        keys = await calls.call(
            "GET", url_path("/files", f"{store_path(root)}/{layout.KEYS_DIR}") + "/"
        )
        return all("effective_permissions" in one for one in keys["items"])
    return True


def _kdf_path(root: str) -> str:
    return f"{store_path(root)}/{layout.KDF_FILE}"


# Lookups for the sync client


async def find_root(calls: SyncCalls, path: str) -> str | None:
    """Return the root of the private folder at or above a path, or None.

    The lookup goes from the top down, so the node receives no name below the root.
    """
    # Avoid the change feed, which would list all contents of a folder.
    ancestor, roots = "", PrivateRootFinder(calls.with_same_connection(ReadCalls))
    for name in filter(None, path.split("/")):
        ancestor += f"/{name}"
        # The key files identify the folder even if its marker file was overwritten.
        if await roots.has_marker_or_key_files(ancestor):
            return ancestor
    return None


def store_path(root: str) -> str:
    """Return the path of the folder that holds the encrypted data on the node."""
    return root + layout.SUFFIX
