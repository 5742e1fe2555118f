"""Reads the rules of a request together with ``follow``, the paths whose rules follow items."""

from collections.abc import Iterable, Mapping, Sequence

from aeorsync.core import paths
from aeorsync.core.auth.access import Access
from aeorsync.core.auth.api_keys import KeyRule, RuleList, read_rules
from aeorsync.core.hlc import TICK_BITS
from aeorsync.core.paths import TreePath
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.access import bound_rules
from aeorsync.runtime import blocking


async def read_bound_rules(
    call: Call, requested: Sequence[Mapping[str, str]], follow: Sequence[str]
) -> RuleList:
    """Validate the rules of a request, and bind those for the paths in ``follow``."""
    rules = read_rules(requested)
    if not follow:
        return rules
    followed = select_followable(call.caller.access, map(paths.parse, follow))
    return await blocking.run(bind_rules, call.node, rules, followed)


def select_followable(access: Access, wanted: Iterable[TreePath]) -> set[TreePath]:
    """Leave out the paths that are hidden from a caller, for their rules would show each move."""
    return {path for path in wanted if access.may_list(path) or access.may_know_exists(path)}


def bind_rules(
    node: Node, rules: RuleList, bound: set[TreePath], *, with_history: bool = False
) -> RuleList:
    """Bind the rules for some paths to the items that are there now. Blocking."""
    with node.repository.view() as view:
        # The stamps of the tree may be ahead of this clock.
        now_ms = max(node.wall.now_ms(), view.head.stamp >> TICK_BITS)
        return bound_rules.bind(rules, bound, view, now_ms, 0 if with_history else now_ms)


def followed_paths(rules: Iterable[KeyRule]) -> tuple[str, ...]:
    """Return the paths whose rules follow items."""
    shown = (rule for rule in rules if not (rule.is_released or rule.is_mark))
    followed = (rule.item.path for rule in shown if rule.item)
    return tuple(dict.fromkeys(followed))
