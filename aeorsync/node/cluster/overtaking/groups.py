"""Divides a peer's changes into *groups*, each of which is applied whole or not at all.

Two changes are in one group if they share a *tie*:

    tie            the changes that share it
    ---            -------------------------
    a commit       those with the same node and time, except for new directories
    a path         its entry, and the records of its history
    a scope        a change that moves, removes or replaces a directory, purges a path, or changes
                   ignore rules or private keys, and all changes at and below that path
    a repository   all changes in one Git directory
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from aeorsync.core.paths import ROOT, SYSTEM, TreePath, from_key, join, parent_key, to_key
from aeorsync.core.private import layout
from aeorsync.core.versions import Content, Vector, Version, contents_of, covers
from aeorsync.node.cluster.pull.plan import IncomingEntry
from aeorsync.node.storage.tree import move_records
from aeorsync.node.storage.tree.snapshot_records import (
    history_owner_key,
    is_record_key,
    path_in_fork,
    path_in_purge,
)
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.wire.limits import MAX_WAITING_PATHS

_GIT_SUFFIX: Final = b".git"
_STORE_SUFFIX: Final = layout.SUFFIX.encode()
_IGNORE_FILE: Final = layout.IGNORE_FILE.encode()
_STORE_KEY_FOLDERS: Final = tuple(
    to_key(TreePath(f"/{folder}")).join((b"\0", b"\0"))
    for folder in (layout.KEYS_DIR, layout.INHERITED_DIR)
)
_KNOWLEDGE_FOLDERS: Final = tuple(
    to_key(join(SYSTEM, name)) + b"\0" for name in ("acks", "questions", "answers")
)
"""Nodes write these in the background. They share no commit with files, only the time."""


@dataclass(frozen=True, slots=True)
class Change:
    """A peer's entry that this node has not applied."""

    item: IncomingEntry
    ours: Sequence[Version]  # this node's live versions
    fresh: Sequence[Version]  # the peer's versions that are new here
    seen: Vector  # the versions of this key that this node has seen

    @property
    def skips_versions(self) -> bool:
        """Whether it replaces a version that this node has not seen. The cycle may bring that."""
        return not all(covers(self.seen, dot) for one in self.fresh for dot in one.vector)

    @property
    def is_new_directory(self) -> bool:
        """Whether the change only makes a directory where nothing is."""
        return not self.ours and all(one.is_folder and not one.deleted for one in self.fresh)

    @property
    def must_wait(self) -> bool:
        """Whether the change is a purge, or a record that only the cycle may apply."""
        is_record = is_system_key(owner_key(self.item.key)) and not self.is_new_directory
        return is_record or self.erased_path is not None

    @property
    def erased_path(self) -> TreePath | None:
        """The path that the change purges; the root if it deletes a snapshot or fork."""
        key = self.item.key
        if is_record_key(key):
            return ROOT if any(one.deleted for one in self.fresh) else None
        return path_in_purge(key) or (
            self.path if any(one.is_purge for one in self.fresh) else None
        )

    @property
    def path(self) -> TreePath | None:
        """The path of the user's file that the change is about, also in its history or a fork."""
        key = self.item.key
        return path_in_fork(key) if is_system_key(key) else from_key(key)

    @property
    def outdated_path(self) -> TreePath | None:
        """The path of which this node has an older version, or may get one from the cycle."""
        has_past = self.ours or any(one.deleted or one.vector for one in self.fresh)
        return self.path if has_past else None

    def scopes(self) -> Iterator[bytes]:
        """Yield the keys at and below which all changes depend on this one."""
        key = self.item.key
        if move_records.is_record(key):
            for version in self.fresh:
                yield from map(to_key, move_records.named_paths(key, version))
        elif (purged := path_in_purge(key)) is not None:
            yield to_key(purged)
        elif is_system_key(key):
            return
        elif self._replaces_directory():
            yield key
        elif key.rpartition(b"\0")[2] == _IGNORE_FILE:
            yield parent_key(key)
        else:
            yield from (key.partition(one)[0] for one in _STORE_KEY_FOLDERS if one in key)

    def _replaces_directory(self) -> bool:
        """Whether a directory is removed, takes the place of a file, or gets another identity."""
        versions = (*self.ours, *self.fresh)
        if self.is_new_directory or not any(one.is_folder for one in versions):
            return False
        created = versions[0].created
        return any(one.deleted or not one.is_folder or one.created != created for one in versions)

    def ties(self, scopes: Collection[bytes]) -> Iterator[Hashable]:
        """Yield what this change shares with the others of its group."""
        key = owner_key(self.item.key)
        yield key
        if key.startswith(_KNOWLEDGE_FOLDERS):
            return
        yield from self.scopes()
        if not self.is_new_directory:
            yield from ((version.node, version.updated) for version in self.fresh)
        for above in (key, *ancestor_keys(key), b""):
            if above in scopes or above.endswith(_GIT_SUFFIX):
                yield above
            if (folder := above.removesuffix(_STORE_SUFFIX)) in scopes:
                yield folder


