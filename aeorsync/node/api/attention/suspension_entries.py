"""Turns the suspensions that a caller can resume, or waits for, into attention entries."""

from typing import Final

from aeorsync.core.hashing import short_hash
from aeorsync.errors import CorruptError
from aeorsync.node.api.accounts.suspensions import find_suspensions
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.runtime.command_lines import quote_posix
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.suspensions import SuspensionItem, explain

_PATH_HASH_DIGITS: Final = 12
_WAITING: Final = AttentionItem(
    id="waiting",
    kind="waiting",
    text=(
        "Your access to some or all folders is suspended until an administrator resumes it. "
        "Your changes in those folders are uploaded afterwards."
    ),
)
"""It names no path, because the cause is an item that is hidden from the caller."""


def list_suspension_entries(node: Node, caller: Caller) -> list[AttentionItem]:
    """Return an entry for each suspension. Blocking; it reads all keys and shares."""
    try:
        entries = [_to_entry(suspension) for suspension in find_suspensions(node, caller)]
        return [_WAITING, *entries] if _is_waiting(node, caller) else entries
    except CorruptError:  # damage must not hide the other entries, or fail a report
        return []


def _is_waiting(node: Node, caller: Caller) -> bool:
    """Whether a denial suspends the caller's user, key, or one of its grants."""
    accounts = node.accounts
    key = None if caller.key_id is None else accounts.by_id(caller.key_id)
    if key is None or caller.is_root:
        return False
    user = accounts.users.get(key.user_id)
    if user is not None and accounts.bindings.is_wholly_suspended(accounts.bindings.current(user)):
        return True
    return any(map(accounts.bindings.is_wholly_suspended, (key, *accounts.valid_grants(key))))


def _to_entry(item: SuspensionItem) -> AttentionItem:
    return AttentionItem(
        id=f"suspended:{item.id}:{short_hash(item.path, _PATH_HASH_DIGITS)}",
        kind="suspension",
        text=explain(
            item.holder,
            item.label,
            item.path,
            item.reason,
            item.other_paths,
            is_precaution=item.is_precaution,
        ),
        command=f"aeorsync keys resume {item.id} {quote_posix(item.path)}",
    )
