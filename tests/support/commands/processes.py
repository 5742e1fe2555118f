"""Runs commands as processes, against nodes that are processes too."""

import io
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest

from aeorsync.cli.entry import main
from aeorsync.core.auth.tokens import ROOT, SYNC_SCOPE, mint
from aeorsync.node.storage.data_folder import DataFolder
from tests.support.loopback.ports import free_port
from tests.support.networks.namespaces import NamespacePair
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import (
    NodeFailedError,
    NodeProcess,
    Pair,
    is_active,
    pair,
    wait_until,
)

COMMAND = [str(Path(sys.executable).with_name("aeorsync"))]
SOON = ("--sync-interval", "1")


@dataclass
class Done:
    """The captured output of a command."""

    stdout: bytes
    stderr: bytes


Run = Callable[..., Done]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("command") / "data") as process:
        yield process


@contextmanager
def hidden_pair(folder: Path) -> Iterator[Pair]:
    """Start two nodes, the second as if behind a firewall: only it can reach the first."""
    nowhere = ("--advertise-url", f"http://127.0.0.1:{free_port()}")
    with NodeProcess(folder / "a") as a, a.start_peer(folder / "b", *nowhere) as b:
        wait_until(lambda: is_active(b))
        yield a, b


def start_command(data: Path, *flags: str, port: int = 0) -> list[str]:
    return [*COMMAND, "start", "-D", str(data), "--host", "127.0.0.1", "--port", str(port), *flags]


def refused_start(code: int, data: Path, *flags: str, port: int = 0, **environment: str) -> str:
    """Return the output of a node that fails to start with this exit code and one error."""
    Path(f"{data}.log").unlink(missing_ok=True)
    with (
        pytest.raises(NodeFailedError) as caught,
        NodeProcess(data, *flags, port=port, **environment),
    ):
        pass
    output = caught.value.output
    assert (caught.value.code, "Traceback" in output) == (code, False), output
    assert sum(line.startswith("error:") for line in output.splitlines()) == 1
    return output


def backup(node: NodeProcess, part: str = "") -> Path:
    """Stop a node, copy its data folder (or a subfolder), and start the node again."""
    node.stop()
    copy = Path(shutil.copytree(node.data / part, f"{node.data}.backup"))
    node.start()
    return copy


def put_back(node: NodeProcess, copy: Path, part: str = "") -> None:
    """Stop a node, restore a copy made by `backup`, and start the node again."""
    node.stop()
    shutil.rmtree(node.data / part)
    shutil.copytree(copy, node.data / part)
    node.start()


def absence(node: NodeProcess) -> dict[str, Any]:
    """Return the pending decision of a node that was offline; empty once it is resolved."""
    return node.get("/sync/status")["absence"] or {}


def pull_twice(*nodes: NodeProcess) -> None:
    """Make every node pull from all others twice, so anything still missing is withheld."""
    for node in nodes * 2:
        assert node.post("/sync/trigger")["peers_failed"] == 0


def peer_token(node: NodeProcess, user: UUID = ROOT) -> str:
    """Return a token of the kind that the nodes of this cluster use to call each other."""
    now = int(time.time())
    return mint(
        DataFolder(node.data).read_signing_key(),
        user,
        issued=now,
        expires=now + 60,
        scope=SYNC_SCOPE,
    )


def seconds_until(condition: Callable[[], object]) -> float:
    began = time.monotonic()
    wait_until(condition)
    return time.monotonic() - began


def aeorsync(
    *words: object, typed: bytes = b"", code: int = 0, **variables: str
) -> subprocess.CompletedProcess[str]:
    """Run a command in a subprocess, with a terminal if ``typed`` provides input."""
    person, terminal = os.openpty()
    os.write(person, typed)
    try:
        done = subprocess.run(
            [*COMMAND, *map(str, words)],
            stdin=terminal if typed else subprocess.DEVNULL,
            capture_output=True,
            text=True,
            env={**os.environ, **variables},
            timeout=120,
            check=False,
        )
    finally:
        os.close(person)
        os.close(terminal)
    assert done.returncode == code, done.stdout + done.stderr
    return done


@pytest.fixture
def environment(node: NodeProcess, tmp_path: Path) -> dict[str, str]:
    """The environment variables for a command that runs in a subprocess."""
    told = {"AEORSYNC_URL": node.url, "AEORSYNC_KEY": node.key or "", "COLUMNS": "200"}
    home = {"HOME": str(tmp_path), "XDG_CONFIG_HOME": str(tmp_path / "config")}
    return {**os.environ, **told, **home, "NO_COLOR": "1"}


@pytest.fixture
def run(
    environment: dict[str, str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfdbinary: pytest.CaptureFixture[bytes],
) -> Run:
    """Run ``aeorsync ...`` in its own directory, in this process to save the startup time."""
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")
    for name, value in environment.items():
        monkeypatch.setenv(name, value)

    def command(*arguments: str, give: bytes = b"", code: int = 0, **variables: str) -> Done:
        with monkeypatch.context() as patch:
            patch.setattr(sys, "argv", ["aeorsync", *arguments])
            patch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(give)))
            for name, value in variables.items():
                patch.setenv(name, value)
            try:
                ended = main()
            except SystemExit as stop:
                ended = int(stop.code or 0)
        found = capfdbinary.readouterr()
        assert ended == code, found.err.decode()
        return Done(found.out, found.err)

    return command


def told(done: Done) -> Any:  # any JSON
    return json.loads(done.stdout)


@pytest.fixture
def hosts() -> Iterator[NamespacePair]:
    """A server and a client on a network of their own."""
    hosts = NamespacePair()
    try:
        hosts.make()
        yield hosts
    except OSError as error:
        pytest.skip(f"needs network namespaces: {error}")
    finally:
        hosts.remove()


SHORT = (*SOON, "--tombstone-retention", "3s")


@contextmanager
def put_back_late(folder: Path) -> Iterator[Pair]:
    """Start two nodes, and restore the second from a backup with long-deleted files.

    Both nodes deleted these files after the backup, and their tombstones have expired.
    """
    with pair(folder, *SHORT) as (a, b):
        for path in ("/gone", "/docs/gone", "/kept"):
            a.put(path)
        await_idle(a, b)
        copy = backup(b)
        await_idle(a, b)
        for path in ("/gone", "/docs/gone"):
            a.delete(path)
        wait_until(lambda: b.paths() == {"/kept"} and b.get("/files/deleted")["items"])
        wait_until(
            lambda: not (a.get("/files/deleted")["items"] or b.get("/files/deleted")["items"])
        )
        b.stop()
        a.put("/since")
        put_back(b, copy)
        yield a, b
