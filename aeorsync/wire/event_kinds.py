"""The event types that a node streams to clients, and the maximum size of their lines."""

from typing import Final

from aeorsync.wire.limits import KIB

EVENT_KINDS: Final = (
    "server_ready",
    "entries_created",
    "entries_deleted",
    "conflicts_created",
    "syncs_completed",
    "syncs_failed",
    "peers_changed",
    "placement_changed",
    "addresses",
    "versions_created",
    "versions_deleted",
    "versions_promoted",
    "versions_restored",
    "gc_started",
    "gc_completed",
    "tasks_created",
    "tasks_started",
    "tasks_completed",
    "tasks_failed",
    "tasks_cancelled",
    "imports_completed",
    "public_links_used",
    "metrics",
    "heartbeat",
    "reset",
)
"""All types of events that a node sends."""
AEORDB_ONLY_KINDS: Final = (
    "entries_updated",
    "indexes_changed",
    "files_shared",
    "permissions_changed",
)
"""Event types that AeorDB clients may subscribe to, but that nodes never send."""
AEORDB_ONLY_PREFIXES: Final = ("users_", "tokens_", "api_keys_")
"""The prefixes of further such types."""
MAX_EVENT_LIST_SIZE: Final = 60 * KIB
"""Maximum size of the list in an event. Line-based readers often fail after 64 KiB."""
