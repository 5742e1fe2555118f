"""Keeps a deselected directory deselected when it moves on the server. Blocking.

A directory is deselected by an ``exclude`` pattern that is just its path, such as
``/media/films/``. Its current path is excluded too, for as long as that pattern is in the options.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.directory_ids import read_ids
from aeorsync.device.folder.ledger import deselected
from aeorsync.device.folder.ledger.journal import Journal
from aeorsync.device.folder.plan import unsent

_PLAIN_PATH: Final = re.compile(r"/((?:[^*?\[\\]|\\.)+?)/?")
_ESCAPE: Final = re.compile(r"\\(.)")


def deselected_paths(journal: Journal, exclude: Sequence[str]) -> dict[str, str]:
    """Return the configured and current paths of deselected directories, with their patterns."""
    return journal.deselected.all() | configured_paths(exclude)


def configured_paths(exclude: Sequence[str]) -> dict[str, str]:
    """Return each path that a pattern names exactly, with that pattern."""
    matches = filter(None, map(_PLAIN_PATH.fullmatch, exclude))
    return {_ESCAPE.sub(r"\1", match[1]): match[0] for match in matches}


def later_paths(journal: Journal, exclude: Iterable[str]) -> list[str]:
    """Return the paths of moved deselected directories. Forget those that were selected again."""
    if not journal.deselected:
        return []
    recorded = journal.deselected.all()
    patterns = set(exclude)
    journal.deselected.remove(
        path for path, pattern in recorded.items() if pattern not in patterns
    )
    return [path for path, pattern in recorded.items() if pattern in patterns]


def find_leftovers(context: PassContext, targets: Mapping[str, str]) -> dict[str, str]:
    """Return where moved directories are on the disk, if they were synced before."""
    if not targets:
        return {}
    former_ids = deselected.read_directory_ids(context.ledger)
    ids = read_ids(context.root, {*targets, *targets.values()})
    paths = {directory_id: path for path, directory_id in ids.items()}
    return {path: paths[former_ids[path]] for path in targets if former_ids.get(path) in paths}


def forget_unused_paths(context: PassContext) -> None:
    """Stop excluding the paths that no deselected directory has any more."""
    ledger = context.ledger
    journal = ledger.journal
    if journal.deselected and journal.knows_items and journal.cursor:
        paths = journal.deselected.all().keys()
        if unused := paths - ledger.items.at(paths).keys():
            with ledger.transaction():
                unsent.withhold_deselected(context, unused)
                journal.deselected.remove(unused)
