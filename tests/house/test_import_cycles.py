"""No module of the product imports itself through other modules."""

import ast
import re
from graphlib import TopologicalSorter

from tests.support.checkout import PACKAGE, ROOT, syntax_nodes

MODULES = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
    for path in PACKAGE
}
SYSTEM = "aeorsync.system"
CONSOLE_SCRIPTS = (ROOT / "aeorsync/console/static/js").resolve()
# Matches `from "./a.js"`, `import "./a.js"` and `import("./a.js")`.
SCRIPT_IMPORT = re.compile(r"""\b(?:from |import |import\()["'](\.[^"']+)["']""")


def resolve(package, name):
    """Return the modules that ``from package import name`` loads, on any operating system."""
    if f"{package}.{name}" in MODULES:
        return {f"{package}.{name}"}
    parts = {f"{package}.{system}.{name}" for system in ("linux", "macos", "windows")}
    return {package, *(parts if package == SYSTEM else ())}


def imported_modules(path):
    """Return the modules that a file imports, also inside functions or for types."""
    imported = set()
    for node in syntax_nodes(path.read_text()):
        if isinstance(node, ast.Import):
            imported.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            imported.update(*(resolve(node.module, alias.name) for alias in node.names))
    return imported & MODULES.keys()


def test_there_is_no_import_cycle():
    imports = {module: imported_modules(path) for module, path in MODULES.items()}
    assert "aeorsync.core.versions" in imports["aeorsync.core.merge"]
    assert f"{SYSTEM}.windows.files" in imports["aeorsync.runtime.durable"]
    TopologicalSorter(imports).prepare()  # raises CycleError, which lists the modules


def imported_scripts(script):
    """Return the modules that a console module imports, also lazily or for types."""
    relative_paths = SCRIPT_IMPORT.findall(script.read_text("utf-8"))
    return {(script.parent / relative).resolve() for relative in relative_paths}


def test_the_console_has_no_import_cycle():
    imports = {script: imported_scripts(script) for script in CONSOLE_SCRIPTS.rglob("*.js")}
    static, lazy, for_types = "session.js", "files/page.js", "page-types.js"
    expected = {CONSOLE_SCRIPTS / name for name in (static, lazy, for_types)}
    assert expected <= imports[CONSOLE_SCRIPTS / "pages.js"]
    TopologicalSorter(imports).prepare()  # raises CycleError, which lists the modules
