"""A new denial covers its item at every path that the item has."""

import pytest

from aeorsync.core.auth.access import Access
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.paths import parse
from aeorsync.node.storage.access import bound_rules
from aeorsync.node.storage.changes import moves
from aeorsync.node.storage.repository import Repository
from tests.support.storage.repositories import commit_operation, exchange, files, put


def rename(node: Repository, path: str, to: str) -> None:
    commit_operation(node, moves.move, parse(path), parse(to))


def readable_after_denying(node: Repository, denied: str) -> set[str]:
    rules = (
        KeyRule(denied, "--------"),
        KeyRule(f"{denied}/**", "--------"),
        KeyRule("**", "-r--l---"),
    )
    with node.view() as view:
        bound = bound_rules.bind(rules, [parse(denied)], view, node.now_ms())
    access = Access.from_rule_lists([[(rule.glob, rule.permitted) for rule in bound]])
    return set(filter(access.may_read, files(node)))


@pytest.mark.parametrize("denied", ["/last", "/last/pay"])
def test_a_new_denial_covers_both_names_that_two_nodes_gave_an_item(node, other, denied):
    put(node, "/first/pay", b"secret")
    put(node, "/menu", b"open")
    exchange(node, other)
    rename(node, "/first", "/here")
    rename(other, "/first", "/there")
    exchange(node, other)
    rename(node, "/here", "/last")
    assert files(node).keys() == {"/last/pay", "/there/pay", "/menu"}
    assert readable_after_denying(node, denied) == {"/menu"}


def test_a_new_denial_does_not_cover_the_files_that_have_taken_its_earlier_names(node):
    put(node, "/first", b"secret")
    rename(node, "/first", "/second")
    rename(node, "/second", "/last")
    put(node, "/first", b"open")
    put(node, "/second", b"open")
    assert readable_after_denying(node, "/last") == {"/first", "/second"}
