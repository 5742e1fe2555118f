"""`GET /system/stats`, `POST /system/repair`."""

import asyncio
import time
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import pytest

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.node.storage.store.base import BEFORE_ALL
from tests.support.api.nodes import NodeClient
from tests.support.seeded import seeded_uuid
from tests.support.timing.loops import until


def test_stats_report_identity_counts_sizes_and_health(call: NodeClient) -> None:
    call("PUT", "/files/d/a", content=b"1" * 1000)
    call("POST", "/versions/snapshots", json={"name": "s"})
    told = call("GET", "/system/stats").json()
    assert told["identity"]["node_id"] == 7
    assert told["identity"]["store"] == "embedded"
    assert told["counts"]["chunks"] >= 1
    assert told["counts"]["entries"] - told["counts"]["system_entries"] == len(("d", "d/a"))
    assert (told["counts"]["snapshots"], told["counts"]["peers"]) == (1, 0)
    assert told["sizes"]["disk_free"] > 0
    assert told["throughput"]["requests"] >= 2
    assert told["memory"]["resident_bytes"] > 1_000_000
    assert told["health"]["status"] in {"healthy", "degraded", "unhealthy"}


def test_stats_need_the_configure_permission_on_the_root(call: NodeClient) -> None:
    watcher = call.here.make_key(user_id=seeded_uuid(), rules=(KeyRule("/", "-------y"),))[0]
    reader = call.here.key(("/**", "-r--l---"))
    assert call.status("GET", "/system/stats", token=watcher) == 200
    assert call.status("GET", "/system/stats", token=reader) == 403


@pytest.mark.usefixtures("in_folder")
def test_a_repair_finds_damage_and_never_serves_it(call: NodeClient, tmp_path: Path) -> None:
    call.here.node.member.repair = AsyncMock(return_value=SimpleNamespace(results=[], skipped=[]))
    call("PUT", "/files/good", content=b"good")
    call("PUT", "/files/bad", content=b"precious")
    call.repository.store.flush()
    whole = call.json("POST", "/system/repair")
    assert (whole["damaged_chunks"], whole["damaged_nodes"]) == (0, 0)
    assert whole["peers"]["results"] == []
    assert whole["chunks"] >= 2

    pack = next((tmp_path / "packs").glob("*.pack"))
    pack.write_bytes(pack.read_bytes().replace(b"precious", b"precioux"))
    found = call.json("POST", "/system/repair")
    assert (found["damaged_chunks"], found["recovered_chunks"]) == (1, 0)
    assert (call.status("GET", "/files/bad"), call.read("/good")) == (500, b"good")
    # Uploading the correct bytes repairs the file.
    call("PUT", "/files/bad", content=b"precious")
    assert call.read("/bad") == b"precious"
    assert call.json("POST", "/system/repair")["damaged_chunks"] == 0


async def test_repair_stops_early_when_its_request_is_cancelled(call: NodeClient) -> None:
    await call.client.put("/files/a", content=b"1")
    store, pages = call.repository.store, []
    page = store.chunk_positions(BEFORE_ALL, 1)

    def slowly(*_: object) -> object:
        time.sleep(0.01)
        pages.append(page)
        return page if len(pages) < 300 else []

    with patch.object(store, "chunk_positions", slowly):
        request = asyncio.create_task(call.client.post("/system/repair"))
        await until(lambda: pages)
        request.cancel()
        await asyncio.wait([request])
    assert len(pages) < 300
