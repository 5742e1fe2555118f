"""Runs services with systemd if the user has an instance of it, and otherwise cron."""

from aeorsync.system.interface.services import ServiceManager
from aeorsync.system.linux.systemd import Systemd
from aeorsync.system.posix.cron import Cron
from aeorsync.system.posix.service_commands import program_command, supervise


def managers() -> tuple[ServiceManager, ...]:
    return Systemd(), Cron()