@dataclass(slots=True)
class Group:
    """Changes that are applied together."""

    changes: list[Change] = field(default_factory=list)

    @property
    def items(self) -> list[IncomingEntry]:
        """The entries to merge."""
        return [change.item for change in self.changes]

    @property
    def stamp(self) -> int:
        """The stamp of the newest version."""
        return max(version.stamp for change in self.changes for version in change.fresh)

    def touches(self, is_affected: Callable[[TreePath], bool]) -> bool:
        """Whether the group changes an affected path, or moves anything, which rules follow."""
        return any(
            move_records.is_record(change.item.key) or (change.path and is_affected(change.path))
            for change in self.changes
        )

    @property
    def removed_bytes(self) -> int:
        """By how much files shrink or vanish. A file that only gets another name does neither."""
        kept = {one for item in self.items for one in contents_of(item.entry.versions)}
        total = 0
        for change in self.changes:
            lost = total_size([one for one in contents_of(change.ours) if one not in kept])
            total += max(0, lost - total_size(contents_of(change.fresh)))
        return total


def find_groups(changes: Sequence[Change]) -> list[Group]:
    """Return the groups of some changes."""
    scopes = {scope for change in changes for scope in change.scopes()}
    leaders: dict[Hashable, Hashable] = {}

    def find_leader(tie: Hashable) -> Hashable:
        while (above := leaders.setdefault(tie, tie)) != tie:
            leaders[tie] = leaders[above]
            tie = above
        return tie

    for change in changes:
        for tie in change.ties(scopes):
            leaders[find_leader(tie)] = find_leader(change.item.key)
    groups: dict[Hashable, Group] = {}
    for change in changes:
        groups.setdefault(find_leader(change.item.key), Group()).changes.append(change)
    return list(groups.values())


def owner_key(key: bytes) -> bytes:
    """Return the key of the user's file that a history record belongs to; else ``key``."""
    owner = history_owner_key(key)
    return key if is_system_key(owner) else owner


def covering_keys(changed: Iterable[bytes]) -> set[bytes]:
    """Return at most `MAX_WAITING_PATHS` keys, at or below which the owners of some keys lie."""
    keys = set(map(owner_key, changed))
    while len(keys) > MAX_WAITING_PATHS:
        deepest = max(key.count(b"\0") for key in keys)
        keys = {parent_key(key) if key.count(b"\0") == deepest else key for key in keys}
    return keys


def ancestor_keys(key: bytes) -> Iterator[bytes]:
    """Yield the keys of the directories above a key, nearest first, and without the root."""
    while key := parent_key(key):
        yield key


def depends_on_older_files(key: bytes) -> bool:
    """Whether a key lies in a Git directory or a private store, whose files need each other."""
    return any(above.endswith((_GIT_SUFFIX, _STORE_SUFFIX)) for above in ancestor_keys(key))


def total_size(contents: Collection[Content]) -> int:
    """Return the bytes of some files."""
    return sum(content.size for content in contents)
