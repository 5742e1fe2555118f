"""``aeorsync service``: shows, starts, stops and removes the background services."""

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from enum import Enum
from typing import Annotated, Any, Final

from rich.text import Text

from aeorsync.cli.commands import Commands, UsageError, argument
from aeorsync.cli.devices.service import install, print_service_limits
from aeorsync.cli.node_requests import JsonOption
from aeorsync.cli.output.text import make_console, print_json, print_lines
from aeorsync.cli.printing import print_text
from aeorsync.config import folders
from aeorsync.config.service_definitions import (
    MountService,
    find_managers,
    mount_services,
    node_service,
    sync_service,
)
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.system.interface.services import (
    ServiceDefinition,
    ServiceError,
    ServiceManager,
)

EPILOG: Final = """\
Examples:

aeorsync service status

aeorsync service stop

aeorsync service start

aeorsync service remove node

The sync service syncs the folders in aeorsync.toml. The node service exists
only on a server, where aeorsync invite or accept has started a node. The
service of a mount is named by its directory; aeorsync mount --service installs it.
"""
_STATES: Final = {True: "running", False: "stopped", None: "unknown"}
_READY_TIMEOUT_S: Final = 60


class ServiceName(Enum):
    """A service, as the commands name it."""

    SYNC = "sync"
    NODE = "node"

    def definition(self) -> ServiceDefinition:
        """Return the definition by which the managers find the service."""
        return sync_service() if self is ServiceName.SYNC else node_service()


type Service = ServiceName | MountService


def _complete_name(incomplete: str) -> list[str]:
    return [word for word in map(_word, _all_services()) if word.startswith(incomplete)]


NameArgument = Annotated[
    str,
    argument(
        "NAME",
        "sync, node, or the directory of a mount. (default: sync)",
        show_default=False,
        autocompletion=_complete_name,
    ),
]

commands = Commands()


@commands.group("service", EPILOG)
def service() -> None:
    """Show, start, stop or remove the background services."""


@service.command("status")
def status(*, as_json: JsonOption = False) -> None:
    """Show whether each service is installed and running, and where its log is.

    For the state of the folders themselves, use aeorsync sync status.
    """
    items = [_describe(name) for name in _all_services()]
    if as_json:
        print_json({"items": items})
        return
    for item in items:
        state = item["state"].replace("-", " ")
        how = f" ({item['manager']})" if item["manager"] else ""
        print_lines(Text.assemble((escape_unprintable(item["name"]), "bold"), f": {state}{how}"))
        if item["log"]:
            print_text(f"  log: {escape_unprintable(item['log'])}", "dim")


@service.command("start")
def start(text: NameArgument = ServiceName.SYNC.value, *, as_json: JsonOption = False) -> None:
    """Start a service, or restart it if it is running.

    The sync service is installed first if necessary, and so is the service of a node that has
    joined a cluster with aeorsync start. For the node, the command waits until it is ready.
    """
    name = _parse_name(text)
    definition = name.definition()
    if name is ServiceName.SYNC:
        file = folders.find_config_file()
        if not folders.load_if_exists(file):
            reason = f"{file} lists no folder, so the service would have nothing to sync"
            raise CommandError(f"{reason}. Add one with aeorsync invite or accept", Exit.CONFIG)
    if find_managers(definition):
        start_installed(name)
    elif name is ServiceName.NODE:
        _install_node()
    elif isinstance(name, MountService):
        command = command_line(*name.arguments, "--service")
        raise CommandError(f"the {_title(name)} is not installed. Run `{command}`", Exit.NOT_FOUND)
    elif manager := install(definition):
        print_service_limits(manager)
    else:
        raise CommandError(
            "no service can be set up on this system. Instead, run: aeorsync sync --all --watch"
        )
    if as_json:
        print_json(_describe(name))
        return
    checks: dict[Service, str] = {
        ServiceName.SYNC: "aeorsync sync status",
        ServiceName.NODE: "aeorsync status",
    }
    check = checks.get(name, "aeorsync mount status")
    print_text(f"Started the {_title(name)}. To check on it, run: {check}")


@service.command("stop")
def stop(text: NameArgument = ServiceName.SYNC.value, *, as_json: JsonOption = False) -> None:
    """Stop a service until the next login or reboot.

    It finishes its current writes first. Changes made in the meantime are synced when it starts
    again.
    """
    name = _parse_name(text)
    was_installed = stop_installed(name)
    if as_json or not was_installed:
        _print_state(name, as_json=as_json)
    else:
        print_lines(
            Text(f"The {_title(name)} is stopped until the next login or reboot."),
            Text(f"To start it earlier, run: {command_line('service', 'start', _word(name))}"),
        )


@service.command("remove")
def remove(text: NameArgument = ServiceName.SYNC.value, *, as_json: JsonOption = False) -> None:
    """Stop a service, and no longer start it automatically.

    Your files, logins, folder list and the node's data are kept.
    """
    name = _parse_name(text)
    was_installed = remove_installed(name)
    if as_json or not was_installed:
        _print_state(name, as_json=as_json)
    else:
        print_text(f"Removed the {_title(name)}. Your files and settings were kept.")


def _all_services() -> list[Service]:
    return [*ServiceName, *mount_services()]


def _word(name: Service) -> str:
    """Return the argument that names a service."""
    return name.directory if isinstance(name, MountService) else name.value


