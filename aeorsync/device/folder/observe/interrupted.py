"""Recovers commits and downloads that were started but whose result was never recorded.

Both are durably logged in the journal before they start, and the entry is removed when the result
is recorded. An entry that exists at the start of a pass was left by a crash or an error.

A *commit* is logged with the synced state that results from it. If no response was received:

    the cluster remembers the commit       its response is processed as if it had just arrived
    it does not, but has that version      the same: no other client writes it with the same time
    neither                                the commit never arrived, so the change is sent again

If the server reports nothing about a path that this client deleted, the deletion never arrived. If
it reports something and the path exists locally again, the synced state is dropped. A file that
the user recreated is therefore not deleted because of this client's own deletion.

As a result, other clients' edits of these versions are treated as newer rather than conflicting,
and their deletions are not undone.

A *download* is logged if it replaces a synced version. `find_unrecorded_downloads` finds the files
that were installed but not recorded, and these become synced. `download.install_log` finds those
that the user has deleted since. For the other files:

    the fingerprint is unchanged    the file was not replaced, so nothing changes
    anything else                   the synced state is dropped, because it is unknown which
                                    version the user has edited since

A file without synced state is compared by content. If the content is new, it conflicts with all
remote versions. Without this rule, an edit of the downloaded version could not be distinguished
from an edit of the replaced version, and could overwrite the remote one.

The *removal of a directory* is logged in the same way. If the path has another directory by then,
the user has created it, and the deletion does not apply to it.

These races lose no content:

- On a disk with neither stable inode numbers nor birth times, such a recreated empty directory can
  be removed again.
- If a lagging node lacks a commit whose response was lost, that version may stay as a conflict
  with the next edit.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress

from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import directory_ids, names
from aeorsync.device.folder.disk.file_content import read_files, read_hash_or_target
from aeorsync.device.folder.disk.names import is_listed_only_as_variant
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.local import Fingerprint, SyncedState
from aeorsync.device.folder.model.remote import LosingVersion, RemoteState
from aeorsync.device.folder.model.steps import Download, SentChange
from aeorsync.errors import AeorError, NotFoundError
from aeorsync.runtime import blocking, randomness


def log_commit(context: PassContext, sent: list[SentChange]) -> str:
    """Durably log the changes about to be sent, and return the commit's ID. Blocking.

    IDs sort in commit order, and the latest commit of a path takes precedence.
    """
    context.stats.commits += 1
    op = f"{context.began_ns:016x}{context.stats.commits:06x}{randomness.token_hex(8)}"
    context.ledger.journal.unconfirmed_commits.update({op: sent})
    return op


async def recover_commits(context: PassContext) -> dict[str, list[SentChange]]:
    """Query commits that got no response. Return the changes of unknown ones, by path."""
    unconfirmed: dict[str, list[SentChange]] = {}
    for op, rows in (await blocking.run(context.ledger.journal.unconfirmed_commits.all)).items():
        try:
            reply = await context.server.commit_result(op)
        except NotFoundError:
            for row in rows:
                unconfirmed.setdefault(row.path, []).append(row)
            continue
        await blocking.run(context.record_commit, op, rows, reply)
    return unconfirmed


def match_sent_change(
    context: PassContext, path: str, rows: list[SentChange], remote_state: RemoteState | None
) -> bool:
    """Record a remote version as synced if it matches a commit without response. Blocking.

    The synced state is dropped if this client deleted the path, the server has another version or
    none, and the path exists locally again. Returns whether the synced state has changed.
    """
    is_dropped = False
    synced = context.ledger.synced_state(path)
    is_other = remote_state is None or synced is None or remote_state.version != synced.version
    if (
        is_other
        and any(row.fingerprint is None for row in rows)
        and context.root.fingerprint(path) is not None
    ):
        context.ledger.forget([path])
        is_dropped = True
    if remote_state is None:
        return is_dropped
    versions: list[tuple[RemoteState | LosingVersion, str]] = [(remote_state, remote_state.base)]
    versions += [(loser, loser.etag) for loser in remote_state.losers]
    for row in rows:
        for remote_version, base in versions:
            known = (
                row.to_synced_state(base, remote_version.version)
                if row.matches_remote(remote_version)
                else None
            )
            if known is not None:
                context.ledger.record_synced([(path, known)])
                return True
    return is_dropped


def log_replacements(ledger: Ledger, downloads: Iterable[Download]) -> None:
    """Log the paths whose synced versions are about to be replaced. Blocking."""
    paths = [
        download.path
        for download in downloads
        if download.synced is not None and not download.has_same_content
    ]
    ledger.journal.replacing.update(dict.fromkeys(paths, True))


def log_removals(ledger: Ledger, directories: Iterable[str]) -> None:
    """Log the synced directories that are about to be removed. Blocking."""
    ledger.journal.replacing.update(dict.fromkeys(directories, True))


def find_unrecorded_downloads(context: PassContext) -> dict[str, SyncedState]:
    """Return the states of files that an earlier run downloaded but did not record. Blocking.

    These are paths whose local entry exactly matches a pending remote change. They must be
    recorded before a newer change replaces the pending one, or they would conflict with it. The
    change stays pending, since its conflict copies may be missing.

    A file that both sides have renamed matches too, but is left to `stages.follow`. Recording it
    would erase the evidence of the rename, which would then be applied to the disk once more.
    """
    ledger = context.ledger
    displaced = {
        synced.fingerprint.inode: path
        for path, synced in ledger.synced_states(ledger.items.displaced()).items()
    }
    states: dict[str, RemoteState] = {}
    fingerprints: dict[str, Fingerprint] = {}
    for path, state in _unapplied_changes(ledger):
        if fingerprint := _downloaded_fingerprint(context.root, path, state):
            states[path], fingerprints[path] = state, fingerprint
    files = {
        path: fingerprint
        for path, fingerprint in fingerprints.items()
        if fingerprint.kind is Kind.FILE
        if displaced.get(fingerprint.inode, path) == path
    }
    contents = read_files(context.root, files, keep_data=False).contents
    found: dict[str, SyncedState] = {}
    for path, fingerprint in fingerprints.items():
        content, state = contents.get(path), states[path]
        if fingerprint.kind is Kind.SYMLINK or (content and content.hash == state.content):
            found[path] = context.mark_if_racy(state.to_synced_state(fingerprint, content))
    if found and context.save_bases is not None:
        context.save_bases.record_recovered(found)
    return found


def _unapplied_changes(ledger: Ledger) -> Iterator[tuple[str, RemoteState]]:
    for path, row in ledger.each_pending():
        state, synced = remote.decode(row), ledger.synced_state(path)
        # Unless the parent is synced, the file system may have matched another directory.
        is_parent_synced = (
            not local.parent(path) or ledger.synced_state(local.parent(path)) is not None
        )
        if state is None or state.kind == Kind.DIRECTORY or not is_parent_synced:
            continue
        if synced is None or (synced.version != state.version and not _is_chmod(synced, state)):
            yield path, state


def _is_chmod(synced: SyncedState, state: RemoteState) -> bool:
    """Whether a version has the synced content but different permissions."""
    before, after = synced.permissions, state.synced_permissions(synced)
    return bool(
        synced.content == state.content and before and after and before.shared != after.shared
    )


def _downloaded_fingerprint(root: SafeRoot, path: str, state: RemoteState) -> Fingerprint | None:
    """Return the fingerprint of an entry if a download may have created it."""
    if names.path_error(path) is not None:
        return None
    with suppress(AeorError), root.open_parent(path) as (folder, name):
        fingerprint = folder.fingerprint(name)
        if fingerprint is None or fingerprint.kind != state.kind:
            return None
        if fingerprint.kind is Kind.SYMLINK:
            is_equal = read_hash_or_target(folder, name, fingerprint.kind) == state.content
        else:
            wanted = state.size, state.mtime_ns, state.executable and not root.remembers_modes
            is_equal = (fingerprint.size, fingerprint.mtime_ns, fingerprint.executable) == wanted
        if is_equal and not is_listed_only_as_variant(folder.handle, name):
            return fingerprint
    return None


def forget_replaced(ledger: Ledger, root: SafeRoot) -> bool:
    """Drop the synced state of paths that a pull may have replaced or removed. Blocking.

    Returns whether there was such a path.
    """
    paths = ledger.journal.replacing.all()
    if not paths:
        return False
    with ledger.transaction():
        known = {
            path: synced for path in paths if (synced := ledger.synced_state(path)) is not None
        }
        unknown = [path for path, synced in known.items() if _is_replaced(root, path, synced)]
        ledger.forget(unknown)
        ledger.journal.replacing.remove(paths)
    return bool(unknown)


def _is_replaced(root: SafeRoot, path: str, synced: SyncedState) -> bool:
    """Whether a path no longer has its synced entry. All directories have one fingerprint."""
    if root.fingerprint(path) != synced.fingerprint:
        return True
    stored_id = directory_ids.stored_directory_id(synced)
    current_id = directory_ids.read_ids(root, [path]).get(path, directory_ids.UNKNOWN)
    return directory_ids.is_comparable(stored_id, current_id) and stored_id != current_id
