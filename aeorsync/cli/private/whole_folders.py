"""Moves, copies, deletes and restores whole private folders: marker file and store.

Authenticated headers contain paths relative to their folder, so no key is needed. The marker and
the store are changed in separate steps. If an interruption leaves a store without its marker, the
next client to open the folder recreates the marker.
"""

from contextlib import suppress
from itertools import groupby

from aeorsync.cli.private.opening import as_private_client
from aeorsync.client.base import BaseClient
from aeorsync.client.model import CopyResult, UndeleteResult
from aeorsync.client.private.roots import PrivateRootFinder, find_roots_below, has_access_rules
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.deletion_series import MAX_GAP_MS
from aeorsync.core.hlc import TICK_BITS
from aeorsync.core.paths import TreePath, ancestors, is_inside
from aeorsync.core.private.layout import KDF_FILE, MARKER_CONTENT, MARKER_TYPE, SUFFIX
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError, PreconditionError
from aeorsync.runtime import command_lines
from aeorsync.system import user


async def is_private_root(client: BaseClient, path: str) -> bool:
    """Whether a path is the root of a private folder that has its keys."""
    if path == "/" or as_private_client(client):
        return False
    roots = PrivateRootFinder(client)
    return await roots.has_key_files(path) and await roots.is_root(path)


async def refuse_marker_overwrite(client: BaseClient, path: str) -> None:
    """Raise `ConflictError` if writing to a path would replace a marker file."""
    if not as_private_client(client) and await PrivateRootFinder(client).is_marker(path):
        raise ConflictError(f"{path} is a private folder; nothing was changed")


async def move(client: BaseClient, root: str, destination: str) -> int:
    """Move a private folder, and return the number of public links that moved with it."""
    await _require_unused_destination(client, destination)
    # Opening the folder writes the marker file.
    steps = (
        ["mv", root + SUFFIX, destination + SUFFIX],
        ["rm", root],
        ["private", "list", destination],
    )
    await _require_unrestricted_access(client, root, "moved", *steps)
    links = await client.move(root + SUFFIX, destination + SUFFIX)
    await put_marker(client, destination)
    if await PrivateRootFinder(client).is_marker(root):
        await client.delete(root)
    return links


async def _require_unrestricted_access(
    client: BaseClient, root: str, verb: str, *steps: list[str]
) -> None:
    """Reject a key whose rules may hide files. ``steps`` are the manual commands."""
    if await has_access_rules(client, root):
        by_hand = user.chain([command_lines.command_line(*step) for step in steps])
        raise CommandError(
            f"{root} was not {verb}: this API key or its user has rules. Files hidden by them "
            "would be left behind, where no passphrase can open them. Use a key without "
            f"rules, or if the rules hide nothing in the folder: {by_hand}",
            Exit.NODE_REFUSED,
        )


async def require_full_access_to_private_subfolders(
    client: BaseClient, folder: str, verb: str
) -> None:
    """Reject a key whose rules may hide files of a private folder inside ``folder``."""
    for root in [] if as_private_client(client) else await find_roots_below(client, folder):
        if is_inside(TreePath(root), TreePath(folder)) and await has_access_rules(client, root):
            raise CommandError(
                f"{folder} was not {verb}: it contains the private folder {root}, and this "
                "API key or its user has rules. Files hidden by them would be left behind, "
                "where no passphrase can open them. Use a key without rules, or first move "
                f"or delete {root} by itself",
                Exit.NODE_REFUSED,
            )


async def copy(client: BaseClient, root: str, destination: str) -> CopyResult:
    """Make a second private folder with the same key, passphrases and files."""
    await _require_unused_destination(client, destination)
    await client.copy(root + SUFFIX, destination + SUFFIX, exact=True)
    await put_marker(client, destination)
    return CopyResult([destination])


async def delete(client: BaseClient, root: str, *, recursive: bool) -> None:
    """Delete a private folder."""
    if not recursive:
        raise BadRequestError(f"{root} is a private folder; -r deletes it with all its contents")
    inside = f"{root}{SUFFIX}/"
    paths = (one.path for one in await client.conflicts())
    # Names with a dot belong to the format.
    if any(one.startswith(inside) and not one.startswith(f"{inside}.") for one in paths):
        raise ConflictError(
            f"{root} has conflicts, and a restore would recover only one side of each. "
            "Nothing was changed. Resolve them first: aeorsync conflicts list "
            f"{command_lines.quote(root)}. To delete it anyway: aeorsync rm -r "
            f"{command_lines.join([root + SUFFIX, root])}"
        )
    await _require_unrestricted_access(client, root, "deleted", ["rm", "-r", root + SUFFIX, root])
    with suppress(NotFoundError):
        await client.delete(root)
    await client.delete(root + SUFFIX, recursive=True, confirmed=True)


async def undelete(client: BaseClient, root: str) -> UndeleteResult | None:
    """Restore a deleted private folder. None if none was deleted at that path."""
    if (
        root == "/"
        or as_private_client(client)
        or not await PrivateRootFinder(client).was_root(root)
    ):
        return None
    if await client.exists(root):
        return None
    from aeorsync.client.private.store import map_concurrently  # noqa: PLC0415  # loads the ciphers

    done = UndeleteResult(path=root, paths=[root], missing=[], taken=[])
    steps = await _plan_undelete(client, root + SUFFIX)

    async def bring(path: str) -> None:
        try:
            back = await client.undelete(path, recursive=steps[path])
        except NotFoundError:
            if path in {root + SUFFIX, kdf}:
                raise
            done.missing.append(path)
        else:
            done.missing.extend(back.missing)
            done.taken.extend(back.taken)

    # Restore ``kdf.json`` last. Until then nodes allow restores in the store, so a retry can
    # resume.
    kdf = f"{root}{SUFFIX}/{KDF_FILE}"
    for _, some in groupby(sorted(steps.keys() - {kdf}, key=_depth), _depth):
        await map_concurrently(bring, some)
    if kdf in steps:
        await bring(kdf)
    await put_marker(client, root)
    return done


async def _plan_undelete(client: BaseClient, store: str) -> dict[str, bool]:
    """Return the paths to restore in a store, each with whether to restore recursively.

    When a node restores a folder, it also restores entries deleted shortly before the folder. Here
    those would be removed key slots, and files that are recorded as deleted. A store is deleted in
    one commit.
    """
    kdf = f"{store}/{KDF_FILE}"
    times = {one.path: one.deleted_at for one in await client.trash(store, None)}
    if kdf not in times:
        raise NotFoundError(f"nothing was deleted at {store}")
    # A commit of very many changes takes more than one millisecond of the node's clock.
    began = times[kdf] - (len(times) >> TICK_BITS)
    wanted = {path for path, at in times.items() if at >= began}
    if store in wanted and not any(began - MAX_GAP_MS <= at < began for at in times.values()):
        return {store: True}
    mixed = {up for path in (kdf, *times.keys() - wanted) for up in ancestors(TreePath(path))}
    whole = wanted - mixed
    return {path: path in whole for path in wanted if whole.isdisjoint(ancestors(TreePath(path)))}


def _depth(path: str) -> int:
    return path.count("/")


async def _require_unused_destination(client: BaseClient, destination: str) -> None:
    for path in (destination, destination + SUFFIX):
        if await client.exists(path):
            raise ConflictError(f"{path} exists; a private folder cannot replace it")


async def put_marker(client: BaseClient, root: str) -> None:
    """Write the marker file of a private folder, unless another client already has."""
    with suppress(PreconditionError):
        await client.put(root, MARKER_CONTENT, content_type=MARKER_TYPE, on_conflict="refuse")
