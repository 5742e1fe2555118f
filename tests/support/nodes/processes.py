"""Real node processes on loopback, started and stopped as a user would."""

import json
import os
import signal
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Self

import httpx
import msgspec

from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.remote.trust import trust_cluster
from tests.support.checkout import ROOT
from tests.support.loopback.ports import free_port
from tests.support.nodes.idle import Activity, await_idle

NO_TLS = ssl.create_default_context()
"""A shared context, because creating one per client takes longer than most requests."""
_ACTIVITY = msgspec.json.Decoder(Activity)


class NodeFailedError(Exception):
    """The process exited before it was ready.

    Attributes:
        code: Its exit code.
        output: Its log output.
    """

    def __init__(self, code: int, output: str) -> None:
        super().__init__(f"exit code {code}: {output}")
        self.code = code
        self.output = output


class NodeProcess:
    """A running ``aeorsync start`` process and the details that it printed at startup."""

    module = "tests.support.nodes.node_probe"
    source = ROOT
    _probe: socket.socket | None = None

    def __init__(self, data: Path, *flags: str, port: int = 0, **environment: str) -> None:
        """Start the node and wait until it is ready.

        Raises:
            NodeFailedError: The process exited.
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
        """Start the process without waiting."""
        command = [sys.executable, "-m", self.module, "start", "-D", str(self.data)]
        command += ["--host", "127.0.0.1", "--port", str(self.port), "--log-format", "json"]
        self._probe, probe_end = socket.socketpair()
        with probe_end, self.log_file.open("ab") as log:
            self.process = subprocess.Popen(
                [*command, *self.flags],
                cwd=self.source,  # where Python finds the module
                stdin=probe_end,
                stdout=subprocess.PIPE,
                stderr=log,
                env={**os.environ, **self.environment},
            )

    def await_ready(self) -> None:
        """Wait until a launched process is ready.

        Raises:
            NodeFailedError: The process exited.
        """
        assert self.process.stdout is not None
        line = self.process.stdout.readline()
        if not line:
            code = self._finish()
            raise NodeFailedError(code, self.log)
        startup = json.loads(line)
        self.node_id = int(startup["node_id"])
        self.key = startup.get("root_key") or self.key
        self.fingerprint: str | None = startup.get("fingerprint")
        if self.fingerprint:
            key = DataFolder(self.data).read_signing_key()
            self.trust = trust_cluster(get_cluster_ca(key).certificate)

    @property
    def url(self) -> str:
        """The node's base URL."""
        scheme = "https" if {"--tls-cert", "--tls"} & {*self.flags} else "http"
        return f"{scheme}://127.0.0.1:{self.port}"

    @property
    def log_file(self) -> Path:
        """The log file, which is shared across restarts."""
        return Path(f"{self.data}.log")

    @property
    def log(self) -> str:
        """The log output so far."""
        return self.log_file.read_text()

    def kill(self) -> None:
        """Kill the node with SIGKILL."""
        self.process.kill()
        self._finish()

    def stop(self) -> int:
        """Stop the node with SIGTERM and return its exit code."""
        self.process.send_signal(signal.SIGTERM)
        return self._finish()

    def restart(self, *flags: str) -> None:
        """Restart the node, with new flags if any are given."""
        self.stop()
        self.flags = flags or self.flags
        self.start()

    def rotate_key(self, *flags: str) -> None:
        """Replace the signing key of the running node, and continue with its new root key."""
        command = [sys.executable, "-m", "aeorsync", "key", "rotate", "-D", str(self.data)]
        output = subprocess.check_output([*command, "--yes", "--json", *flags], timeout=120)
        self.key = json.loads(output)["root_key"]

    @property
    def join_flags(self) -> tuple[str, ...]:
        """The flags with which another node joins this node."""
        return "--join", self.url, "--join-token", self.key or ""

    @property
    def client_flags(self) -> tuple[str, ...]:
        """The flags with which a command connects to this node."""
        return "--url", self.url, "--key", self.key or ""

    def start_peer(
        self, data: Path, *flags: str, port: int = 0, **environment: str
    ) -> NodeProcess:
        """Start a node that joins this node and uses the same root key."""
        other = NodeProcess(data, *self.join_flags, *flags, port=port, **environment)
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

    def request(
        self, method: str, url: str, key: str | None = None, **options: Any
    ) -> httpx.Response:
        """Send a request and return the response, whatever its status."""
        with self.client(key) as client:
            return client.request(method, url, **options)

    def request_json(self, method: str, url: str, **options: Any) -> Any:
        """Make a request that has to succeed; return its JSON."""
        response = self.request(method, url, **options)
        assert response.is_success, response.text
        return response.json()

    def get(self, url: str, **query: Any) -> Any:
        """Send a GET request and return its JSON."""
        return self.request_json("GET", url, params=query or None)

    def post(self, url: str, **body: Any) -> Any:
        """Send a POST request with a JSON object or no body, and return its JSON."""
        return self.request_json("POST", url, json=body or None)

    def put(self, path: str, body: bytes | None = None) -> None:
        """Store a file. The default content is its path."""
        self.request_json("PUT", f"/files{path}", content=path.encode() if body is None else body)

    def read(self, path: str) -> bytes | None:
        """Return a file's content, or None if it is missing or not yet available."""
        response = self.request("GET", f"/files{path}")
        assert response.status_code in {200, 404, 503}, response.text
        return response.content if response.status_code == 200 else None

    def delete(self, path: str) -> None:
        """Delete a file."""
        self.request_json("DELETE", f"/files{path}")

    def collect_garbage(self, **query: Any) -> Any:
        """Run a collection after any that the node has scheduled itself; return its report."""
        responses = []

        def was_accepted() -> bool:
            responses.append(self.request("POST", "/system/gc", params=query, timeout=120))
            return responses[-1].status_code != 409

        wait_until(was_accepted)
        assert responses[-1].status_code == 200, responses[-1].text
        return responses[-1].json()

    def paths(self) -> set[str]:
        """Return the paths of all files and symlinks."""
        return {one["path"] for one in self.get("/files/?depth=-1&limit=1000")["items"]}

    def peers(self) -> list[dict[str, Any]]:
        """Return the node's peer connections."""
        return list(self.get("/sync/peers")["items"])

    def link(self, peer: NodeProcess) -> dict[str, Any]:
        """Return the peer connection to another node."""
        return next(one for one in self.peers() if one["node_id"] == peer.node_id)

    def change(self, peer: NodeProcess, **settings: object) -> None:
        """Change the settings of the peer connection to another node."""
        self.request_json("PATCH", f"/sync/peers/{peer.node_id}", json=settings)

    def members(self) -> dict[int, dict[str, Any]]:
        """The nodes of its cluster, by their ids."""
        return {one["node_id"]: one for one in self.get("/sync/members")["items"]}

    def activity(self) -> Activity:
        """Return what the node is doing, for `await_idle`."""
        assert self._probe is not None, f"{self} is not running"
        self._probe.settimeout(60)
        self._probe.sendall(b"?")
        with self._probe.makefile("rb") as replies:
            return _ACTIVITY.decode(replies.readline())

    def __str__(self) -> str:
        return f"the node in {self.data}"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()  # this also closes the pipe of a node that has crashed

    def _finish(self) -> int:
        assert self.process.stdout is not None
        code = self.process.wait(timeout=60)
        self.process.stdout.close()
        if self._probe is not None:
            self._probe.close()
            self._probe = None
        return code


