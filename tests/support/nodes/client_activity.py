"""Finds the outstanding work of watching clients and mounts, for `tests.support.nodes.idle`.

It runs in the client's event loop, and reads the state of the suspended coroutines. It starts no
pass. Its requests only read: the changes since the client's cursor, and confirmed deletions.

These do not count as work: periodic scans, device reports, and a pause or an edited settings file
that the client has not noticed yet. Nor does a notification about changes that a pass has already
read, although it may start a pass that finds nothing.
"""

import asyncio
import fcntl
import linecache
import sys
import termios
import time
from collections.abc import Callable, Iterator
from types import CoroutineType
from typing import Any
from weakref import WeakKeyDictionary

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.client.private.server import bounded_glob
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.session import FolderSync
from aeorsync.device.folder.watch import confirmations
from aeorsync.device.folder.watch.reported import ReportedChanges
from aeorsync.device.folder.watch.triggers import DISCONNECTED, listen_to_server
from aeorsync.device.folder.watch.watch import FolderWatcher
from aeorsync.device.mount.eviction import Evictor
from aeorsync.device.service.runner import FolderRunner
from aeorsync.device.service.status_writer import StatusWriter
from aeorsync.errors import AeorError
from aeorsync.system.interface.fuse import CACHE_SECONDS
from aeorsync.wire.sync import Changes
from tests.support.nodes.idle import Activity

_KERNEL_CACHE_S = CACHE_SECONDS + 0.02  # the kernel rounds up to its clock ticks
_IDLE_SINCE: WeakKeyDictionary[Any, float] = WeakKeyDictionary()
"""When each wait between two passes was first seen. The same time means that no pass has run."""


async def process_activity() -> Activity:
    """Return the activity of all folders of an ``aeorsync`` command."""
    folders = [_local(call, "self") for call in _calls(FolderSync.watch)]
    if not folders or len(folders) != len(_calls(FolderRunner.run)):
        return Activity(["a folder is not open: it is starting, paused or blocked"])
    # Work in memory comes first, so that a busy client sends no requests for these checks.
    busy = [work for folder in folders for work in _queued_work(folder)]
    if busy := busy + _unwritten_statuses():
        return Activity(busy)
    activities = [await folder_activity(folder) for folder in folders]
    busy = [work for activity in activities for work in activity.busy] + _unwritten_statuses()
    return Activity(busy, sorted(str(activity.progress) for activity in activities))


def _unwritten_statuses() -> list[str]:
    return [
        f"the status of {writer.status_record.local} is not written yet"
        for writer in (_local(call, "self") for call in _calls(StatusWriter._write_forever))
        if writer.status_record != writer._stored
    ]


async def folder_activity(folder: FolderSync) -> Activity:
    """Return the activity of one watched folder."""
    busy = list(_queued_work(folder)) or [
        *_undelivered_events(folder),
        *_unnoticed_releases(folder),
    ]
    if not busy:
        try:
            busy = await _unread_remote_changes(folder)
        except AeorError as error:
            busy = [f"the server cannot be queried: {error.message}"]
        await asyncio.sleep(0)  # runs the callbacks that the watcher's thread has scheduled
    # What was on its way during these checks has arrived in a queue, or has started a pass.
    if busy := busy or list(_queued_work(folder)):
        return Activity(busy)
    return Activity(progress=_idle_since(folder))


def _idle_since(folder: FolderSync) -> float:
    [wait] = _calls(FolderSync._wait_for_trigger, self=folder)
    return _IDLE_SINCE.setdefault(wait, time.monotonic())


