"""The platform layer: the only code that depends on the operating system.

Each *part*, such as ``files``, is a protocol in `interface` and a module of the same name in
`linux`, `macos` and `windows`. What Linux and macOS share is in `posix`. Importing a part from
this package loads the module for the running system::

    from aeorsync.runtime.system import files

Callers write ``files.stat(...)`` and never import a function from a part, so that tests can
replace it. `conformance` lets the type checker compare each module with its protocol.
"""

import sys
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from aeorsync.runtime.system.conformance import *  # noqa: F403

_PARTS: Final = frozenset(
    {
        "changes",
        "desktop",
        "files",
        "fuse",
        "locks",
        "network",
        "processes",
        "services",
        "terminal",
        "user",
        "volumes",
    }
)
_IMPLEMENTATION: Final = {"darwin": "macos", "win32": "windows"}.get(sys.platform, "linux")


def _load_part(name: str) -> ModuleType:
    """Import a part on first use, so that a command loads only the parts that it needs."""
    if name not in _PARTS:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    part = globals()[name] = import_module(f"{__name__}.{_IMPLEMENTATION}.{name}")
    return part


if not TYPE_CHECKING:  # the type checker would otherwise accept any name
    __getattr__ = _load_part
