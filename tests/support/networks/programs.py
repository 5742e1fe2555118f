"""Finds the programs that the test bed runs."""

import os
import shutil
from pathlib import Path
from typing import Final

import pytest

ROOT: Final = Path(__file__).parents[3]
UNPACKED: Final = ROOT / ".venv/network-programs"
_PROXIES: Final = ROOT / ".venv/proxies"
SEARCH_PATH: Final = (
    os.pathsep.join(map(str, (UNPACKED / "usr/sbin", UNPACKED / "usr/bin", _PROXIES / "usr/bin")))
    + f":{os.environ['PATH']}:/usr/sbin:/sbin"
)
LIBRARY_PATH: Final = os.pathsep.join(
    str(path) for pattern in ("lib/*-gnu*", "usr/lib/*-gnu*") for path in UNPACKED.glob(pattern)
)


def require(name: str) -> str:
    """Return the path of a program. Skip the test if it is missing."""
    path = shutil.which(name, path=SEARCH_PATH)
    if path is None:
        pytest.skip(f"needs {name}")
    return path
