"""Defines the background services, and finds the managers that have them.

`system.interface.services` lists the managers.
"""

import os
from pathlib import Path
from typing import Final

import msgspec
from blake3 import blake3

from aeorsync.config import service_environment
from aeorsync.config.services import location_variables
from aeorsync.config.settings import Exit
from aeorsync.config.xdg import app_directory
from aeorsync.runtime import durable, presence, state_files
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import services
from aeorsync.system.interface.services import (
    ManagerKind,
    ServiceDefinition,
    ServiceManager,
)

_SYNC_FINAL_CODES: Final = (Exit.USAGE, Exit.CONFIG, Exit.LOCKED)
_MOUNT_FINAL_CODES: Final = (Exit.USAGE, Exit.LOCKED)
_NODE_FINAL_CODES: Final = (
    Exit.USAGE,
    Exit.CONFIG,
    Exit.DATA_UNUSABLE,
    Exit.TLS,
    Exit.WOULD_MERGE,
    Exit.DAMAGED,
)


def sync_service() -> ServiceDefinition:
    """Return the service that syncs all folders in ``aeorsync.toml``."""
    return _define_client("aeorsync-sync", ("sync", "--all", "--watch"), _SYNC_FINAL_CODES)


class MountService(msgspec.Struct, frozen=True):
    """The service of one mount. It is stored, because managers find a service by its command.

    Attributes:
        directory: The mount point, without symlinks.
        arguments: The words that follow ``aeorsync``.
    """

    directory: str
    arguments: tuple[str, ...]

    @staticmethod
    def find(directory: Path) -> MountService | None:
        """Return the service of a mount point, if it has one."""
        return next((one for one in mount_services() if one.directory == str(directory)), None)

    def definition(self) -> ServiceDefinition:
        """Return the definition by which the managers find the service."""
        service = _define_client(self._name, self.arguments, _MOUNT_FINAL_CODES)
        return service._replace(template="aeorsync-mount")

    def save(self) -> None:
        """Add the service to `mount_services`."""
        durable.make_folders(_mount_services_folder(), mode=0o700)
        durable.write_atomically(self._file, msgspec.json.encode(self))

    def delete(self) -> None:
        """Remove the service from `mount_services`."""
        self._file.unlink(missing_ok=True)

    @property
    def _name(self) -> str:
        return f"aeorsync-mount-{blake3(os.fsencode(self.directory)).hexdigest(4)}"

    @property
    def _file(self) -> Path:
        return _mount_services_folder() / f"{self._name}.json"


def mount_services() -> list[MountService]:
    """Return the services of all mounts, ordered by mount point."""
    found = []
    for file in presence.glob(_mount_services_folder(), "aeorsync-mount-*.json"):
        try:
            if service := state_files.read_json(file, MountService):
                found.append(service)
        except StateFileError as error:
            error.warn(
                "The service of one mount is left out, and may still be running. To replace the "
                "file, repeat that mount's command with --service"
            )
    return sorted(found, key=lambda one: one.directory)


def _mount_services_folder() -> Path:
    return app_directory("XDG_STATE_HOME") / "services"


def _define_client(
    name: str, arguments: tuple[str, ...], codes: tuple[int, ...]
) -> ServiceDefinition:
    service = _define(name, arguments, codes)
    if not presence.exists(file := service_environment.file_path()):
        return service
    variables = (*service.variables, f"{service_environment.FILE_VARIABLE}={file}")
    return service._replace(variables=variables)


def node_service(*, has_tls: bool = True, port: int | None = None) -> ServiceDefinition:
    """Return the service that runs the user's own node."""
    tls = ("--tls", "auto") if has_tls else ()
    address = () if port is None else ("--port", str(port))
    arguments = ("start", *tls, "-D", str(app_directory("XDG_DATA_HOME")), *address)
    # A node whose output is discarded writes its root key to a file instead.
    return _define("aeorsync-node", arguments, _NODE_FINAL_CODES)._replace(prints_secrets=True)


def _define(name: str, arguments: tuple[str, ...], codes: tuple[int, ...]) -> ServiceDefinition:
    directories = app_directory("XDG_CONFIG_HOME"), app_directory("XDG_STATE_HOME")
    return ServiceDefinition(name, arguments, tuple(location_variables()), *directories, codes)


def find_managers(definition: ServiceDefinition) -> list[ServiceManager]:
    """Return the managers that have a service; two if the preferred one was once unavailable."""
    return [one for one in services.managers() if one.is_installed(definition)]


def kind_of(manager: ServiceManager | None) -> ManagerKind:
    """Return the kind of the manager of a service, if it has one."""
    return ManagerKind.NO if manager is None else manager.kind


def update_restart_rules(service: ServiceDefinition) -> None:
    """Update the restart rules that an older version wrote, without restarting the service."""
    for manager in services.managers():
        manager.update_restart_rules(service)


def describe_service_limits(manager: ServiceManager | None) -> str | None:
    """Describe when the installed services do not run. None if they always run, or never."""
    return None if manager is None else manager.describe_limits(sync_service())
