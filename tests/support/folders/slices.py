"""Makes synced folders use tiny slices, so that any test with a few files has a backlog.

``TEST_SLICES=2`` applies to the test's own process, and to the commands that it forks.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final
from unittest.mock import patch

from aeorsync.device.folder.ledger import backlog

VARIABLE: Final = "TEST_SLICES"
_LIMITS: Final = {name: getattr(backlog, name) for name in ("MAX_PLANNED_PATHS", "SLICE_PATHS")}


def apply() -> None:
    """Set the limits that the environment asks for, or else the product's own."""
    for name, default in _LIMITS.items():
        setattr(backlog, name, int(os.environ.get(VARIABLE) or default))


@contextmanager
def of_size(paths: int | None) -> Iterator[None]:
    """Use slices of so many paths during the block, or with None the product's own."""
    try:
        with patch.dict(os.environ, {VARIABLE: str(paths or "")}):
            apply()
            yield
    finally:
        apply()