def _queued_work(folder: FolderSync) -> Iterator[str]:
    if not (loops := _calls(FolderSync._sync_continuously, self=folder)):
        yield "the folder is not watched"
        return
    if (mount := folder._on_demand) and (paths := mount.paths_open_for_writing()):
        # The kernel reports a close only after the program has continued.
        yield f"files open for writing: {sorted(paths)}"
    if not _calls(FolderSync._wait_for_trigger, self=folder):
        step = getattr(loops[0].cr_await, "__qualname__", "starting")
        yield f"a pass is running or will be retried ({step})"
        return
    triggers, meter = _local(loops[0], "triggers"), _local(loops[0], "meter")
    transfers, watcher = folder._open_pair.transfers, _watcher(folder)
    [listener] = _calls(listen_to_server, triggers=triggers)
    event = _local(listener, "event")
    is_connected = event and event.kind != DISCONNECTED and not _is_sleeping(listener)
    is_collecting = not _calls(FolderWatcher.wait_for_changes, self=watcher)
    work = {
        "file system events": watcher._paths or watcher._is_everything or is_collecting,
        "files being written": list(watcher.paths_being_written()),
        "paths to scan": len(triggers) or triggers._has_failed,
        "a notification from the server": triggers.has_remote_changes,
        "a timed wait": triggers.next_due_time() is not None,
        "large transfers": not transfers.is_idle or transfers.has_finished,
        "no event stream": not is_connected,
        "unreported progress": meter._count_outstanding() != meter._reported,
        "a check for releases": not all(
            map(_is_sleeping, _calls(FolderSync._wait_for_release, self=folder))
        ),
    }
    if mount is not None:
        work["entries in the kernel's cache"] = (
            time.monotonic() < _idle_since(folder) + _KERNEL_CACHE_S
        )
        work["a rename on the server"] = mount.pass_lock.locked()
        work["an eviction"] = mount.pass_ended.is_set() or not all(
            map(_is_sleeping, _calls(Evictor.run))
        )
    for name, state in work.items():
        if state:
            yield name if state is True else f"{name}: {state}"


def _undelivered_events(folder: FolderSync) -> Iterator[str]:
    """Report events that are still in the kernel's queue or in the watcher's thread."""
    watcher = _watcher(folder)
    if isinstance(watcher, ReportedChanges):
        return
    if watcher._is_limited or watcher._root.is_network_share:
        yield "the kernel does not report all changes, so the folder is never known to be idle"
        return
    # In this order: a thread that waits for more has delivered all that had left the queue.
    is_queued = any(fcntl.ioctl(watcher._reader.feed._queue, termios.FIONREAD, bytes(4)))
    frame = sys._current_frames()[watcher._thread.ident]
    if is_queued or ".poll(" not in linecache.getline(frame.f_code.co_filename, frame.f_lineno):
        yield "unread file system events"


def _unnoticed_releases(folder: FolderSync) -> Iterator[str]:
    with Ledger(folder.ledger, read_only=True) as ledger:
        if ledger.journal.needs_rescan or ledger.journal.has_new_releases:
            yield "a release or pin that is not noticed yet"


async def _unread_remote_changes(folder: FolderSync) -> list[str]:
    pair, private = folder._open_pair, folder._private
    client, globs = folder.client, pair.scope.globs
    if private is not None:  # its own `diff` updates its state
        part = private.encrypt_path(private._part)
        client, globs = private._calls, [bounded_glob(part), bounded_glob(part, "/**")]
    page = await SyncCalls.diff(client, pair.ledger.journal.cursor, globs, omit_chunks=True)
    if page.full or page.more or page.changes != Changes():
        return [f"unread changes on the server: {page.changes}"[:500]]
    for poll in _calls(confirmations.poll_confirmations, pair=pair):
        if confirmations._awaits_confirmation(pair.ledger):
            paths = confirmations._unreleased_paths(pair.ledger)
            versions = holds.synced_versions(pair.ledger, pair.scope, paths)
            noticed = {path for path, _ in _local(poll, "noticed")}
            if set((await pair.server.version_status(versions)).confirmed) - noticed:
                return ["confirmed deletions that are not noticed yet"]
    return []


def _watcher(folder: FolderSync) -> Any:
    [call] = _calls(FolderSync.watch, self=folder)
    return _local(call, "watch")


def _calls(function: Callable[..., object], **arguments: object) -> list[Any]:
    """Return the suspended calls of a coroutine function that have these arguments."""
    calls = []
    for task in asyncio.all_tasks():
        call = task.get_coro()
        while isinstance(call, CoroutineType):
            if call.cr_code is function.__code__ and all(
                _local(call, name) is value for name, value in arguments.items()
            ):
                calls.append(call)
            call = call.cr_await
    return calls


def _local(call: Any, name: str) -> Any:
    """Return a variable of a suspended call, or None if it is not assigned yet."""
    assert name in (*call.cr_code.co_varnames, *call.cr_code.co_cellvars), (call, name)
    return call.cr_frame.f_locals.get(name)


def _is_sleeping(call: Any) -> bool:
    return getattr(call.cr_await, "cr_code", None) is asyncio.sleep.__code__
