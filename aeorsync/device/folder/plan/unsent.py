"""Withholds the work that cannot wait with its item (rule *no new readers unasked*). Blocking.

There is one mechanism, `withhold_work`. Its callers differ only in how they learn of the danger:

    the danger to the work's path     the evidence                           caller
    -----------------------------     ------------                           ------
    a shared directory has its name   the item's location, after a move      `moves.stranded`
                                      a new directory on both sides          `stages.verify`
                                      other identities, after a fresh start  `stages.former_state`
    it is, or may be, private now     the marker of a private folder         `stages.planning`
                                      the item's location says "purged"      `moves.stranded`
                                      the trash, after a fresh start         `guard.leftovers`

A private folder needs three kinds of evidence, because its marker is gone once the folder is
renamed, deleted or hidden. Only a ledger that knows the item can ask for its location. A new
ledger asks the trash.

No scan shows the work in deselected directories and ignored files, so these are withheld whole.
`ledger.withheld_paths` keeps the records, and `plan.withheld` reports and releases them.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import names, temp_names
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import LocalChanges
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.scan.ignore import PathFilter
from aeorsync.errors import AeorError
from aeorsync.system import files


def find_ignored(context: PassContext, selection: PathFilter, directory: str) -> Iterator[str]:
    """Yield the outermost ignored paths in a directory."""
    waiting = [directory]
    while waiting:
        parent = waiting.pop()
        with suppress(AeorError), context.root.open_directory(parent) as folder:
            for entry in files.list_entries(folder.handle):
                path = local.join(parent, entry.name)
                is_directory = entry.is_dir(follow_symlinks=False)
                if not names.is_utf8(path) or temp_names.is_temp(entry.name):
                    continue
                if selection.ignores(path, is_folder=is_directory):
                    yield path
                elif is_directory:
                    waiting.append(path)


def withhold_work(
    context: PassContext,
    changes: LocalChanges,
    directories: Collection[str],
    items: Collection[str] = (),
) -> set[str]:
    """Withhold the unsent work below ``directories`` and at ``items``. Return its outermost paths.

    ``directories`` may include `local.WHOLE_FOLDER`. Conflict copies are not work, since the
    server has their versions.
    """
    if not (directories or items):
        return set()
    parents = frozenset(directories)
    work = set()
    for path, change in changes.items():
        if change.fingerprint is None or change.copy is not None:
            continue
        if path in items or not parents.isdisjoint(local.ancestors_and_root(path)):
            work.add(path)
    outermost = {path for path in work if local.parent(path) not in work}
    if outermost:
        with context.ledger.transaction():
            context.ledger.forget(work)  # only files without a synced state are withheld
            withheld_paths.add_left_behind(context.ledger, outermost)
    return outermost


def withhold_deselected(context: PassContext, paths: Iterable[str]) -> None:
    """Withhold what is left on the disk of directories that may have got other readers."""
    withheld_paths.add_left_behind(context.ledger, filter(context.root.exists, paths))


def release_unexposed(context: PassContext, selection: PathFilter, paths: Iterable[str]) -> None:
    """End the withholding of paths that are still ignored, or that did not move after all."""
    unexposed = []
    for path in paths:
        fingerprint = context.root.fingerprint(path)
        if fingerprint is None or selection.ignores(path, is_folder=is_folder(fingerprint)):
            unexposed.append(path)
    withheld_paths.remove(context.ledger, unexposed)
