"""A sync that is cancelled while it opens its folder leaves no lock behind in its process."""

import asyncio
import threading
from pathlib import Path

import pytest

from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.config.values import Exit
from aeorsync.core.paths import parse
from aeorsync.device.folder import session
from aeorsync.device.folder.ledger.registry import FolderRegistry
from aeorsync.device.service import runner
from aeorsync.device.service.runner import FolderRunner, SyncOptions
from aeorsync.device.service.screen import Screen
from aeorsync.remote.bandwidth import BandwidthLimit
from tests.support.nodes.processes import NodeProcess
from tests.support.timing.loops import run, until


@pytest.mark.parametrize(("module", "lock"), [(runner, "FolderLock"), (session, "PairLock")])
def test_a_sync_can_start_again_after_it_was_cancelled_while_taking_a_lock(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, module: object, lock: str
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    acquire, is_locking, may_continue = getattr(module, lock), threading.Event(), threading.Event()

    def acquire_slowly(*arguments: object) -> object:
        is_locking.set()
        may_continue.wait(60)
        return acquire(*arguments)

    async def sync(node: NodeProcess) -> int:
        folder = SyncFolder(tmp_path / "folder", RemoteLocation(node.url, parse("/docs")))
        registry, options = FolderRegistry(tmp_path / "state/aeorsync"), SyncOptions(key=node.key)
        return await FolderRunner(folder, options, registry, Screen(), (), BandwidthLimit(0)).run()

    async def cancel_and_sync_again(node: NodeProcess) -> int:
        first = asyncio.create_task(sync(node))
        await until(is_locking.is_set)
        first.cancel()
        await asyncio.wait([first], timeout=0.1)  # lets the cancellation reach the inner task
        may_continue.set()
        await asyncio.wait([first])
        return await sync(node)

    monkeypatch.setattr(module, lock, acquire_slowly)
    with NodeProcess(tmp_path / "node") as node:
        assert run(cancel_and_sync_again(node), 120) == Exit.OK
