"""Determines the scope of a purge, and removes a purged path from snapshots and forks."""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import chain, islice
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.auth.access import EVERYTHING, Access, Op
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath, from_key, is_inside, to_key
from aeorsync.core.replication.knowledge import Knowledge
from aeorsync.core.tree import merkle
from aeorsync.core.versions import Dot, Entry, Version, decode_entry, encode_entry
from aeorsync.errors import DeniedError, NotFoundError
from aeorsync.node.storage.changes.purge import (
    KeyedEntry,
    PreservedVersions,
    add_seen_versions,
    dot_of,
    has_content,
    has_purged_version,
    is_user_file,
    is_version_purged,
    live_contents,
    related_entries,
    related_entries_in_view,
)
from aeorsync.node.storage.commit import replaced_versions
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.earlier_paths import later_paths
from aeorsync.node.storage.snapshots.snapshots import commit, not_replicated_error, replace_trees
from aeorsync.node.storage.snapshots.trash import Trash
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree.snapshot_records import (
    FORKS,
    HISTORY_PREFIXES,
    REPLACED,
    Fork,
    Snapshot,
    path_in_fork,
    read_snapshots_and_forks,
)
from aeorsync.node.storage.tree.views import View, is_system_key

MAX_COPIES: Final = 100
"""Maximum number of duplicate paths that are reported."""
type PurgeFilter = Callable[[bytes, Entry], bool]
"""A predicate for whether a purge applies to the entry at a key."""


class PurgePreview(msgspec.Struct, frozen=True):
    """The files, contents and snapshots that a purge of a path would affect."""

    files: int  # files and symlinks, deleted ones included
    contents: int  # number of distinct current and past contents of these files
    snapshots: list[str]  # names of the snapshots and forks that contain any of them
    # The first other paths that have or had one of these contents. A purge does not change them.
    copies: list[TreePath]
    seen: Knowledge  # the versions that appear in the history
    # Old-version purges only: the content hashes of snapshot versions that equal a live version.
    in_snapshots: Mapping[Dot, bytes] | None = None
    # The first live paths that have more than one content. All of those contents are kept.
    conflicts: list[TreePath] = []
    later_paths: list[TreePath] = []  # the moved items that lose their past
    current_copies: list[TreePath] = []  # the `copies` that have such a content now


class _FoundVersions:
    """Accumulates the versions and contents of the entries that relate to a purged path."""

    def __init__(self, staying: set[bytes] | None) -> None:
        """If ``staying`` is given, count only files with other content hashes."""
        self.seen: dict[int, int] = {}
        self.known: set[tuple[bytes, bytes]] = set()  # keys of paths, with content hashes
        self._staying = staying

    def add(self, found: Iterator[KeyedEntry], equal: dict[Dot, bytes]) -> bool:
        """Add entries and return whether a purge removes any. Kept versions go to ``equal``."""
        is_any = False
        for key, entry in found:
            add_seen_versions(self.seen, (key, entry))
            own = path_in_fork(key)
            for version in filter(has_content, entry.versions):
                if not is_user_file(key, version):
                    is_any |= self._staying is None
                elif self._staying is not None and version.content.hash in self._staying:
                    equal[dot_of(key, version)] = version.content.hash
                else:
                    is_any = True
                    self.known.add((key if own is None else to_key(own), version.content.hash))
        return is_any


def require_own_versions(repository: Repository, path: TreePath, access: Access) -> None:
    """Reject a limited caller unless it may see and delete all that a purge removes. Blocking."""
    verdicts = set[bool]()
    with repository.view() as view:
        records = read_snapshots_and_forks(view, repository.read)
        trees = [
            view.for_trees(*record.trees)
            for record in records
            if repository.has_trees(record.trees)
        ]
        for key, entry in chain(*(related_entries_in_view(tree, path) for tree in (view, *trees))):
            inner = path_in_fork(key) or from_key(key)
            may_delete = access.may(inner, Op.DELETE)
            verdicts.update(
                may_delete and _is_visible(view, access, key, version)
                for version in entry.versions
                if is_user_file(key, version) or (inner != path and not may_delete)
            )
        if verdicts == {False} and not view.visible_at(path):
            raise _no_record_error(view, path, access)
    if False in verdicts:
        raise affects_others_error(path)


def affects_others_error(path: TreePath) -> DeniedError:
    """Return the error for an owner's purge that reaches beyond their own files."""
    return DeniedError(
        f"purging {path} would affect files, forks or history that are not yours alone; nothing "
        "was removed. Ask an administrator"
    )


def _is_visible(view: View, access: Access, key: bytes, version: Version) -> bool:
    """Whether a caller may know of a version. A limited caller knows no changes in forks."""
    if access.is_unrestricted:
        return True
    path = path_in_fork(key) or from_key(key)
    is_in_fork = is_system_key(key) and not key.startswith(HISTORY_PREFIXES)
    if is_in_fork or not access.may_read(path):
        return False
    if (visible := view.visible_at(path)) and visible.winner.content == version.content:
        return True
    past = replaced_versions.parse(key, encode_entry(Entry((version,))))
    until_ms = past.until if past and key.startswith(REPLACED) else version.updated
    return access.history_includes(path, until_ms, version.created)


