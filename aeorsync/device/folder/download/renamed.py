"""Lets the download of a large file continue after the file or its directory was renamed."""

from contextlib import suppress

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.ledger import PartialDownload
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.steps import Plan, paths_of
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking


async def reassign_partials(context: PassContext, plan: Plan) -> None:
    """Give each partial file that its path no longer needs to a download of the same content."""
    ledger = context.ledger
    partials = await blocking.run(ledger.partial_downloads)
    if not partials:
        return
    begun = paths_of(partials)
    new_paths_by_content = {
        step.remote.content: step.path for step in plan.downloads if step.path not in begun
    }
    for partial in partials:
        if partial.content not in new_paths_by_content:
            continue
        if await _is_still_pending(context, partial.path):
            continue
        new_path = new_paths_by_content.pop(partial.content)
        reassigned = PartialDownload(new_path, partial.temp, partial.content)
        await blocking.run(ledger.add_partial_download, reassigned)
        await blocking.run(ledger.remove_partial_download, partial.path)
        plan.moved_partials[new_path] = local.sibling(partial.path, partial.temp)
    await _stop_transfers_at_old_paths(context, plan)


async def _stop_transfers_at_old_paths(context: PassContext, plan: Plan) -> None:
    """Stop the running downloads whose content the plan needs only at another path."""
    for transfer in context.transfers.downloads:
        content = transfer.step.remote.content
        is_wanted = any(step.remote.content == content for step in plan.downloads)
        if is_wanted and not await _is_still_pending(context, transfer.path):
            await context.transfers.downloads.stop(transfer.path)


async def _is_still_pending(context: PassContext, path: str) -> bool:
    """Whether a path has a pending remote change that is not a deletion."""
    return bool(await blocking.run(context.ledger.pending_at, path))


def move_partials(context: PassContext, plan: Plan) -> None:
    """Move the reassigned files into their new directories, which must exist. Blocking."""
    for target, temp in plan.moved_partials.items():
        with (
            suppress(AeorError),  # the download then starts again
            context.root.open_parent(temp) as (old_parent, name),
            context.root.open_parent(target) as (new_parent, _),
        ):
            if old_parent.path == new_parent.path:
                continue
            if fingerprint := old_parent.fingerprint(name):
                old_parent.move(name, new_parent, name, fingerprint)
