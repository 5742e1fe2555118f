"""Runs the folders of one ``aeorsync sync``, and applies changes of ``aeorsync.toml``.

A folder whose table has changed is closed and opened again, as after a restart. The other folders
are not disturbed. If the file cannot be loaded, the old settings stay in force, and the status of
every folder shows the problem.

Half of a file may be valid TOML that lacks an ``exclude``. So a change is applied only once no
program is known to be writing the file, and two consecutive polls have read the same content.
"""

import asyncio
import os
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Protocol

import msgspec

from aeorsync.config import folders, toml
from aeorsync.config.folders import BYTES_PER_KB, SyncFolder, SyncSettings
from aeorsync.device.folder.scan.ignore import Ignore
from aeorsync.device.service.screen import Screen
from aeorsync.errors import AeorError
from aeorsync.remote.bandwidth import BandwidthLimit
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.pace import Pace
from aeorsync.runtime.concurrency.task_group import cancel_and_wait
from aeorsync.system import files
from aeorsync.system.interface.files import FileDescriptor

POLL_S: Final = 1.0


class Runner(Protocol):
    """Syncs one folder. See `runner.FolderRunner`."""

    async def run(self) -> int:
        """Sync the folder until that is done, and return the exit code."""

    def retire(self) -> None:
        """Note that the coming cancellation is no crash."""

    async def set_settings_problem(self, text: str) -> None:
        """Show a problem with ``aeorsync.toml`` in the status, or none if ``text`` is empty."""


class _Setup(msgspec.Struct, frozen=True):
    """All that a runner is started with: its folder, and the private folders inside it."""

    folder: SyncFolder
    inner_private: tuple[Path, ...]


class _Running(msgspec.Struct, frozen=True):
    runner: Runner
    task: asyncio.Task[int]


class SettingsFile:
    """Detects complete changes of ``aeorsync.toml``. Blocking."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._last_read: bytes | str | None = None
        self._loaded: bytes | str | None = None

    @property
    def is_changing(self) -> bool:
        """Whether the last poll read content that is not loaded yet."""
        return self._last_read != self._loaded

    def poll(self) -> SyncSettings | None:
        """Return the settings if the file has new content, as it does at first; else None.

        Raises:
            AeorError: The new content is invalid, or the file is missing. It is raised once.
        """
        before, self._last_read = self._last_read, self._read()
        if self._last_read != before or before == self._loaded or self._is_being_written():
            return None
        self._loaded = before
        settings = folders.load_settings(self.path)
        for one in settings.folders:
            Ignore.parse(one.include, one.exclude)
        if self._read() != before:
            self._loaded = None
            return None
        return settings

    def _read(self) -> bytes | str:
        """Return the content of the file, or the reason why it cannot be read."""
        try:
            with files.open_reader(self.path) as file:
                return file.read(toml.FILE_MAX_BYTES + 1)
        except OSError as error:
            return str(error)

    def _is_being_written(self) -> bool:
        with (
            suppress(OSError),
            FileDescriptor(files.open_to_read(os.path.realpath(self.path))) as handle,
        ):
            return files.is_open_for_writing(handle)
        return False


class FolderGroup:
    """The running folders. Belongs to one event loop."""

    def __init__(
        self,
        create_runner: Callable[[SyncFolder, Sequence[Path]], Runner],
        screen: Screen,
        limit_from_file: BandwidthLimit | None = None,
    ) -> None:
        """``limit_from_file`` is the limit that follows the file; None if a flag has set it."""
        self._create_runner = create_runner
        self._screen = screen
        self._limit = limit_from_file
        self._running: dict[_Setup, _Running] = {}
        self._settings: SyncSettings | None = None
        self._was_changed = False
        self._bugs: list[Exception] = []

    async def run(self, settings: SyncSettings, file: Path | None = None) -> list[int]:
        """Sync until all folders have ended, and return their exit codes.

        Changes of ``file`` are applied meanwhile. Once it has changed, only cancellation ends
        this, because the next edit may correct what has stopped the folders.
        """
        try:
            await self._apply(settings)
            if file is not None:
                await self._follow(SettingsFile(file))
            await asyncio.wait(self._tasks())
        finally:
            await self._stop(self._tasks())
            if self._bugs:
                raise self._bugs[0]
        return [task.result() for task in self._tasks()]

    def retire(self) -> None:
        """Note that the user is about to stop all folders on purpose."""
        for one in self._running.values():
            one.runner.retire()

    def _tasks(self) -> list[asyncio.Task[int]]:
        return [one.task for one in self._running.values()]

    async def _follow(self, file: SettingsFile) -> None:
        pace = Pace()
        while True:
            if file.is_changing:
                pace.record_activity()
            if active := [task for task in self._tasks() if not task.done()]:
                await asyncio.wait(active, timeout=pace.delay(POLL_S))
            elif self._was_changed:
                await asyncio.sleep(POLL_S)
            else:
                return
            problem = ""
            try:
                if (settings := await blocking.run(file.poll)) is None:
                    continue
            except AeorError as error:
                reason = error.message.rstrip(".")
                reason = reason if file.path.name in reason else f"{file.path}: {reason}"
                problem = f"{reason}. The previous settings stay in force until that is corrected"
                self._screen.show_settings_problem(problem)
            else:
                if settings != self._settings:
                    self._was_changed = True
                    await self._apply(settings)
            for one in self._running.values():
                await one.runner.set_settings_problem(problem)

    async def _apply(self, settings: SyncSettings) -> None:
        self._settings, listed = settings, settings.folders
        if self._limit is not None:
            self._limit.rate = settings.bandwidth_limit * BYTES_PER_KB
        wanted = [
            _Setup(folder, tuple(one.local for one in listed if one.is_private_in(folder)))
            for folder in listed
        ]
        ended = {
            setup: one
            for setup, one in self._running.items()
            if setup not in wanted or one.task.done()
        }
        for one in ended.values():
            one.runner.retire()
        await self._stop([one.task for one in ended.values()])
        for setup in ended:
            del self._running[setup]
            if all(one.local != setup.folder.local for one in listed):
                text = "it is no longer listed in the settings; its files are kept"
                self._screen.show_ended(str(setup.folder.local), "stopped", 0, text)
        self._screen.set_folders([str(one.local) for one in listed])
        for setup in wanted:
            if setup not in self._running:
                runner = self._create_runner(setup.folder, setup.inner_private)
                self._running[setup] = _Running(runner, asyncio.create_task(runner.run()))

    async def _stop(self, tasks: list[asyncio.Task[int]]) -> None:
        await cancel_and_wait(tasks)
        errors = [task.exception() for task in tasks if not task.cancelled()]
        self._bugs += [error for error in errors if isinstance(error, Exception)]


async def run_until_first_done(*coroutines: Coroutine[Any, Any, None]) -> None:
    """Run coroutines until the first ends, cancel the others, and propagate its error."""
    tasks = [asyncio.create_task(one) for one in coroutines]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
    finally:
        await cancel_and_wait(tasks)
