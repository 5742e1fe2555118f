"""Reports local edits as problems in a folder that a command has listed as download-only.

The user never chose that direction, and may since have been given permission to edit. Such a
folder is recognized by its ``profile`` setting, which ``accept`` and ``add`` always write.
"""

from msgspec.structs import replace

from aeorsync.config.folders import SyncFolder
from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.model.events import Event, PassEnded, Problem, ProblemReason
from aeorsync.runtime.command_lines import command_line


def two_way_advice(folder: SyncFolder) -> str:
    """Return the sentence that says how to make a listed folder upload."""
    command = command_line("add", folder.local, "--two-way")
    return f"This folder only downloads. If you may edit it, run `{command}`"


def flag_unsent_edits(event: Event, folder: SyncFolder) -> Event:
    """Return an event of a listed folder, with skipped local changes turned into problems."""
    if folder.direction is not Direction.PULL or folder.profile is None:
        return event

    def flag(problem: Problem) -> Problem:
        if problem.why is not ProblemReason.LOCAL_CHANGE:
            return problem
        text = f"your change was not uploaded. {two_way_advice(folder)}"
        return Problem(problem.path, ProblemReason.REFUSED, text)

    if isinstance(event, PassEnded):
        problems = tuple(flag(problem) for problem in event.outcome.problems)
        return PassEnded(replace(event.outcome, problems=problems))
    if isinstance(event, Problem):
        return flag(event)
    return event
