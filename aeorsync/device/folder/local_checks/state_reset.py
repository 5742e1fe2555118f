"""Discards synced state that has become unreliable, so both sides merge as in a first sync.

    since the last pass                          synced state is discarded for
    -------------------                          -----------------------------
    the folder was restored to an older state    every path that differs from its synced state
    the ledger was restored, or another          every path that is missing locally
      computer has synced the folder
    syncing of local deletions was enabled       paths deleted locally in the meantime
    syncing of remote deletions was enabled      paths deleted remotely in the meantime
    the client was upgraded from 0.6.0           the leftovers that it had yet to delete

A path without synced state is never deleted. It is copied from the side that has it. But a local
file may be older than the remote one, as in an old copy that is synced for the first time, or on a
disk that another computer also syncs. The server recognizes its earlier versions by content
(`adopt_outdated_files`), and its current state then wins. This also applies to the copies of
resolved conflicts. `guard.leftovers` withholds the files that others have deleted, and
`guard.unsent_deletions` holds those that are missing from a folder that is newer than its ledger.

`disk.generation` tells which of the two is older.
"""

from collections.abc import Collection, Container, Iterable, Mapping

import msgspec
from msgspec.structs import replace

from aeorsync.core.copy_names import looks_like_copy, original_name
from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.file_content import read_files
from aeorsync.device.folder.disk.generation import RelativeAge
from aeorsync.device.folder.ledger import deselected, withheld_paths
from aeorsync.device.folder.ledger.installs import unrecorded_installs
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.local import Content, LocalChange, LocalChanges, SyncedState
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import RemoteState, RemoteStates, is_file
from aeorsync.runtime import blocking
from aeorsync.wire import limits


class ResetReasons(msgspec.Struct, frozen=True):
    """The reasons to discard synced state before a pass.

    Attributes:
        local_deletes_enabled: Whether local deletions are synced now, but were not before.
        remote_deletes_enabled: Whether remote deletions are synced now, but were not before.
        has_stale_copies: Whether the ledger has `Journal.stale_copies`.
    """

    age: RelativeAge = RelativeAge.SAME
    local_deletes_enabled: bool = False
    remote_deletes_enabled: bool = False
    has_stale_copies: bool = False

    @property
    def is_needed(self) -> bool:
        """Whether any state must be discarded."""
        return self != ResetReasons()


def find_reset_reasons(ledger: Ledger, options: Options, age: RelativeAge) -> ResetReasons:
    """Return the reasons to discard synced state. Blocking."""
    now = deletion_flags(options)
    before = ledger.journal.deletion_flags or _legacy_deletion_flags(ledger)
    return ResetReasons(
        age,
        local_deletes_enabled=(before[0], now[0]) == ("0", "1"),
        remote_deletes_enabled=(before[1], now[1]) == ("0", "1"),
        has_stale_copies=bool(ledger.journal.stale_copies),
    )


def _legacy_deletion_flags(ledger: Ledger) -> str:
    """Infer `deletion_flags` from the problems that an older release recorded."""
    reasons = {reason for _, reason, _ in ledger.journal.problems or []}
    sends = ProblemReason.LOCAL_CHANGE.value not in reasons
    receives = ProblemReason.REMOTE_CHANGE.value not in reasons
    return f"{int(sends)}{int(receives)}"


def deletion_flags(options: Options) -> str:
    """Return two digits that say whether local and remote deletions are synced."""
    sends = options.direction is not Direction.PULL and options.delete_remote
    receives = options.direction is not Direction.PUSH and options.delete_local
    return f"{int(sends)}{int(receives)}"


def discard_unreliable(
    ledger: Ledger, reasons: ResetReasons, local_changes: Iterable[LocalChange]
) -> None:
    """Discard the unreliable synced state. Blocking.

    ``local_changes`` are all paths that differ from their synced state.
    """
    is_old = reasons.age is not RelativeAge.SAME
    known = [found for found in local_changes if not found.is_untracked]
    gone = [found for found in known if found.fingerprint is None]
    lost = (
        known
        if reasons.age is RelativeAge.FOLDER_OLDER
        else gone
        if is_old or reasons.local_deletes_enabled
        else []
    )
    journal = ledger.journal
    with ledger.transaction():
        if reasons.remote_deletes_enabled or reasons.has_stale_copies:
            _discard_unapplied_deletions(ledger, reasons, {found.path for found in known})
        _forget_with_copies(ledger, lost)
        if reasons.age is RelativeAge.LEDGER_OLDER and not reasons.local_deletes_enabled:
            journal.missing.update(
                {x.path: x.synced.version or x.synced.content.hex() for x in gone if x.synced}
            )
        if is_old:
            journal.unconfirmed_commits.clear()
            journal.conflicts.clear()
            journal.tombstones.clear()
        if is_old or reasons.remote_deletes_enabled or reasons.has_stale_copies:
            begin_fresh_start(ledger, trusts_dates=not is_old)
        journal.unreported_changes.clear()
        unrecorded_installs(journal).clear()
        ledger.clear_pending(ledger.pending_paths())
        journal.request_listing()