def preview_purge(
    repository: Repository,
    path: TreePath,
    *,
    old_versions: bool = False,
    access: Access = EVERYTHING,
) -> PurgePreview:
    """Determine what a purge of a path would affect. Blocking; reads the whole live tree.

    With ``old_versions``, the contents of live files at or below the path are excluded.

    Raises `NotFoundError` if the path never existed or no record of it remains. Raises
    `UnavailableError` if a snapshot is incomplete on this node, so its contents are unknown.
    """
    names: list[str] = []
    in_snapshots: dict[Dot, bytes] = {}
    with repository.view() as view:
        staying = live_contents(related_entries_in_view(view, path)) if old_versions else None
        findings = _FoundVersions(staying)
        is_there = findings.add(related_entries_in_view(view, path), {}) or bool(
            old_versions and findings.seen
        )
        records = read_snapshots_and_forks(view, repository.read)
        for record in records:
            shown = _as_shown(record, access)
            if not repository.has_trees(record.trees):
                raise not_replicated_error(describe_trees(shown))
            if findings.add(
                related_entries_in_view(view.for_trees(*record.trees), path), in_snapshots
            ):
                names.append(shown.name)
        if not (is_there or names):
            raise _no_record_error(view, path, access)
        known = findings.known
        contents = {content for _, content in known}
        copies = _find_duplicate_paths(view, path, contents, access)
        current = [
            copy
            for copy in copies
            if (visible := view.visible_at(copy)) and visible.winner.content.hash in contents
        ]
        conflicts = (
            list(islice(_iter_conflicted_paths(view, path), MAX_COPIES)) if old_versions else []
        )
        later = later_paths(view, path) if known else []
    files = len({key for key, _ in known})
    equal = in_snapshots if old_versions else None
    return PurgePreview(
        files, len(known), names, copies, findings.seen, equal, conflicts, later, current
    )


def _as_shown(record: Snapshot | Fork, access: Access) -> Snapshot | Fork:
    if access.may_know_exists(ROOT):
        return record
    return replace(record, name=record.id)


def _no_record_error(view: View, path: TreePath, access: Access) -> NotFoundError:
    deletion = Trash(Whereabouts(view, access)).at(path)
    if deletion and deletion.source != path and access.may_read(deletion.source):
        return NotFoundError(
            f"{path} was deleted before its folder was moved; nothing was changed. "
            f"Its versions are stored at {deletion.source}"
        )
    return NotFoundError(f"there is no record of {path}")


def _iter_conflicted_paths(view: View, path: TreePath) -> Iterator[TreePath]:
    for key, entry in related_entries(view.head.root, view.cache.read, path):
        if len(live_contents([(key, entry)])) > 1:
            yield path_in_fork(key) or from_key(key)


def _find_duplicate_paths(
    view: View, path: TreePath, contents: set[bytes], access: Access
) -> list[TreePath]:
    """Return other paths that have or had one of these contents, in the tree or a fork.

    A renamed file can still be recovered under its old name. Empty files do not count as copies.
    """
    found: dict[TreePath, None] = {}
    past = view.tombstones(FORKS, system=True), view.walk(FORKS, system=True)
    for key, data in chain(view.walk(), view.tombstones(), *past):
        if any(
            one.content.hash in contents
            and one.is_file
            and one.content.size
            and _is_visible(view, access, key, one)
            for one in decode_entry(data).versions
        ):
            other_path = path_in_fork(key) if is_system_key(key) else from_key(key)
            if other_path is not None and not is_inside(other_path, path):
                found[other_path] = None
                if len(found) == MAX_COPIES:
                    break
    return list(found)


def _accept_all(_key: bytes, _entry: Entry) -> bool:
    return True


def contains_purged_versions(
    view: View,
    record: Snapshot | Fork,
    path: TreePath,
    seen: Knowledge,
    applies: PurgeFilter = _accept_all,
    current: PreservedVersions = None,
) -> bool:
    """Whether a snapshot or fork contains a version of a path that ``seen`` covers."""
    found = related_entries_in_view(view.for_trees(*record.trees), path)
    return any(has_purged_version(item, seen, current) and applies(*item) for item in found)


def remove_purged_versions(
    repository: Repository,
    record: Snapshot | Fork,
    path: TreePath,
    seen: Knowledge,
    applies: PurgeFilter = _accept_all,
    current: PreservedVersions = None,
) -> None:
    """Rewrite a snapshot or fork without the versions of a path that ``seen`` covers.

    The id and name are preserved. Nothing is written if the record is changed concurrently.
    Blocking; durable on return.
    """
    with repository.view() as view:
        read = view.cache.read
        live, dead = (
            merkle.edit(
                root,
                read,
                {
                    key: _remaining_entry(key, entry, seen, current)
                    for key, entry in related_entries(root, read, path)
                    if applies(key, entry)
                },
            )
            for root in record.trees
        )
        change = partial(replace_trees, repository, record=record, live=live, dead=dead)
        commit(repository, change).result()


def _remaining_entry(
    key: bytes, entry: Entry, seen: Knowledge, current: PreservedVersions
) -> bytes | None:
    """Return the encoded remainder of an entry after a purge, or None if nothing remains."""
    stays = Entry(
        tuple(one for one in entry.versions if not is_version_purged(key, one, seen, current))
    )
    if not stays.versions or visible_versions(stays).is_live != visible_versions(entry).is_live:
        return None
    return encode_entry(stays)


def describe_trees(record: Snapshot | Fork) -> str:
    """Return a description of a snapshot's or fork's trees for use in messages."""
    if isinstance(record, Snapshot):
        return f"the snapshot {record.name}"
    return f"the base tree of the fork {record.name}"
