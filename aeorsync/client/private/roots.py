"""Finds out whether paths lie in private folders, without telling the node a name in one.

It asks about each folder on the way, from the top down, and stops at the first sign. Plain paths
pay for that with a request for each folder above them, and load nothing of the ciphers.
"""

import shlex
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from aeorsync.client.call import url_path
from aeorsync.client.calls.queries import QueryCalls
from aeorsync.client.calls.reading import ReadCalls
from aeorsync.client.model import Entry
from aeorsync.core.paths import TreePath, ancestors, literal
from aeorsync.core.private import layout
from aeorsync.errors import BadRequestError, DeniedError, NotFoundError, OtherFolderError

if TYPE_CHECKING:
    from aeorsync.client.calls.syncing import SyncCalls

_NOT_FOR_US: Final = (NotFoundError, DeniedError, BadRequestError)


class Roots:
    """Asks one node, about each path once.

    Attributes:
        seen: What was at the paths that it has asked about; None for nothing.
    """

    def __init__(self, calls: ReadCalls) -> None:
        self.seen: dict[str, Entry | None] = {}
        self._calls = calls

    async def above(self, path: str, *, is_folder: bool = False) -> str | None:
        """Return the root of the private folder that a path is in; None if it is in none.

        With ``is_folder`` it is about what is in the path, so that may be the root itself.

        Raises:
            OtherFolderError: It is in one that was deleted or moved away.
        """
        own = [path] if is_folder and path != "/" else []
        is_there = True
        for way in (*reversed(ancestors(TreePath(path))), *own):
            if is_there and await self.is_root(way):
                return way
            entry = self.seen[way] if is_there else None
            if entry is None and await self.was_root(way):
                raise OtherFolderError(
                    f"the private folder {way} was deleted or moved away. Nothing was changed."
                    f" To bring it back: aeorsync restore {shlex.quote(way)}. To use its name"
                    f" for plain files: aeorsync mkdir {shlex.quote(way)}"
                )
            if entry is not None and not entry.is_folder:
                break
            is_there = entry is not None  # if not, it may have taken a private folder along
        return None

    async def is_sign(self, path: str) -> bool:
        """Whether the sign of a private folder is at a path whose folder is plain."""
        entry = await self._entry(path)
        return entry is not None and layout.is_sign(entry.content_type)

    async def is_folder(self, path: str) -> bool:
        """Whether a plain folder is at a path."""
        entry = await self._entry(path)
        return entry is not None and entry.is_folder

    async def is_root(self, path: str) -> bool:
        """The same as `is_sign`, but also if the sign was deleted, or replaced by a file."""
        if await self.is_sign(path):
            return True
        return not await self.is_folder(path) and await self.has_keys(path)

    async def has_keys(self, root: str) -> bool:
        """Whether the encrypted part of a private folder is there."""
        return await self._entry(_kdf(root)) is not None

    async def was_root(self, path: str) -> bool:
        """Whether the node keeps a private folder that was deleted or moved away at a path."""
        with suppress(*_NOT_FOR_US):
            query = {"path": _kdf(path), "limit": "1"}
            return bool((await self._calls.call("GET", "/files/deleted", query=query))["items"])
        return False

    async def _entry(self, path: str) -> Entry | None:
        if path not in self.seen:
            found = None
            with suppress(*_NOT_FOR_US):
                found = await self._calls.stat(path)
            self.seen[path] = found
        return self.seen[path]


async def roots_in(calls: QueryCalls, folder: str) -> list[str]:
    """Return the roots of the private folders at any depth of a plain one."""
    tail = _kdf("")
    with suppress(*_NOT_FOR_US):
        found = calls.query(folder, glob=f"/**/*{literal(tail)}")
        return [one.path.removesuffix(tail) async for one in found]
    return []


async def has_rules(calls: ReadCalls, root: str) -> bool:
    """Whether rules bind the API key or its user, as they do for all but root.

    What rules hide looks as if it were missing, so no request tells whether they hide anything of
    the private folder at this root.
    """
    with suppress(NotFoundError, DeniedError):
        keys = await calls.call("GET", url_path("/files", f"{store_of(root)}/{layout.KEYS}") + "/")
        return all("effective_permissions" in one for one in keys["items"])
    return True


def _kdf(root: str) -> str:
    return f"{store_of(root)}/{layout.KDF}"


# By the calls of a folder client


async def find_root(calls: "SyncCalls", path: str) -> str | None:
    """Return the root of the private folder that a path is, or is in; None if it is in none.

    It asks from the top down, so the node hears no name below the root.
    """
    # Not by the list of changes: for a folder it would have all that is in it.
    way, roots = "", Roots(calls.beside(ReadCalls))
    for name in filter(None, path.split("/")):
        way += f"/{name}"
        # By its keys it is known also if somebody has put a file over its sign.
        if await roots.is_sign(way) or await roots.has_keys(way):
            return way
    return None


def store_of(root: str) -> str:
    """Return the folder on the node that holds what is encrypted."""
    return root + layout.SUFFIX