def _forget_with_copies(ledger: Ledger, changes: Collection[LocalChange]) -> None:
    ledger.forget(found.path for found in changes)
    for found in changes:
        if found.copy is not None:
            ledger.drop_copy(found.path)


def _discard_unapplied_deletions(
    ledger: Ledger, reasons: ResetReasons, changed: Container[str]
) -> None:
    """Leave them to `stages.former_state`, and the unrestorable ones to `guard.leftovers`."""
    deleted = ledger.pending_deletions()
    if not reasons.remote_deletes_enabled:
        deleted &= ledger.journal.stale_copies.all().keys()
    unchanged = ledger.synced_states(path for path in deleted if path not in changed)
    withheld_paths.add_suspects(ledger, {at: one.fingerprint for at, one in unchanged.items()})
    # A stale copy has no version, because it was never synced.
    synced = {at: one.content.hex() for at, one in unchanged.items() if one.version}
    deselected.add_versions(ledger, synced)
    ledger.forget(deleted)
    ledger.journal.stale_copies.clear()


def begin_fresh_start(ledger: Ledger, *, trusts_dates: bool = True) -> None:
    """Make the next full pass search for `guard.leftovers`. Blocking.

    With ``trusts_dates``, files written after the last full pass are not leftovers.
    """
    journal = ledger.journal
    with ledger.transaction():
        if journal.fresh_start is None or not trusts_dates:
            journal.fresh_start = (journal.last_full_pass_ms or 0) if trusts_dates else 0
        # These paths were created again, so their tombstones do not show that a file was put back.
        gone = journal.tombstones
        gone.remove_entries(entry for entry in gone.entries() if ledger.synced_state(entry.path))


async def adopt_outdated_files(
    context: PassContext,
    local_changes: LocalChanges,
    remote_changes: Iterable[tuple[str, bytes]],
    *,
    is_rolled_back: bool,
) -> tuple[dict[str, LocalChange], dict[str, bytes]]:
    """Record local files as synced if the server recognizes them as older versions.

    The pass then replaces them, or deletes the conflict copies. ``is_rolled_back`` means that the
    folder or its ledger was restored to an older state.

    Returns:
        The local changes without these files, including any contents that were read. Also the new
        pending changes: deletions that the server had no reason to report.
    """
    remaining = dict(local_changes)
    if not local_changes:
        return remaining, {}
    remote_states = {path: remote.decode(row) for path, row in remote_changes}
    copies = await _find_unrecorded_copies(
        context, local_changes, remote_states, is_rolled_back=is_rolled_back
    )
    if not (copies or remote_states):
        return remaining, {}
    files = {
        path: change
        for path, change in local_changes.items()
        if _is_file(change)
        and (
            path in copies
            or _may_be_outdated(change, remote_states, is_rolled_back=is_rolled_back)
        )
    }
    if files and not is_rolled_back:
        files = _without_renamed(files, local_changes, remote_states)
    if not files:
        return remaining, {}
    # An unrecorded conflict copy may be left over from a resolved conflict.
    original_paths = {path: path for path in files}
    for path in copies & files.keys():
        original_paths[path] = local.sibling(path, original_name(local.name(path)))
    contents, matching = await blocking.run(
        _compare_with_remote, context, files, original_paths, remote_states
    )
    differing = {path: contents[path] for path in contents.keys() - matching}
    older = (matching & copies) | await _find_in_history(context, differing, original_paths)
    for path, content in contents.items():
        remaining[path] = replace(files[path], content=content, is_unread=False)
    # An old version of a deleted file may have been put back, so it must not be deleted.
    if deleted := {path for path in older - copies if remote_states[path] is None}:
        remaining |= await _make_suspects(context.ledger, [remaining[path] for path in deleted])
    deletions = await record_as_outdated(context, remaining, older - deleted, remote_states)
    return remaining, deletions


async def _make_suspects(ledger: Ledger, files: Collection[LocalChange]) -> LocalChanges:
    """Leave files to `guard.leftovers`. Return their changes without the synced state."""
    fingerprints = {file.path: file.fingerprint for file in files if file.fingerprint}
    await blocking.run(withheld_paths.add_suspects, ledger, fingerprints)
    return {file.path: replace(file, synced=None) for file in files}


async def _find_unrecorded_copies(
    context: PassContext,
    local_changes: LocalChanges,
    remote_states: Mapping[str, remote.RemoteState | None],
    *,
    is_rolled_back: bool,
) -> set[str]:
    """Return the local-only paths that may be conflict copies whose records were lost."""
    copies = {
        path
        for path, change in local_changes.items()
        if change.synced is None
        and not remote_states.get(path)
        and looks_like_copy(local.name(path))
    }
    if copies and (is_rolled_back or await blocking.run(_is_first_sync, context.ledger)):
        return copies
    return set()


