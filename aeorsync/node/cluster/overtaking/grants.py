"""Keeps a key or user from reaching this node before the files that it was meant for.

If someone edits a video and then shares it, an early grant would serve the old version. A path is
*outdated* if a change of it waits, and this node has an earlier version or may still receive one.

Only a record's own rules are considered. The rules of other records can only restrict them.
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import Final

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.auth.api_keys import BoundItem, KeyRecord, access_within
from aeorsync.core.auth.narrowing import (
    AccessRecord,
    has_ended,
    is_unlimited_root,
    reveals_nothing_new,
    reveals_only_by_globs,
    rule_lists,
)
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.paths import SYSTEM, TreePath, join, to_key
from aeorsync.core.versions import Version, contents_of
from aeorsync.errors import BadRequestError
from aeorsync.node.cluster.overtaking.groups import Change
from aeorsync.node.storage.repository import Repository

_KEYS: Final = to_key(join(SYSTEM, "api-keys")) + b"\0"
_USERS: Final = to_key(join(SYSTEM, "users")) + b"\0"
PathTest = Callable[[TreePath], bool]


@dataclass(frozen=True, slots=True)
class Outdated:
    """What a new reader could find on this node, although the peer no longer has it."""

    paths: Collection[TreePath]
    is_incomplete: bool  # whether any other path may be outdated too
    erased: Collection[TreePath]  # at and below these, old versions are still to be removed


@dataclass(frozen=True, slots=True)
class RecordChange:
    """What a peer's change of a record means for reading. The default means nothing."""

    before: tuple[AccessRecord, ...] = ()  # this node's versions
    after: tuple[AccessRecord, ...] = ()  # the new versions
    may_grant: bool = False
    may_deny: bool = False
    # Whether the cycle may still bring a version that allows more than both.
    has_unknown_past: bool = False

    def is_early(self, outdated: Outdated) -> bool:
        """Whether the change must wait for a file."""
        if not self.may_grant:
            return not self.may_deny and self._binds_denial_to(outdated.paths)
        return not self.after or any(self._reveals(new, outdated) for new in self.after)

    def _reveals(self, new: AccessRecord, outdated: Outdated) -> bool:
        """Whether a version may give an outdated file to someone who cannot read it now."""
        access = access_within(rule_lists(new))
        for path in outdated.erased:
            if _may_read(access)(path) or access.may_inside(path, Op.READ):
                return True
        if is_unlimited_root(new):
            return False  # it may read the old versions anyway
        return outdated.is_incomplete or any(map(_gained_paths(self.before, new), outdated.paths))

    def _binds_denial_to(self, paths: Collection[TreePath]) -> bool:
        """Whether a denial now names an item that has not arrived, which would lock users out."""
        added = _denied_items(self.after) - _denied_items(self.before)
        return any(item.path in paths for item in added)

    def make_denial_test(self) -> PathTest:
        """Return a test for the paths that the change may hide, and that must not precede it."""
        if self.has_unknown_past:
            return lambda _: True
        tests = [_gained_paths(self.after, old) for old in self.before]
        return lambda path: any(test(path) for test in tests)


UNREADABLE: Final = RecordChange(may_grant=True, may_deny=True, has_unknown_past=True)


def read_change(repository: Repository, change: Change) -> RecordChange:
    """Compare this node's versions of a record with new ones, which are stored. Blocking."""
    if not change.item.key.startswith((_KEYS, _USERS)):
        return RecordChange()
    shape = KeyRecord if change.item.key.startswith(_KEYS) else UserRecord

    def read(versions: Iterable[Version]) -> tuple[AccessRecord, ...]:
        bodies = (b"".join(repository.read(content)) for content in contents_of(versions))
        return tuple(map(shape.from_json, bodies))

    try:
        before, after = read(change.ours), read(change.fresh)
        if not after or any(map(has_ended, after)):
            return RecordChange()  # the end prevails over concurrent versions
        pairs = [(old, new) for old in before for new in after]
        return RecordChange(
            before,
            after,
            may_grant=not (pairs and all(reveals_nothing_new(old, new) for old, new in pairs)),
            may_deny=change.skips_versions
            or not all(reveals_nothing_new(new, old) for old, new in pairs),
            has_unknown_past=change.skips_versions,
        )
    except BadRequestError:
        return UNREADABLE


def _gained_paths(others: Collection[AccessRecord], record: AccessRecord) -> PathTest:
    """Return a test for the paths that a record may show, and that its other versions may hide."""
    may_read = _may_read(access_within(rule_lists(record)))
    if not (others and all(reveals_only_by_globs(other, record) for other in others)):
        return may_read
    accesses = [access_within(rule_lists(other)) for other in others]
    return lambda path: may_read(path) and not all(one.may_read(path) for one in accesses)


def _may_read(access: Access) -> PathTest:
    """Return a test for the paths that some rules allow, with the stores of private folders."""
    with_stores = access.with_private_folders(lambda _: True)
    return lambda path: access.may_read(path) or with_stores.may_read(path)


def _denied_items(records: Iterable[AccessRecord]) -> set[BoundItem]:
    rules = (rule for record in records for rules in rule_lists(record) for rule in rules)
    return {rule.item for rule in rules if rule.is_denial and rule.item}
