"""`--upload-limit` with real nodes."""

import time
from pathlib import Path

import pytest

from tests.support.nodes.processes import NodeProcess, free_port, is_active, wait_until
from tests.support.seeded import seeded_bytes


@pytest.mark.parametrize("route", ["pull", "push"])
def test_limit_slows_a_large_file_but_no_small_file_or_client(tmp_path: Path, route: str) -> None:
    flags = ["--upload-limit", "100"]
    if route == "push":
        flags += ["--advertise-url", f"http://127.0.0.1:{free_port()}"]
    large, small = seeded_bytes(30_000_000), seeded_bytes(20_000)
    with NodeProcess(tmp_path / "a") as a, a.start_peer(tmp_path / "b", *flags) as writer:
        wait_until(lambda: is_active(writer))
        writer.put("/first", b"first")
        wait_until(lambda: a.read("/first") == b"first")
        writer.put("/large", large)  # takes five minutes to replicate
        assert writer.read("/large") == large
        time.sleep(3)
        writer.put("/small", small)
        wait_until(lambda: a.read("/small") == small)
        assert a.read("/large") is None
        assert is_active(writer)
