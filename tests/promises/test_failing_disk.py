"""Disks that are full, read-only or temporarily failing, and too many open files.

Writes are refused with a clear message, reads continue, and no acknowledged write is lost. The
node recovers automatically, without a restart, once the cause is gone.
"""

import errno
import os
import resource
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import httpx
import pytest

from aeorsync.errors import CorruptError
from aeorsync.node.server.http1 import RESERVED_FILES
from aeorsync.node.storage.maintenance.verify import verify
from tests.support.cluster.cycles import random_bytes
from tests.support.disks.failing_disk import SmallDisk, limit
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.seeded import seeded_bytes
from tests.support.storage.repositories import get, open_repository, put

MANY = 200
NO_ROOM = (
    "not enough space",
    "No space left on device",
    "database or disk is full",
    "File too large",
    "disk I/O",
)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[SmallDisk]:
    made = SmallDisk(tmp_path / "disk")
    yield made
    made.close()


def statuses(client: httpx.Client, paths: dict[str, bytes]) -> Counter[int]:
    """Read all files and count the statuses. Each response is correct or an error."""
    found: Counter[int] = Counter()
    for path, body in paths.items():
        answer = client.get(f"/files/{path}")
        found[answer.status_code] += 1
        assert answer.status_code != 200 or answer.content == body, path
    return found


def fill_up(client: httpx.Client, kept: dict[str, bytes]) -> list[str]:
    """Write a number of files to the full disk, and return the error messages."""
    said = []
    for number in range(12):
        body = seeded_bytes(50_000)
        answer = client.put(f"/files/full{number}", content=body)
        if answer.status_code == 201:
            kept[f"full{number}"] = body
        else:
            assert answer.status_code == 507, answer.text
            said.append(answer.json()["error"])
    return said


def test_a_full_disk_refuses_writes_and_nothing_else(disk: SmallDisk) -> None:
    with NodeProcess(disk.folder / "a", "--sync-interval", "1") as node, node.client() as client:
        kept = {f"f{n}": random_bytes(20_000, n) for n in range(30)}
        for path, body in kept.items():
            client.put(f"/files/{path}", content=body).raise_for_status()
        for _ in range(2):
            disk.fill(node)
            said = fill_up(client, kept)
            assert len(said) > 6
            assert all(any(word in text for word in NO_ROOM) for text in said), said
            assert all("nothing was changed" in text for text in said), said
            assert statuses(client, kept) == {200: len(kept)}
            assert client.get("/files").json()["total"] == len(kept)
            assert client.post("/auth/token", json={"api_key": node.key}).status_code == 200
            assert client.get("/sync/status").status_code == 200
            packs = list((node.data / "packs").iterdir())
            assert len(packs) < 4, packs
            disk.empty(node)
            body = seeded_bytes(100_000)
            assert client.put("/files/after", content=body).status_code == 201
            kept["after"] = body
        node.kill()
        node.start()
        assert statuses(client, kept) == {200: len(kept)}
        assert node.stop() == 0
    assert '"exception"' not in node.log


