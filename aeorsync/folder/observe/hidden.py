"""Sets aside what this user may not see on the server any more.

What is out of sight was not deleted. The files stay here as they are, nothing is agreed about them
any more, and they are sent under no name, since others may read what this user may not. They are
known by their inodes, so also in a folder that was renamed.

When this user may see them again, those that are still here are agreed as before. So what others
did meanwhile is later than that: an edit is no conflict, and what they deleted goes here, too.
What is missing here was not deleted: it comes again.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from aeorsync.core.versions import Kind
from aeorsync.folder.context import PassContext
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local
from aeorsync.folder.model.events import Why
from aeorsync.folder.model.local import Agreed
from aeorsync.folder.model.steps import Plan, Upload
from aeorsync.runtime import bridge
from aeorsync.wire.sync import Held

_TEXT: Final = (
    "you may not see this on the server any more; it stays here as it is, and is sent nowhere"
)


def set_aside(ledger: Ledger, paths: Iterable[str]) -> None:
    """Forget what was agreed about paths that are out of sight, and note their files. Blocking."""
    rows = {path: ledger.agreed(path) for path in paths}
    with ledger.transaction():
        ledger.journal.hidden.update({path: was for path, was in rows.items() if was is not None})
        ledger.forget(rows)
        ledger.clear_pending(rows)


async def look_again(work: PassContext) -> None:
    """Ask which paths are still out of sight; the others take part again."""
    aside = await bridge.run(work.ledger.journal.hidden.all)
    if not aside:
        return
    absolute = work.scope.absolute
    reply = await work.server.seen(
        {absolute(path): Held(agreed.version, agreed.base) for path, agreed in aside.items()}
    )
    hidden = set(reply.hidden)
    seen = {path: agreed for path, agreed in aside.items() if absolute(path) not in hidden}
    if seen:
        await bridge.run(_take_back, work, seen)


def _take_back(work: PassContext, seen: Mapping[str, Agreed]) -> None:
    """Agree as before on what is still here, and have the server list everything."""
    there = []
    for path, was in seen.items():
        here = work.root.look(path)
        # A pass over some paths may have agreed on something newer by now.
        if here is not None and here.kind is was.kind and work.ledger.agreed(path) is None:
            there.append((path, was))
    with work.ledger.transaction():
        work.ledger.record(there)
        work.ledger.journal.hidden.remove(seen)
        work.ledger.journal.cursor = None


def withhold(work: PassContext, plan: Plan) -> None:
    """Take out of a plan what would send a hidden file, under whatever name. Blocking."""
    aside = {
        path: agreed.fingerprint.inode
        for path, agreed in work.ledger.journal.hidden.all().items()
        if agreed.kind is not Kind.DIRECTORY
    }
    if not aside:
        return
    inodes = set(aside.values())

    def is_hidden(give: Upload) -> bool:
        return give.path in aside or (give.was is None and give.here.inode in inodes)

    kept = {give.path for give in plan.give if is_hidden(give)}
    for path in sorted(kept):
        work.trouble(path, Why.REFUSED, _TEXT)
    # Folders that hold nothing else tell as little.
    sent = [give.path for give in plan.give if give.here.kind is not Kind.DIRECTORY]
    kept |= local.folders_above(kept) - local.folders_above(set(sent) - kept)
    plan.give = [give for give in plan.give if give.path not in kept]
