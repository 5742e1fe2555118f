"""The stage of a sync pass that transfers and deletes files, and maintains conflict copies.

A pass loads this module only when its plan has such steps. The modules behind it take longer to
load than a pass with nothing to do takes to run.
"""

from aeorsync.device.folder.conflicts import (
    merge_new_conflicts,
    push_copy_edits,
    update_conflict_copies,
)
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.download.local_writer import LocalWriter
from aeorsync.device.folder.download.pull import pull
from aeorsync.device.folder.model.local import WHOLE_FOLDER
from aeorsync.device.folder.model.remote import RemoteStates
from aeorsync.device.folder.model.steps import ConflictCopyEdit, Plan, paths_of
from aeorsync.device.folder.model.waits import Step
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.plan import deleted_directories
from aeorsync.device.folder.stages.crossed_modes import resolve_private_conflicts
from aeorsync.device.folder.top_directory import create_remote_top
from aeorsync.device.folder.upload.push import push
from aeorsync.runtime import blocking


async def execute_steps(pair: SyncPair, context: PassContext, plan: Plan) -> None:
    """Download, upload, send edited conflict copies, then write new copies."""
    # Transfers are no part of a scan's cost (`watch.scan_interval`).
    with blocking.count_processor_time(None):
        await _execute_in_order(pair, context, plan)


async def _execute_in_order(pair: SyncPair, context: PassContext, plan: Plan) -> None:
    # A directory can be deleted only after the conflict copies in it, so those steps run last.
    first, last = (
        deleted_directories.split_at_conflicts(plan) if plan.conflict_updates else (plan, Plan())
    )
    if first.downloads or first.local_deletes:
        # A few saves must not wait for a long download.
        is_brief = pair.is_watching and 0 < len(plan.uploads) < len(first.downloads)
        await pull(context, first, pair.clock, is_brief=is_brief)
    if plan.uploads:
        await _create_missing_top(pair)
    if plan.uploads or plan.remote_deletes:
        await push(context, plan)
        if not pair.is_watching:
            await merge_new_conflicts(context)
    # An edited copy is committed together with the conflict's winning version. `push` may
    # replace or delete that version, so it runs first.
    if plan.copy_edits:
        edits = _postpone_copies_with_their_files(context, plan)
        deletes = pair.may_upload and pair.options.delete_remote
        await push_copy_edits(context, edits, pushes=pair.may_upload, deletes=deletes)
    if plan.conflict_updates:
        states: RemoteStates = plan.conflict_updates
        if pair.private is not None and pair.may_upload:
            states = await resolve_private_conflicts(context, pair.private, states)
        writer = LocalWriter(context, pair.clock)
        await update_conflict_copies(context, writer, states, pushes=pair.may_upload)
    if last.downloads or last.local_deletes:
        await pull(context, last, pair.clock)


async def _create_missing_top(pair: SyncPair) -> None:
    """Create the synced path on the server with the folder's mode, unless the server has it."""
    if pair.mount is not None or pair.private is not None or pair.scope.is_home:
        return  # the local mode is not that of the server's directory
    identities = await blocking.run(pair.ledger.items.at, [WHOLE_FOLDER])
    if identities[WHOLE_FOLDER].reported is None:
        await create_remote_top(pair.server, pair.scope, pair.root.path)


def _postpone_copies_with_their_files(context: PassContext, plan: Plan) -> list[ConflictCopyEdit]:
    """Leave a copy to the pass that will send its file. Return the edits to send now.

    Sending the copy first would give the file a new version, which would survive its deletion. A
    retried upload does not delay its copies, because a file can keep changing for hours.
    """
    remaining, order = context.remaining, context.deletion_order
    deferred = set(remaining.deferred)
    unsent = paths_of(plan.remote_deletes) - context.stats.synced_paths
    retried = remaining.retry_paths & unsent
    edits = []
    for edit in plan.copy_edits:
        if edit.path in deferred:
            remaining.deferred.append(edit.change.path)
        elif edit.path in retried:
            remaining.retry_paths.add(edit.change.path)
        elif edit.kind is Step.COPY_EDIT or edit.path not in order.postponed:
            edits.append(edit)
    return edits
