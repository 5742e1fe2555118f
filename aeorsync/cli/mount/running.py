"""Starts a writable mount: selects its state, its screen and its file system."""

from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from aeorsync.cli.file_client import run_with_client
from aeorsync.cli.sync.running import make_screen
from aeorsync.config.folders import SyncFolder
from aeorsync.config.values import Exit
from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.mount.access import Access
from aeorsync.device.mount.cached_files import read_cached_file
from aeorsync.device.mount.mount import Mount
from aeorsync.device.service.mount_point import DEFAULT_CACHE_SIZE, MountRequest
from aeorsync.device.service.mount_reads import ReadConnection
from aeorsync.device.service.mount_session import MountSession
from aeorsync.device.service.mounts import MountPoint, MountSettings, MountState
from aeorsync.device.service.runner import find_node
from aeorsync.errors import AeorError, CorruptError, StartupError
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.resources import (
    limit_malloc_arenas,
    reduce_gc_frequency,
    retain_freed_memory,
)
from aeorsync.system import files, processes
from aeorsync.system.interface.files import FileDescriptor


def run_mount(request: MountRequest, point: MountPoint, *, is_trial: bool = False) -> int:
    """Mount a path until it is unmounted or the process is stopped; return the exit code.

    A trial ends as soon as the directory is mounted.
    """
    state = _select_state(request, point)
    state.create()
    _adopt_backing_folder(state)
    screen = make_screen(as_json=request.as_json, quiet=request.quiet, folder_count=1)

    def create_file_system(reads: ReadConnection) -> Mount:
        mount = Mount(
            state.backing,
            state.record.ledger,
            state.cache,
            request.remote.path,
            DEFAULT_CACHE_SIZE if request.cache_size is None else request.cache_size,
            reads.connect,
            access=Access(request.allows_others, request.write_group),
        )
        mount.on_demand.read_cached = partial(read_cached_file, state.cache)
        return mount

    try:
        with state.mark_running(), screen:
            limit_malloc_arenas()
            retain_freed_memory()
            reduce_gc_frequency()
            return processes.run(
                MountSession(request, state, screen, create_file_system).run(is_trial=is_trial)
            )
    except CorruptError as error:
        raise StartupError(state.names.hide_backing(error.message), Exit.DAMAGED) from error
    finally:
        # A mistyped address leaves nothing behind.
        with suppress(OSError):
            if not state.record.has_ledger and not any(state.backing.iterdir()):
                state.remove()


def _select_state(request: MountRequest, point: MountPoint) -> MountState:
    """Return the state of earlier mounts of this path and cluster, or a new one."""
    remote = request.remote
    settings = MountSettings(
        directory=str(request.directory),
        url=remote.url,
        path=remote.path,
        profile=request.profile,
        options=request.options,
        mounted_at=SystemClock().now_ms(),
    )
    node = find_node(SyncFolder(request.directory, remote, request.profile), request.key)
    earlier = [
        (state, status)
        for state in point.states()
        if state.settings.path == remote.path and (status := state.record.read())
    ]
    found = [state for state, status in earlier if status.has_address(remote.url)]
    if earlier and not found:
        server = run_with_client(node, lambda client: client.blob_config())
        names = {server.cluster, *server.formerly}
        found = [state for state, status in earlier if status.cluster in names]
    detached = [
        state
        for state in point.states()
        if state.settings.is_detached and not state.record.has_ledger
        if state.settings.path == remote.path
    ]
    if detached:
        return MountState(detached[0].folder, replace(settings, is_detached=True))
    if not found:
        return point.new_state(settings)
    return MountState(found[0].folder, settings)


def _adopt_backing_folder(state: MountState) -> None:
    """Accept a backing folder that was copied with its ledger, as to a new disk.

    Unlike a synced folder, it cannot be an unmounted disk, and a missing file is no deletion.
    """
    if state.record.has_ledger:
        with (
            suppress(AeorError),  # the sync reports it
            Ledger(state.record.ledger) as ledger,
            FileDescriptor(files.open_directory(state.backing)) as backing,
        ):
            identity.store_id(ledger, identity.RootId.from_descriptor(backing))
