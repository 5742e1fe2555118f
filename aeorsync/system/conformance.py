"""Assigns each part's module to its protocol. Only the type checker reads this module."""

import sys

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

if sys.platform == "win32":
    import aeorsync.system.windows.changes as _changes
    import aeorsync.system.windows.clones as _clones
    import aeorsync.system.windows.desktop as _desktop
    import aeorsync.system.windows.files as _files
    import aeorsync.system.windows.fuse as _fuse
    import aeorsync.system.windows.locks as _locks
    import aeorsync.system.windows.network as _network
    import aeorsync.system.windows.processes as _processes
    import aeorsync.system.windows.services as _services
    import aeorsync.system.windows.terminal as _terminal
    import aeorsync.system.windows.user as _user
    import aeorsync.system.windows.volumes as _volumes
elif sys.platform == "darwin":
    import aeorsync.system.macos.changes as _changes
    import aeorsync.system.macos.clones as _clones
    import aeorsync.system.macos.desktop as _desktop
    import aeorsync.system.macos.files as _files
    import aeorsync.system.macos.fuse as _fuse
    import aeorsync.system.macos.locks as _locks
    import aeorsync.system.macos.network as _network
    import aeorsync.system.macos.processes as _processes
    import aeorsync.system.macos.services as _services
    import aeorsync.system.macos.terminal as _terminal
    import aeorsync.system.macos.user as _user
    import aeorsync.system.macos.volumes as _volumes
else:
    import aeorsync.system.linux.changes as _changes
    import aeorsync.system.linux.clones as _clones
    import aeorsync.system.linux.desktop as _desktop
    import aeorsync.system.linux.files as _files
    import aeorsync.system.linux.fuse as _fuse
    import aeorsync.system.linux.locks as _locks
    import aeorsync.system.linux.network as _network
    import aeorsync.system.linux.processes as _processes
    import aeorsync.system.linux.services as _services
    import aeorsync.system.linux.terminal as _terminal
    import aeorsync.system.linux.user as _user
    import aeorsync.system.linux.volumes as _volumes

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
