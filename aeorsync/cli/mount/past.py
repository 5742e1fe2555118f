"""``aeorsync mount --at`` and ``--snapshot``: mounts an earlier state, read-only."""

from aeorsync.cli.commands import UsageError
from aeorsync.cli.file_client import ServerPath, run_with_client
from aeorsync.cli.private.opening import read_path
from aeorsync.cli.sync.screen import JsonScreen, LineScreen
from aeorsync.client.base import BaseClient
from aeorsync.config.target import TargetNode, resolve_target
from aeorsync.config.values import Exit, config_error
from aeorsync.device.folder.model import events
from aeorsync.device.mount.access import Access
from aeorsync.device.mount.past_mount import serve_past
from aeorsync.device.service.folder_group import run_until_first_done
from aeorsync.device.service.mount_point import DEFAULT_CACHE_SIZE, MountRequest
from aeorsync.device.service.mounts import MountPoint, remove_tree
from aeorsync.device.service.signals import StopSignals
from aeorsync.runtime import blocking, durable, machine, private_marker
from aeorsync.system.interface.fuse import MountError


def mount_past(
    request: MountRequest, point: MountPoint, *, at: int | None, snapshot: str | None
) -> int:
    """Serve the state at a time or in a snapshot until it is unmounted; return the exit code."""
    remote, name = request.remote, str(request.directory)
    screen = JsonScreen() if request.as_json else LineScreen(is_named=False, quiet=request.quiet)
    is_mounted = False

    def on_mounted() -> None:
        nonlocal is_mounted
        is_mounted = True
        screen.show_mounted(name, str(remote))

    def on_problem(path: str, message: str) -> None:
        screen.show_event(name, events.Problem(path, events.ProblemReason.REFUSED, message))

    async def serve(client: BaseClient) -> None:
        if request.private and not client.is_private:
            raise UsageError(f"{remote.path} is not a private folder. Nothing was mounted")
        if client.is_private:  # its cache holds plaintext
            request.require_owner_only()
            await blocking.run(private_marker.mark, point.scratch)
        serving = serve_past(
            request.directory,
            point.scratch,
            client,
            remote.path,
            at=at,
            snapshot=snapshot,
            cache_size=cache_size,
            access=Access(request.allows_others, request.write_group),
            on_problem=on_problem,
            on_mounted=on_mounted,
        )
        try:
            await run_until_first_done(serving, StopSignals().wait())
        except MountError as error:
            raise config_error(error.strerror or str(error)) from error

    node = resolve_target(remote.url, request.key, profile=request.profile)
    cache_size = _default_cache_size(node) if request.cache_size is None else request.cache_size
    durable.make_folders(point.scratch, mode=0o700)
    try:
        read_path(ServerPath(node, remote.path, is_folder=True), serve)
    finally:
        remove_tree(point.scratch)
    code = Exit.OK if is_mounted else Exit.INTERRUPTED
    screen.show_ended(name, "unmounted", code, "")
    return code


def _default_cache_size(node: TargetNode) -> int:
    config = run_with_client(node, lambda client: client.blob_config())
    return 0 if machine.is_this_machine(config.machine) else DEFAULT_CACHE_SIZE
