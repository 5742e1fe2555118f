"""Five nodes in a ring converge despite kills, broken connections and clock skew.

Each writer adds its own marks to sets that all writers share. It reads all versions, adds one mark
to their union, and writes the result with the base it read. An acknowledged mark that is in no
version at the end has been lost.
"""

import json
import random
import threading
import time
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest

from tests.support.loopback.ports import free_port
from tests.support.loopback.relay import Relay
from tests.support.nodes.processes import NodeProcess, root_of, wait_until
from tests.support.timing.clock import skewed

NODES = 5
SETS = 4
CHAOS_S = 5.0
SKEWS_S = (0, 8, 0, 20, -20)
"""Clock skew per node. Two neighbours differ too much to sync, but the long way round works."""


class Writer(threading.Thread):
    """Adds marks through one node, and remembers which were acknowledged."""

    def __init__(self, node: NodeProcess, number: int) -> None:
        super().__init__()
        self.node = node
        self.number = number
        self.is_over = threading.Event()
        self.marks: dict[str, set[str]] = {f"/set{at}": set() for at in range(SETS)}
        self.files: dict[str, bytes | None] = {}

    def run(self) -> None:
        source = random.Random(self.number)
        count = 0
        while not self.is_over.is_set():
            count += 1
            try:
                with self.node.client() as client:
                    client.timeout = httpx.Timeout(10)
                    self._add_mark(client, f"/set{source.randrange(SETS)}", count)
                    self._write_file(client, count, source)
                # Without a pause, the writers would leave no processor time for replication.
                time.sleep(0.3)
            except httpx.HTTPError:
                time.sleep(0.05)

    def _add_mark(self, client: httpx.Client, path: str, count: int) -> None:
        marks, base = read_set(client, path)
        mark = f"{self.number}-{count}"
        body = json.dumps(sorted({*marks, mark}))
        answer = client.put(f"/files{path}", content=body, headers={"X-AeorSync-Base": base})
        if answer.status_code == 201:
            self.marks[path].add(mark)

    def _write_file(self, client: httpx.Client, count: int, source: random.Random) -> None:
        path = f"/files/own/{self.number}/{count}"
        body = source.randbytes(source.choice((20, 5_000, 300_000)))
        if client.put(path, content=body).status_code == 201:
            self.files[path] = body
        if source.random() < 0.3:
            # If no response arrives, the outcome is unknown and nothing is expected of this path.
            self.files.pop(path, None)
            if client.delete(path).status_code == 200:
                self.files[path] = None


def ask(client: httpx.Client, url: str) -> httpx.Response | None:
    """Return the response to a GET, or None for a 404."""
    answer = client.get(url)
    return None if answer.status_code == 404 else answer.raise_for_status()


def read_set(client: httpx.Client, path: str) -> tuple[set[str], str]:
    """All marks in all versions at a path, and the base that covers them."""
    shown = ask(client, f"/sync/conflicts{path}")
    if shown is None:
        alone = ask(client, f"/files{path}")
        if alone is None:
            return set(), '""'
        if alone.headers.get("X-AeorSync-Conflict"):
            return read_set(client, path)
        return set(json.loads(alone.content)), alone.headers["ETag"]
    conflict = shown.json()
    marks: set[str] = set()
    for version in conflict["versions"]:
        found = ask(client, version["href"])
        if found is None:
            return read_set(client, path)
        marks |= set(json.loads(found.content))
    return marks, conflict["etag"]


class Ring:
    """Five nodes, each connected to both neighbours through its own relays."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        ports = [free_port() for _ in range(NODES)]
        self.relays: dict[tuple[int, int], Relay] = {
            (here, there): stack.enter_context(Relay(ports[there]))
            for here in range(NODES)
            for there in ((here + 1) % NODES, (here - 1) % NODES)
        }
        self.nodes: list[NodeProcess] = []
        for here in range(NODES):
            peers = [relay.url for (near, _), relay in self.relays.items() if near == here]
            # A shared identity file makes them one cluster without a join.
            flags = ["--auth", f"file://{folder / 'identity'}", "--peers", ",".join(peers)]
            flags += ["--sync-interval", "2"]
            node = NodeProcess(
                folder / f"node{here}", *flags, port=ports[here], **skewed(SKEWS_S[here])
            )
            self.nodes.append(stack.enter_context(node))
            node.key = node.key or self.nodes[0].key

    def harm(self, source: random.Random) -> None:
        """Inject one random fault, or repair one."""
        relay = source.choice(list(self.relays.values()))
        match source.randrange(6):
            case 0 | 1:
                relay.cut()
            case 2:
                relay.stall()
            case 3 | 4:
                relay.restore()
            case _:
                node = source.choice(self.nodes)
                node.kill()
                node.start()

    def mend(self) -> None:
        """Restore all connections."""
        for relay in self.relays.values():
            relay.cut()  # drop stalled connections instead of waiting for their timeouts
            relay.restore()

    def is_equal(self) -> bool:
        """Whether all nodes have the same root hash."""
        return len({root_of(node) for node in self.nodes}) == 1


@pytest.mark.timeout(500)
def test_five_nodes_in_a_ring_converge_despite_faults(tmp_path: Path) -> None:
    source = random.Random(5)
    with ExitStack() as stack:
        ring = Ring(tmp_path, stack)
        writers = [Writer(node, number) for number, node in enumerate(ring.nodes)]
        for writer in writers:
            writer.start()
        end = time.monotonic() + CHAOS_S
        # A busy machine takes longer to write as much.
        while time.monotonic() < end or not have_written_enough(writers):
            ring.harm(source)
            time.sleep(source.uniform(0.05, 0.4))
        for writer in writers:
            writer.is_over.set()
        ring.mend()
        for writer in writers:
            writer.join()
        wait_until(ring.is_equal, 240)
        for node in ring.nodes:
            check_marks(node, writers)
        for writer in writers:
            check_files(ring.nodes[(writer.number + 2) % NODES], writer)


def have_written_enough(writers: list[Writer]) -> bool:
    """Whether enough was acknowledged for the checks to mean something."""
    marked = {path for writer in writers for path, marks in writer.marks.items() if marks}
    return len(marked) == SETS and sum(len(writer.files) for writer in writers) > 25


def check_marks(node: NodeProcess, writers: list[Writer]) -> None:
    """Every mark that was acknowledged is in some version."""
    with node.client() as client:
        for path in writers[0].marks:
            acknowledged = set().union(*(writer.marks[path] for writer in writers))
            assert acknowledged - read_set(client, path)[0] == set()


def check_files(node: NodeProcess, writer: Writer) -> None:
    """Check that every acknowledged file exists and that no deleted file does."""
    for url, body in writer.files.items():
        answer = node.request("GET", url)
        assert (None if answer.status_code == 404 else answer.content) == body, url
