"""Assembles the file system over a backing folder and a ledger, and serves it."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import AsyncExitStack, asynccontextmanager, closing
from pathlib import Path
from typing import Any

import msgspec

from aeorsync.device.folder.on_demand.state import MountBridge
from aeorsync.device.mount.access import Access
from aeorsync.device.mount.cache import BlockCache
from aeorsync.device.mount.cold_nodes import ColdNodes
from aeorsync.device.mount.content import ContentReader
from aeorsync.device.mount.fetching import Connect
from aeorsync.device.mount.file_system import MountedFolder
from aeorsync.device.mount.local_copies import LocalCopier, Locator
from aeorsync.device.mount.nodes import NodeTable
from aeorsync.device.mount.overlay import Overlay
from aeorsync.device.mount.saves import Saves
from aeorsync.device.mount.space import DiskSpace
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import cancel_and_wait
from aeorsync.system import files, fuse


class MountParts(msgspec.Struct, frozen=True):
    """An assembled file system that is not mounted yet."""

    overlay: Overlay
    nodes: NodeTable
    cache: BlockCache
    space: DiskSpace
    copier: LocalCopier
    saves: Saves
    file_system: MountedFolder


@asynccontextmanager
async def assemble(
    backing: Path,
    ledger: Path,
    cache: BlockCache,
    connect: Connect,
    locate: Locator,
    on_demand: MountBridge,
    *,
    access: Access,
) -> AsyncIterator[MountParts]:
    """Open the parts of a file system during the block."""
    async with AsyncExitStack() as stack:
        overlay = await blocking.run(Overlay, backing, ledger)
        stack.callback(overlay.close)
        cold = stack.enter_context(closing(ColdNodes(backing.with_name(f"{backing.name}.nodes"))))
        nodes = NodeTable(files.stat(backing).st_ino, cold, access)
        content = ContentReader(connect, cache)
        stack.push_async_callback(content.close)
        staging = backing.with_name(f"{backing.name}.incoming")
        space = DiskSpace(overlay, cache, on_demand, backing.with_name(f"{backing.name}.ballast"))
        copier = LocalCopier(overlay, nodes, content, space, locate, staging)
        stack.push_async_callback(copier.close)
        saves = Saves(overlay, backing)
        file_system = MountedFolder(overlay, nodes, content, copier, space, saves, on_demand)
        stack.callback(file_system.close)
        on_demand.paths_open_for_writing = nodes.paths_open_for_writing
        on_demand.reads.open_paths = nodes.open_paths
        on_demand.reads.is_cached = cache.has_start
        on_demand.paths_being_saved = saves.paths
        on_demand.make_room = space.make_room_for_pinned
        stack.callback(setattr, on_demand, "make_room", None)
        yield MountParts(overlay, nodes, cache, space, copier, saves, file_system)


async def serve(
    parts: MountParts,
    directory: Path,
    on_mounted: Callable[[], None],
    *background: Callable[[], Coroutine[Any, Any, None]],
    is_read_only: bool = False,
) -> None:
    """Serve until the file system is unmounted, or one of the ``background`` tasks ends."""
    mounted = await fuse.mount(
        directory,
        parts.file_system,
        is_read_only=is_read_only,
        admits_others=not parts.nodes.access.is_owner_only,
    )
    works = mounted.serve(), _load_cache(parts.cache), *(one() for one in background)
    tasks = [asyncio.create_task(one) for one in works]
    try:
        on_mounted()
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
    finally:
        # After an unmount by the user no file is open, although the last closes may be unreported.
        may_interrupt_saves = not tasks[0].done()
        try:
            if may_interrupt_saves:
                await parts.saves.wait_until_ended()
        finally:
            try:
                await mounted.unmount()
            finally:
                await cancel_and_wait(tasks)
        if may_interrupt_saves:
            await parts.saves.set_aside_unfinished()


async def _load_cache(cache: BlockCache) -> None:
    await cache.load()
    await asyncio.Event().wait()
