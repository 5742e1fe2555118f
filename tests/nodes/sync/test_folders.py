"""No data is lost when users and programs change several folders and processes are killed.

This is the short form of ``./scripts/try folders``, with fixed seeds.
"""

from pathlib import Path

import pytest

from tools.folders.rounds import Size, World


@pytest.mark.timeout(400)
@pytest.mark.parametrize(
    ("seed", "size"),
    [
        (1, Size(folders=2, servers=1, acts=30, with_programs=False)),
        (2, Size(folders=3, servers=2, acts=25, source="**/[a-d]*.py")),
    ],
    ids=["two folders, one server", "three folders, two servers, git and tar"],
)
def test_no_file_is_lost_resurrected_or_made_up(tmp_path: Path, seed: int, size: Size) -> None:
    world = World(tmp_path, seed, size, print)
    try:
        world.run_round()
        world.run_round()
    finally:
        world.close()
