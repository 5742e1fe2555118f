"""Runs services with systemd if the user has an instance of it, and otherwise cron."""

from aeorsync.runtime.system.interface.services import ServiceManager
from aeorsync.runtime.system.linux.systemd import Systemd
from aeorsync.runtime.system.posix.cron import Cron
from aeorsync.runtime.system.posix.service_commands import program_command, supervise


def managers() -> tuple[ServiceManager, ...]:
    return Systemd(), Cron()
