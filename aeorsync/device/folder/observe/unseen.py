"""Checks that the server has seen a synced version before a remote change replaces it.

    instead of the synced version,       status of the       result
    the server reports                   synced version
    ------------------------------       --------------      ------
    nothing, or another version          superseded          the report is correct
    nothing, or another version          current             the report is outdated
    nothing, or another version          never seen          the local version is uploaded again
    nothing, or another version          not seen yet        the client waits
    a path that both sides deleted       superseded          the report is correct
    a path that both sides deleted       current, or         it is deleted on the server again
                                         never seen
    a path that both sides deleted       not seen yet        the client waits
    nothing                              hidden              the path is excluded from sync

*Never seen* is the response of a server that was restored from an older backup. It cannot have
deleted or replaced a version that it never had. *Not seen yet* is the response of a node that lags
behind peers that have the version. Until the node catches up, local edits are uploaded as usual,
as successors of the synced version.

The server is not asked if it has just reported a version whose ETag covers the synced one. It
would answer *superseded* by the same comparison. This applies only to changes since the cursor
from the known cluster. After a full listing the server may be another one or the key may have
other rules, and a change from an earlier pass may be outdated. In a private folder, neither the
ETag nor the answer is trusted: `forgeries` checks every superseded version.

*Hidden* means that this user has lost access to the path. It was not deleted. The local files are
left unchanged and their synced state is dropped. They are never uploaded under any name, since
others might then read what this user may not. They are also recognized in a renamed directory
(`scan.same_file`). The exception is a file of an ended share that the user moves into the own
folder of a home. That is the user's own choice of readers, so the file is uploaded as a new one.
A hidden directory in "Shared with me" that contains no hidden file is deleted, for example one
that only led to a share.

When the user regains access, the files that still exist locally get their synced state back.
Changes that others made in the meantime then count as newer: an edit is not a conflict, and a
deletion is applied locally. Files that are missing locally do not count as deleted, and are
downloaded again.
"""

import posixpath
from collections.abc import Collection, Iterable, Mapping
from collections.abc import Set as AbstractSet
from typing import Final

import msgspec

from aeorsync.core.dicts import group_pairs, without_keys
from aeorsync.core.etags import covers_version, is_successor
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import file_content
from aeorsync.device.folder.ledger.journal import Tombstones
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, remote, waits
from aeorsync.device.folder.model.events import Noted, ProblemReason
from aeorsync.device.folder.model.local import FOLDER_FINGERPRINT, LocalChange, SyncedState
from aeorsync.device.folder.model.remote import RemoteState, unquote
from aeorsync.device.folder.model.steps import Plan, Upload
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.observe.changes import RemoteReport
from aeorsync.device.folder.scan.same_file import is_same_file
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking
from aeorsync.wire.sync import VOIDED_ETAG, ClientVersion

LAGGING_MESSAGE: Final = (
    "this server has not yet received the synced version from its cluster; both sides stay "
    "as they are, and it will be checked again"
)
_CLASH_MESSAGE: Final = "the server has a folder of this name too; both were kept. Rename the file"
_MAX_LISTED_HIDDEN: Final = 10
_HIDDEN_MESSAGE: Final = (
    "you no longer have access to this on the server; the local copy is kept. If access returns,"
    " your edits and new files are uploaded, but files that you have deleted or renamed come back."
    " `aeorsync sync status` shows whether access is only suspended. If access has ended and you"
    " want to sync this as your own, copy it into a folder of yours"
)


class VersionStatus(msgspec.Struct, frozen=True):
    """The server's report on the status of synced versions.

    Attributes:
        current: Paths whose remote change is outdated: the server has our version, or nothing.
        never_seen: Paths whose synced version or deletion the server has never seen.
        waits: The remote changes that must wait, as when the server has yet to receive a version.
        resurrected: The last synced state of paths that it lists although both sides deleted them.
        hidden: Paths that this user may no longer see.
        confirmed: Paths that were deleted with someone's confirmation.
        moved: Paths whose files still exist on the server, under another path.
    """

    current: frozenset[str] = frozenset()
    never_seen: frozenset[str] = frozenset()
    waits: tuple[Wait, ...] = ()
    resurrected: Mapping[str, SyncedState] = {}
    hidden: frozenset[str] = frozenset()
    confirmed: frozenset[str] = frozenset()
    moved: frozenset[str] = frozenset()


