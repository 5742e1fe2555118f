"""Finds the parts of a folder in which all rule lists of a caller allow an operation."""

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.paths import TreePath, is_inside


def allowed_parts(access: Access, folder: TreePath, *ops: Op) -> set[TreePath]:
    """Return paths in NFC that contain all of a folder where one of the operations is allowed."""
    allowed = set()
    for grant in access.alternatives:
        for op in ops:
            parts = {TreePath(to_nfc(folder))}
            for rules in grant.layers:
                roots = {TreePath(to_nfc(root)) for root in rules.allowed_roots(op)}
                parts = _inside_any(parts, roots) | _inside_any(roots, parts)
            allowed |= {
                part for part in parts if grant.may_inside(part, op) or grant.may(part, op)
            }
    return allowed


def _inside_any(paths: set[TreePath], folders: set[TreePath]) -> set[TreePath]:
    return {path for path in paths if any(is_inside(path, folder) for folder in folders)}
