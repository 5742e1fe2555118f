"""Every change made by an API request carries that request's `Intent`."""

import ast
import re
from pathlib import Path

import aeorsync
from tests.support.checkout import syntax_nodes

API = Path(aeorsync.__file__).parent / "node" / "api"
CHANGES = re.compile(
    r"(?:(repository|tree|snapshots)\.commit|write_lifecycle|roster\.remove|leaving\.(begin|stay)"
    r"|(accounts|users|policies|roles)\.(add|change|remove|remove_user|revoke)|revocations\.add)\Z"
)
INTENT = re.compile(r"by|(self\._)?call\.intent|.*replace\(call\.intent, .*\)|Intent\(.*\)")
BY_ITSELF = {"operations/jobs.py", "state/dav_reads.py"}
"""Modules that make scheduled changes, or one batched change for many requests."""


def _may_change(node: ast.expr) -> bool:
    return isinstance(node, ast.Attribute | ast.Name) and bool(CHANGES.search(ast.unparse(node)))


def _calls(source: str) -> list[tuple[str, list[str]]]:
    """Return mutating calls with their arguments, including functions passed to a thread."""
    found = []
    for node in syntax_nodes(source):
        if isinstance(node, ast.Call) and any(map(_may_change, (node.func, *node.args[:1]))):
            words = [ast.unparse(one) for one in (node.func, *node.args)]
            found.append((words[0], words[1:]))
            found += [(word, words[at:]) for at, word in enumerate(words[1:2], 2)]
    return [(name, given) for name, given in found if CHANGES.search(name)]


def test_each_change_that_a_request_makes_carries_its_intent() -> None:
    sources = [path for path in API.rglob("*.py") if str(path.relative_to(API)) not in BY_ITSELF]
    calls = [(path.name, *call) for path in sources for call in _calls(path.read_text())]
    assert len(calls) > 20
    bare = [(file, name) for file, name, given in calls if not any(map(INTENT.fullmatch, given))]
    assert bare == []
