"""Gives the process of a service what cron and launchd lack: a log, and final exit codes.

These managers discard all output. A process therefore counts as a service if it runs a service's
command with its output discarded, which also holds for services that older versions installed.
"""

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress

from aeorsync.config.service_definitions import mount_services, node_service, sync_service
from aeorsync.errors import StartupError
from aeorsync.runtime.service_log import BoundedLog, log_file
from aeorsync.system import services
from aeorsync.system.interface.services import ServiceDefinition


def run_unattended(words: Sequence[str], run: Callable[[Sequence[str]], int]) -> int:
    """Run a command whose output is discarded, and return the exit code for its manager."""
    service = _find_service(words)
    if service is None:
        return run(words)
    # The descriptors stay as they are: by them, a node knows to store its root key in a file.
    log = BoundedLog(log_file(service))
    log.capture_crashes()
    sys.stderr = log.open_stream(sys.stderr.fileno())
    if not service.prints_secrets:
        sys.stdout = log.open_stream(sys.stdout.fileno())
    log.write(b"starting")
    try:
        code = run(words)
    except SystemExit as end:
        code = int(end.code or 0)
    log.write(b"exited with code %d" % code)
    is_restarted = any(manager.restarts_this_process(service) for manager in services.managers())
    return 0 if is_restarted and code in service.final_exit_codes else code


def _find_service(words: Sequence[str]) -> ServiceDefinition | None:
    """Return the service whose arguments these begin with. A user may have added options."""
    with suppress(StartupError):  # there is no home directory
        mounts = [one.definition() for one in mount_services()]
        for service in (sync_service(), node_service(), node_service(has_tls=False), *mounts):
            if tuple(words[: len(service.arguments)]) == service.arguments:
                return service
    return None