async def query_version_status(
    context: PassContext, remote_changes: Iterable[tuple[str, bytes]], report: RemoteReport
) -> VersionStatus:
    """Query the status of versions that remote changes would delete, replace or restore.

    The report's ``unreported_edits`` are queried too, and its ``recreated`` paths are not.
    """
    unreported_edits = report.unreported_edits
    rows = {**dict.fromkeys(unreported_edits, b""), **dict(remote_changes)}
    if not rows:
        return VersionStatus()
    versions, resurrected = await blocking.run(_versions_at_risk, context, rows, report)
    tombstoned_directories = await blocking.run(
        _tombstoned_directories, context.ledger, rows, resurrected
    )
    versions |= dict.fromkeys(tombstoned_directories, ClientVersion("", "", deleted=True))
    if not versions:
        return VersionStatus()
    queries = {context.scope.absolute(path): query for path, query in versions.items()}
    reply = await context.server.version_status(queries)
    current = _select_listed(context, versions, reply.stands)
    current = current - resurrected.keys() - tombstoned_directories
    hidden = _select_listed(context, versions, reply.hidden) - tombstoned_directories
    if hidden:
        hidden -= await blocking.run(_emptied_shared_directories, context, hidden)
    if hidden:
        await _stop_syncing_hidden(context, hidden)
        versions = without_keys(versions, hidden)
        resurrected = without_keys(resurrected, hidden)

    late = _select_listed(context, versions, reply.late)
    past = _select_listed(context, versions, reply.past)
    # Directories have no versions. A missing one was deleted, unless the node lags behind.
    deleted_directories = {path for path, query in versions.items() if not query.version} - late
    not_seen = versions.keys() - current - past - deleted_directories
    seen_edits = unreported_edits - not_seen
    await blocking.run(context.ledger.journal.unreported_changes.remove, seen_edits)
    superseded = await _discard_superseded(context, rows, without_keys(resurrected, not_seen))
    resurrected = {path: synced for path, synced in resurrected.items() if path in not_seen}
    emptied = _resurrected_directories(rows, resurrected, tombstoned_directories)

    if late_directories := late & tombstoned_directories:
        # A download creates its parent directories, so these cannot wait. Without their synced
        # state, a scan would not detect that they were deleted again.
        left_out = not_seen | superseded | hidden | emptied | tombstoned_directories
        downloaded = (path for path in rows.keys() - left_out if rows[path])
        needed = late_directories & local.ancestor_folders(downloaded)
        late -= needed
        not_seen -= needed
        emptied -= needed

    resurrected |= dict.fromkeys(emptied, SyncedState(FOLDER_FINGERPRINT))
    above_late = emptied & local.ancestor_folders(late)
    return VersionStatus(
        current=frozenset(current | superseded),
        never_seen=frozenset((not_seen | emptied) - late - above_late),
        waits=_make_waits(rows, current, late, above_late),
        resurrected=resurrected,
        hidden=frozenset(hidden),
        confirmed=frozenset(_select_listed(context, versions, reply.confirmed)),
        moved=frozenset(_select_listed(context, versions, reply.moved)),
    )


def _select_listed(
    context: PassContext, versions: Mapping[str, ClientVersion], server_paths: Iterable[str]
) -> set[str]:
    """Return the keys of ``versions`` that are among ``server_paths``, a list in the response."""
    return versions.keys() & set(map(context.scope.relative, server_paths))


async def _stop_syncing_hidden(context: PassContext, hidden: AbstractSet[str]) -> None:
    """Record paths as hidden, and report the outermost ones that belong to other people."""
    await blocking.run(_record_hidden, context.ledger, hidden)
    for path in sorted(hidden):
        if context.scope.is_shared(path) and local.parent(path) not in hidden:
            context.report(Noted(path, _HIDDEN_MESSAGE))


