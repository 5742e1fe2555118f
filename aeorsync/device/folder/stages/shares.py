"""The stage of a sync pass that finds the shares, and brings back those that left the disk.

It applies to a home, and to a folder that syncs ``/``. It runs before moves are followed, so a
share that was dragged elsewhere is uploaded there as a copy. Any other folder may itself be a
share, whose end this stage reports if no file does.
"""

from contextlib import suppress
from pathlib import Path
from typing import Final, cast

from aeorsync.core.home import SHARED_NAME
from aeorsync.core.times import NS_PER_MS
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.guard import holds, share_deletions
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Noted, ProblemReason
from aeorsync.device.folder.model.local import WHOLE_FOLDER, LocalChanges
from aeorsync.device.folder.model.options import RestorePass, RestoreStep
from aeorsync.device.folder.model.remote import SharingServer, is_folder
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.plan import restoring
from aeorsync.errors import ConflictError, DeniedError, NotFoundError
from aeorsync.runtime import blocking, presence
from aeorsync.runtime.command_lines import command_line
from aeorsync.wire.trash import TrashRequest

_RESTORED_MESSAGE: Final = (
    "it was deleted while the share's directory was being removed, so it is back in the share"
)


async def check_shares(
    pair: SyncPair, context: PassContext, changes: LocalChanges, *, is_full: bool
) -> bool:
    """Update `SyncPair.shares`. Return whether one was removed, which requires a full pass."""
    if is_full and not changes and await _is_empty_and_hidden(pair):
        context.report_problem(WHOLE_FOLDER, ProblemReason.REFUSED, _describe_hidden(context))
    can_have_shares = pair.scope.is_home or not pair.scope.prefix
    if not can_have_shares or pair.mount or pair.private:
        return False
    server = cast("SharingServer", pair.server)
    missing = {path for path, change in changes.items() if change.fingerprint is None}
    # Any change of the shares causes a listing, and therefore a full pass.
    may_have_changed = is_full and (pair.scope.is_home or bool(pair.shares))
    if missing or may_have_changed:
        await _update_shares(server, pair)
    if not missing or not pair.sends_deletions:
        return False
    removed = await blocking.run(_find_removed, pair, missing)
    if is_full:  # otherwise the full pass that follows brings them back
        for share in removed:
            if not pair.options.dry_run:
                await _restore_on_server(server, context, share)
            await blocking.run(_download_again, context, share, changes)
    return bool(removed)


def convert_to_home(folder: Path, ledger: Ledger, *, is_new_here: bool) -> None:
    """Make a plain folder a home. Raise if shares and own files would be taken for each other.

    ``is_new_here`` means that this computer has no record of the home (`plan.found_in_shares`).
    """
    if ledger.is_home:
        raise ConflictError(
            f'this folder is a home, and a plain sync would upload "{SHARED_NAME}" as your own '
            "files. Nothing was changed. Keep `home = true` for it in aeorsync.toml, and run "
            "`aeorsync sync --all`"
        )
    has_shared_directory = presence.exists(folder / SHARED_NAME)
    if ledger.synced_state(SHARED_NAME) or (has_shared_directory and not ledger.is_empty()):
        raise ConflictError(
            f'this folder cannot become a home, because it has its own "{SHARED_NAME}". Nothing '
            "was changed. If those are your own files, rename it and sync once without `home = "
            "true`. If they are other people's, first run "
            f"`{command_line('sync', 'forget', folder)}`"
        )
    with ledger.transaction():
        ledger.make_home()
        ledger.journal.has_unchecked_shares = is_new_here and has_shared_directory
        ledger.journal.request_listing()


