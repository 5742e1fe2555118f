"""Detects changes made to a private folder without its key, before they affect local files.

Each version of a pending change carries an authenticated history (`core.private.seals`).

    the node reports                                        result
    ----------------                                        ------
    a version that fails authentication                     forged
    no version or deletion record that descends from the    forged: the version was dropped or
      local version                                           rolled back
    deleted versions that do not conflict with a deletion   forged: they were brought back
    an older state, and has never seen the local version    uploaded again (`observe.unseen`)

A forged path is left unchanged locally, and all other paths continue to sync. It is reported only
if a second pass confirms it, because a node may receive a deletion from its peers shortly before
or after the deletion record.
"""

import asyncio
from collections.abc import Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from aeorsync.client.private.entries import HEADER_UNAVAILABLE
from aeorsync.client.private.server import REPLAYED, PrivateServer
from aeorsync.core.dicts import group_pairs
from aeorsync.core.private.seals import History, MarkedId, covers, merge_histories, strip_mark
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.journal import Release
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, remote, waits
from aeorsync.device.folder.model.events import Noted
from aeorsync.device.folder.model.local import FOLDER_FINGERPRINT, UNKNOWN_FINGERPRINT, SyncedState
from aeorsync.device.folder.model.remote import RemoteState, RemoteStates, is_folder
from aeorsync.device.folder.model.waits import Step, Wait, waiting_paths
from aeorsync.device.folder.observe.unseen import VersionStatus
from aeorsync.runtime import blocking, command_lines
from aeorsync.wire.sync import FileAdded, LinkAdded

RECHECK_DELAY_S: Final = 0.5
"""Delay between the first check and the second."""
_IMPOSSIBLE_CONTENT: Final = b"\0"
"""A content value that matches no file or symlink."""
_DROPPED_MESSAGE: Final = "it is gone on the node, and nobody with the key deleted it"
_ROLLED_BACK_MESSAGE: Final = (
    "the node has dropped a version of it that nobody with the key replaced"
)
_ADVICE: Final = "Nothing was changed here. To restore the local version on the node: {}"
_MOUNT_ADVICE: Final = (
    "Nothing was changed here, and this mount has no copy. To accept the node's state, and to"
    " delete the file if it fails authentication: {}"
)


async def defer_forged_paths(
    context: PassContext,
    server: PrivateServer,
    remote_changes: Iterable[tuple[str, bytes]],
    response: VersionStatus,
    *,
    may_upload: bool,
) -> VersionStatus:
    """Return the version status with the forged paths added to those that must wait.

    ``may_upload`` says whether this pass may write to the node.
    """
    for text in await server.collect_warnings(repair=may_upload):
        context.report(Noted("", text))
    remote_states = {path: remote.decode(row) for path, row in remote_changes}
    if not (remote_states or context.ledger.journal.forged):
        return response
    await server.deletion_records.refresh()
    deleted = {
        path: gone
        for path in remote_states
        if (gone := server.deletion_records.deleted_history(context.scope.absolute(path)))
    }
    exempt = await blocking.run(_exempt_paths, context, remote_states, response)
    forged = await blocking.run(_find_forged, context.ledger, remote_states, deleted, exempt)
    await _recheck_with_server(context, server, forged, remote_states, deleted)
    released = await blocking.run(
        _apply_releases, context, forged, remote_states, may_upload=may_upload
    )
    newly_forged = await blocking.run(
        _record_forged, context.ledger, forged, remote_states, released
    )
    release = local.printable(command_lines.folder_command("release", context.root.path))
    uncached = await blocking.run(_uncached_paths, context, forged)

    def make_wait(path: str) -> Wait:
        if path in newly_forged or path in released:
            return Wait(waits.POSSIBLY_FORGED, path)
        if forged[path] == HEADER_UNAVAILABLE:
            return Wait(waits.NO_HEADER, path, f"{HEADER_UNAVAILABLE}; it will be retried")
        advice = (_MOUNT_ADVICE if path in uncached else _ADVICE).format(release)
        return Wait(waits.FORGED, path, f"{forged[path]}. {advice}")

    if newly_forged:
        context.remaining.has_remote_changes = True
        await asyncio.sleep(RECHECK_DELAY_S)
    # Deleting or replacing a parent directory would also remove the files that must stay.
    above = {
        path for path in local.ancestor_folders(forged) if not is_folder(remote_states.get(path))
    }
    added = *map(make_wait, sorted(forged)), Wait(waits.FORGED, covers=above)
    return replace(response, waits=response.waits + added)


def _uncached_paths(context: PassContext, paths: Iterable[str]) -> set[str]:
    """Return the paths of which a mount has no copy, although nobody removed them. Blocking."""
    ledger = context.ledger
    return {
        path
        for path in paths
        if ledger.is_mount and not (context.root.exists(path) or ledger.online.is_unlinked(path))
    }


def _exempt_paths(
    context: PassContext, remote_states: RemoteStates, response: VersionStatus
) -> frozenset[str]:
    """Return the paths that will not change locally, according to the response. Blocking."""

    def is_sent_again(path: str) -> bool:
        state, ended = remote_states.get(path), response.resurrected.get(path)
        synced = context.ledger.synced_state(path)
        if synced is not None and synced.fingerprint.is_online:
            return False  # a mount has no content to send
        # If the user has deleted another version, the visible one would be downloaded.
        is_deleted_again = state is None or (ended is not None and ended.version == state.version)
        return is_deleted_again or context.root.fingerprint(path) is not None

    unseen = (
        ()
        if context.ledger.journal.server_in_doubt
        else filter(is_sent_again, response.never_seen)
    )
    return response.hidden.union(
        waiting_paths(response.waits, Step.REMOTE_CHANGE), response.current, unseen
    )


