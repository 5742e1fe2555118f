"""Finds the programs that the test bed runs."""

import os
import shutil
from pathlib import Path
from typing import Final, NoReturn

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
_INSTALL_COMMANDS: Final = {
    "caddy": "scripts/install --proxies",
    "curl": "apt-get install curl",
    "ip": "apt-get install iproute2",
    "nextcloudcmd": "apt-get install nextcloud-desktop-cmd",
    "nsenter": "apt-get install util-linux",
    "unshare": "apt-get install util-linux",
}


def require(name: str) -> str:
    """Return the path of a program. If it is missing, call `unavailable`."""
    path = shutil.which(name, path=SEARCH_PATH)
    if path is None:
        command = _INSTALL_COMMANDS.get(name, "tests/support/networks/install")
        unavailable(f"{name} is missing; run: {command}")
    return path


def unavailable(reason: str) -> NoReturn:
    """Skip the test. With ``TEST_SERVERS=required``, fail it instead."""
    if os.environ.get("TEST_SERVERS") == "required":
        pytest.fail(reason)
    pytest.skip(reason)
