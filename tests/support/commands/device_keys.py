"""An administrator and a node that invite devices."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from aeorsync.config.profiles import Profiles
from tests.support.commands.machines import Machine, Make
from tests.support.nodes.processes import NodeProcess


def add_folders(node: NodeProcess) -> NodeProcess:
    for name in ("notes", "photos"):
        node.put(f"/{name}/a.txt", b"a")
    return node


@pytest.fixture
def nas(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "data", "--tls", "auto") as node:
        yield add_folders(node)


@pytest.fixture
def admin(machine: Make, nas: NodeProcess) -> Machine:
    """A computer with the root key."""
    found = machine("admin")
    found.log_in(nas)
    return found


def accept(laptop: Machine, node: NodeProcess, name: str, url: str = "", **terms: Any) -> Any:
    code = node.post("/invitations", path=f"/{name}", **terms)["code"]
    return laptop.ask("accept", url or node.url, code, f"~/{name}")


def profile_names(computer: Machine) -> list[str]:
    return [one.name for one in Profiles.for_current_user(computer.environment).all()]
