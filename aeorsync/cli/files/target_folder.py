"""Plans what ``aeorsync get`` fetches into a local folder, by what is there already.

    local entry                            result
    -----------                            ------
    nothing                                the file is fetched
    the same content                       nothing to do
    another file, or a symlink             stays; with ``--force`` it is replaced
    a folder, where a file should go       stays
    a file, where a folder should go       stays, and the contents of the folder are not fetched
    a case twin, or a short alias          stays, even with ``--force``
    the name in another Unicode form       is the same file, unless the server has both forms

Each path is opened component by component from the open folder, never through a symlink. So
neither a path from the server, nor a program that replaces a folder by a symlink meanwhile, can
make the client write outside the folder.
"""

import os
import stat
import unicodedata
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.cli.files.batches import IN_MEMORY_DATABASE, is_local_folder
from aeorsync.cli.files.hashes import hash_open_file
from aeorsync.cli.files.transfer_report import TransferReport
from aeorsync.client.calls.destinations import find_other_spelling, same_entry_reason
from aeorsync.core.hashing import short_hash
from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk import names, temp_names
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.disk.file_content import ParentDirectoryCache
from aeorsync.device.folder.disk.root import ParentGoneError, SafeRoot, translate_disk_errors
from aeorsync.device.folder.disk.temp_cleanup import clean_temp_files
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import Fingerprint
from aeorsync.device.folder.model.remote import RemoteScope, RemoteState
from aeorsync.device.folder.model.steps import Download, Plan
from aeorsync.device.folder.top_directory import create_local_top
from aeorsync.errors import AeorError
from aeorsync.runtime.clock import SystemClock
from aeorsync.system import files, locks
from aeorsync.system.interface.locks import DirectoryLock
from aeorsync.wire.limits import MIB

MAX_BATCHED_FILE_BYTES: Final = 8 * MIB
"""Files larger than this are downloaded separately."""
_PLACEHOLDER_REASON: Final = "the local file is a cloud placeholder; it was not overwritten"


def create_folders(folder: Path, closed: int = 0) -> None:
    """Create a folder and its missing parents, even where the system limits ordinary paths.

    ``closed`` (`core.modes`) applies to the folder itself.
    """
    if is_local_folder(folder):
        return
    if folder.parent != folder:  # a missing drive is its own parent
        create_folders(folder.parent)
    create_local_top(folder, closed)


def create_target_folder(folder: Path, path: str, closed: int) -> str:
    """Create the folder that a folder of a server goes to; returns the tag of its temporary files.

    Raises:
        OSError: It cannot be made.
    """
    create_folders(folder, closed)
    return short_hash(f"{folder.resolve()}\0{path}", 8)