def _title(name: Service) -> str:
    if isinstance(name, MountService):
        return f"service of {escape_unprintable(name.directory)}"
    return f"{name.value} service"


def _parse_name(text: str) -> Service:
    from aeorsync.device.service.mount_point import parse_real_path  # noqa: PLC0415  # loads the registry

    with suppress(ValueError):
        return ServiceName(text)
    found = MountService.find(parse_real_path(text, "NAME"))
    if found is None:
        raise UsageError(f"{text!r} is not a service; aeorsync service status lists them")
    return found


def _install_node() -> None:
    """Install the service for a node that has joined a cluster. Others are set up by invite."""
    from aeorsync.cli.devices import local_node  # noqa: PLC0415  # loads HTTP
    from aeorsync.node.operations.own_node import find_own_joined_node  # noqa: PLC0415

    joined = find_own_joined_node()
    if joined is None:
        text = "the node service is not installed. aeorsync invite installs it"
        raise CommandError(text, Exit.NOT_FOUND)
    local_node.install_joined_node(joined)


def _print_state(name: Service, *, as_json: bool) -> None:
    """Print a service's state as JSON, or else that it is not installed."""
    if as_json:
        print_json(_describe(name))
    else:
        print_text(f"The {_title(name)} is not installed.")


def _describe(name: Service) -> dict[str, Any]:
    definition = name.definition()
    states = {one: one.is_running(definition) for one in find_managers(definition)}
    if not states:
        return {"name": _word(name), "state": "not-installed", "manager": None, "log": None}
    manager = max(states, key=lambda one: bool(states[one]))
    return {
        "name": _word(name),
        "state": _STATES[states[manager]],
        "manager": manager.kind.value,
        "log": manager.log_location(definition),
    }


def stop_installed(name: Service) -> bool:
    """Stop a service, and return whether it is installed."""
    return _apply_to_installed("stop", name, lambda manager, definition: manager.stop(definition))


def remove_installed(name: Service) -> bool:
    """Stop and remove a service, and return whether it was installed."""
    was_installed = _apply_to_installed("remove", name, lambda manager, one: manager.remove(one))
    if isinstance(name, MountService):
        name.delete()
    return was_installed


def start_installed(name: Service) -> None:
    """Start an installed service. Wait until a node is ready, or a directory is mounted."""
    definition = name.definition()
    managers, started_at = find_managers(definition), SystemClock().now_ms()
    try:
        if isinstance(name, MountService):
            wait_until_mounted(name, _start_with_any(managers, definition), started_at)
        elif name is ServiceName.NODE:
            _start_node(managers, definition)
        else:
            _start_with_any(managers, definition)
    except ServiceError as error:
        raise _failure("start", name, str(error)) from error


def wait_until_mounted(mount: MountService, manager: ServiceManager, started_at: int) -> None:
    """Wait for the mount of a service that was started at a time, or raise with its log."""
    definition = mount.definition()
    with make_console(err=True).status("Waiting for the mount"):
        for _ in range(_READY_TIMEOUT_S):
            asyncio.run(asyncio.sleep(1))
            if os.path.ismount(mount.directory):
                return
            if manager.has_failed(definition):
                break
    log = _describe_log(manager, definition, started_at)
    raise CommandError(f"the {_title(mount)} is installed, but has not mounted it. {log}")


def _describe_log(manager: ServiceManager, definition: ServiceDefinition, since_ms: int) -> str:
    log = " ".join(manager.read_log_tail(definition, since_ms).split()) or "(nothing)"
    return f"Its log ({manager.log_location(definition)}) says: {log}"


def _start_node(managers: list[ServiceManager], definition: ServiceDefinition) -> None:
    """Start the node, and wait until it records in its data folder that it is ready.

    A request would prove less: the user may have changed the node's address, and another server
    may have taken its port.
    """
    from aeorsync.node.storage.data_folder import DataFolder  # noqa: PLC0415  # loads the storage

    folder = DataFolder(app_directory("XDG_DATA_HOME"))
    before, started_at = folder.last_ready_at(), SystemClock().now_ms()
    manager = _start_with_any(managers, definition)
    with make_console(err=True).status("Waiting for the node"):
        for _ in range(_READY_TIMEOUT_S):
            asyncio.run(asyncio.sleep(1))
            if folder.last_ready_at() != before:
                return
            if manager.has_failed(definition):
                break
    log = _describe_log(manager, definition, started_at)
    raise CommandError(f"the node in {folder.path} is not ready. {log}")


def _start_with_any(
    managers: list[ServiceManager], definition: ServiceDefinition
) -> ServiceManager:
    first, *others = sorted(managers, key=lambda one: not one.is_running(definition))
    try:
        first.start(definition)
    except ServiceError:
        if not others:
            raise
        return _start_with_any(others, definition)
    return first


def _apply_to_installed(
    verb: str, name: Service, action: Callable[[ServiceManager, ServiceDefinition], None]
) -> bool:
    """Apply an action wherever a service is installed, and return whether it is anywhere."""
    definition = name.definition()
    managers = find_managers(definition)
    failures = []
    for manager in managers:
        try:
            action(manager, definition)
        except ServiceError as error:
            failures.append(str(error))
    if failures:
        raise _failure(verb, name, "; ".join(failures))
    return bool(managers)


def _failure(verb: str, name: Service, reason: str) -> CommandError:
    text = f"cannot {verb} the {_title(name)}: {escape_unprintable(reason)}"
    return CommandError(text)
