"""The third part of `./scripts/bench cluster`: small changes behind a large file on a slow line.

Two nodes share a line of 20 Mbit/s with a round trip of 60 ms (`slow_relay`). While a file of
100 MB crosses it, the sender makes one small change after another. Each is timed from the start of
its request until the receiver has it. Each round uses new nodes, and ends before the large file
arrives.
"""

import os
import shutil
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from benchmarks import recording
from benchmarks.idle_sync import version_environment
from benchmarks.measuring import Figures, WrongError, connect, scaled
from benchmarks.our_tools import until
from benchmarks.slow_relay import SlowRelay
from tests.support.loopback.ports import REFUSING_URL, free_port
from tests.support.nodes.processes import NodeProcess, wait_until

ROUTES = ("pull", "push", "first-sync")
_ROUND_TRIP_S = 0.06
_BYTES_PER_S = 20e6 / 8
_LARGE_BYTES = 100_000_000
_MEDIUM_BYTES = 5_000_000
_SMALL_BYTES = 20_000
_BUSY_LINE_BYTES = 5_000_000
"""The changes begin when this much of the large file has crossed the line."""
_PAUSE_S = 1.0
"""Time between two changes, in which the large file takes the line again."""
_POLL_S = 0.02
_TIMEOUT_S = 120
_TARGETS_S = {"revocation": 2, "file of 20 kB": 2, "quorum write": 2, "file of 5 MB": 4}


def _head_status(node: NodeProcess, path: str, key: str | None = None) -> int:
    with closing(connect(node)) as connection:
        headers = {"Authorization": f"Bearer {key or node.key}"}
        connection.request("HEAD", f"/files{path}", headers=headers)
        return connection.getresponse().status


def _write_with_quorum(node: NodeProcess, path: str, timeout_s: int) -> bool:
    headers = {"X-Consistency": "quorum", "X-Ack-Timeout": str(timeout_s)}
    url, timeout = f"/files{path}", timeout_s + 10
    response = node.request("PUT", url, content=b"a note", headers=headers, timeout=timeout)
    return response.status_code in {200, 201}


def _revoke(sender: NodeProcess, receiver: NodeProcess, key: Mapping[str, str]) -> None:
    sender.request_json("DELETE", f"/auth/keys/{key['key_id']}")
    until(lambda: _head_status(receiver, "/large", key["key"]) == 401, _POLL_S, _TIMEOUT_S)


def _replicate(sender: NodeProcess, receiver: NodeProcess, size: int) -> None:
    path, content = f"/file-{size}", os.urandom(size)
    sender.put(path, content)
    until(lambda: _head_status(receiver, path) == 200, _POLL_S, _TIMEOUT_S)


def _confirm(sender: NodeProcess, receiver: NodeProcess) -> None:
    if not _write_with_quorum(sender, "/note", 60) or _head_status(receiver, "/note") != 200:
        raise WrongError("a quorum write did not reach the other node")


def _start_large_transfer(
    folder: Path, route: str, package: Path, stack: ExitStack
) -> tuple[NodeProcess, NodeProcess, Mapping[str, str]]:
    """Return a sender, a receiver and a key that both accept, once the line is busy."""
    environment, port = version_environment(package), free_port()
    line = stack.enter_context(SlowRelay(port, _ROUND_TRIP_S, _BYTES_PER_S))
    url = f"http://127.0.0.1:{line.port}"
    server = NodeProcess(folder / "server", "--advertise-url", url, port=port, **environment)
    stack.enter_context(server)
    key = server.post("/auth/keys", label="laptop", rules=[{"/**": "crudlify"}])
    large = os.urandom(scaled(_LARGE_BYTES))
    if route == "first-sync":
        server.put("/large", large)

    # The server cannot reach the other node, so all traffic crosses the line.
    flags = "--join", url, "--join-token", server.key or "", "--advertise-url", REFUSING_URL
    other = stack.enter_context(NodeProcess(folder / "other", *flags, **environment))
    other.key = server.key
    sender, receiver = (other, server) if route == "push" else (server, other)
    until(lambda: _head_status(other, "/large", key["key"]) != 401, _POLL_S, _TIMEOUT_S)
    if route != "first-sync":
        wait_until(lambda: _write_with_quorum(sender, "/warm-up", 5))
        sender.put("/large", large)
    until(lambda: line.carried_bytes > scaled(_BUSY_LINE_BYTES), _POLL_S, _TIMEOUT_S)
    return sender, receiver, key


def _measure(folder: Path, route: str, package: Path) -> Iterator[tuple[str, float]]:
    """Yield the name and the seconds of each change made before the large file arrived."""
    folder.mkdir()
    with ExitStack() as stack:
        sender, receiver, key = _start_large_transfer(folder, route, package, stack)
        changes: dict[str, Callable[[], None]] = {
            "revocation": lambda: _revoke(sender, receiver, key),
            "file of 20 kB": lambda: _replicate(sender, receiver, _SMALL_BYTES),
        }
        if route != "first-sync":  # a joining node does not vote
            changes["quorum write"] = lambda: _confirm(sender, receiver)
        if route == "pull":
            changes["file of 5 MB"] = lambda: _replicate(sender, receiver, scaled(_MEDIUM_BYTES))
        for name, change in changes.items():
            if _head_status(receiver, "/large") == 200:
                print(f"  {route}, {name}: skipped, the large file has arrived", file=sys.stderr)
                continue
            began = time.perf_counter()
            change()
            yield name, time.perf_counter() - began
            time.sleep(_PAUSE_S)
    shutil.rmtree(folder)


def bench_overtaking(
    folder: Path, packages: Mapping[str, Path], routes: Sequence[str], figures: Figures
) -> None:
    results: dict[tuple[str, str, str], list[float]] = defaultdict(list)
    deadline = time.monotonic() + figures.wanted.minutes * 60
    for turn in range(figures.wanted.rounds):
        for route in routes:
            for version, package in packages.items():
                for name, seconds in _measure(folder / "overtaking", route, package):
                    results[route, version, name].append(seconds)
                    label = f"round {turn + 1}, {route}, {version}, {name}"
                    print(f"  {label}: {seconds:.2f} s", file=sys.stderr)
        if time.monotonic() > deadline:
            break
    rows = []
    for (route, version, name), times in results.items():
        label, target = f"{route}, {version}: {name}", _TARGETS_S[name]
        median, spread = statistics.median(times), (min(times), max(times))
        figures.add(label, median, "s", f"<= {target}", met=median <= target, spread=spread)
        rows.append([label, f"{median:.2f}", f"{max(times):.2f}"])
    figures.tables.append(recording.markdown(["behind 100 MB", "median, s", "slowest, s"], rows))
