"""Keeps the downloads of pinned files out of the disk space that a mount reserves."""

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.steps import Download, Plan, paths_of
from aeorsync.device.folder.model.waits import Step

_NO_SPACE_MESSAGE = "it does not fit on this disk; it is downloaded when there is free space"


def find_new_downloads(context: PassContext, plan: Plan) -> list[Download]:
    """Return the downloads that will add a file to the disk, and have not begun. Blocking."""
    removed = (context.ledger.synced_state(step.path) for step in plan.local_deletes)
    moved = {synced.content for synced in removed if synced is not None}
    begun = paths_of(context.ledger.partial_downloads())
    return [
        step
        for step in plan.downloads
        if step.remote.is_file
        and step.fingerprint is None
        and step.remote.content not in moved
        and step.path not in begun
        and step.path not in context.transfers.downloads
    ]


def drop_downloads_beyond(
    context: PassContext, plan: Plan, downloads: list[Download], available: int
) -> None:
    """Remove and report those ``downloads`` that do not fit. A later pass retries them."""
    available -= sum(
        transfer.size - transfer.bytes_done for transfer in context.transfers.downloads
    )
    dropped = set()
    for step in sorted(downloads, key=lambda step: step.remote.size):
        available -= step.remote.size
        if available < 0:
            dropped.add(step.path)
            context.report_problem(step.path, ProblemReason.DISK, _NO_SPACE_MESSAGE)
    plan.remove_steps(Step.DOWNLOAD | Step.CONFLICT_UPDATE, dropped.__contains__)
