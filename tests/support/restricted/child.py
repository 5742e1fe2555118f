"""Runs ``aeorsync`` with one restricted tree: ``child.py SYSTEM TREE ARGUMENT...``."""

import json
import os
import runpy
import sys
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path

from tests.support.restricted.layer import restricting
from tests.support.restricted.systems import SYSTEMS, System

_INHERITED = "TEST_RESTRICTED_TREES"


def environment_for(system: System, *trees: Path) -> dict[str, str]:
    """Return the variables that pass restrictions on to `inherited_restrictions`."""
    return {_INHERITED: json.dumps([system.name, *map(str, trees)])}


def inherited_restrictions() -> AbstractContextManager[None]:
    """Restrict the same trees as the test that has started this process, if it restricts any."""
    if _INHERITED not in os.environ:
        return nullcontext()
    name, *trees = json.loads(os.environ[_INHERITED])
    return restricting(SYSTEMS[name], *map(Path, trees))


def command(system: System, tree: Path) -> list[str]:
    """Return the words that replace ``aeorsync`` in a command."""
    return [sys.executable, "-m", "tests.support.restricted.child", system.name, str(tree)]


def main() -> None:
    system, tree = SYSTEMS[sys.argv.pop(1)], Path(sys.argv.pop(1))
    with restricting(system, tree):
        runpy.run_module("aeorsync", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