async def _is_empty_and_hidden(pair: SyncPair) -> bool:
    """Whether the server no longer shows an empty synced directory, and not for a deletion."""
    ledger, path = pair.ledger, pair.scope.prefix

    def read_lost_identity() -> int | None:
        created, reported = ledger.items.at([WHOLE_FOLDER])[WHOLE_FOLDER]
        return created if reported is None and ledger.is_empty() else None

    created = await blocking.run(read_lost_identity)
    if created is None:
        return False
    location = (await pair.server.locate({path: created})).get(path)
    if location is None or location.state != "gone":
        return False
    return not (await pair.server.deleted_versions(TrashRequest([path]))).items


def _describe_hidden(context: PassContext) -> str:
    return local.printable(
        f"{context.scope.prefix} is no longer shared with you, or is gone from the server. "
        "Syncing continues if it returns. To stop syncing this folder, run "
        f"`{command_line('remove', context.root.path)}`"
    )


async def _update_shares(server: SharingServer, pair: SyncPair) -> None:
    relative_paths = map(pair.scope.relative, await server.shared_paths())
    # This leaves out the shares outside of the folder, and the folder itself.
    pair.shares = {path for path in relative_paths if path}
    await blocking.run(setattr, pair.ledger.journal, "shares", sorted(pair.shares) or None)


def _find_removed(pair: SyncPair, missing: set[str]) -> list[str]:
    """Return the shares that have missing entries, and no directory on the disk. Blocking."""
    affected = pair.shares & (missing | local.ancestor_folders(missing))
    return [share for share in affected if not is_folder(pair.root.fingerprint(share))]


async def _restore_on_server(server: SharingServer, context: PassContext, share: str) -> None:
    """Undo the deletions that were sent while the directory was being removed, and name them."""
    removed_ms = await blocking.run(_removal_time_ms, context, share)
    to_restore = await blocking.run(
        share_deletions.find_removal, context.ledger, share, removed_ms
    )
    for path in to_restore:
        try:
            await server.restore_deleted(context.scope.absolute(path))
        except (ConflictError, DeniedError, NotFoundError) as error:
            context.report(Noted(path, f"it was not restored on the server: {error.message}"))
        else:
            context.report(Noted(path, _RESTORED_MESSAGE))
    earlier = await blocking.run(
        share_deletions.find_before_removal, context.ledger, share, removed_ms
    )
    if earlier:
        context.report(Noted(share, _describe_earlier_deletions(context, share, earlier)))


def _describe_earlier_deletions(context: PassContext, share: str, deleted: list[str]) -> str:
    """Return the note about deletions that stay, since a long pause can split a removal."""
    restore_command = command_line("restore", context.root.path / deleted[0])
    if len(deleted) == 1:
        text = "1 file that you deleted earlier stays deleted. To bring it back, run"
    else:
        list_command = command_line("history", context.root.path / share, "--details")
        text = (
            f"{len(deleted)} files that you deleted earlier stay deleted. `{list_command}` shows "
            "them. Bring back a file or a directory by its path, as in"
        )
    return local.printable(f"{text} `{restore_command}`")


def _removal_time_ms(context: PassContext, share: str) -> int:
    """Return the latest time at which a directory can have left its parent. Blocking.

    The pass that notices it may come much later, as on a laptop that was closed.
    """
    for ancestor in local.ancestors_and_root(share):
        with suppress(OSError):
            modified_ns = (context.root.path / ancestor).stat().st_mtime_ns
            return min(modified_ns, context.began_ns) // NS_PER_MS
    return context.began_ns // NS_PER_MS


def _download_again(context: PassContext, share: str, changes: LocalChanges) -> None:
    """Forget a removed share's files and deletions, so that it is downloaded again. Blocking."""
    ledger = context.ledger
    refill = RestorePass(RestoreStep.REFILL, share)
    with ledger.transaction():
        restoring.forget_missing(ledger, refill, changes.values())
        holds.forget_held(ledger, refill)
        share_deletions.forget(ledger, [share])
    text = (
        "it is shared with you, so it stays on the server and will be downloaded again. To keep "
        f"it off this computer, run `{command_line('remove', context.root.path / share)}`"
    )
    context.report(Noted(share, local.printable(text)))
