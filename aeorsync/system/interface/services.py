"""Runs an aeorsync command in the background, and again after each reboot or login.

    systemd      a user unit; runs without a login once lingering is enabled
    launchd      a LaunchAgent; runs from login on
    cron         an ``@reboot`` line, and a detached process until the next reboot
    autostart    a value under the ``Run`` key of Windows; runs from login on

None of them needs an administrator. Every operation is idempotent and blocking.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from enum import Enum
from pathlib import Path
from typing import ClassVar, NamedTuple, Protocol


class ManagerKind(Enum):
    """The mechanism that starts a service after a reboot. Values appear in JSON."""

    SYSTEMD = "systemd"
    LAUNCHD = "launchd"
    CRON = "cron"
    AUTOSTART = "autostart"
    NO = "no"


class ServiceDefinition(NamedTuple):
    """A command that runs as a service, and what it needs from the installing user.

    Attributes:
        name: The name of its unit, agent or registry value.
        arguments: The words that follow ``aeorsync``.
        variables: Its additional environment, each as ``NAME=value``. These are not secret.
        config_directory: The directory of aeorsync's settings.
        state_directory: The directory of aeorsync's state.
        final_exit_codes: The failures after which a restart cannot help.
        prints_secrets: Whether its standard output must stay out of log files.
        template: The name of the unit that its own is a copy of, if that is not ``name``.
    """

    name: str
    arguments: tuple[str, ...]
    variables: tuple[str, ...]
    config_directory: Path
    state_directory: Path
    final_exit_codes: tuple[int, ...] = ()
    prints_secrets: bool = False
    template: str | None = None


class ServiceError(Exception):
    """A service could not be started, stopped or removed. The message gives the reason."""


class ServiceManager(ABC):
    """One mechanism that runs services. `start`, `stop` and `remove` raise `ServiceError`."""

    kind: ClassVar[ManagerKind]
    replaces_running_process: ClassVar[bool] = True
    """Whether `install` ends the process of an earlier installation."""

    @abstractmethod
    def install(
        self, service: ServiceDefinition, *, start: bool, warn: Callable[[str], None]
    ) -> bool:
        """Enable a service, and with ``start`` also restart it. False if that is impossible here.

        A definition that the user has edited is kept, and ``warn`` is called with a message.
        """

    @abstractmethod
    def is_installed(self, service: ServiceDefinition) -> bool:
        """Whether this manager has a definition of the service."""

    @abstractmethod
    def is_running(self, service: ServiceDefinition) -> bool | None:
        """Whether the service runs or is about to be restarted; None if that is unknown."""

    @abstractmethod
    def start(self, service: ServiceDefinition) -> None:
        """Start an installed service as it was installed. A running one is restarted."""

    @abstractmethod
    def stop(self, service: ServiceDefinition) -> None:
        """Stop an installed service until the next reboot or login, and wait for its end."""

    @abstractmethod
    def remove(self, service: ServiceDefinition) -> None:
        """Stop an installed service and delete its definition."""

    @abstractmethod
    def restart_command(self, service: ServiceDefinition) -> str:
        """Return the shell command that starts an installed service again."""

    @abstractmethod
    def describe_limits(self, service: ServiceDefinition) -> str | None:
        """Describe when a service that was just installed does not run; None if it always runs."""

    def end_process_command(self, pid: int) -> str:
        """Return the shell command that ends a process that stands in a service's way."""
        return f"kill {pid}"

    def update_restart_rules(self, service: ServiceDefinition) -> None:  # noqa: B027
        """Update a definition that an older version wrote, without restarting the service."""

    def restarts_this_process(self, service: ServiceDefinition) -> bool:  # noqa: ARG002
        """Whether the manager runs this process, and would restart it after a final exit code."""
        return False

    def has_failed(self, service: ServiceDefinition) -> bool:  # noqa: ARG002
        """Whether the manager is known to have given up on a service."""
        return False

    def log_location(self, service: ServiceDefinition) -> str | None:  # noqa: ARG002
        """Return the file with a service's log, or the command that shows it; None for no log."""
        return None

    def read_log_tail(self, service: ServiceDefinition, since_ms: int) -> str:  # noqa: ARG002
        """Return the last lines that a service has logged since a time."""
        return ""

    def permission_advice(self, reason: str | None) -> str:  # noqa: ARG002
        """Name the system setting that may have caused an error that only a service gets.

        ``reason`` is the service's error message, or None if it shows no progress. The result is
        empty if no setting explains it.
        """
        return ""


class Services(Protocol):
    """The service managers of an operating system."""

    def managers(self) -> tuple[ServiceManager, ...]:
        """Return the managers that this system may have, the preferred one first."""

    def program_command(self) -> list[str]:
        """Return the words that run this installation of aeorsync from any directory."""

    def supervise(self, definition_file: Path) -> int:
        """Run an installed service and restart it after crashes; return the last exit code.

        Raises:
            ServiceError: This system leaves that to its service managers.
        """
