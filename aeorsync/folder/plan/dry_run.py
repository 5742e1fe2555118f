"""Reports a plan instead of carrying it out."""

from aeorsync.folder.context import PassContext
from aeorsync.folder.model.events import Planned, PlannedAction
from aeorsync.folder.model.steps import Plan


def report_plan(work: PassContext, plan: Plan) -> None:
    """Report and count the steps of a plan, for a dry run."""
    stats = work.stats
    work.report_problems(plan.problems)
    for take in plan.downloads:
        work.report(Planned(take.path, PlannedAction.DOWNLOAD, take.remote.size))
    for give in plan.uploads:
        act = PlannedAction.CONFLICT if give.is_conflict else PlannedAction.UPLOAD
        work.report(Planned(give.path, act, give.fingerprint.size))
    for step in plan.local_deletes:
        work.report(Planned(step.path, PlannedAction.DELETE_LOCAL))
    for drop in plan.remote_deletes:
        work.report(Planned(drop.path, PlannedAction.DELETE_REMOTE))
    stats.downloaded += len(plan.downloads)
    stats.uploaded += len(plan.uploads)
    stats.deleted_local += len(plan.local_deletes)
    stats.deleted_remote += len(plan.remote_deletes)