async def _discard_superseded(
    context: PassContext, rows: Mapping[str, bytes], resurrected: Mapping[str, SyncedState]
) -> set[str]:
    """Record a deletion for each remote change that lists only an already deleted version.

    ``resurrected`` has the versions whose deletion the server has seen. Return the affected paths.
    """
    superseded = {
        path for path, synced in resurrected.items() if _is_superseded(rows[path], synced.version)
    }
    await blocking.run(context.ledger.add_pending, dict.fromkeys(superseded, b""))
    context.remaining.retry_paths |= superseded
    return superseded


def _make_waits(
    rows: Mapping[str, bytes], current: set[str], late: set[str], above_late: set[str]
) -> tuple[Wait, ...]:
    """Return the waits for a lagging server, and for files that clash with its directories.

    The directories ``above_late`` wait with their contents, and are not reported.
    """
    lagging = [Wait(waits.SERVER_LAGS, path, LAGGING_MESSAGE) for path in sorted(late)]
    # The report of a directory does not list the file that is in conflict with it.
    clashes = [
        Wait(waits.COLLIDING_NAME, path, _CLASH_MESSAGE)
        for path in sorted(current)
        if remote.is_folder(remote.decode(rows[path]))
    ]
    return (*lagging, *clashes, Wait(waits.SERVER_LAGS, covers=above_late))


async def find_moved_without_version(
    context: PassContext, remote_changes: Iterable[tuple[str, bytes]]
) -> set[str]:
    """Return the deleted paths whose files were only moved, among those without a synced version.

    A file has none if it left a directory that this folder has only just renamed after the server
    (`moves.records`). `query_version_status` cannot ask about it, so its content identifies it.
    """
    deleted = [path for path, row in remote_changes if not row]
    if not deleted:
        return set()
    states = await blocking.run(context.ledger.synced_states, deleted)
    contents = {
        context.scope.absolute(path): synced.content
        for path, synced in states.items()
        if synced.content and not synced.version
    }
    if not contents:
        return set()
    moved = await context.server.find_moved_contents(contents)
    return states.keys() & set(map(context.scope.relative, moved))


def _emptied_shared_directories(context: PassContext, hidden: AbstractSet[str]) -> set[str]:
    """Return the hidden directories of other people that have no file to keep. Blocking."""
    ledger = context.ledger
    states = ledger.journal.hidden.all() | ledger.synced_states(hidden)
    files = {path for path, synced in states.items() if not synced.is_folder}
    outermost = {path for path in hidden if local.parent(path) not in hidden}
    emptied = set(filter(context.scope.is_shared, outermost - files))
    emptied -= local.ancestor_folders(files)
    return {path for path in hidden if local.is_within(path, emptied)}


def _is_superseded(row: bytes, version: str) -> bool:
    """Whether the server lists nothing but a superseded version and deletions."""
    listed = remote.decode(row)
    return (
        listed is not None and listed.version == version and all(x.deleted for x in listed.losers)
    )


def _resurrected_directories(
    rows: Mapping[str, bytes], resurrected: Collection[str], tombstoned: set[str]
) -> set[str]:
    """Return the remote directories that contain only paths deleted on both sides.

    These include the ``tombstoned`` directories inside them.
    """
    if not resurrected:
        return set()
    listed = {path: remote.decode(row) for path, row in rows.items() if row}
    folders = {path for path, state in listed.items() if remote.is_folder(state)}
    left = {
        ancestor
        for path in listed.keys() - folders - set(resurrected)
        for ancestor in local.path_and_ancestors(path)
    }
    gone = {ancestor for path in resurrected for ancestor in local.path_and_ancestors(path)}
    emptied = (folders & gone) - left
    return emptied | {path for path in tombstoned if local.is_within(path, emptied)}


def _tombstoned_directories(
    ledger: Ledger, rows: Mapping[str, bytes], resurrected: Collection[str]
) -> set[str]:
    """Return the remote directories without new files that both sides had deleted.

    They may contain no file whose version would show that the server lags behind.
    """
    tombstones = ledger.journal.tombstones
    if not tombstones:
        return set()
    listed = {path for path, row in rows.items() if row}
    folders = {path for path in listed if remote.is_folder(remote.decode(rows[path]))}
    folders -= local.ancestor_folders(listed.difference(folders, resurrected))
    return {
        one for one in folders if tombstones.has_folder(one) and ledger.synced_state(one) is None
    }


