"""Turns the suspensions that a caller can resume into entries of the attention list."""

from typing import Final, NamedTuple
from uuid import UUID

from aeorsync.api.accounts.suspensions import find_suspensions
from aeorsync.api.state.node import Caller, Node
from aeorsync.core.hashing import short_hash
from aeorsync.core.paths import SYSTEM, join
from aeorsync.errors import CorruptError
from aeorsync.runtime import blocking
from aeorsync.runtime.command_lines import quote_posix
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.suspensions import SuspensionItem, explain

_MAX_AGE_S: Final = 300.0
"""A suspension also ends when its key expires, which no commit announces."""
_PATH_HASH_DIGITS: Final = 12


def list_suspension_entries(node: Node, caller: Caller) -> list[AttentionItem]:
    """Return an entry for each suspension. Blocking; it reads all keys and shares."""
    try:
        return [_to_entry(suspension) for suspension in find_suspensions(node, caller)]
    except CorruptError:  # damage must not hide the other entries, or fail a report
        return []


def _to_entry(item: SuspensionItem) -> AttentionItem:
    return AttentionItem(
        id=f"suspended:{item.id}:{short_hash(item.path, _PATH_HASH_DIGITS)}",
        kind="suspension",
        text=explain(item.holder, item.label, item.path, item.reason),
        command=f"aeorsync keys resume {item.id} {quote_posix(item.path)}",
    )


class _CallerId(NamedTuple):
    user: UUID
    key_id: UUID | None
    is_root: bool


class RecentSuspensions:
    """Caches each caller's entries until a key, a user or a shared item changes."""

    def __init__(self) -> None:
        self._by_caller: dict[_CallerId, list[AttentionItem]] = {}
        self._cleared_at_s: float | None = None

    async def entries(self, node: Node, caller: Caller) -> list[AttentionItem]:
        """Return the result of `list_suspension_entries`."""
        now_s = node.wall.monotonic()
        if self._cleared_at_s is None:
            self._watch(node)
        if self._cleared_at_s is None or now_s - self._cleared_at_s > _MAX_AGE_S:
            self._cleared_at_s = now_s
            self._clear()
        # If a commit replaces the cache during the read, the result goes into the discarded one.
        cache = self._by_caller
        caller_id = _CallerId(caller.user, caller.key_id, caller.is_root)
        if caller_id not in cache:
            cache[caller_id] = await blocking.run(list_suspension_entries, node, caller)
        return cache[caller_id]

    def _watch(self, node: Node) -> None:
        node.accounts.bindings.watch(self._clear)
        records = (join(SYSTEM, "api-keys"), join(SYSTEM, "users"))
        node.repository.watch_records(lambda _: self._clear(), *records)

    def _clear(self) -> None:
        self._by_caller = {}
