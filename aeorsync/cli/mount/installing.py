"""``aeorsync mount --service``: hands a mount to a background service of its own.

The sync service cannot run mounts, because its sandbox forbids setuid programs like fusermount3.

This command first lists the files and mounts for a moment. Errors and the question for a
passphrase thus reach the terminal, and the service can later start before the node does.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import quote

from aeorsync.cli.commands import UsageError
from aeorsync.cli.devices.service import install, print_service_limits
from aeorsync.cli.devices.service_command import (
    remove_installed,
    start_installed,
    stop_installed,
    wait_until_mounted,
)
from aeorsync.cli.mount.running import run_mount
from aeorsync.cli.printing import print_remark
from aeorsync.cli.sync.screen import JsonScreen, LineScreen
from aeorsync.config.service_definitions import MountService, find_managers
from aeorsync.config.target import profile_name, resolve_target, service_key
from aeorsync.config.values import CommandError, Exit
from aeorsync.device.service.mount_point import MountRequest, prepared
from aeorsync.device.setup.environment import save_service_environment
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.command_lines import command_line


def install_mount(request: MountRequest) -> int:
    """Install a mount's service in place of an earlier one; return the exit code."""
    service = _define_service(request)
    earlier = MountService.find(request.directory)
    with _stopped(earlier), prepared(request.directory) as point:
        if code := run_mount(request, point, is_trial=True):
            raise CommandError("the service was not set up", code, is_reported=True)
    if earlier is not None and earlier != service:
        remove_installed(earlier)
    save_service_environment(request.remote.url, request.profile, keep_stored=True)
    service.save()
    started_at = SystemClock().now_ms()
    manager = install(service.definition())
    if manager is None:
        service.delete()
        command = command_line(*service.arguments)
        raise CommandError(f"no service can be set up on this system. Instead, run: {command}")
    wait_until_mounted(service, manager, started_at)
    screen = JsonScreen() if request.as_json else LineScreen(is_named=False, quiet=request.quiet)
    screen.show_mounted(str(request.directory), str(request.remote))
    if not (request.as_json or request.quiet):
        remove = command_line("service", "remove", request.directory)
        print_remark(f"A service mounts it again after a reboot. To end that, run: {remove}")
    print_service_limits(manager)
    return Exit.OK


def _define_service(request: MountRequest) -> MountService:
    """Return the service for a mount, unless the service could not run it."""
    url, profile = request.remote.url, profile_name(request.profile)
    if not str(request.directory).isprintable():  # a line break would end a line of the crontab
        raise UsageError("DIR has an unprintable character in its name; nothing was mounted")
    if service_key(url, profile) != resolve_target(url, request.key, profile=request.profile).key:
        raise UsageError(
            "a service can use only a stored login, not --key or AEORSYNC_KEY; nothing was"
            f" mounted. First run `{command_line('login', url)}`"
        )
    login = () if profile is None else ("--profile", profile)
    source, directory = url + quote(request.remote.path), str(request.directory)
    return MountService(directory, ("mount", source, directory, *request.options, *login))


@contextmanager
def _stopped(service: MountService | None) -> Iterator[None]:
    """Stop a running service for the block, and start it again if the block fails."""
    if service is None or not _is_running(service):
        yield
        return
    stop_installed(service)
    try:
        yield
    except BaseException:
        start_installed(service)
        raise


def _is_running(service: MountService) -> bool:
    definition = service.definition()
    return any(one.is_running(definition) for one in find_managers(definition))
