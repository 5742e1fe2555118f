"""Moves, copies, deletes and restores private folders as a whole: sign and store together.

Seals name paths within their folder, so none of this takes the key. The two parts take a step
each. A store whose sign is missing after an interruption gets it from whoever opens it next.
"""

from contextlib import suppress

from aeorsync.cli.private.opening import as_private
from aeorsync.client import AsyncClient
from aeorsync.client.model import Copied, Undeleted
from aeorsync.client.private.roots import Roots
from aeorsync.core.private.layout import SIGN, SIGN_TYPE, SUFFIX
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError, PreconditionError


async def is_whole(client: AsyncClient, path: str) -> bool:
    """Whether a path is the root of a private folder that has its keys."""
    if path == "/" or as_private(client):
        return False
    roots = Roots(client)
    return await roots.has_keys(path) and await roots.is_root(path)


async def move(client: AsyncClient, root: str, goal: str) -> int:
    """Give a private folder another path; return how many public links went along."""
    await _require_room(client, goal)
    links = await client.move(root + SUFFIX, goal + SUFFIX)
    await put_sign(client, goal)
    if await Roots(client).is_sign(root):
        await client.delete(root)
    return links


async def copy(client: AsyncClient, root: str, goal: str) -> Copied:
    """Make a second private folder with the same key, passphrases and files."""
    await _require_room(client, goal)
    await client.copy(root + SUFFIX, goal + SUFFIX, exact=True)
    await put_sign(client, goal)
    return Copied([goal])


async def delete(client: AsyncClient, root: str, *, recursive: bool) -> None:
    """Delete a private folder."""
    if not recursive:
        raise BadRequestError(f"{root} is a private folder; -r deletes it with all that is in it")
    # The sign first: a key that may only write in the folder is refused before anything is gone.
    with suppress(NotFoundError):
        await client.delete(root)
    if await client.exists(root):
        raise NotFoundError(f"{root}: this key may not delete it; nothing was changed")
    await client.delete(root + SUFFIX, recursive=True)


async def undelete(client: AsyncClient, root: str) -> Undeleted | None:
    """Bring back a private folder that was deleted; None if none was, at that path."""
    if root == "/" or as_private(client) or not await Roots(client).was_root(root):
        return None
    if await client.exists(root):
        return None
    back = await client.undelete(root + SUFFIX, recursive=True)
    await put_sign(client, root)
    return Undeleted(path=root, paths=[root], missing=back.missing, taken=back.taken)


async def _require_room(client: AsyncClient, goal: str) -> None:
    for path in (goal, goal + SUFFIX):
        if await client.exists(path):
            raise ConflictError(f"{path} exists; a private folder replaces nothing")


async def put_sign(client: AsyncClient, root: str) -> None:
    """Write the sign of a private folder, unless a home was quicker."""
    with suppress(PreconditionError):
        await client.put(root, SIGN, content_type=SIGN_TYPE, on_conflict="refuse")
