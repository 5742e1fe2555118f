"""Runs ``aeorsync sync`` in this process: selects its screen, and handles signals.

*Ctrl-C*, *SIGTERM* and a closed terminal cancel the runners. They finish their current writes, and
the next run does the rest. A second Ctrl-C ends the process immediately.
"""

import asyncio
import sys
from collections.abc import Sequence

from aeorsync.cli.sync.screen import JsonScreen, LineScreen
from aeorsync.config.folders import BYTES_PER_KB, SyncFolder, SyncSettings
from aeorsync.config.switches import may_force_color
from aeorsync.config.values import Exit
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.ledger import heartbeat
from aeorsync.device.folder.ledger.registry import FolderRegistry
from aeorsync.device.folder.local_checks.private_folders import PrivateFolders
from aeorsync.device.service.failures import worst_code
from aeorsync.device.service.folder_group import FolderGroup
from aeorsync.device.service.runner import FolderRunner, SyncOptions
from aeorsync.device.service.screen import Screen
from aeorsync.device.service.signals import catch_stop_signals
from aeorsync.device.service.user_records import record_of, user_registry
from aeorsync.remote.bandwidth import BandwidthLimit
from aeorsync.runtime.resources import (
    limit_malloc_arenas,
    reduce_gc_frequency,
    retain_freed_memory,
)
from aeorsync.system import processes
from aeorsync.system.interface.processes import Signal


def run(folders: Sequence[SyncFolder], sync_options: SyncOptions, file_limit: int = 0) -> int:
    """Sync folders until that is done or the process is stopped.

    ``file_limit`` is the bandwidth limit of ``aeorsync.toml``. Returns the exit code of the folder
    with the worst status.
    """
    screen = make_screen(
        as_json=sync_options.as_json,
        quiet=sync_options.quiet,
        folder_count=len(folders),
        is_watching=_keeps_watching(sync_options),
    )
    registry = user_registry()
    if _keeps_watching(sync_options) and all(_is_watched(registry, one) for one in folders):
        # Exit, so that a crontab line that keeps a client running does not pile up processes.
        text = "another aeorsync process is already watching this folder; see aeorsync sync status"
        with screen:
            for folder in folders:
                screen.show_ended(str(folder.local), "stopped", Exit.DATA_LOCKED, text)
        return Exit.DATA_LOCKED
    limit = BandwidthLimit((sync_options.bandwidth_limit or 0) * BYTES_PER_KB)
    group = FolderGroup(
        lambda folder, inner: FolderRunner(folder, sync_options, registry, screen, inner, limit),
        screen,
        # The limit follows aeorsync.toml only if the command line has not set one.
        limit if sync_options.bandwidth_limit is None else None,
    )
    settings = SyncSettings(tuple(folders), file_limit)
    if not sync_options.dry_run:
        PrivateFolders(app_directory("XDG_STATE_HOME")).write_missing_markers()
    with screen:
        limit_malloc_arenas()
        retain_freed_memory()
        reduce_gc_frequency()
        return processes.run(_run_folders(group, settings, sync_options))


def make_screen(
    *, as_json: bool, quiet: bool, folder_count: int, is_watching: bool = True
) -> Screen:
    """Return the screen for this process.

    With a single folder (``folder_count``), lines do not repeat its name.
    """
    is_named = folder_count > 1
    if as_json:
        return JsonScreen()
    if not sys.stdout.isatty() and not may_force_color():
        return LineScreen(is_named=is_named, quiet=quiet)
    # Imported here: loading it takes longer than a pass with nothing to do.
    from aeorsync.cli.sync.live import terminal_screen  # noqa: PLC0415

    return terminal_screen(is_named=is_named, quiet=quiet, is_watching=is_watching)


def _keeps_watching(sync_options: SyncOptions) -> bool:
    return sync_options.watch and not sync_options.dry_run


def _is_watched(registry: FolderRegistry, folder: SyncFolder) -> bool:
    record = record_of(registry, folder)
    return heartbeat.read_liveness(record.folder) is not heartbeat.Liveness.ABSENT


async def _run_folders(
    group: FolderGroup, settings: SyncSettings, sync_options: SyncOptions
) -> int:
    """Run the folders until they end or a signal stops them, and return the exit code."""
    received: list[Signal] = []
    followed_file = sync_options.config if _keeps_watching(sync_options) else None
    task = asyncio.create_task(group.run(settings, followed_file))

    def stop(signal: Signal) -> None:
        if not received:
            if signal is Signal.INTERRUPT:
                group.retire()  # the user has stopped the client, so this is no crash
            task.cancel()
        received.append(signal)

    catch_stop_signals(stop)  # a second signal ends the process at once; the next run recovers
    await asyncio.wait([task])
    codes = [] if task.cancelled() else task.result()
    if received:
        # For a service manager, stopping a watching process is a success.
        is_service = sync_options.watch and received[0] is Signal.TERMINATE
        return Exit.OK if is_service else Exit.INTERRUPTED
    return worst_code(codes)
