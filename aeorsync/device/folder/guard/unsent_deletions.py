"""Holds the deletions that only an outdated record shows.

A path without synced state that only the server has is downloaded. That would undo a deletion that
was not sent yet. These records still tell which paths were synced and are missing:

    record                       written when                       the path may also be missing
    ------                       ------------                       ----------------------------
    `Journal.missing`            the ledger is older than the disk  because another computer has
                                                                      deselected it
    the cursor in the folder's   another computer has synced the    because an ignore file has left
      generation                   disk, or the ledger is lost        it out until now, or because
                                                                      this is a partial copy
    `local_checks.last_synced`   the user runs ``sync forget``      because of an accident
    `download.install_log`       a download is about to get its     because its temporary file was
                                   name, until it is recorded         deleted

If the server still has that version, the path gets its synced state back, and its deletion is held
at any limit. Otherwise the server's state wins, as an edit wins over a deletion.
"""

import posixpath
from collections.abc import Container, Mapping

from msgspec.structs import replace

from aeorsync.client.calls.changes import diff_pages
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.generation import Generation
from aeorsync.device.folder.ledger.journal import Hold, Release
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.events import Side
from aeorsync.device.folder.model.local import FOLDER_FINGERPRINT, Fingerprint, SyncedState
from aeorsync.device.folder.model.remote import RemoteState
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.folder.scan.scan import PRIVATE_EXCLUSION
from aeorsync.runtime import blocking


def has_left_out_paths(ledger: Ledger) -> bool:
    """Whether only this ledger knows why the disk lacks some paths. A cursor would hide that."""
    reasons = set(ledger.journal.exclusions.all().values())
    return bool(ledger.journal.deselected or reasons - {PRIVATE_EXCLUSION})


async def note_missing_from_disk(context: PassContext, generation: Generation) -> None:
    """Add the paths to `Journal.missing` that are unchanged since another ledger had them."""
    cursor = await blocking.run(generation.read_left_cursor, context.scope)
    if not cursor:
        return
    changed = set[str]()
    async for page in diff_pages(context.server.diff, cursor, context.scope.globs):
        if page.full:  # the cursor is of another node, or of a key with other rules
            return
        changed.update(remote.read_page(page, context.scope))
    await blocking.run(_note_missing_except, context, changed)
    if not generation.is_rolled_back:  # a new ledger must not read the cursor again
        await blocking.run(generation.increment, context.scope)


def _note_missing_except(context: PassContext, changed: Container[str]) -> None:
    ledger = context.ledger
    ledger.journal.missing.update(
        {
            path: state.version
            for path, row in ledger.each_pending()
            if path not in changed and (state := remote.decode(row))
            if ledger.synced_state(path) is None and not context.root.exists(path)
        }
    )


def hold_missing(
    context: PassContext, rules: Ignore, pending: Mapping[str, bytes], *, may_delete: bool
) -> set[str]:
    """Turn `Journal.missing` into held deletions. Return the paths to scan again. Blocking."""
    ledger, journal = context.ledger, context.ledger.journal
    states = _find_unchanged(context, rules, pending) if may_delete else {}
    files = [path for path, state in states.items() if not state.is_folder]
    # The guard holds only files, and the directories above them.
    tops = states.keys() & {*files, *local.ancestor_folders(files)}
    synced = {path: _synced_state(states[path]) for path in states if local.is_within(path, tops)}
    with ledger.transaction():
        ledger.record_synced(sorted(synced.items()))
        ledger.clear_pending(synced)
        journal.missing.clear()
        if files:
            journal.held.update(dict.fromkeys(files, Release.WAITING))
            hold = Hold(
                side=Side.REMOTE,
                directory=posixpath.commonpath(list(map(local.parent, files))),
                before_ms=context.began_ns // NS_PER_MS,
                count=len(files),
                is_uncertain=True,
            )
            journal.holds = [*(x for x in journal.holds or () if x.side is Side.LOCAL), hold]
    return set(synced)


def _find_unchanged(
    context: PassContext, rules: Ignore, pending: Mapping[str, bytes]
) -> dict[str, RemoteState]:
    """Return the server's states of the missing paths that it has as they were synced."""
    selection = PathFilter(context.root, rules)
    return {
        path: state
        for path, synced in context.ledger.journal.missing.all().items()
        if (state := remote.decode(pending.get(path)))
        and synced in {state.version, state.content.hex()}
        and not state.losers
        and selection.includes(path, is_folder=state.is_folder)
        and not context.root.exists(path)
    }


def _synced_state(state: RemoteState) -> SyncedState:
    if state.is_folder:
        return SyncedState(FOLDER_FINGERPRINT)
    fingerprint = Fingerprint(
        Kind(state.kind), state.size, state.mtime_ns, executable=state.executable
    )
    return replace(state.to_synced_state(fingerprint, None), is_racy=True)
