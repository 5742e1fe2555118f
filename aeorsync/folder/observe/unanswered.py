"""Finds out what became of commits whose answer was lost with the process or the connection.

Every commit is noted before it is sent, together with the state that is agreed once it is done.
The note is removed when the answer is recorded. So a note that exists at the start of a pass
belongs to a commit without an answer:

    the cluster remembers the commit       its answer is taken as if it came now
    it does not, but shows that version    the same: no other client writes it with the same time
    neither                                the commit never arrived; the change is sent as before

If the server reports nothing about a path that we deleted, the deletion never arrived. If it does,
and the path exists here again, nothing is agreed about it any more: a file that the user created
again is not deleted because of our own deletion.

So what other clients made of our versions is later than ours, not in conflict with them, and what
they deleted does not come back.
"""

from collections.abc import Iterable

from aeorsync.errors import NotFoundError
from aeorsync.folder.context import PassContext
from aeorsync.folder.model.remote import Loser, RemoteState
from aeorsync.folder.model.steps import Sent
from aeorsync.runtime import bridge, randomness


def note(work: PassContext, sent: list[Sent]) -> str:
    """Note what is about to be sent, durably, and return the name of the commit. Blocking.

    The names sort in the order of the commits: the later one of a path counts.
    """
    work.tally.commits += 1
    op = f"{work.began_ns:016x}{work.tally.commits:06x}{randomness.token_hex(8)}"
    work.ledger.journal.sent.update({op: sent})
    return op


def forget(work: PassContext, op: str) -> None:
    """Remove the note of a commit that was answered. Blocking."""
    work.ledger.journal.sent.remove([op])


async def hear(work: PassContext) -> None:
    """Ask what became of commits without an answer; `PassContext.sent` keeps the unknown ones."""
    for op, rows in (await bridge.run(work.ledger.journal.sent.all)).items():
        try:
            reply = await work.server.committed(op)
        except NotFoundError:
            await bridge.run(_keep_unknown, work, rows)
            continue
        await bridge.run(work.record_commit, op, rows, reply)


def _keep_unknown(work: PassContext, rows: Iterable[Sent]) -> None:
    for row in rows:
        work.sent.setdefault(row.path, []).append(row)


def recognise(work: PassContext, path: str, told: RemoteState | None) -> None:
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
    versions: list[tuple[RemoteState | Loser, str]] = [(told, told.base)]
    versions += [(loser, loser.etag) for loser in told.losers]
    for row in rows:
        for shown, base in versions:
            known = row.agreed(base, shown.version) if row.is_shown_as(shown) else None
            if known is not None:
                work.ledger.record([(path, known)])
                work.recognised.add(path)
                return


def end(work: PassContext) -> None:
    """Forget the commits that never arrived, once all changes were read. Blocking."""
    if work.sent:
        work.ledger.journal.sent.clear()
        work.sent.clear()
