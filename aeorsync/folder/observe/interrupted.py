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
that were installed but not recorded, and these become synced. For the other files:

    the fingerprint is unchanged    the file was not replaced, so nothing changes
    anything else                   the synced state is dropped, because it is unknown which
                                    version the user has edited since

A file without synced state is compared by content. If the content is new, it conflicts with all
remote versions. Without this rule, an edit of the downloaded version could not be distinguished
from an edit of the replaced version, and could overwrite the remote one.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress

from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError, NotFoundError
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import names
from aeorsync.folder.disk.file_content import content_of, read_fresh
from aeorsync.folder.disk.names import is_misnamed
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local, remote
from aeorsync.folder.model.local import Fingerprint, SyncedState
from aeorsync.folder.model.remote import LosingVersion, RemoteState
from aeorsync.folder.model.steps import Download, SentChange
from aeorsync.runtime import bridge, randomness


def note_commit(work: PassContext, sent: list[SentChange]) -> str:
    """Durably log the changes about to be sent, and return the commit's ID. Blocking.

    IDs sort in commit order, and the latest commit of a path takes precedence.
    """
    work.stats.commits += 1
    op = f"{work.began_ns:016x}{work.stats.commits:06x}{randomness.token_hex(8)}"
    work.ledger.journal.sent.update({op: sent})
    return op


async def ask_about_commits(work: PassContext) -> None:
    """Query commits that got no response. Unknown ones are kept in `PassContext.sent`."""
    for op, rows in (await bridge.run(work.ledger.journal.sent.all)).items():
        try:
            reply = await work.server.committed(op)
        except NotFoundError:
            for row in rows:
                work.sent.setdefault(row.path, []).append(row)
            continue
        await bridge.run(work.record_commit, op, rows, reply)


def recognise_sent(work: PassContext, path: str, told: RemoteState | None) -> None:
    """Record a remote version as synced if it matches a commit without response. Blocking.

    The synced state is dropped if this client deleted the path, the server has another version or
    none, and the path exists locally again.
    """
    rows = work.sent.get(path)
    if rows is None:
        return
    agreed = work.ledger.agreed(path)
    is_other = told is None or agreed is None or told.version != agreed.version
    if is_other and any(row.look is None for row in rows) and work.root.look(path) is not None:
        work.ledger.forget([path])
        work.recognised.add(path)
    if told is None:
        return
    versions: list[tuple[RemoteState | LosingVersion, str]] = [(told, told.base)]
    versions += [(loser, loser.etag) for loser in told.losers]
    for row in rows:
        for shown, base in versions:
            known = row.to_synced_state(base, shown.version) if row.matches_remote(shown) else None
            if known is not None:
                work.ledger.record([(path, known)])
                work.recognised.add(path)
                return


def note_placing(ledger: Ledger, takes: Iterable[Download]) -> None:
    """Log the paths whose synced versions are about to be replaced. Blocking."""
    paths = [take.path for take in takes if take.synced is not None and not take.has_same_content]
    ledger.journal.placing.update(dict.fromkeys(paths, True))


def find_placed(work: PassContext) -> dict[str, SyncedState]:
    """Return the states of files that an earlier run downloaded but did not record. Blocking.

    These are paths whose local entry exactly matches a pending remote change. They must be
    recorded before a newer change replaces the pending one, or they would conflict with it. The
    change stays pending, since its conflict copies may be missing.
    """
    states = dict(_untaken(work.ledger))
    looks = {path: _placed(work.root, path, state) for path, state in states.items()}
    files = {path: look for path, look in looks.items() if look and look.kind is Kind.FILE}
    contents = read_fresh(work.root, files, keeps=False).contents
    found: dict[str, SyncedState] = {}
    for path, look in looks.items():
        content, state = contents.get(path), states[path]
        is_link = look is not None and look.kind is Kind.SYMLINK
        if look is not None and (is_link or (content and content.hash == state.content)):
            found[path] = work.mark_if_racy(state.to_synced_state(look, content))
    return found


def _untaken(ledger: Ledger) -> Iterator[tuple[str, RemoteState]]:
    for path, row in ledger.pending():
        state, was = remote.decode(row), ledger.agreed(path)
        # Unless the parent is synced, the file system may have matched another directory.
        is_there = not local.parent(path) or ledger.agreed(local.parent(path)) is not None
        if state is None or state.kind == Kind.DIRECTORY or not is_there:
            continue
        if was is None or (was.version != state.version and not _is_chmod(was, state)):
            yield path, state


def _is_chmod(was: SyncedState, state: RemoteState) -> bool:
    """Whether a version has the synced content but different permissions."""
    before, after = was.permissions, state.permissions(was)
    return bool(
        was.content == state.content and before and after and before.shared != after.shared
    )


def _placed(root: SafeRoot, path: str, state: RemoteState) -> Fingerprint | None:
    """Return the fingerprint of an entry if a download may have created it."""
    if names.flaw(path) is not None:
        return None
    with suppress(AeorError), root.at(path) as (folder, name):
        here = folder.look(name)
        if here is not None and here.kind == state.kind and not is_misnamed(folder.handle, name):
            if here.kind is Kind.SYMLINK:
                return here if content_of(folder, name, here.kind) == state.content else None
            wanted = state.size, state.mtime_ns, state.executable
            return here if (here.size, here.mtime_ns, here.executable) == wanted else None
    return None


def forget_replaced(ledger: Ledger, root: SafeRoot) -> bool:
    """Drop the synced state of paths that a download may have replaced. Blocking.

    Returns whether there was such a path.
    """
    paths = ledger.journal.placing.all()
    if not paths:
        return False
    with ledger.transaction():
        known = {path: was for path in paths if (was := ledger.agreed(path)) is not None}
        unknown = [path for path, was in known.items() if root.look(path) != was.fingerprint]
        ledger.forget(unknown)
        ledger.journal.placing.remove(paths)
    return bool(unknown)
