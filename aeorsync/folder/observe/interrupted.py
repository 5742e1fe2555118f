"""Finds out what became of commits and downloads that were begun and never recorded.

Both are noted durably before they begin, and the note is removed when their result is recorded. So
a note that a pass finds at its start was left by a process that died, or by a failure.

A *commit* is noted with the state that is agreed once it is done. If it has no answer:

    the cluster remembers the commit       its answer is taken as if it came now
    it does not, but shows that version    the same: no other client writes it with the same time
    neither                                the commit never arrived; the change is sent as before

If the server reports nothing about a path that we deleted, the deletion never arrived. If it does,
and the path exists here again, nothing is agreed about it any more: a file that the user created
again is not deleted because of our own deletion.

So what other clients made of our versions is later than ours, not in conflict with them, and what
they deleted does not come back.

A *download* is noted if it replaces an agreed version. `find_placed` finds the files that were put
in their place and not recorded: these are agreed. Of the others:

    the file looks as agreed    it was not replaced, and all is as before
    anything else               nothing is agreed about it any more: it is not known which version
                                the user has edited since

A file about which nothing is agreed is compared by content. If it is new, it is in conflict with
all versions of the server. Otherwise an edit of the server's version would pass for an edit of the
version that had been replaced, and would overwrite the server's.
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
    """Note what is about to be sent, durably, and return the name of the commit. Blocking.

    The names sort in the order of the commits: the later one of a path counts.
    """
    work.stats.commits += 1
    op = f"{work.began_ns:016x}{work.stats.commits:06x}{randomness.token_hex(8)}"
    work.ledger.journal.sent.update({op: sent})
    return op


async def ask_about_commits(work: PassContext) -> None:
    """Ask what became of commits without an answer; `PassContext.sent` keeps the unknown ones."""
    for op, rows in (await bridge.run(work.ledger.journal.sent.all)).items():
        try:
            reply = await work.server.committed(op)
        except NotFoundError:
            for row in rows:
                work.sent.setdefault(row.path, []).append(row)
            continue
        await bridge.run(work.record_commit, op, rows, reply)


def recognise_sent(work: PassContext, path: str, told: RemoteState | None) -> None:
    """Agree on a version that the server shows, if we sent it without an answer. Blocking.

    If we deleted the path, the server shows something else or nothing there, and the path exists
    here again, nothing is agreed about it any more.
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
    """Note the paths whose agreed versions are about to be replaced. Blocking."""
    paths = [take.path for take in takes if take.synced is not None and not take.has_same_content]
    ledger.journal.placing.update(dict.fromkeys(paths, True))


def find_placed(work: PassContext) -> dict[str, SyncedState]:
    """Return the state of files that an earlier run downloaded and did not record. Blocking.

    These are paths where a change of the server waits, and the disk has exactly that. They are to
    be agreed before newer changes replace the one that waits, which would be in conflict with
    them. The change goes on waiting, since its conflict copies may be missing.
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
        # Without an agreed folder, the disk may have taken another folder for it.
        is_there = not local.parent(path) or ledger.agreed(local.parent(path)) is not None
        if state is None or state.kind == Kind.DIRECTORY or not is_there:
            continue
        if was is None or (was.version != state.version and not _is_chmod(was, state)):
            yield path, state


def _is_chmod(was: SyncedState, state: RemoteState) -> bool:
    """Whether a version has the agreed content, with permissions that the disk may lack."""
    before, after = was.permissions, state.permissions(was)
    return bool(
        was.content == state.content and before and after and before.shared != after.shared
    )


def _placed(root: SafeRoot, path: str, state: RemoteState) -> Fingerprint | None:
    """Return how an entry looks, if a download may have put it there."""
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
    """Forget the agreed state where another version may have been placed. Blocking.

    Returns whether there is such a path.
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
