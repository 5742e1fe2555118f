"""Importing aeorsync changes no library that its host program may also use."""

import json
import subprocess
import sys
from typing import Any

import pytest

IMPORT_THE_CLIENT = "from aeorsync import *"
IMPORT_EVERY_MODULE = """
import contextlib, importlib, pkgutil
import aeorsync

skipped = ("aeorsync.__main__", "aeorsync.system.")  # the rest imports this system's parts
for module in pkgutil.walk_packages(aeorsync.__path__, "aeorsync."):
    if not module.name.startswith(skipped):
        with contextlib.suppress(ModuleNotFoundError):  # the extras need not be installed
            importlib.import_module(module.name)
"""
DESCRIBE_THE_LIBRARIES = """
import json, sys, types

blocked = [name for name, module in sys.modules.items() if module is None]

import httpx, rich.pretty, rich.traceback, structlog, typer

def origin(value):
    if isinstance(value, types.ModuleType):
        return value.__name__
    named = value if isinstance(value, type | types.FunctionType) else type(value)
    return f"{named.__module__}.{named.__qualname__}"

origins = {}
for module_name, module in list(sys.modules.items()):
    if module and module_name.partition(".")[0] in ("httpx", "rich", "structlog", "typer"):
        for name, value in vars(module).items():
            origins[f"{module_name}.{name}"] = origin(value)
            if isinstance(value, type) and value.__module__ == module_name:
                for member_name, member in vars(value).items():
                    origins[f"{module_name}.{name}.{member_name}"] = origin(member)
print(json.dumps({"blocked": blocked, "origins": origins}))
"""
"""Prints the modules that cannot be imported, and where each name of the libraries is defined."""


def libraries_after(program: str) -> dict[str, Any]:
    command = [sys.executable, "-c", f"{program}\n{DESCRIBE_THE_LIBRARIES}"]
    return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)


@pytest.mark.parametrize(
    "imports", [IMPORT_THE_CLIENT, IMPORT_EVERY_MODULE], ids=["the client", "every module"]
)
def test_importing_aeorsync_leaves_httpx_rich_structlog_and_typer_unchanged(imports: str) -> None:
    expected, found = libraries_after(""), libraries_after(imports)
    changed = {
        name: found["origins"].get(name)
        for name, origin in expected["origins"].items()
        if found["origins"].get(name) != origin
    }
    assert (found["blocked"], changed) == (expected["blocked"], {})
