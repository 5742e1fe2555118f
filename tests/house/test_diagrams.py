"""The diagrams in the docs match the state tables in the code."""

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_peer_connection_diagram_matches_the_state_table() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "tests.tools.diagrams", "--check"],
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
