"""Removes the local copies of excluded files that the server holds unchanged.

1. The exclusion is recorded in the ledger (`new_patterns`). From then on, no client can take a
   missing file there for a deletion, whatever its options. At worst it downloads the file again.
2. The server lists its files, and reads their chunks to prove that they are intact. Chunks
   that it has lost are sent again.
3. Each file is read, and removed if it equals the server's and has not changed since it was read.

A crash at any point leaves some files removed and the others in place. Other disks, private
folders, other synced folders and everything that an ignore file matches are never touched.

`SpaceFreer.find_local_only` makes the comparison of steps 2 and 3, and removes nothing.
"""

from collections.abc import Callable, Container, Iterator, Mapping
from contextlib import suppress
from typing import Final

import msgspec

from aeorsync.client.calls.changes import diff_pages
from aeorsync.core.batches import batched
from aeorsync.core.versions import Kind
from aeorsync.device.folder import resend
from aeorsync.device.folder.chunks import split_chunk_ids
from aeorsync.device.folder.disk import file_content, identity
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.disk.generation import Generation, RelativeAge
from aeorsync.device.folder.disk.root import SafeRoot, translate_disk_errors
from aeorsync.device.folder.disk.temp_cleanup import clean_temp_files
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.local_checks import new_patterns
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import RemoteScope, RemoteState, RemoteStates, Server
from aeorsync.device.folder.observe.changes import OtherClusterError
from aeorsync.device.folder.scan import listing
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME, Ignore, PathFilter
from aeorsync.errors import AeorError, StaleError
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.system import files
from aeorsync.wire.sync import ClientVersion

_FILES_PER_CHECK: Final = 500
_NOT_ON_SERVER: Final = "the server does not have it"
_DIFFERS: Final = "it differs from the server's version"
DAMAGED_ON_SERVER: Final = "the server's copy is damaged or incomplete"


class KeptFile(msgspec.Struct, frozen=True):
    """An excluded file or directory that was not removed, with the reason."""

    path: str
    why: str


class FreedSpace(msgspec.Struct, frozen=True):
    """The number and total bytes of the removed files, or of those that a dry run would remove."""

    files: int = 0
    size: int = 0
    kept: tuple[KeptFile, ...] = ()


