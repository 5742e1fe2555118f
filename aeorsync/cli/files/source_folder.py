"""Plans what ``aeorsync put`` stores from a local folder."""

from collections.abc import Collection, Container, Iterator, Sequence
from operator import attrgetter
from pathlib import Path

from aeorsync.cli.private.local import private_folder_test
from aeorsync.client.calls.writing import WriteOptions
from aeorsync.core.versions import Kind
from aeorsync.folder.disk import names, temp_names
from aeorsync.folder.model.local import Fingerprint, join
from aeorsync.folder.model.remote import RemoteScope
from aeorsync.folder.model.steps import Plan, Upload

_THERE = "it exists on the server; it was left alone"
_PRIVATE = "it is a private folder here, so it was skipped; upload it separately"


class SourceFolder:
    """A local folder, or some of its entries. Blocking.

    Attributes:
        uploads: The uploads found, each folder before its contents.
        existing_paths: Paths that the server has, and that must not be replaced.
        problems: Why other files are skipped, by their paths on the server.
    """

    def __init__(
        self, folder: Path, path: str, wish: WriteOptions, some: Sequence[str] | None = None
    ) -> None:
        """Scan the folder, or only the entries in ``only_names``. Symlinks are not followed."""
        self.folder = folder
        self.scope = RemoteScope.from_path(path)
        self.taken: Container[str] = frozenset()
        self.problems: dict[str, str] = {}
        self._wish = wish
        self._some = some
        self._is_private = private_folder_test()
        self.gives = list(self._scan())

    def leave_out(self, path: str, why: str) -> None:
        """Remove a path and its contents from the uploads."""
        rest = [one for one in self.gives if not f"{one.path}/".startswith(f"{path}/")]
        if len(rest) < len(self.gives):
            self.gives = rest
            self._record_problem(path, why)

    def plan(self, only: Collection[str] | None = None) -> Plan:
        """Return the uploads: all as they were found, or those in ``only`` as they are now."""
        gives = self.gives if only is None else [one for one in self._scan() if one.path in only]
        plan = Plan()
        for give in gives:
            if give.path not in self.taken:
                plan.uploads.append(give)
            elif give.fingerprint.kind is not Kind.DIRECTORY:
                self._record_problem(give.path, _THERE)
        return plan

    def _scan(self) -> Iterator[Upload]:
        if self._some is None:
            yield from self._inside(self.folder, "")
            return
        for name in sorted(self._some):
            yield from self._entry(self.folder / name, name)

    def _inside(self, folder: Path, path: str) -> Iterator[Upload]:
        try:
            found = sorted(folder.iterdir(), key=attrgetter("name"))
        except OSError as error:
            self._record_problem(path, f"it cannot be read here: {error.strerror}")
            return
        for place in found:
            if not temp_names.is_temp(place.name):
                yield from self._entry(place, join(path, place.name))

    def _entry(self, place: Path, path: str) -> Iterator[Upload]:
        flaw = names.path_error(self.scope.absolute(path)[1:])
        try:
            here = Fingerprint.from_stat(place.lstat())
            target = str(place.readlink()) if here and here.kind is Kind.SYMLINK else ""
        except FileNotFoundError:
            return  # It was deleted meanwhile.
        except OSError as error:
            flaw, here, target = f"it cannot be read here: {error.strerror}", None, ""
        if here is None:
            flaw = flaw or "it is a special file here; it was left out"
        elif here.kind is Kind.SYMLINK:
            flaw = flaw or names.link_target_error(target)
        if here is None or flaw is not None:
            self._record_problem(path, flaw or "")
            return
        is_named = self._some is not None and "/" not in path
        if here.kind is Kind.DIRECTORY and not is_named and self._is_private(place):
            self._record_problem(path, _PRIVATE)
            return
        yield self._give(path, here, target)
        if here.kind is Kind.DIRECTORY:
            yield from self._inside(place, path)

    def _give(self, path: str, here: Fingerprint, target: str) -> Upload:
        base, is_file = self._wish.base, here.kind is Kind.FILE
        return Upload(
            path,
            here,
            None,
            target,
            base,
            None,
            is_unread=is_file,
            fails_on_conflict=base is not None,
            media_type=self._wish.content_type if is_file else None,
        )

    def _record_problem(self, path: str, why: str) -> None:
        self.problems[self.scope.absolute(path)] = why