class TargetFolder:
    """Plans the downloads into a folder. Blocking, and for one thread at a time.

    Attributes:
        separate_downloads: Sizes of the files that are not downloaded in a batch: large files,
            whose download a repeated command resumes, and files whose versions are unknown.
    """

    def __init__(
        self,
        root: SafeRoot,
        scope: RemoteScope,
        found: Mapping[str, RemoteState],
        report: TransferReport,
        *,
        force: bool,
    ) -> None:
        """Prepare to download the entries in ``found``."""
        self.separate_downloads: dict[str, int] = {}
        self._root = root
        self._scope = scope
        self._unsafe_paths = {
            path: problem
            for path, remote in found.items()
            if (problem := _unsafe_path_reason(path, remote))
        }
        self._remote_entries = {
            **_ancestor_folder_states(found.keys() - self._unsafe_paths.keys()),
            **found,
        }
        self._report = report
        self._force = force
        self._skipped_paths: set[str] = set()
        self._names_by_folder: dict[str, set[str]] = {}
        self._folded_names: dict[str, set[str]] = {}
        self._lock: DirectoryLock | None = None

    def close(self) -> None:
        """Allow other runs to delete stale temporary files again."""
        if self._lock is not None:
            self._lock.release()

    def plan(self, only: Collection[str] | None = None) -> Plan:
        """Return the downloads that are made in batches, for the paths in ``only`` or for all."""
        plan = Plan()
        self._names_by_folder.clear()
        self._folded_names.clear()
        with ParentDirectoryCache(self._root) as parents:
            if only is None:
                self._delete_stale_temp_files()
            for path in sorted(
                self._remote_entries if only is None else only, key=lambda path: path.split("/")
            ):
                remote = self._remote_entries[path]
                if local.parent(path) in self._skipped_paths:
                    self._skipped_paths.add(path)
                    continue
                try:
                    download = self._plan_download(parents, path, remote)
                except AeorError as error:
                    self._skip_with_problem(path, error.message)
                    continue
                if download is None:
                    continue
                # Without its version, neither its chunks nor its mode are known yet.
                if remote.is_file and (remote.size > MAX_BATCHED_FILE_BYTES or not remote.version):
                    self.separate_downloads[path] = remote.size
                else:
                    plan.downloads.append(download)
        return plan

    def _plan_download(
        self, parents: ParentDirectoryCache, path: str, remote: RemoteState
    ) -> Download | None:
        """Return the download for a path; None if it is not fetched in a batch."""
        if path in self._unsafe_paths:
            self._skip_with_problem(path, f"{self._unsafe_paths[path]} It stays on the server.")
            return None
        folder, name = local.parent(path), local.name(path)
        listed = self._names_in(folder)
        is_listed = name in listed or self._is_listed_in_other_form(folder, name)
        seen = parents.open_parent(path).stat(name) if is_listed else None
        if seen is None:
            other = self._other_spelling(parents, path) if listed else None
            if other is None:
                return Download(path, remote, None, None)
            self._skip_with_problem(path, same_entry_reason(other))
            return None
        fingerprint = Fingerprint.from_stat(seen)
        is_placeholder = files.is_placeholder(seen) and not stat.S_ISDIR(seen.st_mode)
        if (
            fingerprint is not None
            and not is_placeholder
            and _matches_remote(parents.open_parent(path), name, fingerprint, remote)
        ):
            self._report.skipped += not fingerprint.is_folder
            return None
        obstacle = (
            _PLACEHOLDER_REASON
            if is_placeholder
            else self._reason_not_to_replace(fingerprint, remote)
        )
        if obstacle is not None:
            self._skip_with_problem(path, obstacle)
            return None
        return Download(path, remote, fingerprint, None)

    def _is_listed_in_other_form(self, folder: str, name: str) -> bool:
        """Whether the disk may list a name in another Unicode form, as HFS+ does."""
        if name.isascii():
            return False
        forms = {unicodedata.normalize(form, name) for form in ("NFC", "NFD")}
        listed = forms & self._names_in(folder)
        return bool(listed) and all(
            local.join(folder, one) not in self._remote_entries for one in listed
        )

    def _other_spelling(self, parents: ParentDirectoryCache, path: str) -> str | None:
        """Return the listed name that the unlisted name of a path opens, if any."""
        folder, name = local.parent(path), local.name(path)
        if folder not in self._folded_names:
            self._folded_names[folder] = set(map(names.fold_name, self._names_in(folder)))
        if "~" not in name and names.fold_name(name) not in self._folded_names[folder]:
            return None
        with translate_disk_errors(path):
            return find_other_spelling(name, parents.open_parent(path).handle)

    def _reason_not_to_replace(
        self, fingerprint: Fingerprint | None, remote: RemoteState
    ) -> str | None:
        """Return why the local entry is not replaced; None when it may be."""
        if fingerprint is None:
            return "the local path is a special file; it was not overwritten"
        if remote.is_folder:
            return "it is a folder on the server but not locally; it was not overwritten"
        if fingerprint.is_folder:
            return "the local path is a folder; it was not overwritten"
        if self._force:
            return None
        return "exists locally; it was not overwritten (--force replaces files)"

    def _skip_with_problem(self, path: str, reason: str) -> None:
        self._skipped_paths.add(path)
        self._report.problems.append((self._scope.absolute(path), reason))

    def _names_in(self, folder: str) -> set[str]:
        """Return the names in a local folder; none if it does not exist yet."""
        found = self._names_by_folder.get(folder)
        if found is None:
            found = set()
            with suppress(ParentGoneError), self._root.open_directory(folder) as here:
                found.update(entry.name for entry in files.list_entries(here.handle))
            self._names_by_folder[folder] = found
        return found

    def _delete_stale_temp_files(self) -> None:
        """Delete temporary files of an earlier run that was killed, unless a run is active."""
        with suppress(OSError):
            self._lock = locks.try_lock_directory(self._root.path)
        if self._lock is None:
            return
        folders = {path for path, remote in self._remote_entries.items() if remote.is_folder}
        left = [
            local.join(folder, name)
            for folder in {"", *folders} - self._unsafe_paths.keys()
            for name in self._names_in(folder)
            if (temp := temp_names.parse(name)) is not None and temp.tag == self._root.tag
        ]
        if left:
            with Ledger(IN_MEMORY_DATABASE) as ledger:
                clean_temp_files(self._root, ledger, left, SystemClock())


def _unsafe_path_reason(path: str, remote: RemoteState) -> str | None:
    """Return why a path from the server must not be written to disk; None if it may be."""
    problem = names.path_error(path)
    if problem is None and remote.kind == Kind.SYMLINK:
        problem = names.link_target_error(remote.content.decode())
    return problem


def _ancestor_folder_states(paths: Iterable[str]) -> dict[str, RemoteState]:
    """Return the folders above some paths, because a server may not list them by themselves."""
    found: dict[str, RemoteState] = {}
    for path in paths:
        above = local.parent(path)
        while above and above not in found:
            found[above] = RemoteState(Kind.DIRECTORY)
            above = local.parent(above)
    return found


def _matches_remote(
    folder: Directory, name: str, fingerprint: Fingerprint, remote: RemoteState
) -> bool:
    """Whether the local entry equals that of the server."""
    if fingerprint.kind != remote.kind:
        return False
    if fingerprint.is_folder:
        return True
    if fingerprint.kind is Kind.SYMLINK:
        return os.fsencode(folder.read_link(name)) == remote.content
    if fingerprint.size != remote.size:
        return False
    with os.fdopen(folder.open(name), "rb") as file:
        return hash_open_file(file) == remote.content
