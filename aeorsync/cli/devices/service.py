"""Installs a background service with the first manager that works, and prints its limits."""

from functools import cache

from aeorsync.cli.printing import print_escaped_warning, print_text
from aeorsync.config.service_definitions import describe_service_limits
from aeorsync.system import services, user
from aeorsync.system.interface.services import (
    ServiceDefinition,
    ServiceManager,
)


def install(service: ServiceDefinition, *, start: bool = True) -> ServiceManager | None:
    """Enable a service at boot and (re)start it now. Return its manager, or None if none works."""
    managers = services.managers()
    return next(
        (one for one in managers if one.install(service, start=start, warn=print_escaped_warning)),
        None,
    )


def print_service_limits(manager: ServiceManager | None) -> None:
    """Print the `describe_service_limits` once, although a command may install two services."""
    if limit := describe_service_limits(manager):
        _print_once(limit)


def warn_of_installation() -> None:
    """Print a warning if this Python installation keeps settings where a service cannot look."""
    if warning := user.installation_warning():
        print_escaped_warning(warning)


@cache
def _print_once(text: str) -> None:
    print_text(text, err=True)
