"""Determines from the disk which uploads are renames, and which are new under an old name.

    on the disk                                              reported to the server as
    -----------                                              -------------------------
    a path has the file or directory that another path had   moved from there
    a directory is not the one that was synced               new, and so are its files
    a file was replaced, and the old one has another name    new
    the same, and that is a temporary or backup name         nothing: a save is an edit
    a file was replaced, and the old one is gone             nothing: editors save like that

The server decides the consequences for public links and history (`storage.changes.origins`).
"""

from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from aeorsync.core import scratch_names
from aeorsync.core.versions import Kind
from aeorsync.folder.disk import directory_ids
from aeorsync.folder.disk.directory_ids import UNKNOWN, id_of, is_comparable
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local
from aeorsync.folder.model.local import Fingerprint, SyncedState
from aeorsync.folder.model.remote import RemoteScope
from aeorsync.folder.model.steps import DeleteRemote, Plan, Upload
from aeorsync.runtime.disk.birth import birth_ns
from aeorsync.wire.blobs import CommitOrigin

_MAX_TWINS: Final = 100
"""Maximum number of files with equal content that are searched for a renamed file."""


class Source(NamedTuple):
    """The former path of a moved entry, with its synced state and ETag."""

    path: str
    was: SyncedState
    base: str | None = None


class Origins:
    """The origins of a plan's uploads that have not been sent to the server yet."""

    def __init__(self, sources: dict[str, Source | None], ids: dict[str, int]) -> None:
        self._sources = sources  # None for what is new under an old name
        self._ids = ids  # of the replaced directories, to be stored once the server knows

    @classmethod
    def none(cls) -> "Origins":
        """Return an empty set of origins."""
        return cls({}, {})

    def of(self, paths: Collection[str], uploads: Iterable[str]) -> list[str]:
        """Return the paths whose origins go with a commit that changes ``paths``."""
        if not self._sources:
            return []
        return sorted(self._sources.keys() & {*uploads, *local.folders_above(paths)})

    def for_request(self, paths: Iterable[str], scope: RemoteScope) -> list[CommitOrigin]:
        """Return the origins of some paths as a commit has them."""
        found = []
        for path in paths:
            source = self._sources[path]
            was_at, base = (scope.absolute(source.path), source.base) if source else (None, None)
            found.append(CommitOrigin(path=scope.absolute(path), source=was_at, base=base))
        return found

    def confirm(self, paths: Collection[str]) -> dict[str, int]:
        """Forget origins that were committed; return the directory ids to store for them."""
        for path in paths:
            del self._sources[path]
        return {path: self._ids[path] for path in paths if path in self._ids}


def find_origins(root: SafeRoot, ledger: Ledger, plan: Plan) -> Origins:
    """Return the origins of what a plan uploads. Blocking."""
    if ledger.is_private:
        return Origins.none()  # they would tell the node plaintext names
    files = [give for give in plan.uploads if give.fingerprint.kind is not Kind.DIRECTORY]
    moved = _moved_files(root, plan, files)
    renamed = {
        source.path
        for path, source in moved.items()
        if not scratch_names.is_set_aside(source.path, path)
    }
    directories, ids = _directories(root, ledger, plan, renamed)
    sources: dict[str, Source | None] = {**directories, **moved}
    for give in files:
        if give.synced is None or give.synced.kind is Kind.DIRECTORY:
            continue
        is_new = give.path in renamed or not ids.keys().isdisjoint(
            local.path_and_ancestors(give.path)
        )
        if is_new or _was_renamed_earlier(ledger, give, give.synced):
            source = moved.get(give.path)
            # The server would take a move from a temporary name for a save of the old file.
            if source is None or scratch_names.is_temporary_for(source.path, give.path):
                sources[give.path] = None
    return Origins(sources, ids)


def _moved_files(root: SafeRoot, plan: Plan, files: list[Upload]) -> dict[str, Source]:
    """Return where files and symlinks were moved from, by their new paths."""
    left = {source.was.fingerprint.inode: source for source in _left(plan.remote_deletes, files)}
    moved: dict[str, Source] = {}
    if not left:
        return moved
    with root.folder() as top:
        for give in files:
            source = left.get(give.fingerprint.inode)
            if source is not None and _is_same_file(top.handle, give, source.was.fingerprint):
                moved[give.path] = left.pop(give.fingerprint.inode)
    # Some file systems give a renamed file another inode number.
    used, looks = (
        {source.path for source in moved.values()},
        {g.path: g.fingerprint for g in files},
    )
    for path, drop in plan.moves().items():
        if drop.path not in used and _is_unchanged(looks[path], drop.synced.fingerprint):
            moved.setdefault(path, Source(drop.path, drop.synced, drop.base))
    return moved