def _versions_at_risk(
    context: PassContext, rows: Mapping[str, bytes], report: RemoteReport
) -> tuple[dict[str, ClientVersion], dict[str, SyncedState]]:
    """Return the versions that the changes would replace, and those they resurrect."""
    versions, resurrected = {}, {}
    tombstones = context.ledger.journal.tombstones
    has_tombstones = bool(tombstones)
    is_new = context.ledger.is_empty()
    trusts_etags = report.is_continuation and not context.ledger.journal.server_in_doubt
    for path, row in rows.items():
        synced = None if is_new else context.ledger.synced_state(path)
        if synced is None:
            gone = _find_tombstone(tombstones, path, row) if has_tombstones and row else None
            if gone is not None:
                resurrected[path] = gone
                versions[path] = ClientVersion(gone.version, gone.base, deleted=True)
        elif path not in report.recreated and _needs_query(context.ledger, synced, row):
            is_just_reported = trusts_etags and path in report.paths
            if _has_voided_etag(context.ledger, synced):
                versions[path] = ClientVersion(synced.version, VOIDED_ETAG)
            elif not (is_just_reported and _descends_from(row, synced)):
                versions[path] = ClientVersion(synced.version, synced.base)
    listed = {
        path
        for path, one in versions.items()
        if _has_version(remote.decode(rows[path]), one.version)
    }
    return {
        path: one for path, one in versions.items() if path not in listed - resurrected.keys()
    }, resurrected


def _find_tombstone(tombstones: Tombstones, path: str, row: bytes) -> SyncedState | None:
    """Return the deleted version to query at a path that the server lists again.

    If the server lists a conflict whose versions have all moved away, the result has the ETag of
    the whole conflict. Deleting only the winner would bring a loser back at the old path.
    """
    winner = tombstones.get(path)
    if winner is None:
        return None
    listed = remote.decode(row)
    if listed is None or not listed.losers or listed.version != winner.version:
        return winner
    if all(tombstones.has_loser(path, loser.version) for loser in listed.losers):
        return msgspec.structs.replace(winner, base=listed.etag)
    return winner


def _needs_query(ledger: Ledger, synced: SyncedState, row: bytes) -> bool:
    """Whether to query a synced state. A directory is queried only if it was deleted."""
    if synced.is_folder:
        return not row
    if not synced.version:
        return False
    return bool(synced.base or ledger.journal.has_voided_etags)


def _has_voided_etag(ledger: Ledger, synced: SyncedState) -> bool:
    """Whether a new signing key has left a synced version without an ETag that covers it.

    It may have the ETag of an older version instead (`folder.observe.former_etags`).
    """
    if not (synced.version and ledger.journal.has_voided_etags):
        return False
    return not covers_version(unquote(synced.base), synced.version)


def _descends_from(row: bytes, synced: SyncedState) -> bool:
    """Whether the ETag of a remote change shows that its writer had seen the synced version."""
    listed = remote.decode(row)
    return listed is not None and is_successor(unquote(listed.base), unquote(synced.base))


def _has_version(listed: RemoteState | None, version: str) -> bool:
    return listed is not None and version in {listed.version, *(x.version for x in listed.losers)}


def reread_for_upload(
    context: PassContext, path: str, synced: SyncedState, status: VersionStatus
) -> LocalChange | None:
    """Read an unchanged entry again, so that it can be uploaded. Blocking.

    Returns None if the entry is changing. The next pass then checks it again.
    """
    fingerprint = synced.fingerprint
    if path in status.resurrected:
        return LocalChange(path, None, synced, was_looked_up=True)
    if not fingerprint.is_file:
        return LocalChange(path, fingerprint, synced, None, synced.content.decode())
    try:
        with context.root.open_parent(path) as (folder, name):
            seen, data = file_content.read_file(folder, name)
    except AeorError:
        context.retry_later(path)
        return None
    return LocalChange(path, seen, synced, data, is_racy=seen.is_racy(context.began_ns))


def _record_hidden(ledger: Ledger, paths: Iterable[str]) -> None:
    """Move the synced state of hidden paths to `Journal.hidden`. Blocking."""
    rows = {path: ledger.synced_state(path) for path in paths}
    with ledger.transaction():
        ledger.journal.hidden.update(
            {at: was for at, was in rows.items() if was and not was.fingerprint.is_online}
        )
        ledger.forget(rows)
        ledger.clear_pending(rows)


