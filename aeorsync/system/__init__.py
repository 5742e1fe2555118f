"""The platform layer: the only code that depends on the operating system.

Each *part*, such as ``files``, is a protocol in `interface` and a module of the same name in
`linux`, `macos` and `windows`. What Linux and macOS share is in `posix`. Importing a part from
this package loads the module for the running system::

    from aeorsync.system import files

Callers write ``files.stat(...)`` and never import a function from a part, so that tests can
replace it. Callers see only its protocol, so this module depends on no implementation.
`conformance` lets the type checker compare each implementation with its protocol.
"""

import sys
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from aeorsync.system.interface.changes import Changes
    from aeorsync.system.interface.clones import Clones
    from aeorsync.system.interface.desktop import Desktop
    from aeorsync.system.interface.files import Files
    from aeorsync.system.interface.fuse import Fuse
    from aeorsync.system.interface.locks import Locks
    from aeorsync.system.interface.network import Network
    from aeorsync.system.interface.processes import Processes
    from aeorsync.system.interface.services import Services
    from aeorsync.system.interface.terminal import Terminal
    from aeorsync.system.interface.user import User
    from aeorsync.system.interface.volumes import Volumes

changes: Changes
clones: Clones
desktop: Desktop
files: Files
fuse: Fuse
locks: Locks
network: Network
processes: Processes
services: Services
terminal: Terminal
user: User
volumes: Volumes

_PARTS: Final = frozenset(
    {
        "changes",
        "clones",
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