class SpaceFreer:
    """Frees the space of one folder once. Unless it is a dry run, the caller locks the ledger."""

    def __init__(
        self,
        root: SafeRoot,
        ledger: Ledger,
        server: Server,
        scope: RemoteScope,
        options: Options,
        other_folders: Container[str] = (),
    ) -> None:
        """``other_folders`` are the paths of the synced folders inside this one."""
        self._root = root
        self._ledger = ledger
        self._server = server
        self._scope = scope
        self._options = options
        self._other_folders = other_folders
        self._matches = new_patterns.make_ignore_test(Ignore.parse((), options.exclude))
        self._is_system_file = new_patterns.make_ignore_test(Ignore.parse())
        self._kept: list[KeptFile] = []
        self._directories: list[str] = []
        self._files = self._size = 0

    async def run(self) -> FreedSpace:
        """Remove the files, and return the result."""
        await self._require_same_cluster()
        if not self._options.dry_run:
            await blocking.run(self._record_exclusion)
        paths = await blocking.run(lambda: list(self._find_excluded_files()))
        states = await self._list_remote({*paths, *self._directories})
        # An ignore file protects the files around it, so it goes last, and only if they are gone.
        rules = sorted((one for one in paths if local.name(one) == IGNORE_FILE_NAME), key=len)
        paths = [one for one in paths if local.name(one) != IGNORE_FILE_NAME] + rules[::-1]
        for batch in batched(paths, _FILES_PER_CHECK):
            some = {path: states.get(path) for path in batch}
            missing = await self._find_missing_chunks(some)
            if missing and not self._options.dry_run:
                missing = await self._send_missing_chunks(some, missing)
            await blocking.run(self._remove_files, some, missing)
        if not self._options.dry_run:
            await blocking.run(self._remove_empty_directories, states)
        kept = sorted(self._kept, key=lambda one: one.path)
        return FreedSpace(self._files, self._size, tuple(kept))

    async def find_local_only(self) -> list[KeptFile]:
        """Return the excluded paths that the server does not hold unchanged. Needs a dry run.

        The server's listing is compared page by page, so only the local paths stay in memory.
        """
        await self._require_same_cluster()
        reasons = await blocking.run(dict.fromkeys, self._find_excluded_files(), _NOT_ON_SERVER)
        async for page in diff_pages(self._server.diff, None, self._scope.globs):
            if page.begins:
                reasons = dict.fromkeys(reasons, _NOT_ON_SERVER)
            found = remote.read_page(page, self._scope)
            for batch in batched([path for path in found if path in reasons], _FILES_PER_CHECK):
                some = {path: found[path] for path in batch}
                missing = await self._find_missing_chunks(some)
                reasons |= await blocking.run(self._compare_files, some, missing)
        for path, why in reasons.items():
            if why:
                self._keep(path, why)
        return sorted(self._kept, key=lambda one: one.path)

    async def find_unproven(self, online: Mapping[str, SyncedState]) -> list[str]:
        """Return the online-only files of a mount that the server has damaged or has never had.

        A version that someone has replaced or deleted since then is not among them.
        """
        await self._require_same_cluster()
        listed = await self._list_remote(online)
        current = {
            path: state
            for path, state in listed.items()
            if state is not None and state.content == online[path].content
        }
        missing = await self._find_missing_chunks(current)
        unproven = [path for path, state in current.items() if _lacks_chunks(state, missing)]
        others = {self._scope.absolute(path): path for path in online.keys() - current.keys()}
        versions = {
            at: ClientVersion(online[path].version, online[path].base)
            for at, path in others.items()
        }
        status = await self._server.version_status(versions)
        known = {*status.stands, *status.past, *status.hidden}
        return sorted(unproven + [path for at, path in others.items() if at not in known])

    async def _require_same_cluster(self) -> None:
        known = await blocking.run(lambda: self._ledger.journal.cluster)
        found = await self._server.blob_config()
        if known and known not in {found.cluster, *found.formerly}:
            raise OtherClusterError(
                "the server is not the one that this folder was synced with. No file was removed"
            )

    def _record_exclusion(self) -> None:
        root, ledger = self._root, self._ledger
        new_patterns.forget_left_out(ledger, self._options.include, self._options.exclude)
        # So that a ledger restored from before this moment is recognized as outdated.
        generation = Generation(root, ledger)
        if generation.compare(self._scope) is RelativeAge.SAME:
            generation.increment(self._scope)

    def _is_excluded(self, path: str, *, is_folder: bool) -> bool:
        return self._matches(path, is_folder) and not self._is_system_file(path, is_folder)

    def _find_excluded_files(self) -> Iterator[str]:
        """Yield the excluded files and symlinks that would be synced without the exclusion."""
        journal = self._ledger.journal
        skipped = {*journal.exclusions.all(), *self._root.mount_points()}
        rules = Ignore.parse(self._options.include).with_exclusions(skipped)
        selection, stack = PathFilter(self._root, rules), [""]
        while stack:
            blocking.raise_if_cancelled()
            folder = stack.pop()
            try:
                found = self._list_directory(folder, selection)
            except AeorError as error:
                if not folder:
                    raise
                found = None
                self._keep(folder, error.message, is_folder=True)
            if found is None:
                continue
            stack += (local.join(folder, name) for name in found.folders)
            for name in found.non_utf8_names:
                self._keep(local.join(folder, name), _NOT_ON_SERVER)
            for path in (local.join(folder, name) for name in found.non_folders):
                if not selection.includes(path, is_folder=False) or path in journal.hidden:
                    self._keep(path, "it is not synced")
                elif self._is_excluded(path, is_folder=False):
                    yield path

    def _list_directory(self, path: str, selection: PathFilter) -> listing.Listing | None:
        """List a directory, or return None if it must not be entered."""
        root = self._root
        with root.open_directory(path) as folder, translate_disk_errors(path):
            if path and (path in self._other_folders or identity.read_folder_id(folder.handle)):
                self._keep(path, "it is synced separately", is_folder=True)
                return None
            if not selection.may_sync_inside(path) or root.is_on_other_device(path):
                is_system = self._is_system_file(path, True)  # noqa: FBT003
                if not is_system or self._may_have_files(path):
                    self._keep(path, "it is not synced", is_folder=True)
                return None
            found = listing.read(folder.handle)
            if path and self._is_excluded(path, is_folder=True):
                self._directories.append(path)
                if found.temp_files and not self._options.dry_run:  # no scan looks here
                    temps = [local.join(path, name) for name in found.temp_files]
                    clean_temp_files(root, self._ledger, temps, SystemClock())
                    return listing.read(folder.handle)
            return found

    def _may_have_files(self, top: str) -> bool:
        """Whether a directory has anything but empty directories in it, or cannot be read."""
        stack = [top]
        while stack:
            path = stack.pop()
            try:
                with self._root.open_directory(path) as folder, translate_disk_errors(path):
                    for entry in files.list_entries(folder.handle):
                        if not entry.is_dir(follow_symlinks=False):
                            return True
                        stack.append(local.join(path, entry.name))
            except AeorError:
                return True
        return False

    def _keep(self, path: str, why: str, *, is_folder: bool = False) -> None:
        """Report an excluded path that stays, unless it is a system file such as ``.DS_Store``.

        A system directory is reported, because it may be a trash with the only copy of a file.
        """
        is_system_file = not is_folder and self._is_system_file(path, is_folder)
        if self._matches(path, is_folder) and not is_system_file:
            self._kept.append(KeptFile(local.printable(path), why))

    async def _list_remote(self, paths: Container[str]) -> dict[str, RemoteState | None]:
        states: dict[str, RemoteState | None] = {}
        async for page in diff_pages(self._server.diff, None, self._scope.globs):
            if page.begins:
                states.clear()
            found = remote.read_page(page, self._scope)
            states.update((path, state) for path, state in found.items() if path in paths)
        return states

    async def _find_missing_chunks(self, states: RemoteStates) -> set[bytes]:
        ids = [one for state in states.values() if state for one in split_chunk_ids(state.chunks)]
        return await self._server.find_unreadable(ids)

    async def _send_missing_chunks(self, states: RemoteStates, missing: set[bytes]) -> set[bytes]:
        """Repair the server, since no sync will cover these files again. Return what it lacks."""
        root = self._root
        for path, state in states.items():
            if state is not None and _lacks_chunks(state, missing):
                with suppress(AeorError):  # the file is kept
                    chunks = await blocking.run(resend.read_chunk_list, root, path, state.content)
                    await resend.send_from_file(self._server, root, path, chunks, missing)
        return await self._server.find_unreadable(sorted(missing))

    def _remove_files(self, states: RemoteStates, missing: set[bytes]) -> None:
        self._root.require_present()
        for path, state in states.items():
            if why := self._check_file(path, state, missing, self._remove_if_equal):
                self._keep(path, why)

    def _compare_files(self, states: RemoteStates, missing: set[bytes]) -> dict[str, str]:
        """Return how each file differs from the server's; an empty string if it does not."""
        self._root.require_present()
        return {
            path: self._check_file(path, state, missing, self._compare)
            for path, state in states.items()
        }

    def _check_file(
        self,
        path: str,
        state: RemoteState | None,
        missing: set[bytes],
        compare: Callable[[Directory, str, RemoteState], str],
    ) -> str:
        """Return why the server's copy cannot replace a file, or the result of ``compare``."""
        blocking.raise_if_cancelled()
        if state is None:
            return _NOT_ON_SERVER
        if why := _find_server_problem(state, missing):
            return why
        if self._root.is_cloud_placeholder(path):
            return "another program keeps its content"
        try:
            with self._root.open_parent(path) as (folder, name):
                return compare(folder, name, state)
        except StaleError:
            return "it changed just now, or another program is using it"
        except AeorError as error:
            return error.message

    def _compare(self, folder: Directory, name: str, state: RemoteState) -> str:
        """Return how a file differs from the server's."""
        found = folder.fingerprint(name)
        if found is None or found.kind != state.kind:
            return _DIFFERS
        if found.is_file and found.size != state.size:
            return _DIFFERS
        content = file_content.read_hash_or_target(folder, name, found.kind)
        return "" if content == state.content else _DIFFERS

    def _remove_if_equal(self, folder: Directory, name: str, state: RemoteState) -> str:
        """Remove a file that equals the server's. Otherwise return why it is kept."""
        if name == IGNORE_FILE_NAME and any(
            local.is_inside(one.path, folder.path) for one in self._kept
        ):
            return "its rules apply to files that were kept"
        found = folder.fingerprint(name)
        if found is None or found.kind != state.kind:
            return _DIFFERS
        is_file = found.kind is Kind.FILE
        if is_file and local.is_recent_timestamp(found.mtime_ns, SystemClock().now_ns()):
            raise StaleError("another write might not change its fingerprint")
        if is_file and self._root.has_modes and found.executable != state.executable:
            return _DIFFERS
        if file_content.read_hash_or_target(folder, name, found.kind) != state.content:
            return _DIFFERS
        if not self._options.dry_run:
            folder.remove(name, found)
        self._files += 1
        self._size += state.size
        return ""

    def _remove_empty_directories(self, states: RemoteStates) -> None:
        for path in reversed(self._directories):
            if remote.is_folder(states.get(path)):
                with suppress(AeorError), self._root.open_parent(path) as (folder, name):
                    folder.remove_folder(name)


def _find_server_problem(state: RemoteState, missing: set[bytes]) -> str:
    """Return why the server's version of a file is not a reliable copy, or an empty string."""
    if state.losers:
        return "it is in conflict"
    if _lacks_chunks(state, missing):
        return DAMAGED_ON_SERVER
    return ""


def _lacks_chunks(state: RemoteState, missing: set[bytes]) -> bool:
    return not missing.isdisjoint(split_chunk_ids(state.chunks))
