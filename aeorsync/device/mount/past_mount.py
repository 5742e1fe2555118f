"""A read-only mount of a folder as it was at an earlier time or in a snapshot.

It has a temporary ledger and backing folder, but no folder client.
"""

from collections.abc import Callable, Iterable
from pathlib import Path

from msgspec.structs import replace

from aeorsync.client.base import BaseClient
from aeorsync.core import modes
from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.on_demand.state import MountBridge, to_online_state
from aeorsync.device.mount import serving
from aeorsync.device.mount.access import Access
from aeorsync.device.mount.cache import BlockCache
from aeorsync.device.mount.content import RemoteFile
from aeorsync.device.mount.overlay import Overlay
from aeorsync.device.mount.past import PastEntry, list_past
from aeorsync.runtime import blocking, private_marker
from aeorsync.system import files

OnProblem = Callable[[str, str], None]


async def serve_past(  # noqa: PLR0913 - the options of one command
    directory: Path,
    scratch: Path,
    client: BaseClient,
    remote_path: str,
    *,
    at: int | None,
    snapshot: str | None,
    cache_size: int,
    access: Access,
    on_problem: OnProblem,
    on_mounted: Callable[[], None],
) -> None:
    """List the past, and serve it until the directory is unmounted. Cancellation unmounts it.

    ``scratch`` is an empty private directory. ``on_problem`` gets each path that is left out.
    """
    backing, ledger = scratch / "files", scratch / "ledger.sqlite3"
    scope, sources = RemoteScope.from_path(remote_path), dict[str, str]()
    overlay = await blocking.run(_create_overlay, backing, ledger)
    try:
        if client.is_private:
            await blocking.run(private_marker.mark, backing)
        listing = list_past(client, remote_path, at=at, snapshot=snapshot, on_problem=on_problem)
        async for entries in listing:
            sources.update((one.path, one.source) for one in entries if one.source)
            for path, text in await blocking.run(_store_entries, overlay, entries):
                on_problem(scope.absolute(path), text)
    finally:
        overlay.close()

    async def connect() -> BaseClient:
        return client

    def locate(path: str, synced: SyncedState) -> RemoteFile:
        source, size = sources.get(path) or scope.absolute(path), synced.fingerprint.size
        return RemoteFile(source, synced.version, synced.content, size, snapshot)

    cache = BlockCache(scratch / "cache", cache_size)
    async with serving.assemble(
        backing, ledger, cache, connect, locate, MountBridge(), access=access
    ) as parts:
        await serving.serve(parts, directory, on_mounted, is_read_only=True)


def _create_overlay(backing: Path, ledger: Path) -> Overlay:
    files.make_directory(backing, private=True)
    with Ledger(ledger) as created:
        created.make_mount()
    return Overlay(backing, ledger)


def _store_entries(overlay: Overlay, entries: Iterable[PastEntry]) -> list[tuple[str, str]]:
    """Add entries in any order, and return those that cannot be shown, with the reason."""
    problems, rows, folders = [], [], {""}
    for entry in entries:
        path, state = entry.path, entry.state
        if (reason := names.path_error(path)) is not None:
            problems.append((path, reason))
            continue
        try:
            folder = path if state.is_folder else local.parent(path)
            if folder not in folders:
                _make_directories(overlay, folder)
                folders.add(folder)
            if state.is_file:
                # A snapshot's files are read by path, but only rows with a version are shown.
                shown = replace(state, version=state.version or state.content.hex())
                rows.append((path, to_online_state(shown)))
                continue
            with overlay.directory(folder) as handle:
                if state.kind == Kind.SYMLINK:
                    files.make_symlink(state.content.decode(), local.name(path), handle)
                else:
                    files.set_mode(
                        handle, modes.restrict_mode(modes.EXECUTABLE_MODE, state.closed)
                    )
        except OSError as error:
            problems.append((path, f"it cannot be shown ({error.strerror})"))
    with overlay.ledger.transaction(durable=False):
        overlay.ledger.record_synced(rows)
    return problems


def _make_directories(overlay: Overlay, path: str) -> None:
    for one in local.paths_down_to(path):
        if overlay.find(one) is None:
            with overlay.parent_directory(one) as parent:
                files.make_directory(local.name(one), parent)
