"""Requests do not fail while a node collects garbage."""

import sqlite3
import threading
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from aeorsync.config.settings import Exit
from tests.support.commands.processes import aeorsync
from tests.support.nodes.processes import NodeProcess, wait_until

BODIES = [Random(seed).randbytes(30_000 + seed * 40_000) for seed in range(6)]


def make_old(data: Path) -> None:
    """Make every chunk look as if it had been stored long ago."""
    with closing(sqlite3.connect(data / "meta.sqlite3", timeout=30)) as db, db:
        db.execute("UPDATE chunks SET touched = 1")


@dataclass
class Users:
    """Clients that write and read during garbage collection."""

    node: NodeProcess
    stop: threading.Event = field(default_factory=threading.Event)
    failures: list[str] = field(default_factory=list)
    counts: dict[str, int] = field(default_factory=lambda: {"put": 0, "get": 0})

    def write(self, who: int) -> None:
        with self.node.client() as client:
            while not self.stop.is_set():
                number = self.counts["put"]
                body, path = BODIES[(number + who) % len(BODIES)], f"/files/w{who}/f{number % 3}"
                answer = client.put(path, content=body)
                # The node may request a retry if chunks were collected during the upload.
                if answer.status_code == 503 and "upload it again" in answer.text:
                    answer = client.put(path, content=body)
                self.note("put", answer.status_code == 201, answer.text)

    def read(self) -> None:
        with self.node.client() as client:
            for number, body in enumerate(BODIES):
                client.put(f"/files/kept/{number}", content=body[::-1])
            while not self.stop.is_set():
                number = self.counts["get"] % len(BODIES)
                answer = client.get(f"/files/kept/{number}")
                self.note("get", answer.content == BODIES[number][::-1], str(answer.status_code))

    def note(self, what: str, is_right: bool, text: str) -> None:  # noqa: FBT001
        self.counts[what] += 1
        if not is_right:
            self.failures.append(f"{what}: {text}")


def collect_often(node: NodeProcess) -> int:
    """Run garbage collection repeatedly, and return the number of chunks removed."""
    collected = 0
    for _ in range(6):
        make_old(node.data)
        collected += node.collect_garbage()["garbage_chunks"]
    return collected


def test_uploads_and_reads_continue_during_garbage_collection(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a", "--keep-versions", "0") as node:
        users = Users(node)
        threads = [threading.Thread(target=users.write, args=(who,)) for who in range(2)]
        threads.append(threading.Thread(target=users.read))
        for thread in threads:
            thread.start()
        wait_until(lambda: users.counts["put"] > 10)
        collected = collect_often(node)
        wait_until(lambda: min(users.counts.values()) > 10)
        users.stop.set()
        for thread in threads:
            thread.join()
        assert users.failures == []
        assert collected > 0
        assert "POST /system/gc" in aeorsync("gc", "-D", node.data, code=Exit.DATA_LOCKED).stderr
        assert node.stop() == 0
    assert "request failed" not in node.log
    aeorsync("verify", "-D", node.data)
