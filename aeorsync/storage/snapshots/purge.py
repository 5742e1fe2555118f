"""Tells what a purge of a path concerns, and takes a purged path out of snapshots and forks."""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import chain, islice
from typing import Final, TypeAlias

import msgspec

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, from_key, is_inside, to_key
from aeorsync.core.replication.knowledge import Knowledge
from aeorsync.core.tree import merkle
from aeorsync.core.versions import Dot, Entry, Kind, decode_entry, encode_entry
from aeorsync.errors import NotFoundError
from aeorsync.storage.changes.purge import (
    Current,
    Trace,
    add_seen_versions,
    dot_of,
    has_any,
    is_content,
    is_file,
    is_seen,
    live_contents,
    traces,
    traces_in,
)
from aeorsync.storage.repository import Repository
from aeorsync.storage.snapshots.snapshots import change_trees, commit, not_here
from aeorsync.storage.tree.snapshot_records import FORKS, Fork, Snapshot, path_in_fork, read_every
from aeorsync.storage.tree.views import View, is_system_key

MAX_COPIES: Final = 100
"""Paths of equal files that are named."""
Applies: TypeAlias = Callable[[bytes, Entry], bool]
"""Tells whether a purge applies to the entry at a key."""


class Survey(msgspec.Struct, frozen=True):
    """What a purge of a path would concern."""

    files: int  # files and symlinks, deleted ones included
    contents: int  # different contents that they have or had
    snapshots: list[str]  # names of the snapshots and forks with any of them
    # Other paths that have or had one of these contents, which a purge leaves alone; the first
    # ones.
    copies: list[TreePath]
    seen: Knowledge  # the versions that the past tells of
    # Only for old versions. The content hashes of the versions in snapshots that equal a live one:
    in_snapshots: Mapping[Dot, bytes] | None = None
    # The first live paths that hold more than one content, all of which stay:
    conflicts: list[TreePath] = []


class _Findings:
    """Collects what traces tell."""

    def __init__(self, staying: set[bytes] | None) -> None:
        """With ``staying``, only files with other content hashes count."""
        self.seen: dict[int, int] = {}
        self.known: set[tuple[bytes, bytes]] = set()  # keys of paths, with content hashes
        self._staying = staying

    def add(self, found: Iterator[Trace], equal: dict[Dot, bytes]) -> bool:
        """Add traces; return whether a purge removes any. Versions that stay go to ``equal``."""
        is_any = False
        for key, entry in found:
            add_seen_versions(self.seen, (key, entry))
            own = path_in_fork(key)
            for version in filter(is_content, entry.versions):
                if not is_file(key, version):
                    is_any |= self._staying is None
                elif self._staying is not None and version.content.hash in self._staying:
                    equal[dot_of(key, version)] = version.content.hash
                else:
                    is_any = True
                    self.known.add((key if own is None else to_key(own), version.content.hash))
        return is_any


def survey(repository: Repository, path: TreePath, *, old_versions: bool = False) -> Survey:
    """Look at all that is known of a path. Blocking; reads the whole live tree.

    With ``old_versions``, contents that live files at or below the path have do not count.

    Raises `NotFoundError` if nothing was ever there, or it is forgotten, and `UnavailableError` if
    a snapshot is not all on this node, so nobody knows what it has.
    """
    names: list[str] = []
    in_snapshots: dict[Dot, bytes] = {}
    with repository.view() as view:
        staying = live_contents(traces_in(view, path)) if old_versions else None
        findings = _Findings(staying)
        is_there = findings.add(traces_in(view, path), {}) or bool(old_versions and findings.seen)
        snapshots, forks = read_every(view, repository.read)
        records: list[Snapshot | Fork] = [*snapshots, *forks]
        for record in records:
            if not repository.has_trees(record.trees):
                raise not_here(name_of(record))
            if findings.add(traces_in(view.at(*record.trees), path), in_snapshots):
                names.append(record.name)
        if not (is_there or names):
            raise NotFoundError(f"nothing is known of {path}")
        known = findings.known
        copies = _copies(view, path, {content for _, content in known})
        conflicts = list(islice(_conflicts(view, path), MAX_COPIES)) if old_versions else []
    files, equal = len({key for key, _ in known}), in_snapshots if old_versions else None
    return Survey(files, len(known), names, copies, findings.seen, equal, conflicts)


def _conflicts(view: View, path: TreePath) -> Iterator[TreePath]:
    for key, entry in traces(view.head.root, view.cache.read, path):
        if len(live_contents([(key, entry)])) > 1:
            yield path_in_fork(key) or from_key(key)


def _copies(view: View, path: TreePath, contents: set[bytes]) -> list[TreePath]:
    """Return paths elsewhere that have or had one of these contents, in the present or a fork.

    Who renamed a file has left it under its old name, where it can be had again. Empty files are
    no copies.
    """
    found: dict[TreePath, None] = {}
    past = view.tombstones(FORKS, system=True), view.walk(FORKS, system=True)
    for key, data in chain(view.walk(), view.tombstones(), *past):
        if any(
            one.content.hash in contents and one.kind == Kind.FILE and one.content.size
            for one in decode_entry(data).versions
        ):
            place = path_in_fork(key) if is_system_key(key) else from_key(key)
            if place is not None and not is_inside(place, path):
                found[place] = None
                if len(found) == MAX_COPIES:
                    break
    return list(found)


def _all(_key: bytes, _entry: Entry) -> bool:
    return True


def has_traces(
    view: View,
    record: Snapshot | Fork,
    path: TreePath,
    seen: Knowledge,
    applies: Applies = _all,
    current: Current = None,
) -> bool:
    """Whether the trees of a snapshot or fork hold a version of a path that a vector covers."""
    found = traces_in(view.at(*record.trees), path)
    return any(has_any(trace, seen, current) and applies(*trace) for trace in found)


def take_out(
    repository: Repository,
    record: Snapshot | Fork,
    path: TreePath,
    seen: Knowledge,
    applies: Applies = _all,
    current: Current = None,
) -> None:
    """Write a snapshot or fork anew, without the versions of a path that a vector covers.

    It keeps its id and name. If somebody changes it at the same time, nothing is done. Blocking;
    durable on return.
    """
    with repository.view() as view:
        read = view.cache.read
        live, dead = (
            merkle.edit(
                root,
                read,
                {
                    key: _rest(key, entry, seen, current)
                    for key, entry in traces(root, read, path)
                    if applies(key, entry)
                },
            )
            for root in record.trees
        )
        change = partial(change_trees, repository, record=record, live=live, dead=dead)
        commit(repository, change).result()


def _rest(key: bytes, entry: Entry, seen: Knowledge, current: Current) -> bytes | None:
    """Return what stays of an entry in its tree; None for nothing."""
    stays = Entry(tuple(one for one in entry.versions if not is_seen(key, one, seen, current)))
    if not stays.versions or visible_versions(stays).is_live != visible_versions(entry).is_live:
        return None
    return encode_entry(stays)


def name_of(record: Snapshot | Fork) -> str:
    """Return what to call the trees of a snapshot or fork."""
    if isinstance(record, Snapshot):
        return f"the snapshot {record.name}"
    return f"what the fork {record.name} began with"
