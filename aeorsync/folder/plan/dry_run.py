"""Reports a plan instead of executing it."""

from aeorsync.folder.context import PassContext
from aeorsync.folder.model.events import Planned, PlannedAction, ProblemReason
from aeorsync.folder.model.steps import Plan
from aeorsync.folder.plan.holds import MassDeletionError


def report_plan(context: PassContext, plan: Plan, stop: MassDeletionError | None) -> None:
    """Report and count the steps of a plan, and the reason why a real run would ``stop``."""
    stats = context.stats
    if stop is not None:
        context.report_problem("", ProblemReason.HELD, stop.message)
    context.report_problems(plan.problems)
    for download in plan.downloads:
        context.report(Planned(download.path, PlannedAction.DOWNLOAD, download.remote.size))
    for upload in plan.uploads:
        action = PlannedAction.CONFLICT if upload.is_conflict else PlannedAction.UPLOAD
        context.report(Planned(upload.path, action, upload.fingerprint.size))
    for step in plan.local_deletes:
        context.report(Planned(step.path, PlannedAction.DELETE_LOCAL))
    for delete in plan.remote_deletes:
        context.report(Planned(delete.path, PlannedAction.DELETE_REMOTE))
    stats.downloaded += len(plan.downloads)
    stats.uploaded += len(plan.uploads)
    stats.deleted_local += len(plan.local_deletes)
    stats.deleted_remote += len(plan.remote_deletes)
