"""Deletes git's bookkeeping files together with their repository.

An edit normally wins over a deletion. But ``git status`` alone rewrites ``.git/index``, and a
repository must not come back as that one file. If one side has deleted ``HEAD`` and the other side
has changed only bookkeeping files (see `program_files`), those files are deleted too. Staging or
committing new content adds other files, and the bookkeeping files are then kept.
"""

from collections.abc import Collection, Iterable

from aeorsync.core.versions import Kind
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.steps import DeleteLocal, DeleteRemote, Download, Plan, Upload
from aeorsync.device.folder.scan.program_files import GIT, is_git_bookkeeping


def delete_git_bookkeeping(plan: Plan, kept: Collection[str]) -> None:
    """Replace transfers of bookkeeping files in deleted repositories with deletions.

    ``kept`` are paths that were deleted on the server but stay locally because of the options.
    """
    gone = _bookkeeping_only(plan.uploads, (step.path for step in plan.local_deletes))
    skipped = _bookkeeping_only(plan.uploads, kept)
    if gone or skipped:
        plan.local_deletes += [
            DeleteLocal(upload.path, upload.fingerprint)
            for upload in plan.uploads
            if upload.path in gone
        ]
        plan.local_deletes.sort(key=lambda step: step.path)
        plan.uploads = [
            upload
            for upload in plan.uploads
            if not (upload.path in gone or upload.path in skipped)
        ]
    if gone := _bookkeeping_only(plan.downloads, (step.path for step in plan.remote_deletes)):
        plan.remote_deletes += [
            _remote_deletion(download) for download in plan.downloads if download.path in gone
        ]
        plan.remote_deletes.sort(key=lambda step: step.path)
        plan.downloads = [download for download in plan.downloads if download.path not in gone]


def _bookkeeping_only(transfers: Iterable[Upload | Download], deleted: Iterable[str]) -> set[str]:
    """Return the transferred paths in deleted repositories with only bookkeeping changes."""
    heads = (path for path in deleted if f"/{path}".endswith(f"/{GIT}/HEAD"))
    changed: dict[str, list[Upload | Download]] = {local.parent(path): [] for path in heads}
    for step in transfers if changed else ():
        for directory in changed.keys() & local.path_and_ancestors(step.path):
            changed[directory].append(step)
    return {
        step.path
        for steps in changed.values()
        if all(_kind(step) == Kind.DIRECTORY or is_git_bookkeeping(step.path) for step in steps)
        for step in steps
    }


def _kind(step: Upload | Download) -> int:
    return step.fingerprint.kind if isinstance(step, Upload) else step.remote.kind


def _remote_deletion(download: Download) -> DeleteRemote:
    remote_state = download.remote
    fingerprint = local.Fingerprint(Kind(remote_state.kind), remote_state.size)
    return DeleteRemote(
        download.path,
        remote_state.to_synced_state(fingerprint, None),
        remote_state.etag or remote_state.base,
    )
