"""Sets up situations in which a message recommends a command."""

import re
import shlex
from pathlib import Path

import pytest

from aeorsync import Client
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.processes import Done, Run
from tests.support.loopback.ports import REFUSING_URL
from tests.support.nodes.processes import NodeFailedError, NodeProcess


def advice(done: Done, name: str, **values: object) -> list[str]:
    """Return the arguments of the printed command ``name``, with its placeholders filled in."""
    return find_recommended_command((done.stdout + done.stderr).decode(), name, **values)


@pytest.fixture
def there(run: Run, node: NodeProcess, monkeypatch: pytest.MonkeyPatch) -> tuple[str, str]:
    """The option that selects the node. A command without it targets another server."""
    assert run
    monkeypatch.setenv("AEORSYNC_URL", REFUSING_URL)
    return "--url", node.url


@pytest.fixture
def diary(run: Run, node: NodeProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """A private folder with one file, and with a space in its name."""
    path = f"/{tmp_path.name}/my diary"
    with Client(node.url, node.key) as client:
        client.make_private(path, passphrase="sesame")
    monkeypatch.setenv("AEORSYNC_PASSPHRASE", "sesame")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    run("put", "-", f"{path}/monday", give=b"rain")
    return path


def make_conflict(node: NodeProcess, path: str, *, deletes: bool = False) -> str:
    """Change a path in a fork and outside it; return the fork, whose promotion conflicts."""
    fork = path.strip("/").replace("/", "-")
    node.put(path, b"base")
    node.post("/versions/forks", name=fork)
    if deletes:
        node.request_json("DELETE", f"/files{path}?fork={fork}")
    else:
        node.request_json("PUT", f"/files{path}?fork={fork}", content=b"in the fork")
    node.put(path, b"outside")
    return fork


@pytest.fixture
def plain(node: NodeProcess, diary: str) -> str:
    """An unencrypted folder with one file."""
    path = diary.replace("diary", "taxes")
    node.put(f"{path}/return", path.encode())
    return path


def refusal(node: NodeProcess) -> str:
    """Return the error of a node that refuses to start."""
    node.log_file.unlink()
    with pytest.raises(NodeFailedError) as caught:
        node.start()
    return caught.value.output


def advised(text: str, start: str) -> list[str]:
    """Return the arguments of a command that a text shows on its own line or in backticks."""
    found = re.search(rf"(?:^ +|`)aeorsync ({start}[^`\n]*)", text, re.MULTILINE)
    assert found, text
    return shlex.split(found[1])