async def recheck_hidden(context: PassContext) -> None:
    """Query which paths are still hidden, and resume syncing the others."""
    hidden_states = await blocking.run(context.ledger.journal.hidden.all)
    if not hidden_states:
        return
    absolute = context.scope.absolute
    reply = await context.server.version_status(
        {
            absolute(path): ClientVersion(synced.version, synced.base)
            for path, synced in hidden_states.items()
        }
    )
    hidden = set(reply.hidden)
    visible = {
        path: synced for path, synced in hidden_states.items() if absolute(path) not in hidden
    }
    if visible:
        await blocking.run(_restore_hidden, context, visible)


def _restore_hidden(context: PassContext, visible: Mapping[str, SyncedState]) -> None:
    """Restore the synced state of paths that still exist, and force a full listing."""
    existing = []
    for path, was in visible.items():
        fingerprint = context.root.fingerprint(path)
        # A partial pass may have recorded a newer state in the meantime.
        if (
            fingerprint is not None
            and fingerprint.kind is was.kind
            and context.ledger.synced_state(path) is None
        ):
            existing.append((path, was))
    with context.ledger.transaction():
        context.ledger.record_synced(existing)
        context.ledger.journal.hidden.remove(visible)
        context.ledger.journal.request_listing()


def adopt_kept_files(context: PassContext, shares: AbstractSet[str], plan: Plan) -> None:
    """Stop hiding the files of ended shares that the user has moved among their own. Blocking."""
    scope, records = context.scope, context.ledger.journal.hidden
    new_files = {
        upload.fingerprint.inode: (upload.path, upload.fingerprint)
        for upload in plan.uploads
        if upload.synced is None and not scope.is_shared(upload.path)
    }
    if not new_files:
        return
    adopted = []
    for path, synced in records.all().items():
        new = new_files.get(synced.fingerprint.inode)
        is_in_ended_share = scope.is_shared(path) and not local.is_within(path, shares)
        if new is None or not is_in_ended_share or context.root.exists(path):
            continue
        if is_same_file(context.root, old=(path, synced.fingerprint), new=new):
            adopted.append(path)
    records.remove(adopted)


def withhold_hidden(context: PassContext, plan: Plan) -> list[Wait]:
    """Return the waits of the hidden files that would be uploaded under any name. Blocking."""
    hidden_states = {
        path: synced.fingerprint
        for path, synced in context.ledger.journal.hidden.all().items()
        if not synced.is_folder
    }
    inodes = group_pairs(
        (fingerprint.inode, (path, fingerprint)) for path, fingerprint in hidden_states.items()
    )

    def is_hidden(upload: Upload) -> bool:
        if upload.path in hidden_states:
            return True
        if upload.synced is None and upload.fingerprint.inode in inodes:
            new = upload.path, upload.fingerprint
            return any(
                is_same_file(context.root, old=old, new=new) for old in inodes[new[1].inode]
            )
        return False

    kept = {upload.path for upload in plan.uploads if is_hidden(upload)}
    # A folder that only downloads takes them for local changes, and would pass for being in sync.
    skipped = {one.path for one in plan.problems if one.why is ProblemReason.LOCAL_CHANGE}
    kept |= skipped & hidden_states.keys()
    # Directories that contain nothing else wait too.
    files = {step.path for step in plan.uploads if not step.fingerprint.is_folder}
    directories = local.ancestor_folders(kept) - local.ancestor_folders(files - kept)
    unchanged = {
        step.path
        for step in plan.uploads
        if step.path in hidden_states and step.fingerprint[:3] == hidden_states[step.path][:3]
    }
    # The end of a share in a home was noted once, and is no problem.
    listed = [path for path in unchanged if not context.scope.is_shared(path)]
    if len(listed) > _MAX_LISTED_HIDDEN:
        top = posixpath.commonpath(listed)
        if not context.ledger.has_entries(top):  # all of it is hidden
            listed = [top]
    hidden = [
        Wait(waits.HIDDEN, path, _HIDDEN_MESSAGE) for path in sorted([*listed, *kept - unchanged])
    ]
    return [*hidden, Wait(waits.HIDDEN, covers=kept | directories)]