@contextmanager
def service(data: Path, *flags: str, log: Path, **environment: str) -> Iterator[str]:
    """Start a node as systemd does, which sets SYSTEMD_EXEC_PID, and yield its URL."""
    port = free_port()
    words = [sys.executable, "-m", "aeorsync", "start", "-D", str(data), *flags]
    words += ["--host", "127.0.0.1", "--port", str(port)]
    with log.open("wb") as log_stream:
        process = subprocess.Popen(
            [sys.executable, "-m", "tests.support.processes.launcher", "service", *words],
            stdout=subprocess.DEVNULL,
            stderr=log_stream,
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
    """Yield two nodes of one cluster that are connected and idle."""
    with (
        NodeProcess(folder / "a", *flags, **environment) as a,
        a.start_peer(folder / "b", *flags, **environment) as b,
    ):
        await_idle(a, b)
        assert all(map(is_active, (a, b)))
        yield a, b


@contextmanager
def mesh(folder: Path, *flags: str, size: int = 3) -> Iterator[list[NodeProcess]]:
    """Yield the nodes of a cluster, once they form a full mesh and are idle."""
    with ExitStack() as stack:
        nodes = [stack.enter_context(NodeProcess(folder / "0", *flags))]
        for name in range(1, size):
            nodes.append(stack.enter_context(nodes[0].start_peer(folder / str(name), *flags)))
        await_idle(*nodes)
        assert all(_topologies(node) == ["mesh"] * size for node in nodes)
        yield nodes


def _topologies(node: NodeProcess) -> list[str]:
    return [one["topology"] for one in node.members().values()]


def is_active(node: NodeProcess) -> bool:
    """Return whether a node has peer connections and all of them are active."""
    try:
        response = node.request("GET", "/sync/peers")
    except httpx.TransportError:
        return False  # a node restarts after joining
    return response.is_success and {peer["state"] for peer in response.json()["items"]} == {
        "active"
    }


def root_of(node: NodeProcess) -> str:
    """Root hash of a node's live tree."""
    return str(node.get("/sync/status")["root_hash"])


def have_same_tree(*nodes: NodeProcess) -> bool:
    """Return whether these nodes have the same live tree."""
    return len(set(map(root_of, nodes))) == 1


def await_peer_connections(*nodes: NodeProcess) -> None:
    """Wait for active peer connections, where `await_idle` cannot: under load, or under Wine."""
    wait_until(lambda: all(map(is_active, nodes)))


def pause(a: NodeProcess, b: NodeProcess, *, is_paused: bool) -> None:
    """Pause or resume the peer connections between two nodes."""
    a.change(b, enabled=not is_paused)
    b.change(a, enabled=not is_paused)


def wait_until(condition: Callable[[], object], seconds: float = 60) -> None:
    """Wait for an intermediate state, a timer or an outage. For results, use `await_idle`.

    Raises:
        TimeoutError: The condition stayed false.
    """
    began = time.monotonic()
    while not condition():
        waited = time.monotonic() - began
        if waited > seconds:
            raise TimeoutError("timed out waiting for the condition")
        # Most conditions query nodes, so back off to avoid slowing them down.
        time.sleep(min(0.01 + waited / 4, 0.5))