def test_many_connections_do_not_exhaust_the_file_descriptors_of_the_node(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as node, ExitStack() as stack:
        clients = [stack.enter_context(node.client()) for _ in range(12)]
        kept = {f"f{n}": random_bytes(30_000, n) for n in range(20)}
        for path, body in kept.items():
            clients[0].put(f"/files/{path}", content=body).raise_for_status()
        node.kill()
        node.start()
        for client in clients:
            client.get("/system/health").raise_for_status()
        limit(node, resource.RLIMIT_NOFILE, RESERVED_FILES + 60)
        crowd = [stack.enter_context(_connection(node)) for _ in range(MANY)]
        reading = Reading(clients, kept)
        assert set(reading.found) <= {200, 201}, reading.refusals[:3]
        assert sum(reading.found.values()) == 12 * 21
        # The longest-idle connection is closed to make room, once it has been idle for a second.
        with node.client() as late:
            wait_until(lambda: _answers(late))
        for connection in crowd:
            connection.close()
        with node.client() as client:
            wait_until(lambda: _answers(client))
        assert node.stop() == 0


def _answers(client: httpx.Client) -> bool:
    try:
        return client.get("/system/health").status_code == 200
    except httpx.TransportError:
        return False


@pytest.mark.parametrize("spare", [0, 3])
def test_running_out_of_file_descriptors_fails_requests_cleanly_and_recovers(
    tmp_path: Path, spare: int
) -> None:
    with NodeProcess(tmp_path / "a") as node, ExitStack() as stack:
        clients = [stack.enter_context(node.client()) for _ in range(12)]
        kept = {f"f{n}": random_bytes(30_000, n) for n in range(20)}
        for number, (path, body) in enumerate(kept.items()):
            clients[number % 12].put(f"/files/{path}", content=body).raise_for_status()
        node.kill()
        node.start()
        # The clients are connected, but no pack or per-thread database connection is open yet.
        for client in clients:
            client.get("/system/health").raise_for_status()
        is_open = len(list(Path(f"/proc/{node.process.pid}/fd").iterdir()))
        limit(node, resource.RLIMIT_NOFILE, is_open + spare)
        crowd = [stack.enter_context(_connection(node)) for _ in range(MANY)]
        reading = Reading(clients, kept)
        assert set(reading.found) <= {200, 201, 503}, reading.refusals[:3]
        assert all('"error"' in text for text in reading.refusals)
        assert sum(reading.found.values()) == 12 * 21
        for connection in crowd:
            connection.close()
        limit(node, resource.RLIMIT_NOFILE, None)
        wait_until(lambda: clients[0].put("/files/back", content=b"b").status_code == 201)
        kept |= {f"new{n}": b"new" for n in range(12) if _is_there(clients[0], f"new{n}")}
        assert statuses(clients[0], kept) == {200: len(kept)}
        assert node.stop() == 0


class Reading:
    """Makes all clients concurrently read every file and write one, and waits for them."""

    def __init__(self, clients: list[httpx.Client], kept: dict[str, bytes]) -> None:
        self.kept = kept
        self.found: Counter[int] = Counter()
        self.refusals: list[str] = []
        threads = [
            threading.Thread(target=self._work, args=(client, f"new{number}"))
            for number, client in enumerate(clients)
        ]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def _work(self, client: httpx.Client, path: str) -> None:
        for other, body in self.kept.items():
            answer = _again(lambda other=other: client.get(f"/files/{other}"))  # type: ignore[misc]
            self._note(answer)
            if answer.status_code == 200:
                assert answer.content == body
        self._note(_again(lambda: client.put(f"/files/{path}", content=b"new")))

    def _note(self, answer: httpx.Response) -> None:
        self.found[answer.status_code] += 1
        if answer.status_code >= 300:
            self.refusals.append(answer.text)


def _again(ask: Callable[[], httpx.Response]) -> httpx.Response:
    """Send a request, and retry as clients do if the node closed the idle connection."""
    for _ in range(100):
        with suppress(httpx.TransportError):
            return ask()
        time.sleep(0.1)
    return ask()


def _connection(node: NodeProcess) -> socket.socket:
    return socket.create_connection(("127.0.0.1", node.port), timeout=10)


def _is_there(client: httpx.Client, path: str) -> bool:
    return client.get(f"/files/{path}").status_code == 200


def test_temporarily_missing_pack_is_read_again_automatically(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a", "--auth", "disabled") as node, node.client("none") as client:
        body = random_bytes(300_000)
        client.put("/files/f", content=body).raise_for_status()
        node.kill()
        (pack,) = (node.data / "packs").glob("*.pack")
        pack.rename(tmp_path / "away")
        node.start()
        refused = client.get("/files/f")
        assert refused.status_code == 503
        (tmp_path / "away").rename(pack)
        assert client.get("/files/f").content == body
        assert client.put("/files/g", content=body).status_code == 201


def test_a_disk_that_cannot_be_read_for_a_while_loses_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    repository = open_repository(tmp_path)
    bodies = {f"/f{n}": random_bytes(3000, n) for n in range(8)}
    for path, body in bodies.items():
        put(repository, path, body)

    def fail(*_: object) -> bytes:
        raise OSError(errno.EIO, "Input/output error")

    with monkeypatch.context() as broken:
        broken.setattr(os, "pread", fail)
        for path in bodies:
            with pytest.raises(CorruptError):
                get(repository, path)
        assert (
            repository.store.retry_quarantined(repository.lost_chunks.list_to_fetch(100)) == set()
        )
        repository.store.compact(0.01, lambda: True)
    lost = repository.lost_chunks.list_to_fetch(100)
    assert len(lost) == 8
    assert repository.store.retry_quarantined(lost) == set(lost)
    assert {path: get(repository, path) for path in bodies} == bodies
    assert verify(repository).count == 0
    assert repository.lost_chunks.list_to_fetch(100) == []
    assert repository.list_records("unread chunks") == {}
    repository.close()
