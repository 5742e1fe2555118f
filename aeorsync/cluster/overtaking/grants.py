"""Keeps a key or user from reaching this node before the files that it was meant for.

If someone edits a video and then shares it, an early grant would serve the old version. A path is
*outdated* if a change of it waits, and this node has an earlier version or may still receive one.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Final

from aeorsync.core.auth.api_keys import KeyRecord, access_within
from aeorsync.core.auth.narrowing import (
    AccessRecord,
    has_ended,
    is_unlimited_root,
    reveals_nothing_new,
)
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.paths import SYSTEM, TreePath, join, to_key
from aeorsync.core.versions import Content
from aeorsync.errors import BadRequestError
from aeorsync.storage.repository import Repository

_KEYS: Final = to_key(join(SYSTEM, "api-keys")) + b"\0"
_USERS: Final = to_key(join(SYSTEM, "users")) + b"\0"


@dataclass(frozen=True, slots=True)
class Outdated:
    """What a new reader could find on this node, although the peer no longer has it."""

    paths: Collection[TreePath]
    is_incomplete: bool  # whether any other path may be outdated too
    has_erased_history: bool  # whether old versions or a snapshot are still to be removed


@dataclass(frozen=True, slots=True)
class RecordChange:
    """What a peer's change of a record means for access. The default concerns no file."""

    granting: tuple[AccessRecord, ...] = ()  # its new versions that may reveal more than before
    may_deny: bool = False  # whether it may hide something that this node's version shows
    is_unreadable: bool = False

    @property
    def may_grant(self) -> bool:
        """Whether anybody may gain access."""
        return self.is_unreadable or bool(self.granting)

    def reveals(self, outdated: Outdated) -> bool:
        """Whether the change may give an outdated file to someone who cannot read it now."""
        return self.is_unreadable or any(_may_read(record, outdated) for record in self.granting)


UNREADABLE: Final = RecordChange(may_deny=True, is_unreadable=True)


def read_change(
    repository: Repository, key: bytes, ours: Iterable[Content], theirs: Iterable[Content]
) -> RecordChange:
    """Compare the stored contents of this node's versions of a record with new ones. Blocking."""
    if not key.startswith((_KEYS, _USERS)):
        return RecordChange()
    shape = KeyRecord if key.startswith(_KEYS) else UserRecord
    try:
        before = [shape.from_json(b"".join(repository.read(content))) for content in ours]
        after = [shape.from_json(b"".join(repository.read(content))) for content in theirs]
        if any(map(has_ended, after)):
            return RecordChange()  # the end prevails over concurrent versions
        granting = tuple(
            new
            for new in after
            if not (before and all(reveals_nothing_new(old, new) for old in before))
        )
        may_deny = not all(reveals_nothing_new(new, old) for old in before for new in after)
    except BadRequestError:
        return UNREADABLE
    return RecordChange(granting, may_deny)


def _may_read(record: AccessRecord, outdated: Outdated) -> bool:
    """Return whether a record's own rules allow an outdated path. Others can only restrict it."""
    if outdated.has_erased_history:
        return True
    if is_unlimited_root(record):
        return False  # it may read the old versions anyway
    if outdated.is_incomplete:
        return True
    access = access_within((record.rules, *record.bounds))
    with_stores = access.with_private_folders(lambda _: True)
    return any(access.may_read(path) or with_stores.may_read(path) for path in outdated.paths)
