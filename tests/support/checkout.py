"""Lists and parses the files of this repository."""

import ast
import subprocess
from collections.abc import Iterator
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGE = sorted((ROOT / "aeorsync").rglob("*.py"))
PROGRAMS = ("device", "node")
PACKAGES = {
    file.parent.name: ".".join(file.parent.relative_to(ROOT).parts)
    for top in ("", *PROGRAMS)
    for file in (ROOT / "aeorsync" / top).glob("*/__init__.py")
    if file.parent.name not in PROGRAMS
}
"""The full name of each package of the base and of the two programs, by its short name."""


def repository_files() -> list[Path]:
    """Return every file that is, or could be, committed."""
    listed = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        check=True,
    )
    paths = [ROOT / name for name in listed.stdout.decode().split("\0") if name]
    return [path for path in paths if path.is_file()]


@cache
def syntax_nodes(source: str) -> tuple[ast.AST, ...]:
    """Return all nodes of a source, the module first. The result is shared: do not modify it."""
    return tuple(ast.walk(ast.parse(source)))


def qualified_names(source: str) -> Iterator[tuple[int, str]]:
    """Yield the line and the full name of each import, and of each use of an imported name."""
    imported: dict[str, str] = {}
    attributes: list[tuple[ast.expr, str]] = []
    for node in syntax_nodes(source):
        if isinstance(node, ast.Attribute):
            attributes.append((node.value, node.attr))
        elif isinstance(node, ast.Call):
            match node:
                case ast.Call(ast.Name("getattr" | "hasattr"), [owner, ast.Constant(name), *_]):
                    attributes.append((owner, name))
        elif isinstance(node, ast.Import):
            for alias in node.names:
                top = alias.name.partition(".")[0]
                imported[alias.asname or top] = alias.name if alias.asname else top
                yield node.lineno, alias.name
        elif isinstance(node, ast.ImportFrom):
            for alias in node.names:
                imported[alias.asname or alias.name] = f"{node.module}.{alias.name}"
                yield node.lineno, f"{node.module}.{alias.name}"
    for owner, name in attributes:
        top, names = owner, [name]
        while isinstance(top, ast.Attribute):
            top, names = top.value, [top.attr, *names]
        if isinstance(top, ast.Name) and top.id in imported:
            yield owner.lineno, ".".join((imported[top.id], *names))


def short_name(path: Path) -> str:
    """Return a module's name as docstrings write it, such as ``api.commits``."""
    parts = path.relative_to(ROOT / "aeorsync").with_suffix("").parts
    return ".".join(parts[1:] if parts[0] in PROGRAMS else parts)
