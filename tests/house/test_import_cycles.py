"""No module of the product imports itself through other modules."""

import ast
from graphlib import TopologicalSorter

from tests.support.checkout import PACKAGE, ROOT

MODULES = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
    for path in PACKAGE
}


def imported_modules(path):
    """Yield the product's modules that a file imports, also inside functions or for types."""
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names if alias.name in MODULES)
        elif isinstance(node, ast.ImportFrom) and node.module in MODULES:
            names = (f"{node.module}.{alias.name}" for alias in node.names)
            yield from (name if name in MODULES else node.module for name in names)


def test_there_is_no_import_cycle():
    imports = {name: set(imported_modules(path)) for name, path in MODULES.items()}
    assert "aeorsync.core.versions" in imports["aeorsync.core.merge"]
    # This import never runs. It gives the type checker the parts, which are loaded on first use.
    imports["aeorsync.runtime.system"].remove("aeorsync.runtime.system.conformance")
    TopologicalSorter(imports).prepare()  # raises CycleError, which lists the modules
