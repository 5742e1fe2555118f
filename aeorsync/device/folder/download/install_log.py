"""Logs which files are being renamed into place, until they are recorded as synced. Blocking.

After a crash, a file that is missing and has no synced state may not have been installed yet, or
the user may have deleted it since. One journal record for each batch tells these apart. It names
the *source* of each rename, which is usually a staged file:

    the source   the path     meaning
    ----------   --------     -------
    exists       any          not installed, so it is downloaded again
    is gone      exists       installed (`observe.interrupted`)
    is gone      is missing   deleted or moved by the user (`guard.unsent_deletions`)

That deletion is held, because the user may instead have deleted the source.

The sources of a small batch are not flushed, because that would slow down every small change. A
power failure can remove them, so their record is not flushed either, and is ignored after a boot.
"""

from collections.abc import Container, Iterator, Sequence
from contextlib import contextmanager

from msgspec.structs import replace

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.installs import Installs, unrecorded_installs
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.steps import Download
from aeorsync.system import processes


@contextmanager
def logging_installs(
    context: PassContext,
    renames: Sequence[tuple[Download, str]],
    installed: Container[str] = (),
    *,
    are_sources_durable: bool = False,
) -> Iterator[None]:
    """Log downloads with their sources, which the block renames and adds to ``installed``.

    The record has the name of the first path. Remove it when that batch is recorded.
    """
    if not renames:
        yield
        return
    log, name = unrecorded_installs(context.ledger.journal), renames[0][0].path
    entries = [(step.path, source, step.remote.version) for step, source in renames]
    record = Installs(entries, None if are_sources_durable else processes.boot_id())
    with context.ledger.transaction(durable=are_sources_durable):
        log.update({name: record})
    try:
        yield
    finally:
        # The remaining sources are about to be deleted, and would then seem installed.
        gone = [one for one in entries if one[0] in installed or not context.root.exists(one[1])]
        if len(gone) < len(entries):
            log.update({name: replace(record, entries=gone)})


def note_missing_installs(ledger: Ledger, root: SafeRoot) -> None:
    """Add the installed files that are gone to `Journal.missing`, and empty the log.

    Call it before any temporary file is deleted.
    """
    log = unrecorded_installs(ledger.journal)
    if not log:
        return
    missing = {
        path: version
        for record in log.all().values()
        if record.boot_id in {None, processes.boot_id()}
        for path, source, version in record.entries
        if not (root.exists(source) or root.exists(path))
    }
    with ledger.transaction():
        ledger.journal.missing.update(missing)
        log.clear()
