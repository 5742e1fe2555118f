"""Assigns each part's module to its protocol. Only the type checker reads this module."""

import sys

from aeorsync.runtime.system.interface.changes import Changes
from aeorsync.runtime.system.interface.clones import Clones
from aeorsync.runtime.system.interface.desktop import Desktop
from aeorsync.runtime.system.interface.files import Files
from aeorsync.runtime.system.interface.fuse import Fuse
from aeorsync.runtime.system.interface.locks import Locks
from aeorsync.runtime.system.interface.network import Network
from aeorsync.runtime.system.interface.processes import Processes
from aeorsync.runtime.system.interface.services import Services
from aeorsync.runtime.system.interface.terminal import Terminal
from aeorsync.runtime.system.interface.user import User
from aeorsync.runtime.system.interface.volumes import Volumes

if sys.platform == "win32":
    import aeorsync.runtime.system.windows.changes as _changes
    import aeorsync.runtime.system.windows.clones as _clones
    import aeorsync.runtime.system.windows.desktop as _desktop
    import aeorsync.runtime.system.windows.files as _files
    import aeorsync.runtime.system.windows.fuse as _fuse
    import aeorsync.runtime.system.windows.locks as _locks
    import aeorsync.runtime.system.windows.network as _network
    import aeorsync.runtime.system.windows.processes as _processes
    import aeorsync.runtime.system.windows.services as _services
    import aeorsync.runtime.system.windows.terminal as _terminal
    import aeorsync.runtime.system.windows.user as _user
    import aeorsync.runtime.system.windows.volumes as _volumes
elif sys.platform == "darwin":
    import aeorsync.runtime.system.macos.changes as _changes
    import aeorsync.runtime.system.macos.clones as _clones
    import aeorsync.runtime.system.macos.desktop as _desktop
    import aeorsync.runtime.system.macos.files as _files
    import aeorsync.runtime.system.macos.fuse as _fuse
    import aeorsync.runtime.system.macos.locks as _locks
    import aeorsync.runtime.system.macos.network as _network
    import aeorsync.runtime.system.macos.processes as _processes
    import aeorsync.runtime.system.macos.services as _services
    import aeorsync.runtime.system.macos.terminal as _terminal
    import aeorsync.runtime.system.macos.user as _user
    import aeorsync.runtime.system.macos.volumes as _volumes
else:
    import aeorsync.runtime.system.linux.changes as _changes
    import aeorsync.runtime.system.linux.clones as _clones
    import aeorsync.runtime.system.linux.desktop as _desktop
    import aeorsync.runtime.system.linux.files as _files
    import aeorsync.runtime.system.linux.fuse as _fuse
    import aeorsync.runtime.system.linux.locks as _locks
    import aeorsync.runtime.system.linux.network as _network
    import aeorsync.runtime.system.linux.processes as _processes
    import aeorsync.runtime.system.linux.services as _services
    import aeorsync.runtime.system.linux.terminal as _terminal
    import aeorsync.runtime.system.linux.user as _user
    import aeorsync.runtime.system.linux.volumes as _volumes

changes: Changes = _changes
clones: Clones = _clones
desktop: Desktop = _desktop
files: Files = _files
fuse: Fuse = _fuse
locks: Locks = _locks
network: Network = _network
processes: Processes = _processes
services: Services = _services
terminal: Terminal = _terminal
user: User = _user
volumes: Volumes = _volumes
