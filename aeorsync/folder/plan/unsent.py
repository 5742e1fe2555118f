"""Withholds the local files that a move on the server would otherwise expose. Blocking.

    the files                                      would be exposed because
    ---------                                      ------------------------
    ignored ones in a directory that is renamed    their rule names the old path
    unsent ones in a directory that cannot follow  a shared directory has taken its name
    unsent ones in a new directory                 the server has a shared one of that name
    unsent ones in a deselected directory          it has moved into a shared directory
    unsent ones at the path of a private folder    nothing stops them once that folder is gone
    unsent ones in a directory that is purged      it may be a private folder at another path now

`plan.withheld` reports them, and the user releases them.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from aeorsync.errors import AeorError
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import names, temp_names
from aeorsync.folder.disk.directory_ids import UNKNOWN
from aeorsync.folder.model import local
from aeorsync.folder.model.local import LocalChanges
from aeorsync.folder.model.remote import is_folder
from aeorsync.folder.scan.ignore import PathFilter
from aeorsync.runtime.system import files


def find_ignored(context: PassContext, selection: PathFilter, directory: str) -> Iterator[str]:
    """Yield the outermost ignored paths in a directory."""
    waiting = [directory]
    while waiting:
        parent = waiting.pop()
        with suppress(AeorError), context.root.open_directory(parent) as folder:
            for entry in files.list_entries(folder.handle):
                path, is_directory = (
                    local.join(parent, entry.name),
                    entry.is_dir(follow_symlinks=False),
                )
                if not names.is_utf8(path) or temp_names.is_temp(entry.name):
                    continue
                if selection.ignores(path, is_folder=is_directory):
                    yield path
                elif is_directory:
                    waiting.append(path)


def withhold(context: PassContext, paths: Iterable[str]) -> set[str]:
    """Withhold paths durably, and return those that were not withheld before."""
    withheld = context.ledger.journal.withheld
    added = {path for path in paths if path not in withheld}
    withheld.update(dict.fromkeys(added, UNKNOWN))
    return added


def withhold_directories(context: PassContext, paths: Iterable[str]) -> None:
    """Withhold deselected directories whose paths may have got other readers by a move."""
    with context.ledger.transaction():
        added = withhold(context, filter(context.root.exists, paths))
        context.ledger.journal.left_behind.update(dict.fromkeys(added, True))


def release_unexposed(context: PassContext, selection: PathFilter, paths: Iterable[str]) -> None:
    """End the withholding of paths that are still ignored, or that did not move after all."""
    context.ledger.journal.withheld.remove(
        path
        for path in paths
        if (fingerprint := context.root.fingerprint(path)) is None
        or selection.ignores(path, is_folder=is_folder(fingerprint))
    )


def withhold_left_behind(
    context: PassContext, changes: LocalChanges, directories: Collection[str]
) -> set[str]:
    """Withhold the unsent work in directories that shared ones have replaced, and return it."""
    unsent = {
        path
        for path, change in (changes.items() if directories else ())
        if change.fingerprint is not None
        and change.copy is None
        and any(up in directories for up in local.ancestors_and_root(path))
    }
    outermost = {path for path in unsent if local.parent(path) not in unsent}
    if outermost:
        with context.ledger.transaction():
            context.ledger.forget(unsent)  # only files without a synced state are withheld
            added = withhold(context, outermost)
            context.ledger.journal.left_behind.update(dict.fromkeys(added, True))
    return outermost
