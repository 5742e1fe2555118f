"""A disk that fills up or fails is reported."""

import subprocess
from pathlib import Path

import pytest

from aeorsync.node.api.cluster import status
from aeorsync.node.api.state.data_disk import disk_status, disk_used_fraction
from tests.support.api.nodes import NodeClient
from tests.support.disks.mounts import mounted


def test_health_depends_on_the_used_share_of_the_disk(tmp_path: Path) -> None:
    assert disk_status(0.0) == disk_status(0.90) == "healthy"
    assert disk_status(0.901) == disk_status(0.98) == "degraded"
    assert disk_status(0.981) == disk_status(1.0) == "unhealthy"
    assert disk_used_fraction(None) == 0 <= disk_used_fraction(tmp_path) <= 1


@pytest.mark.starts_process
def test_read_only_disk_is_unhealthy(tmp_path: Path) -> None:
    with mounted(tmp_path):
        assert disk_status(disk_used_fraction(tmp_path)) == "healthy"
        subprocess.run(["mount", "-o", "remount,ro", tmp_path], check=True)
        assert disk_status(disk_used_fraction(tmp_path)) == "unhealthy"


@pytest.mark.parametrize(
    ("used", "words"), [(0.90, None), (0.957, "is 95 % full"), (1.0, "is full, read-only or gone")]
)
def test_the_status_says_when_the_disk_is_nearly_full(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch, used: float, words: str | None
) -> None:
    monkeypatch.setattr(status, "disk_used_fraction", lambda _: used)
    told = call.json("GET", "/sync/status")["full_disk"]
    assert told == (words and f"the data folder's disk {words}; see docs/guide/troubleshooting.md")
