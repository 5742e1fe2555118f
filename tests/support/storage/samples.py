"""Lists the samples of released formats."""

import json
import os
from base64 import b64decode
from pathlib import Path
from typing import Any

import pytest

from tests.support.aeordb.fake_node import AeorDB, Peer
from tests.support.checkout import ROOT


class Sample:
    """A sample unpacked for one test. The `make` module describes its contents."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.node = path / "node"
        self.facts: dict[str, Any] = json.loads((path / "facts.json").read_text())
        self.answers: dict[str, Any] = self.facts["answers"]

    @property
    def environment(self) -> dict[str, str]:
        """The environment of the user whose home directory is in the sample."""
        home = {"XDG_STATE_HOME": str(self.path / "state")}
        home["XDG_CONFIG_HOME"] = str(self.path / "config")
        return {**os.environ, **home, "AEORSYNC_KEY": self.facts["key"]}

    def aeordb(self) -> AeorDB:
        """Recreate the AeorDB peer in its recorded state."""
        state = json.loads((self.path / "aeordb.json").read_text())
        node = AeorDB(b64decode(state["seed"]), state["node_id"], [Peer(**state["peer"])])
        node.chunks = {name: b64decode(data) for name, data in state["chunks"].items()}
        for path, (kind, value) in state["tree"].items():
            node.tree[path] = kind, (tuple(value[0]), value[1]) if kind == "file" else value
        node.head, node.roots = state["head"], {state["head"]: dict(node.tree)}
        return node


def archives(kind: str = "") -> list[Path]:
    """The samples named ``COMMIT-KIND``; without a kind, those named ``COMMIT``."""
    found = sorted((ROOT / "tests/samples").glob("*.tar.xz"))
    found = [path for path in found if name_of(path).partition("-")[2] == kind]
    assert found, kind
    return found


def name_of(archive: Path) -> str:
    """The name of a sample."""
    return archive.name.partition(".")[0]


def of_kind(kind: str) -> pytest.MarkDecorator:
    """Return a mark that parametrizes `sample` with the samples of another kind."""
    return pytest.mark.parametrize("sample", archives(kind), ids=name_of, indirect=True)
