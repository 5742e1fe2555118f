"""Plans what ``aeorsync put`` stores from a local folder."""

import os
from collections.abc import Collection, Container, Iterator, Sequence
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from typing import Final

from aeorsync.cli.private.local import make_private_folder_predicate
from aeorsync.client.calls.writes import WriteOptions
from aeorsync.core.temporary_names import find_other_tool_data, is_desktop_trash
from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk import names, temp_names
from aeorsync.device.folder.model.local import Fingerprint, join
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.model.steps import Plan, Upload
from aeorsync.system import files, volumes
from aeorsync.system.interface.files import FileDescriptor

_EXISTS_REASON = "it exists on the server; it was not overwritten"
_PRIVATE_REASON = "it is a local private folder, so it was skipped; upload it separately"
_LINK_REASON = "it is a symlink or junction, so it was skipped; name it to upload its target"
_PLACEHOLDER_REASON = "it is a cloud placeholder, so it was skipped; name it to upload it"
_MAC_FOLDER_ICON: Final = "Icon\r"
"""An empty file whose name no server accepts."""


class SourceFolder:
    """A local folder, or some of its entries. Blocking.

    Attributes:
        uploads: The uploads found, each folder before its contents.
        existing_paths: Paths that the server has, and that must not be replaced.
        problems: Why other files are skipped, by their paths on the server.
        trash_directories: The local trash directories that were left out.
    """

    def __init__(
        self,
        folder: Path,
        path: str,
        options: WriteOptions,
        only_names: Sequence[str] | None = None,
    ) -> None:
        """Scan the folder, or only the entries in ``only_names``.

        Symlinks and junctions are not followed, and cloud placeholders are not read.
        """
        self.folder = folder
        self.scope = RemoteScope.from_path(path)
        self.existing_paths: Container[str] = frozenset()
        self.problems: dict[str, str] = {}
        self.trash_directories: set[Path] = set()
        self._options = options
        self._only_names = only_names
        self._is_private = make_private_folder_predicate()
        self.uploads = list(self._scan())

    @property
    def is_whole_folder(self) -> bool:
        """Whether the folder itself is stored, and not just some of its entries."""
        return self._only_names is None

    def skip_path(self, path: str, reason: str) -> None:
        """Remove a path and its contents from the uploads."""
        rest = [one for one in self.uploads if not f"{one.path}/".startswith(f"{path}/")]
        if len(rest) < len(self.uploads):
            self.uploads = rest
            self._record_problem(path, reason)

    def plan(self, only: Collection[str] | None = None) -> Plan:
        """Return the uploads: all as they were found, or those in ``only`` as they are now."""
        uploads = (
            self.uploads if only is None else [one for one in self._scan() if one.path in only]
        )
        plan = Plan()
        for upload in uploads:
            if upload.path not in self.existing_paths:
                plan.uploads.append(upload)
            elif not upload.fingerprint.is_folder:
                self._record_problem(upload.path, _EXISTS_REASON)
        return plan

    def _scan(self) -> Iterator[Upload]:
        return self._scan_directory(self.folder, None, "", self._only_names)

    def _scan_directory(
        self,
        location: Path,
        parent: int | None,
        path: str,
        only_names: Sequence[str] | None = None,
    ) -> Iterator[Upload]:
        with ExitStack() as stack:
            try:
                directory = (
                    files.open_directory(location)
                    if parent is None
                    else files.open_subdirectory(location.name, parent)
                )
                stack.callback(os.close, directory)
                found = only_names or [
                    entry.name
                    for entry in files.list_entries(directory, with_system_links=True)
                    if not temp_names.is_temp(entry.name) and entry.name != _MAC_FOLDER_ICON
                ]
            except OSError as error:
                self._record_problem(path, f"it cannot be read locally: {error.strerror}")
                return
            for name in sorted(found):
                upload = self._scan_entry(directory, name, join(path, name))
                if upload is None:
                    continue
                if only_names is None and find_other_tool_data(upload.path):
                    self.trash_directories.add(location / name)
                elif not upload.fingerprint.is_folder:
                    yield upload
                elif _is_trash_directory(location.absolute() / name):
                    self.trash_directories.add(location / name)
                elif only_names is None and self._is_private(location / name):
                    self._record_problem(upload.path, _PRIVATE_REASON)
                else:
                    yield upload
                    yield from self._scan_directory(location / name, directory, upload.path)

    def _scan_entry(self, directory: int, name: str, path: str) -> Upload | None:
        """Return the upload of one entry; None if it is skipped or was deleted meanwhile."""
        problem, target = names.server_path_error(self.scope.absolute(path)[1:]), ""
        try:
            found = files.stat(name, directory)
            fingerprint = Fingerprint.from_stat(found)
            if fingerprint is None:
                problem = problem or "it is a special file; it was skipped"
            elif files.is_placeholder(found):
                problem = problem or _PLACEHOLDER_REASON
            elif fingerprint.kind is Kind.SYMLINK:
                if not self._has_symlinks:
                    problem = problem or _LINK_REASON
                else:
                    target = files.read_symlink(name, directory)
                    problem = problem or names.link_target_error(target)
        except FileNotFoundError:
            return None
        except OSError as error:
            problem, fingerprint = f"it cannot be read locally: {error.strerror}", None
        if fingerprint is None or problem is not None:
            self._record_problem(path, problem or "")
            return None
        return self._make_upload(path, fingerprint, target)

    @cached_property
    def _has_symlinks(self) -> bool:
        """Whether the volume's links mean the same on other machines, unlike junctions."""
        with FileDescriptor(files.open_directory(self.folder)) as directory:
            return volumes.capabilities(directory).has_symlinks is not False

    def _make_upload(self, path: str, fingerprint: Fingerprint, target: str) -> Upload:
        base, is_file = self._options.base, fingerprint.is_file
        return Upload(
            path,
            fingerprint,
            None,
            target,
            base,
            None,
            is_unread=is_file,
            fails_on_conflict=base is not None,
            media_type=self._options.content_type if is_file else None,
        )

    def _record_problem(self, path: str, reason: str) -> None:
        self.problems[self.scope.absolute(path)] = reason


def _is_trash_directory(path: Path) -> bool:
    """Whether a directory is a desktop's trash itself. The user may name something inside one."""
    return is_desktop_trash(path.as_posix()) and not is_desktop_trash(path.parent.as_posix())
