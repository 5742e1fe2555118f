"""The short form of ``./scripts/soak``."""

import asyncio
from pathlib import Path

import pytest

from tools.soak.run import Run, Settings


@pytest.mark.timeout(400)
def test_ring_under_load_loses_no_data_and_converges(tmp_path: Path) -> None:
    settings = Settings(
        seconds=5,
        seed=3,
        streams=20,
        rate=25,
        files=24,
        reads=0.4,
        acts=2,
        checkpoint_s=5,
        trouble_s=2,
        sample_s=1,
        # Latency is not meaningful on a busy machine.
        latency_limit_s=60,
    )
    report = asyncio.run(Run(tmp_path, settings, print).go())
    assert report["violations"] == []
    assert report["streams"]["open"] == 20
    assert report["latencies"]["put"]["count"] > 3
    assert report["latencies"]["quiet until all is equal"]["count"] >= 1
