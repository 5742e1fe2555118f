"""Collects the entries about a caller's shares, links and keys, and caches them for reports."""

from typing import Final, NamedTuple
from uuid import UUID

from aeorsync.core.paths import SYSTEM, join
from aeorsync.errors import CorruptError
from aeorsync.node.api.attention.missing_entries import MissingEntry, find_missing_entries
from aeorsync.node.api.attention.suspension_entries import list_suspension_entries
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.runtime import blocking
from aeorsync.wire.attention import AttentionItem

_MAX_AGE_S: Final = 300.0
"""How long entries are cached. An entry ends when its key expires, which no commit announces."""


class GrantEntries(NamedTuple):
    """The entries for the grants that are suspended, and for those whose items are gone."""

    suspended: list[AttentionItem]
    missing: list[MissingEntry]

    def listed_at(self, now_ms: int) -> list[AttentionItem]:
        """Return the entries that are listed at a time."""
        listed = [missing.entry for missing in self.missing if missing.is_listed_at(now_ms)]
        return [*self.suspended, *listed]


def read_grant_entries(node: Node, caller: Caller) -> GrantEntries:
    """Return a caller's entries. Blocking; it reads all keys and shares."""
    suspended = list_suspension_entries(node, caller)
    try:
        return GrantEntries(suspended, list(find_missing_entries(node, caller)))
    except CorruptError:  # damage must not hide the other entries, or fail a report
        return GrantEntries(suspended, [])


class _CallerId(NamedTuple):
    user: UUID
    key_id: UUID | None
    is_root: bool


class RecentGrantEntries:
    """Caches each caller's entries until a key, a user or a shared item changes."""

    def __init__(self) -> None:
        self._by_caller: dict[_CallerId, GrantEntries] = {}
        self._cleared_at_s: float | None = None

    async def entries(self, node: Node, caller: Caller) -> GrantEntries:
        """Return the result of `read_grant_entries`."""
        now_s = node.wall.monotonic()
        if self._cleared_at_s is None:  # the first call
            self._clear_on_changes(node)
            self._cleared_at_s = now_s
        elif now_s - self._cleared_at_s > _MAX_AGE_S:
            self._cleared_at_s = now_s
            self._clear()
        # If a commit replaces the cache during the read, the result goes into the discarded one.
        cache = self._by_caller
        caller_id = _CallerId(caller.user, caller.key_id, caller.is_root)
        if caller_id not in cache:
            cache[caller_id] = await blocking.run(read_grant_entries, node, caller)
        return cache[caller_id]

    def _clear_on_changes(self, node: Node) -> None:
        node.accounts.bindings.watch(self._clear)
        records = (join(SYSTEM, "api-keys"), join(SYSTEM, "users"))
        node.repository.watch_records(lambda _: self._clear(), *records)

    def _clear(self) -> None:
        self._by_caller = {}
