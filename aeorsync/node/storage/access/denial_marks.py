"""Marks the denials whose items a client has reported as vanished, and removes those marks.

A *mark* is a second denial of the path, bound to an item that does not exist. It is therefore a
lost denial, and suspends its list. The first denial goes on following its item. The details of a
mark are in fields that a denial does not use otherwise:

    `BoundItem.history_since`   the first report, from which the owner must review the uploads
    `BoundItem.bound_at`        the last report, so that a resume cannot overlook a later one
    `BoundItem.merged`          `NO_IDENTITY` if it `is_precaution`, which changes only its message

Blocking.
"""

from collections.abc import Callable, Collection
from typing import NamedTuple

from msgspec.structs import replace

from aeorsync.core.auth.api_keys import NO_IDENTITY, BoundItem, KeyRecord, RuleList, without_marks
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.paths import TreePath
from aeorsync.core.temporary_names import is_temporary
from aeorsync.node.storage.access.bound_records import rule_lists
from aeorsync.node.storage.access.bound_rules import denial_rules, list_denials
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.items import Reference, TreeReader


class Report(NamedTuple):
    """What a client has reported, as tests of a denied item's current path.

    Attributes:
        is_vanished: Whether the item may be uploaded under another path.
        is_precaution: Whether the only reason for that is that the node lacks changes.
    """

    is_vanished: Callable[[TreePath], bool]
    is_precaution: Callable[[TreePath], bool] = lambda _: False


def list_marks(rules: RuleList) -> list[BoundItem]:
    """Return the marks in a rule list."""
    return list(dict.fromkeys(rule.item for rule in rules if rule.item and rule.is_mark))


def mark(rules: RuleList, report: Report, tree: TreeReader, now_ms: int) -> RuleList:
    """Add or renew a mark for each denied item that a report covers."""
    for path in sorted(filter(report.is_vanished, _find_current_paths(rules, tree))):
        earlier = [item for item in list_marks(rules) if item.path == path]
        first_ms = min([now_ms, *(item.history_since for item in earlier)])
        last_ms = max([now_ms, *(item.bound_at + 1 for item in earlier)])
        new = BoundItem(path, NO_IDENTITY, bound_at=last_ms, history_since=first_ms)
        if report.is_precaution(path) and all(item.is_precaution for item in earlier):
            new = replace(new, merged=(NO_IDENTITY,))
        rules = (*denial_rules(new), *unmark(rules, earlier))
    return rules


def _find_current_paths(rules: RuleList, tree: TreeReader) -> set[TreePath]:
    """Return where the denied items are.

    A save adds denials for its temporary files, which may go at any time. Such a file counts only
    if it has the identity of a missing item, which was then renamed to that temporary name.
    """
    paths = {item: _find_current_path(item, tree) for item in list_denials(without_marks(rules))}
    # A denial that the owner has made has a `bound_at`, and counts under any name.
    documents = {item for item in paths if item.bound_at or not is_temporary(item.path)}
    missing = {item.created for item in documents if not items.identity_at(tree, paths[item])}
    renamed = {item for item in paths if item.created and item.created in missing}
    return {paths[item] for item in documents | renamed}


def _find_current_path(item: BoundItem, tree: TreeReader) -> TreePath:
    path = TreePath(item.path)
    if item.created is None:
        return path
    return items.locate(tree, Reference(path, item.created)).reference.path


def unmark(rules: RuleList, marks: Collection[BoundItem]) -> RuleList:
    """Return rules without some of their marks."""
    return tuple(rule for rule in rules if not (rule.is_mark and rule.item in marks))


def keep_marks[R: (KeyRecord, UserRecord)](edited: R, previous: R) -> R:
    """Return an edited record that is still suspended, unless it has no rules left."""
    kept = {rule for rules in rule_lists(edited) for rule in rules}
    marks = (rule for rules in rule_lists(previous) for rule in rules if rule.is_mark)
    dropped: RuleList = tuple(dict.fromkeys(rule for rule in marks if rule not in kept))
    if edited.rules:
        return replace(edited, rules=dropped + edited.rules)
    if edited.bounds:
        return replace(edited, bounds=(dropped + edited.bounds[0], *edited.bounds[1:]))
    return edited
