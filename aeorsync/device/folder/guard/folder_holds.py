"""The two cases in which the deletion guard stops every client, even for one file.

    case                                                    syncing resumes when
    ----                                                    --------------------
    the synced path is gone from the server                 its files are released or confirmed
    the server may be a different one, and has never seen   the folder is released, or these files
      a local version that it would delete or replace         are confirmed

Each check returns the error that tells the user, or None if the pass may continue. Blocking.
"""

from collections.abc import Collection, Container, Mapping
from collections.abc import Set as AbstractSet

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.guard.holds import HeldPaths, MassDeletionError, release_command
from aeorsync.device.folder.ledger.journal import Release
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Side
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.steps import Plan
from aeorsync.runtime.command_lines import forget_command


def check_missing_path(
    context: PassContext, options: Options, files: AbstractSet[str], held: HeldPaths, advice: str
) -> MassDeletionError | None:
    """Hold the local ``files`` that would be deleted together with the synced path.

    The path may have moved to where the key does not reach, so the user decides. ``advice``
    ends the message.
    """
    if options.max_delete.is_unlimited or files <= options.confirmed_paths | held.released:
        context.ledger.journal.remote_root_gone = None
        return None
    _hold(context, files - held.paths)
    root = context.root.path
    return MassDeletionError(
        f"{local.printable(context.scope.absolute(''))} was renamed, moved or deleted "
        "on the server, and this folder cannot follow. Syncing has stopped and your files are "
        f"kept. If it has a new path, stop this client, run `{forget_command(root)}` and sync "
        "with that path; a guest needs its owner to resume or renew the invitation. To delete "
        "the local files too, run "
        f"`{release_command(root, Side.LOCAL)}`{advice}",
        files,
    )


def check_server_in_doubt(
    context: PassContext,
    options: Options,
    plan: Plan,
    deleted: Mapping[str, bytes],
    never_seen: Container[str],
    advice: str,
) -> MassDeletionError | None:
    """Hold the folder if the plan would delete or replace a version that the server never saw.

    ``deleted`` has the contents of the files that the plan deletes locally.
    """
    journal = context.ledger.journal
    if not (options.max_delete.is_unlimited or journal.folder_hold is Release.RELEASED):
        arriving = {download.remote.content for download in plan.downloads}
        gone = [
            path
            for path, content in deleted.items()
            if path in never_seen and content not in arriving
        ]
        replaced = [
            download.path
            for download in plan.downloads
            if download.path in never_seen and download.replaces_content
        ]
        paths = {*gone, *replaced}
        if not paths <= options.confirmed_paths:
            _hold(context, None)
            return MassDeletionError(
                f"{len(gone)} files would be deleted locally and {len(replaced)} replaced by "
                "other versions, because the server has never seen the local versions. It "
                "may be another server or an older backup, or the key may see less than "
                "before. These files were kept. To accept the server's state, run "
                f"`{release_command(context.root.path, Side.LOCAL)}`{advice}",
                paths,
            )
        if not paths and context.ledger.pending_deletions():
            return None  # a later pass may still delete such a version
    journal.server_in_doubt = None
    return None


def _hold(context: PassContext, paths: Collection[str] | None) -> None:
    """Hold paths, or with None the whole folder. An earlier release does not apply to them."""
    journal = context.ledger.journal
    with context.ledger.transaction():
        if paths is None:
            journal.folder_hold = Release.WAITING
        else:
            journal.held.update(dict.fromkeys(paths, Release.WAITING))
        journal.has_new_releases = None
