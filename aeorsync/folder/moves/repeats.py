"""Recognizes the uploads that repeat a move which the server has lost or not yet seen.

Such a server still has the item at its old path. The pass uploads the item again and deletes the
old path, as it does for all lost changes. Stating the old path makes links and denials follow.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

from aeorsync.folder.ledger.items import Identities, RememberedMove
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local
from aeorsync.folder.model.steps import Plan

_MAX_EARLIER_PATHS: Final = 32


def find_repeated_moves(ledger: Ledger, plan: Plan) -> dict[str, str]:
    """Return the old path of each upload whose move the server lacks, by new path. Blocking."""
    moves = ledger.items.remembered_moves()
    if not moves:
        return {}
    by_target: defaultdict[str, list[RememberedMove]] = defaultdict(list)
    for move in moves:
        by_target[move.target].append(move)
    known = ledger.items.at({move.source for move in moves})
    lost = {
        move for move in moves if known.get(move.source, Identities()).reported == move.created
    }
    displaced = ledger.items.displaced()
    repeated: dict[str, str] = {}
    for upload in plan.uploads if lost else ():
        if upload.path in displaced and displaced[upload.path][1] is None:
            earlier = [
                path for path, move in _earlier_paths(upload.path, by_target) if move in lost
            ]
            on_server = ledger.items.at(earlier)
            if source := next(
                (p for p in earlier if on_server.get(p, Identities()).reported), None
            ):
                repeated[upload.path] = source
    return repeated


def _earlier_paths(
    path: str, by_target: Mapping[str, list[RememberedMove]]
) -> Iterator[tuple[str, RememberedMove]]:
    """Yield the paths that an entry had, each with the move of it or its directory from there."""
    paths = [path]
    for later in paths:  # the list grows
        for target in local.path_and_ancestors(later):
            for move in by_target.get(target, ()):
                earlier = move.source + later[len(target) :]
                yield earlier, move
                if earlier not in paths and len(paths) < _MAX_EARLIER_PATHS:
                    paths.append(earlier)
