"""Only the platform layer depends on the operating system.

Ruff bans names, and import-linter bans modules. These tests cover what neither can express. Ruff
can exempt a file only from all of its bans, so they also limit each exemption to its purpose.
"""

import ast
import re
import tomllib
from fnmatch import fnmatch

import pytest

from tests.support.checkout import ROOT, qualified_names, syntax_nodes

PACKAGE = ROOT / "aeorsync"
RUFF = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]["ruff"]["lint"]
BANS = {name: ban["msg"] for name, ban in RUFF["flake8-tidy-imports"]["banned-api"].items()}
PLATFORM_BANS = {
    name for name, message in BANS.items() if re.search(r"(use|or|ask) system\b", message)
}
IMPLEMENTATIONS = [f"system/{name}/*" for name in ("linux", "macos", "posix", "windows")]
ENVIRONMENT = {"os.environ", "os.getenv"}

EXEMPTIONS = {
    **dict.fromkeys(IMPLEMENTATIONS, PLATFORM_BANS),
    # These read the system's own variables, which are no settings of aeorsync.
    "system/macos/native/feature.py": ENVIRONMENT,
    "system/macos/desktop.py": ENVIRONMENT,
    "system/macos/services.py": ENVIRONMENT,
    "system/posix/service_commands.py": ENVIRONMENT,
    "system/posix/wsl.py": ENVIRONMENT,
    "system/windows/services.py": ENVIRONMENT,
    "system/windows/terminal.py": ENVIRONMENT,
    "system/windows/user.py": ENVIRONMENT,
    "system/__init__.py": {"sys.platform"},
    "system/conformance.py": {"sys.platform"},
    "config/*": ENVIRONMENT,
    "remote/proxies.py": ENVIRONMENT,
    "runtime/blocking.py": {"asyncio.to_thread", "anyio.to_thread.run_sync"},
    "runtime/clock.py": {"time.time", "time.time_ns"},
}
"""The banned names that each file may use."""

UNIX_PATH = re.compile(r"/(proc|sys|dev)(/|$)")


def violations(place: str, source: str) -> list[str]:
    """Return the forbidden uses in the source of a module, given its path in the package."""
    lines = source.splitlines()
    allowed = set().union(*(names for glob, names in EXEMPTIONS.items() if fnmatch(place, glob)))
    names = list(qualified_names(source))
    found = [
        (line, name)
        for line, name in names
        if name in BANS
        and name not in allowed
        and (name in PLATFORM_BANS or not re.search(r"noqa:.*TID251", lines[line - 1]))
    ]
    if not any(fnmatch(place, glob) for glob in IMPLEMENTATIONS):
        found += [(line, name) for line, name in names if name.startswith("os.O_")]
        for node in syntax_nodes(source):
            if isinstance(node, ast.keyword) and (node.arg or "").endswith("dir_fd"):
                found.append((node.lineno, node.arg))
            elif isinstance(node, ast.Constant) and UNIX_PATH.match(str(node.value)):
                found.append((node.lineno, node.value))
    return [f"{place}:{line}: {name}" for line, name in sorted(set(found))]


def test_only_the_platform_layer_uses_system_specific_calls_and_paths() -> None:
    found = [
        violation
        for path in sorted(PACKAGE.rglob("*.py"))
        for violation in violations(path.relative_to(PACKAGE).as_posix(), path.read_text("utf-8"))
    ]
    assert found == []


@pytest.mark.parametrize(
    ("place", "source", "name"),
    [
        ("folder/a.py", "import os; os.O_RDONLY", "os.O_RDONLY"),
        ("folder/a.py", "from os import O_PATH as X", "os.O_PATH"),
        ("folder/a.py", "import os; getattr(os, 'O_NOATIME', 0)", "os.O_NOATIME"),
        ("folder/a.py", "import os; os.unlink('a', dir_fd=3)", "dir_fd"),
        ("folder/a.py", "open(f'/proc/self/fd/{3}')", "/proc/self/fd/"),
        ("folder/a.py", "import sys; sys.platform  # noqa: TID251", "sys.platform"),
        ("config/a.py", "import os as system; system.geteuid()", "os.geteuid"),
        ("system/linux/a.py", "import time; time.time()", "time.time"),
    ],
)
def test_a_forbidden_use_is_noticed(place: str, source: str, name: str) -> None:
    assert violations(place, source) == [f"{place}:1: {name}"]


def test_every_part_is_type_checked_against_its_protocol_on_every_system() -> None:
    system = PACKAGE / "system"
    parts = {path.stem for path in (system / "interface").glob("[a-z]*.py")}
    tree = ast.parse((system / "conformance.py").read_text("utf-8"))
    imported = {
        node.names[0].name.removeprefix("aeorsync.system.")
        for node in ast.walk(tree)
        if isinstance(node, ast.Import)
    }
    assigned = {ast.unparse(node.target) for node in tree.body if isinstance(node, ast.AnnAssign)}
    assert assigned == parts
    assert imported >= {f"{one}.{part}" for one in ("linux", "macos", "windows") for part in parts}
