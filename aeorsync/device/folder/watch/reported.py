"""Collects the changes that a mount reports, so that its backing folder needs no watches."""

import asyncio
from typing import Self

from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model import local
from aeorsync.device.folder.on_demand.state import MountBridge, ignore_changes
from aeorsync.device.folder.watch.watch import FolderWatcher, WatchTiming
from aeorsync.runtime import private_marker
from aeorsync.system.interface.changes import FileChange, PathEvent


class ReportedChanges(FolderWatcher):
    """A watcher whose events come from `MountBridge.report_changes`."""

    def __init__(self, root: SafeRoot, on_demand: MountBridge, timing: WatchTiming) -> None:
        super().__init__(root, lambda: lambda *_, **__: False, lambda _: None, timing)
        self._on_demand = on_demand

    async def __aenter__(self) -> Self:
        self._loop = asyncio.get_running_loop()
        self._last_full_scan = self._loop.time()
        self._on_demand.report_changes = self._process_reported
        return self

    async def __aexit__(self, *_: object) -> None:
        self._affordable_interval.close()
        self._on_demand.report_changes = ignore_changes

    def _process_reported(self, events: list[PathEvent]) -> None:
        if any(local.name(path) == private_marker.FILE for _, path in events):
            events = [*events, (FileChange.EVERYTHING, "")]  # an exclusion begins or ends
        self._process_events(events)
