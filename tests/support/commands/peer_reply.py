"""A peer as ``GET /sync/peers`` lists it, with the fields that the commands read."""

from typing import Any

USUAL_PEER: dict[str, Any] = {
    "node_id": 7,
    "address": "http://b:1",
    "label": None,
    "name": None,
    "state": "active",
    "reason": None,
    "since": 1000,
    "enabled": True,
    "presence": "active",
    "heard_at": None,
    "behind_since": None,
    "sync_status": {"last_error": None, "last_attempt_at": None, "consecutive_failures": 0},
    "last_sync_at": None,
    "last_push_at": None,
    "last_offer_at": None,
    "push_error": None,
    "clock_offset_ms": None,
    "round_trip_ms": None,
    "direction": "both",
    "sync_paths": None,
    "excludes": None,
    "given_paths": None,
    "given_excludes": None,
    "start_time": None,
    "bandwidth_limit": 0,
    "progress": None,
}
