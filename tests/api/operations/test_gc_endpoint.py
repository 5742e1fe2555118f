"""`POST /system/gc`."""

import time

from aeorsync.node.storage.maintenance.collector import GRACE_MS
from tests.support.api.nodes import EACH_STORE, NodeClient
from tests.support.storage.no_history import keep_no_versions

pytestmark = EACH_STORE


def test_dry_run_reports_garbage_and_gc_frees_it_without_waiting_for_peers(
    call: NodeClient,
) -> None:
    keep_no_versions(call.repository)
    for body in (b"old " * 100, b"new " * 100):
        call.json("PUT", "/files/a.txt", content=body)
    call.here.wait(2 * GRACE_MS)
    told = call.json("POST", "/system/gc?dry_run=true")
    assert (told["dry_run"], told["garbage_chunks"], told["live_entries"]) == (True, 1, 1)
    assert (told["versions_scanned"] >= 1, told["held_back"]) == (True, None)
    call.json("POST", "/sync/nodes", json={"ids": [], "include_system": True})  # holds a tree
    call("PUT", "/files/b.txt", content=b"later")
    began = time.monotonic()
    done = call.json("POST", "/system/gc")
    assert time.monotonic() - began < 10
    assert (done["dry_run"], done["garbage_chunks"], done["duration_ms"] >= 0) == (False, 1, True)
    assert done["garbage_entries"] == done["garbage_chunks"] + done["garbage_nodes"]
    assert done["reclaimed_bytes"] == told["reclaimed_bytes"] > 0
    # In a shared store it was a row of the database, not a part of a pack.
    assert done["freed_bytes"] > 0 or call.repository.store.is_shared
    assert call.read("/a.txt") == b"new " * 100
    assert call.json("POST", "/system/gc")["garbage_entries"] == 0


def test_one_collection_runs_at_a_time_and_none_while_the_node_stops(call: NodeClient) -> None:
    assert call.status("POST", "/system/gc?dry_run=maybe") == 400
    collector, answers = call.here.node.files.collector, []
    collector.run(progress=lambda *_: answers or answers.append(call("POST", "/system/gc")))
    collector.stop()
    answers.append(call("POST", "/system/gc"))
    told = [(answer.status_code, answer.json()["code"]) for answer in answers]
    assert told == [(409, "BUSY"), (503, "SERVICE_UNAVAILABLE")]