def _is_first_sync(ledger: Ledger) -> bool:
    """Whether no pass has checked the folder yet. `stages.equal_files` may have recorded files."""
    is_unchecked = ledger.journal.fresh_start is not None and not ledger.journal.last_full_pass_ms
    return is_unchecked or ledger.is_empty()


def _without_renamed(
    files: LocalChanges,
    local_changes: LocalChanges,
    remote_states: Mapping[str, remote.RemoteState | None],
) -> dict[str, LocalChange]:
    """Leave out the files that the user has moved from a path where the server still has them.

    The pass removes such a file from its old path, so it must not be replaced at the new one.
    """
    left = {
        change.synced.fingerprint[:3]
        for path, change in local_changes.items()
        if change.synced and remote_states.get(path, change) is not None
    }
    return {
        path: change
        for path, change in files.items()
        if change.synced or not (change.fingerprint and change.fingerprint[:3] in left)
    }


async def record_as_outdated(
    context: PassContext,
    local_changes: dict[str, LocalChange],
    older: Collection[str],
    pending: Container[str],
) -> dict[str, bytes]:
    """Record files as synced in their local state, so that the remote state wins.

    The ``older`` files are removed from ``local_changes``, unless they changed again. ``pending``
    are the paths with a pending remote change. Returns the new pending deletions.
    """
    contents = await blocking.run(
        read_contents, context, {path: local_changes[path] for path in older}
    )
    gone = {path: b"" for path in contents if path not in pending}
    states = [
        (path, unversioned_state(local_changes.pop(path), contents[path]))
        for path in sorted(contents)
    ]

    def record() -> None:
        with context.ledger.transaction():
            context.ledger.record_synced(states)
            context.ledger.add_pending(gone)

    if states:
        await blocking.run(record)
    return gone


def _is_file(found: LocalChange) -> bool:
    return is_file(found.fingerprint) and found.copy is None


def _may_be_outdated(
    found: LocalChange, remote_states: RemoteStates, *, is_rolled_back: bool
) -> bool:
    """Whether a local file differs from the remote state and may be the older one."""
    remote_state = remote_states.get(found.path)
    if found.synced is None:
        return is_file(remote_state)
    # If the server still has the synced version, the local file is a newer edit.
    has_remote_change = remote_state is None or remote_state.version != found.synced.version
    return is_rolled_back and found.path in remote_states and has_remote_change


def read_contents(context: PassContext, files: LocalChanges) -> dict[str, Content]:
    """Return the contents of those files that are still as the scan found them. Blocking.

    A file that is too large for any server is left out, because reading it could take hours.
    """
    contents = {path: found.content for path, found in files.items() if found.content is not None}
    unread = {
        path: found.fingerprint
        for path, found in files.items()
        if found.content is None and found.fingerprint is not None
        if found.fingerprint.size <= limits.MAX_FILE
    }
    return contents | read_files(context.root, unread, keep_data=False).contents


def _compare_with_remote(
    context: PassContext,
    files: LocalChanges,
    original_paths: Mapping[str, str],
    remote_states: RemoteStates,
) -> tuple[dict[str, Content], set[str]]:
    """Return the contents of files, and which of them the server has now. Blocking.

    ``original_paths`` maps each file to the path at which the server has or had it.
    ``remote_states`` holds the remote states that differ from the synced ones.
    """
    contents = read_contents(context, files)
    matching = set()
    for path, content in contents.items():
        at = original_paths[path]
        remote_state = (
            remote_states[at] if at in remote_states else context.ledger.synced_state(at)
        )
        losers = remote_state.losers if isinstance(remote_state, RemoteState) else ()
        if remote_state is not None and content.hash in {
            remote_state.content,
            *(x.content for x in losers),
        }:
            matching.add(path)
    return contents, matching


async def _find_in_history(
    context: PassContext, contents: Mapping[str, Content], original_paths: Mapping[str, str]
) -> set[str]:
    """Return the files whose content the server once had at their original path."""
    found, left = set[str](), dict(contents)
    while left:
        # A request can query one content per path, but a path may have several copies.
        queried = {context.scope.absolute(original_paths[path]): path for path in left}
        known = await context.server.find_replaced_contents(
            {at: left[path].hash for at, path in queried.items()}
        )
        found.update(path for at, path in queried.items() if at in known)
        for path in queried.values():
            del left[path]
    return found


def unversioned_state(found: LocalChange, content: Content) -> SyncedState:
    """Return the synced state of a file whose version is unknown."""
    assert found.fingerprint is not None, "the file must exist"  # noqa: S101
    return SyncedState(
        found.fingerprint, found.mtime_ns, content.hash, content.chunks, is_racy=found.is_racy
    )
