"""Expresses as globs where a node may change files, given the folder policies.

Peer connections have filters that select the paths sent to and accepted from another node. Where a
node may not write, it sends nothing and nothing is accepted from it. Its write permission is
therefore a filter, and cursors, trees, repair and knowledge treat it like any other filter.

A path passes a filter if it matches the first of two glob lists and not the second. That is enough
for four levels of alternating access:

    open      /               all nodes
    closed    /photos         only the node "nas"
    open      /photos/inbox   all nodes
    closed    /photos/inbox/x only the node "nas"

An open folder inside the last level would stay closed, so `check_writer_policies` rejects such
policies.
"""

from collections.abc import Callable, Iterable
from itertools import chain
from typing import Final

from aeorsync.core.equivalent_paths import to_nfc, unicode_forms
from aeorsync.core.globs import Filter, Glob, is_literal_path, literal_prefix
from aeorsync.core.paths import ROOT, TreePath, is_inside
from aeorsync.core.policies import PolicyTable
from aeorsync.errors import BadRequestError

type Filters = tuple[tuple[str, ...] | None, tuple[str, ...] | None]
"""Globs of the paths that pass, None for all; and globs of exceptions, None for no exception."""

EVERYTHING: Final[Filters] = (None, None)
NOTHING: Final[Filters] = (None, ("/**",))
_OPEN, _CLOSED, _REOPENED, _CLOSED_AGAIN, _TOO_DEEP = range(1, 6)


def writable_filter(table: PolicyTable, node_id: int) -> Filters:
    """Return the paths that a node may change, or none if globs cannot express them."""
    try:
        return _build_filter(_write_boundaries_by_level(table, node_id))
    except BadRequestError:
        return NOTHING


def passes_whole_folder(filters: Filters, folder: str) -> bool:
    """Whether every path below a folder certainly passes."""
    paths, excludes = filters
    inside = to_nfc(folder).rstrip("/") + "/"
    for text in excludes or ():
        prefix = to_nfc(literal_prefix(text)).rstrip("/") + "/"
        if text.startswith("!") or inside.startswith(prefix) or prefix.startswith(inside):
            return False
    subtrees = (text for text in paths or ("/**",) if text.endswith("/**"))
    return any(
        is_literal_path(text[:-2]) and Glob.parse(text).matches(f"{folder.rstrip('/')}/name")
        for text in subtrees
    )


def check_writer_policies(table: PolicyTable) -> None:
    """Check that the write permissions of every node can be expressed as globs."""
    named = chain.from_iterable(policy.writers or () for policy in table.applied.values())
    for node_id in {0, *named}:
        layers = _write_boundaries_by_level(table, node_id)
        if deep := layers.get(_TOO_DEEP):
            text = f"{deep[0]} is nested in too many folders with different writers"
            raise BadRequestError(f"{text}; nothing was changed")
        try:
            _build_filter(layers)
        except BadRequestError as error:
            text = "too many folders have writers, or their paths are too long"
            raise BadRequestError(f"{text}; nothing was changed") from error


def intersect_filters(one: Filters, other: Filters) -> Filters:
    """Return the intersection of two filters, or no paths if globs cannot express it."""
    ours, theirs = one[0] or (), other[0] or ()
    excluded = (*(one[1] or ()), *(other[1] or ()))
    if ours and theirs and ours != theirs:
        if any(text.startswith("!") for text in ours):
            return NOTHING
        excluded = (*excluded, _glob_matching_none(ours))
        ours = ()
    try:
        return _validate_filters(theirs or ours, excluded)
    except BadRequestError:
        return NOTHING


def _write_boundaries_by_level(table: PolicyTable, node_id: int) -> dict[int, list[TreePath]]:
    """Return the folders at which a node's write permission changes, grouped by nesting level.

    Odd layers are open and even layers are closed. The root is in layer 0 if it is closed, and in
    no layer otherwise.
    """
    layers: dict[int, list[TreePath]] = {}
    known: list[tuple[TreePath, int]] = []
    for folder, policy in table.applied.items():
        if policy.writers is None:
            continue
        may_write = not policy.writers or node_id in policy.writers
        # Folders are sorted, so the last one that holds this folder is the nearest.
        layer = next((at for above, at in reversed(known) if is_inside(folder, above)), _OPEN)
        if may_write != (layer % 2 == 1):
            layer = 0 if folder == ROOT else min(layer + 1, _TOO_DEEP)
            layers.setdefault(layer, []).append(policy.folder)
        known.append((folder, layer))
    return layers


def _build_filter(layers: dict[int, list[TreePath]]) -> Filters:
    """Return the filter for all Unicode forms of the folders, or one form if too long."""
    try:
        return _filter_from_layers(layers, _unicode_forms_glob)
    except BadRequestError:
        return _filter_from_layers(layers, str)


def _filter_from_layers(
    layers: dict[int, list[TreePath]], to_glob: Callable[[str], str]
) -> Filters:
    opened, closed, reopened, closed_again = (
        [_subtree_glob(to_glob(folder)) for folder in layers.get(layer, ())]
        for layer in (_OPEN, _CLOSED, _REOPENED, _CLOSED_AGAIN)
    )
    outside: tuple[str, ...] = ()
    if 0 in layers:
        outside = (_glob_matching_none(opened),) if opened else ("/**",)
    if reopened:
        return _validate_filters(
            (_glob_matching_none(closed), *reopened), (*outside, *closed_again)
        )
    return _validate_filters((), (*outside, *closed))


def _unicode_forms_glob(folder: str) -> str:
    """Return a glob of a folder, with each name in any of its Unicode forms."""
    names = map(unicode_forms, folder.split("/"))
    return "/".join(_glob_matching_any(forms) if len(forms) > 1 else forms[0] for forms in names)


def _subtree_glob(folder: str) -> str:
    """Return a glob of a folder and all that is in it."""
    return "/**" if folder == ROOT else f"{folder}{{,/**}}"


def _glob_matching_none(globs: Iterable[str]) -> str:
    return "!" + _glob_matching_any(globs)


def _glob_matching_any(globs: Iterable[str]) -> str:
    return "{" + ",".join(map(_escape_commas, globs)) + "}"


def _escape_commas(glob: str) -> str:
    """Return a glob that means the same inside braces."""
    found, depth, at = "", 0, 0
    while at < len(glob):
        size = 2 if glob[at] == "\\" else 1
        depth += {"{": 1, "}": -1}.get(glob[at], 0)
        found += "\\," if glob[at] == "," and not depth else glob[at : at + size]
        at += size
    return found


def _validate_filters(included: tuple[str, ...], excluded: tuple[str, ...]) -> Filters:
    excluded = tuple(dict.fromkeys(excluded))
    Filter.parse(included, excluded)  # rejects too many or too long globs
    return (included or None, excluded or None)