def _find_forged(
    ledger: Ledger,
    remote_states: RemoteStates,
    deleted: Mapping[str, History],
    exempt: frozenset[str],
) -> dict[str, str]:
    """Return the reason for each forged path. Blocking."""
    forged = {}
    copies = _conflict_copy_versions(ledger)
    is_new = ledger.is_empty()
    tombstones = ledger.journal.tombstones
    has_tombstones = bool(tombstones)
    for path, state in remote_states.items():
        marks = _marked_versions(state)
        if flaw := next((mark.invalid_reason for mark in marks if mark.invalid_reason), ""):
            forged[path] = flaw
            continue
        if path in exempt:
            continue
        synced = None if is_new else ledger.synced_state(path)
        held = [synced.version if synced else "", *copies.get(path, ())]
        local_history = merge_histories(MarkedId.parse(version).history for version in held)
        remote_history = merge_histories(mark.history for mark in marks)
        gone = deleted.get(path, {})
        if not covers(merge_histories((remote_history, gone)), local_history):
            forged[path] = _ROLLED_BACK_MESSAGE if remote_history else _DROPPED_MESSAGE
            continue
        has_new_versions = remote_history and not covers(local_history, remote_history)
        losers = state.losers if state else ()
        if has_new_versions and not any(loser.deleted for loser in losers):
            if has_tombstones and (tombstone := tombstones.get(path)):
                gone = merge_histories((gone, MarkedId.parse(tombstone.version).history))
            if covers(gone, remote_history):
                forged[path] = REPLAYED
    return forged


def _conflict_copy_versions(ledger: Ledger) -> dict[str, list[str]]:
    """Return the versions that conflict copies hold, by the path of the original. Blocking."""
    return group_pairs((copy.path, copy.version) for copy in ledger.conflict_copies().values())


async def _recheck_with_server(
    context: PassContext,
    server: PrivateServer,
    forged: dict[str, str],
    remote_states: RemoteStates,
    deleted: Mapping[str, History],
) -> None:
    """Request missing authentication data again, and files that lost to a directory."""
    absolute = context.scope.absolute
    paths = [
        path
        for path, reason in forged.items()
        if reason == HEADER_UNAVAILABLE or is_folder(remote_states[path])
    ]
    entries = await server.look_up(map(absolute, paths))
    for path in paths:
        entry = entries.get(absolute(path))
        if entry is None:
            continue
        if not isinstance(entry, FileAdded | LinkAdded):
            synced = await blocking.run(context.ledger.synced_state, path)
            loser_histories = (MarkedId.parse(one.version).history for one in entry.losers)
            held = MarkedId.parse(synced.version if synced else "").history
            if is_folder(remote_states[path]) and covers(
                merge_histories((*loser_histories, deleted.get(path, {}))), held
            ):
                del forged[path]
        elif forged[path] == HEADER_UNAVAILABLE:
            state = remote.entry_to_state(entry)
            if state != remote_states[path]:
                await blocking.run(context.ledger.add_pending, {path: remote.encode(state)})
                context.retry_later(path)


def _record_forged(
    ledger: Ledger, forged: Iterable[str], remote_states: Iterable[str], released: set[str]
) -> set[str]:
    """Record which paths are forged, and return the newly recorded ones. Blocking."""
    records = ledger.journal.forged
    with ledger.transaction(durable=False):
        ledger.detect_external_writes()
        before, now = records.all().keys(), set(forged) - released
        ended = {path for path in before if ledger.pending_at(path) is None}
        records.remove(ended | (before & set(remote_states)) - now)
        records.update(dict.fromkeys(now - before, Release.WAITING))
    return now - before


def _apply_releases(
    context: PassContext,
    forged: Mapping[str, str],
    remote_states: RemoteStates,
    *,
    may_upload: bool,
) -> set[str]:
    """Make the local state replace the remote state at released paths. Blocking.

    The remote state is recorded as synced, with both histories. The next pass then finds a local
    edit or deletion and uploads it with a valid history. A download-only folder instead forgets
    its version and accepts the remote one. So does a mount without a copy (`on_demand.missing`),
    unless no remote version is authentic.
    """
    ledger = context.ledger
    released = {path for path in forged if ledger.journal.forged.get(path) is Release.RELEASED}
    released -= {path for path, reason in forged.items() if reason == HEADER_UNAVAILABLE}
    with ledger.transaction():
        for path in _uncached_paths(context, released):
            marks = _marked_versions(remote_states[path])
            if marks and all(mark.invalid_reason for mark in marks):
                ledger.online.add_unlinked([path])
        for path in released:
            synced, state = ledger.synced_state(path), remote_states[path]
            marks = [*_marked_versions(state), MarkedId.parse(synced.version if synced else "")]
            history = merge_histories(mark.history for mark in marks)
            for at, copy in ledger.copies_of(path).items():
                if not covers(history, MarkedId.parse(copy.version).history):
                    ledger.drop_copy(at)  # it is a file like any other from now on
                    context.retry_later(at)
            if not may_upload:
                if synced is not None:
                    ledger.record_synced([(path, replace(synced, version=""))])
                continue
            text = strip_mark(state.base) if state else ""
            base = str(MarkedId(text, history))
            fingerprint = FOLDER_FINGERPRINT if is_folder(state) else UNKNOWN_FINGERPRINT
            ledger.record_synced(
                [
                    (
                        path,
                        SyncedState(
                            fingerprint, content=_IMPOSSIBLE_CONTENT, base=base, is_racy=True
                        ),
                    )
                ]
            )
            ledger.clear_pending([path])
    return released


def _marked_versions(state: RemoteState | None) -> list[MarkedId]:
    if state is None:
        return []
    return [MarkedId.parse(text) for text in (state.version, *(x.version for x in state.losers))]
