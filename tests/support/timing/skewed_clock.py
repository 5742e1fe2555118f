"""Runs `aeorsync ...` with a wall clock that is wrong by ``TEST_SKEW_S`` seconds."""

import os
import runpy
import time

from tests.support.timing.clock import SKEW


def main() -> None:
    """Offset the wall clock, leave the other clocks unchanged, and run aeorsync."""
    true, offset = time.time_ns, int(os.environ[SKEW]) * 1_000_000_000
    time.time_ns = lambda: true() + offset
    time.time = lambda: time.time_ns() / 1e9
    runpy.run_module("aeorsync", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
