"""Sends the renames of items that exchange their names.

1. The exchange is recorded in the ledger.
2. Its first item moves to a temporary name.
3. The other items move, each to the name that has just become free.
4. The first item moves to its new name, and the record is removed.

After an interruption, the next pass asks the server which items have moved, and continues. If the
server refuses a rename, those before it are taken back, and the plan syncs the files one by one.
If the old name is no longer free either, the first item gets its new name with a number.
"""

from collections.abc import Awaitable, Callable, Collection
from typing import Final

from aeorsync.core.copy_names import next_numbered_name
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.exchanges import PlannedRename, unfinished_exchanges
from aeorsync.device.folder.model import local
from aeorsync.runtime import blocking

type SendRename = Callable[[str, int, str, Collection[str]], Awaitable[bool]]
"""Moves the item with a path and an identity to a target, and returns False if that is refused.

The last argument has the synced paths that items have left on the server.
"""

_MAX_NUMBERED_NAMES: Final = 5


async def send_exchange(
    context: PassContext, renames: list[PlannedRename], send: SendRename, sent: set[str]
) -> None:
    """Send renames in an order in which each frees a later one's name, and the last the first's.

    ``sent`` collects the old paths of the renames that were made.
    """
    first = renames[0]
    temporary, records = _temporary_name(first), unfinished_exchanges(context.ledger.journal)
    await blocking.run(records.update, {temporary: renames})
    if await send(first.source, first.created, temporary, sent):
        sent.add(first.source)
        if not await _complete(context, renames, send, sent):
            return
    await blocking.run(records.remove, [temporary])


async def resume_exchanges(context: PassContext, send: SendRename) -> bool:
    """Continue the recorded exchanges. Return whether one has ended by a rename."""
    records, has_renamed = unfinished_exchanges(context.ledger.journal), False
    for temporary, renames in (await blocking.run(records.all)).items():
        first, *others = renames
        identities = {temporary: first.created} | {one.source: one.created for one in others}
        found = await _locate(context, identities)
        path, created = found.get(temporary, ("", 0))
        if local.name(path) == local.name(temporary):
            moved = {source for source, (now, _) in found.items() if now != source}
            if path == temporary:
                has_ended = await _complete(context, renames, send, moved | {first.source})
            else:  # its directory has moved, so the recorded paths are outdated
                has_ended = await _give_numbered_name(path, created, first, send)
            if not has_ended:
                continue
            has_renamed = True
        await blocking.run(records.remove, [temporary])
    return has_renamed


def _temporary_name(rename: PlannedRename) -> str:
    """Return a path that was never used, so that the item keeps its identity there."""
    return f"{rename.source} (moving {rename.created:x})"


async def _complete(
    context: PassContext, renames: list[PlannedRename], send: SendRename, sent: set[str]
) -> bool:
    """Finish or undo a begun exchange. Return whether its temporary name is free again."""
    is_sent = await _send_rest(renames, send, sent)
    return is_sent or await _undo(context, renames, send, sent)


async def _send_rest(renames: list[PlannedRename], send: SendRename, sent: set[str]) -> bool:
    """Send the remaining renames. Return whether the first item has its new name."""
    first, *others = renames
    for source, created, target, after in others:
        if source not in sent and after in sent and await send(source, created, target, sent):
            sent.add(source)
    awaited = first.target
    if first.after == first.source:  # it moves into the item that takes its name
        awaited = next((one.source for one in others if one.target == first.source), "")
    return awaited in sent and await send(
        _temporary_name(first), first.created, first.target, sent
    )


async def _undo(
    context: PassContext, renames: list[PlannedRename], send: SendRename, sent: set[str]
) -> bool:
    """Take back the sent renames. Return whether the first item has left its temporary name."""
    first, *others = renames
    temporary = _temporary_name(first)
    made = [one for one in others if one.source in sent]
    found = await _locate(context, {one.source: one.created for one in made})
    for source, _, target, _ in reversed(made):
        path, created = found.get(source, ("", 0))
        if path == target and await send(target, created, source, ()):
            sent.remove(source)
    sent.remove(first.source)
    if await send(temporary, first.created, first.source, sent):
        return True
    return await _give_numbered_name(temporary, first.created, first, send)


async def _give_numbered_name(
    path: str, created: int, rename: PlannedRename, send: SendRename
) -> bool:
    """Give an item its new name with a number. Return whether that worked."""
    refused: set[str] = set()
    while len(refused) < _MAX_NUMBERED_NAMES:
        name = next_numbered_name(local.name(rename.target), refused)
        if await send(path, created, local.join(local.parent(path), name), ()):
            return True
        refused.add(name)
    return False


async def _locate(context: PassContext, identities: dict[str, int]) -> dict[str, tuple[str, int]]:
    """Return the current path and identity of the items that are still in this folder."""
    if not identities:
        return {}
    scope, found = context.scope, {}
    paths = {scope.absolute(path): path for path in identities}
    located = await context.server.locate({old: identities[path] for old, path in paths.items()})
    for old, path in paths.items():
        location = located.get(old)
        if location is None or location.path is None or location.created is None:
            continue
        if (now := scope.relative(location.path)) is not None:
            found[path] = now, location.created
    return found
