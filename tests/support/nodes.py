"""Real nodes: processes on loopback, started and ended like a user would."""

import json
import os
import signal
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Self

import httpx

from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.remote.trust import trust_cluster
from aeorsync.storage.data_folder import DataFolder
from tests.support.clock import SKEW
from tests.support.ports import free_port

NO_TLS = ssl.create_default_context()
"""Shared, since making one for each client takes longer than most requests."""


class NodeFailedError(Exception):
    """The process ended instead of getting ready.

    Attributes:
        code: Its exit code.
        output: What it printed.
    """

    def __init__(self, code: int, output: str) -> None:
        super().__init__(f"exit code {code}: {output}")
        self.code = code
        self.output = output


class NodeProcess:
    """One ``aeorsync start`` and what it said about itself."""

    def __init__(self, data: Path, *flags: str, port: int = 0, **environment: str) -> None:
        """Start it and wait until it is ready.

        Raises:
            NodeFailedError: It ended instead.
        """
        self.data = data
        self.flags = flags
        self.environment = environment
        self.key: str | None = None
        self.trust = NO_TLS
        self.port = port or free_port()
        self.start()

    def start(self) -> None:
        """Start the process (again, on the same port and folder) and wait until it is ready."""
        self.launch()
        self.await_ready()

    def launch(self) -> None:
        """Start the process, whatever becomes of it."""
        module = "tests.support.skewed" if SKEW in self.environment else "aeorsync"
        command = [sys.executable, "-m", module, "start", "-D", str(self.data)]
        command += ["--host", "127.0.0.1", "--port", str(self.port), "--log-format", "json"]
        with self.log_file.open("ab") as log:
            self.process = subprocess.Popen(
                [*command, *self.flags],
                stdout=subprocess.PIPE,
                stderr=log,
                env={**os.environ, **self.environment},
            )

    def await_ready(self) -> None:
        """Wait until a process that was launched is ready.

        Raises:
            NodeFailedError: It ended instead.
        """
        assert self.process.stdout is not None
        line = self.process.stdout.readline()
        if not line:
            code = self._finish()
            raise NodeFailedError(code, self.log)
        facts = json.loads(line)
        self.node_id = int(facts["node_id"])
        self.key = facts.get("root_key") or self.key
        self.fingerprint: str | None = facts.get("fingerprint")
        if self.fingerprint:
            key = DataFolder(self.data).read_signing_key()
            self.trust = trust_cluster(get_cluster_ca(key).certificate)

    @property
    def url(self) -> str:
        """Where it answers."""
        scheme = "https" if {"--tls-cert", "--tls"} & {*self.flags} else "http"
        return f"{scheme}://127.0.0.1:{self.port}"

    @property
    def log_file(self) -> Path:
        """Where it logs to, through all its starts."""
        return Path(f"{self.data}.log")

    @property
    def log(self) -> str:
        """What it logged so far."""
        return self.log_file.read_text()

    def kill(self) -> None:
        """End it as ``kill -9`` does."""
        self.process.kill()
        self._finish()

    def stop(self) -> int:
        """End it as a service manager does; returns its exit code."""
        self.process.send_signal(signal.SIGTERM)
        return self._finish()

    def restart(self, *flags: str) -> None:
        """Stop it and start it again, with other flags if there are any."""
        self.stop()
        self.flags = flags or self.flags
        self.start()

    @property
    def joining(self) -> tuple[str, ...]:
        """The flags by which another node joins this one."""
        return "--join", self.url, "--join-token", self.key or ""

    @property
    def asking(self) -> tuple[str, ...]:
        """The flags by which a command asks this node."""
        return "--url", self.url, "--key", self.key or ""

    def admit(self, data: Path, *flags: str, port: int = 0, **environment: str) -> "NodeProcess":
        """Start a node that joins this one, and is asked with the same key."""
        other = NodeProcess(data, *self.joining, *flags, port=port, **environment)
        other.key = self.key
        return other

    def client(self, key: str | None = None) -> httpx.Client:
        """An HTTP client with this node's root key, or another."""
        return httpx.Client(
            base_url=self.url,
            headers={"Authorization": f"Bearer {key or self.key}"},
            timeout=60,
            trust_env=False,
            verify=self.trust,
        )

    def ask(self, method: str, url: str, key: str | None = None, **how: Any) -> httpx.Response:
        """Make one request, whatever comes of it."""
        with self.client(key) as client:
            return client.request(method, url, **how)

    def told(self, method: str, url: str, **how: Any) -> Any:
        """Make a request that has to succeed; return its JSON."""
        answer = self.ask(method, url, **how)
        assert answer.is_success, answer.text
        return answer.json()

    def get(self, url: str, **query: Any) -> Any:
        """What it tells at a URL."""
        return self.told("GET", url, params=query or None)

    def post(self, url: str, **body: Any) -> Any:
        """What it answers to a JSON object, or to no body."""
        return self.told("POST", url, json=body or None)

    def put(self, path: str, body: bytes | None = None) -> None:
        """Store a file, which has its path in it unless told otherwise."""
        self.told("PUT", f"/files{path}", content=path.encode() if body is None else body)

    def read(self, path: str) -> bytes | None:
        """The bytes of a file; None if it is not there, or not yet."""
        answer = self.ask("GET", f"/files{path}")
        assert answer.status_code in {200, 404, 503}, answer.text
        return answer.content if answer.status_code == 200 else None

    def delete(self, path: str) -> None:
        """Delete a file."""
        self.told("DELETE", f"/files{path}")

    def paths(self) -> set[str]:
        """Those of all its files and symlinks."""
        return {one["path"] for one in self.get("/files/?depth=-1&limit=1000")["items"]}

    def peers(self) -> list[dict[str, Any]]:
        """Its links."""
        return list(self.get("/sync/peers")["items"])

    def link(self, peer: "NodeProcess") -> dict[str, Any]:
        """Its link to another node."""
        return next(one for one in self.peers() if one["node_id"] == peer.node_id)

    def change(self, peer: "NodeProcess", **terms: object) -> None:
        """Change the terms of its link to another node."""
        self.told("PATCH", f"/sync/peers/{peer.node_id}", json=terms)

    def members(self) -> dict[int, dict[str, Any]]:
        """The nodes of its cluster, by their ids."""
        return {one["node_id"]: one for one in self.get("/sync/members")["items"]}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            self.kill()

    def _finish(self) -> int:
        assert self.process.stdout is not None
        code = self.process.wait(timeout=60)
        self.process.stdout.close()
        return code