def _left(drops: Iterable[DeleteRemote], files: Iterable[Upload]) -> Iterator[Source]:
    """Yield the synced files and symlinks that are no longer at their paths."""
    for drop in drops:
        if drop.kind is not Kind.DIRECTORY:
            yield Source(drop.path, drop.synced, drop.base)
    for give in files:
        was = give.synced
        if (
            was
            and was.kind is not Kind.DIRECTORY
            and was.fingerprint.inode != give.fingerprint.inode
        ):
            yield Source(give.path, was, give.base)


def _is_same_file(top: int, give: Upload, was: Fingerprint) -> bool:
    """Whether an upload with the inode of a synced file is that file, perhaps edited."""
    if _is_unchanged(give.fingerprint, was):
        return True
    born = birth_ns(top, give.path)
    return give.fingerprint.kind is was.kind and born is not None and born <= was.ctime_ns


def _is_unchanged(here: Fingerprint, was: Fingerprint) -> bool:
    return (here.kind, here.size, here.mtime_ns) == (was.kind, was.size, was.mtime_ns)


def _was_renamed_earlier(ledger: Ledger, give: Upload, was: SyncedState) -> bool:
    """Whether an earlier pass has uploaded the file that was at a path, under another name."""
    look = was.fingerprint
    return look.inode != give.fingerprint.inode and any(
        path != give.path
        and twin.fingerprint.equals_ignoring_ctime(look)
        and not scratch_names.is_set_aside(give.path, path)
        for path, twin in ledger.by_content(was.content, _MAX_TWINS)
    )


def _directories(
    root: SafeRoot, ledger: Ledger, plan: Plan, renamed: Collection[str]
) -> tuple[dict[str, Source | None], dict[str, int]]:
    """Return the origins of directories, and the IDs of those that replaced synced ones."""
    dropped = {drop.path for drop in plan.remote_deletes}
    above = local.folders_above([*dropped, *(give.path for give in plan.uploads)]) - dropped
    rows = ((path, ledger.agreed(path)) for path in above)
    agreed = {path: was for path, was in rows if was is not None and was.kind is Kind.DIRECTORY}
    now = directory_ids.read_ids(root, agreed)
    refilled = _refilled(ledger, plan, {*dropped, *renamed})
    replaced = {
        path: now.get(path, UNKNOWN)
        for path, was in agreed.items()
        if _is_replaced(id_of(was), now.get(path, UNKNOWN), is_refilled=path in refilled)
    }
    sources: dict[str, Source | None] = dict.fromkeys(replaced)
    left = [
        Source(drop.path, drop.synced)
        for drop in plan.remote_deletes
        if drop.kind is Kind.DIRECTORY
    ]
    left += [Source(path, agreed[path]) for path in replaced]
    if by_id := _by_id(left):
        new = (give.path for give in plan.uploads if give.fingerprint.kind is Kind.DIRECTORY)
        ids = directory_ids.read_ids(root, new)
        sources |= {path: by_id.pop(one) for path, one in ids.items() if one in by_id}
    return sources, replaced


def _is_replaced(was: int, now: int, *, is_refilled: bool) -> bool:
    return was != now if is_comparable(was, now) else is_refilled


def _refilled(ledger: Ledger, plan: Plan, gone: Collection[str]) -> set[str]:
    """Return the directories that lose all their entries and get others.

    Where the disk cannot tell directories apart, these count as new.
    """
    both = {local.parent(path) for path in gone} & {
        local.parent(give.path) for give in plan.uploads
    }
    return {
        directory
        for directory in both
        if directory and all(local.join(directory, one) in gone for one in ledger.names(directory))
    }


def _by_id(directories: Iterable[Source]) -> dict[int, Source]:
    """Return directories by their ids, without those whose id is unknown or ambiguous."""
    found: dict[int, Source | None] = {UNKNOWN: None}
    for source in directories:
        found[id_of(source.was)] = None if id_of(source.was) in found else source
    return {key: source for key, source in found.items() if source is not None}
