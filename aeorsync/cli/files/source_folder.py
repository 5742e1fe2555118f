"""Plans what ``aeorsync put`` stores from a local folder."""

from collections.abc import Collection, Container, Iterator, Sequence
from operator import attrgetter
from pathlib import Path

from aeorsync.cli.private.local import make_private_folder_predicate
from aeorsync.client.calls.writes import WriteOptions
from aeorsync.core.versions import Kind
from aeorsync.folder.disk import names, temp_names
from aeorsync.folder.model.local import Fingerprint, join
from aeorsync.folder.model.remote import RemoteScope
from aeorsync.folder.model.steps import Plan, Upload

_EXISTS_REASON = "it exists on the server; it was not overwritten"
_PRIVATE_REASON = "it is a local private folder, so it was skipped; upload it separately"


class SourceFolder:
    """A local folder, or some of its entries. Blocking.

    Attributes:
        uploads: The uploads found, each folder before its contents.
        existing_paths: Paths that the server has, and that must not be replaced.
        problems: Why other files are skipped, by their paths on the server.
    """

    def __init__(
        self,
        folder: Path,
        path: str,
        options: WriteOptions,
        only_names: Sequence[str] | None = None,
    ) -> None:
        """Scan the folder, or only the entries in ``only_names``. Symlinks are not followed."""
        self.folder = folder
        self.scope = RemoteScope.from_path(path)
        self.existing_paths: Container[str] = frozenset()
        self.problems: dict[str, str] = {}
        self._options = options
        self._only_names = only_names
        self._is_private = make_private_folder_predicate()
        self.uploads = list(self._scan())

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
            elif upload.fingerprint.kind is not Kind.DIRECTORY:
                self._record_problem(upload.path, _EXISTS_REASON)
        return plan

    def _scan(self) -> Iterator[Upload]:
        if self._only_names is None:
            yield from self._scan_directory(self.folder, "")
            return
        for name in sorted(self._only_names):
            yield from self._scan_entry(self.folder / name, name)

    def _scan_directory(self, folder: Path, path: str) -> Iterator[Upload]:
        try:
            found = sorted(folder.iterdir(), key=attrgetter("name"))
        except OSError as error:
            self._record_problem(path, f"it cannot be read locally: {error.strerror}")
            return
        for local_path in found:
            if not temp_names.is_temp(local_path.name):
                yield from self._scan_entry(local_path, join(path, local_path.name))

    def _scan_entry(self, local_path: Path, path: str) -> Iterator[Upload]:
        problem = names.path_error(self.scope.absolute(path)[1:])
        try:
            fingerprint = Fingerprint.from_stat(local_path.lstat())
            target = (
                str(local_path.readlink())
                if fingerprint and fingerprint.kind is Kind.SYMLINK
                else ""
            )
        except FileNotFoundError:
            return  # It was deleted meanwhile.
        except OSError as error:
            problem, fingerprint, target = f"it cannot be read locally: {error.strerror}", None, ""
        if fingerprint is None:
            problem = problem or "it is a special file; it was skipped"
        elif fingerprint.kind is Kind.SYMLINK:
            problem = problem or names.link_target_error(target)
        if fingerprint is None or problem is not None:
            self._record_problem(path, problem or "")
            return
        is_named = self._only_names is not None and "/" not in path
        if fingerprint.kind is Kind.DIRECTORY and not is_named and self._is_private(local_path):
            self._record_problem(path, _PRIVATE_REASON)
            return
        yield self._make_upload(path, fingerprint, target)
        if fingerprint.kind is Kind.DIRECTORY:
            yield from self._scan_directory(local_path, path)

    def _make_upload(self, path: str, fingerprint: Fingerprint, target: str) -> Upload:
        base, is_file = self._options.base, fingerprint.kind is Kind.FILE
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
