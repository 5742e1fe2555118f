"""Detects files that were being replaced when an earlier run died, or a download failed.

The path is noted, durably, before a download replaces an agreed version. The note is removed when
the new state is recorded. If a pass finds a note at its start, the file may or may not have been
replaced:

    the file looks as agreed    it was not replaced, and all is as before
    anything else               nothing is agreed about it any more: it is not known which version
                                the user has edited since

Before that, `recognise` finds files that were put in their place and not recorded: these are
agreed.

A file about which nothing is agreed is compared by content. If it is new, it is in conflict with
all versions of the server. Otherwise an edit of the server's version would pass for an edit of the
version that had been replaced, and would overwrite the server's.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress

from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import names
from aeorsync.folder.disk.chunk_reader import read_fresh
from aeorsync.folder.disk.root import SafeRoot, disk_errors
from aeorsync.folder.disk.spelling import is_misnamed
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local, remote
from aeorsync.folder.model.local import Agreed, Fingerprint
from aeorsync.folder.model.remote import RemoteState
from aeorsync.folder.model.steps import Download


def begin(ledger: Ledger, takes: Iterable[Download]) -> None:
    """Note the paths whose agreed versions are about to be replaced. Blocking."""
    paths = [take.path for take in takes if take.was is not None and not take.is_held]
    ledger.journal.placing.update(dict.fromkeys(paths, True))


def recognise(work: PassContext) -> dict[str, Agreed]:
    """Return the state of files that an earlier run downloaded and did not record. Blocking.

    These are paths where a change of the server waits, and the disk has exactly that. They are to
    be agreed before newer changes replace the one that waits, which would be in conflict with
    them. The change goes on waiting, since its conflict copies may be missing.
    """
    states = dict(_untaken(work.ledger))
    looks = {path: _placed(work.root, path, state) for path, state in states.items()}
    files = {path: look for path, look in looks.items() if look and look.kind is Kind.FILE}
    contents = read_fresh(work.root, files, keeps=False).contents
    found: dict[str, Agreed] = {}
    for path, look in looks.items():
        content, state = contents.get(path), states[path]
        is_link = look is not None and look.kind is Kind.SYMLINK
        if look is not None and (is_link or (content and content.hash == state.content)):
            found[path] = work.seen(state.agreed(look, content))
    return found


def _untaken(ledger: Ledger) -> Iterator[tuple[str, RemoteState]]:
    for path, row in ledger.pending():
        state, was = remote.decode(row), ledger.agreed(path)
        # Without an agreed folder, the disk may have taken another folder for it.
        is_there = not local.parent(path) or ledger.agreed(local.parent(path)) is not None
        if state is None or state.kind == Kind.DIRECTORY or not is_there:
            continue
        if was is None or was.version != state.version:
            yield path, state


def _placed(root: SafeRoot, path: str, state: RemoteState) -> Fingerprint | None:
    """Return how an entry looks, if a download may have put it there."""
    if names.flaw(path) is not None:
        return None
    with suppress(AeorError), root.folder(local.parent(path)) as folder, disk_errors(path):
        name = local.name(path)
        here = folder.look(name)
        if here is not None and here.kind == state.kind and not is_misnamed(folder.handle, name):
            if here.kind is Kind.SYMLINK:
                return here if folder.read_link(name).encode() == state.content else None
            wanted = state.size, state.mtime_ns, state.executable
            return here if (here.size, here.mtime_ns, here.executable) == wanted else None
    return None


def forget(ledger: Ledger, root: SafeRoot) -> bool:
    """Forget the agreed state where another version may have been placed. Blocking.

    Returns whether there is such a path.
    """
    paths = ledger.journal.placing.all()
    if not paths:
        return False
    with ledger.transaction():
        unknown = [path for path in paths if not _is_as_agreed(ledger, root, path)]
        ledger.forget(unknown)
        ledger.journal.placing.remove(paths)
    return bool(unknown)


def _is_as_agreed(ledger: Ledger, root: SafeRoot, path: str) -> bool:
    agreed = ledger.agreed(path)
    return agreed is None or root.look(path) == agreed.fingerprint