@contextmanager
def service(data: Path, *flags: str, log: Path, **environment: str) -> Iterator[str]:
    """A node as systemd starts it, which names the process; gives its URL."""
    port = free_port()
    words = [sys.executable, "-m", "aeorsync", "start", "-D", str(data), *flags]
    words += ["--host", "127.0.0.1", "--port", str(port)]
    with log.open("wb") as told:
        process = subprocess.Popen(
            [sys.executable, "-m", "tests.support.started", "service", *words],
            stdout=subprocess.DEVNULL,
            stderr=told,
            env={**os.environ, **environment},
        )
    try:
        yield f"http://127.0.0.1:{port}"
    finally:
        process.terminate()
        process.wait(60)


Pair = tuple[NodeProcess, NodeProcess]


@contextmanager
def pair(folder: Path, *flags: str, **environment: str) -> Iterator[Pair]:
    """Two nodes of one cluster, linked and active."""
    with (
        NodeProcess(folder / "a", *flags, **environment) as a,
        a.admit(folder / "b", *flags, **environment) as b,
    ):
        await_links(a, b)
        yield a, b


@contextmanager
def mesh(folder: Path, *flags: str, size: int = 3) -> Iterator[list[NodeProcess]]:
    """Nodes of one cluster that are all linked, and know that of each other."""
    with ExitStack() as stack:
        nodes = [stack.enter_context(NodeProcess(folder / "0", *flags))]
        for name in range(1, size):
            nodes.append(stack.enter_context(nodes[0].admit(folder / str(name), *flags)))
        await_links(*nodes)
        wait_until(lambda: all(_topologies(node) == ["mesh"] * size for node in nodes))
        yield nodes


def _topologies(node: NodeProcess) -> list[str]:
    return [one["topology"] for one in node.members().values()]


def is_active(node: NodeProcess) -> bool:
    """Whether all links of a node are active, and there are some."""
    try:
        answer = node.ask("GET", "/sync/peers")
    except httpx.TransportError:
        return False  # a node that has just joined starts anew
    return answer.is_success and {peer["state"] for peer in answer.json()["items"]} == {"active"}


def root_of(node: NodeProcess) -> str:
    """Root hash of a node's live tree."""
    return str(node.get("/sync/status")["root_hash"])


def await_links(*nodes: NodeProcess) -> None:
    """Wait until all links of these nodes are active."""
    wait_until(lambda: all(map(is_active, nodes)))


def settle(*nodes: NodeProcess) -> None:
    """Wait until these nodes have the same tree."""
    wait_until(lambda: len(set(map(root_of, nodes))) == 1)


def pause(a: NodeProcess, b: NodeProcess, *, is_paused: bool) -> None:
    """Cut the links between two nodes, or let them run again."""
    a.change(b, enabled=not is_paused)
    b.change(a, enabled=not is_paused)


def wait_until(condition: Callable[[], object], seconds: float = 60) -> None:
    """Wait until something holds.

    Raises:
        TimeoutError: It never did.
    """
    began = time.monotonic()
    while not condition():
        waited = time.monotonic() - began
        if waited > seconds:
            raise TimeoutError("what was waited for never came")
        # Mostly it asks nodes, which have better things to do than to answer.
        time.sleep(min(0.01 + waited / 4, 0.5))
