"""Turns the suspensions that a caller can resume into entries of the attention list."""

from typing import Final

from aeorsync.api.accounts.suspensions import find_suspensions
from aeorsync.api.state.node import Caller, Node
from aeorsync.core.hashing import short_hash
from aeorsync.errors import CorruptError
from aeorsync.runtime.command_lines import quote_posix
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.suspensions import SuspensionItem, explain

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
        text=explain(item.holder, item.label, item.path, item.reason, item.other_paths),
        command=f"aeorsync keys resume {item.id} {quote_posix(item.path)}",
    )
