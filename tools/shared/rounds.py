"""Repeatedly injects faults into a three-process node and the services that it depends on.

    kill        a process is killed with `kill -9` and restarted
    stop        a process is stopped with SIGTERM and restarted, as in an upgrade
    freeze      a process is suspended briefly
    database    PostgreSQL crashes and restarts
    bucket      S3 is slow, rejects requests, disconnects, sends wrong bytes, or never responds
    failover    PostgreSQL reverts to a slightly earlier state and loses its last commits

Writes must continue after each fault. At the end, every process must show every file as it was
acknowledged, and the change feed must have no gap. Each event stream must have reported each new
file exactly once (`tools.shared.clients`).
"""

import random
import signal
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from tests.support.nodes.processes import wait_until
from tests.support.storage.buckets import FAULTS
from tools.kills.oracle import Findings, Names
from tools.shared.clients import Carrier, Client, Ear, Locksmith, Writer
from tools.shared.site import Site

USUAL: Final = ("kill", "kill", "stop", "freeze", "database", "bucket", "bucket")
WRITERS: Final = 3
EARS: Final = 2
_SICK_S: Final = 5.0
_LOST: Final = 10
"""Writes that a failover loses, at least."""
Say = Callable[[str], None]


@dataclass
class Record:
    """The result of a run.

    Attributes:
        faults: The number of faults of each kind.
        pauses_s: The longest time without an acknowledged write, by the fault that began last.
        returns_s: The time from PostgreSQL's recovery to the next acknowledged write.
        moves_s: The time without a leader after the leader died.
    """

    faults: dict[str, int] = field(default_factory=dict)
    pauses_s: dict[str, float] = field(default_factory=dict)
    returns_s: list[float] = field(default_factory=list)
    moves_s: list[float] = field(default_factory=list)
    counts: dict[str, int] = field(default_factory=dict)
    wrong: list[str] = field(default_factory=list)

    def summary(self) -> dict[str, Any]:
        """What there is to say of it."""
        return {
            "faults": dict(sorted(self.faults.items())),
            "longest pause of writes, s": {k: round(s, 1) for k, s in self.pauses_s.items()},
            "longest pause after PostgreSQL was back, s": round(max(self.returns_s, default=0), 1),
            "longest time without a caretaker, s": round(max(self.moves_s, default=0), 1),
            **dict(sorted(self.counts.items())),
            "violations": len(self.wrong),
        }


class Shared:
    """Runs the node, its clients and the faults. Also serves as the clients' `Stage`."""

    pause_s = 0.0
    """What each client waits after each thing it does."""

    def __init__(self, folder: Path, seed: int, say: Say, *, large: int = 40 << 20) -> None:
        """Start everything.

        Args:
            folder: An empty folder.
            seed: Of all choices; timing adds its own.
            say: Takes lines about what goes on.
            large: Bytes of the largest files.
        """
        self.findings = Findings()
        self.names = Names(self.findings)
        self.failovers = 0
        self.database_stops = 0
        self.record = Record()
        self._lock = threading.Lock()
        self._kind, self._acknowledged_at = "none", time.monotonic()
        self._sick_until = 0.0
        self._seed, self._say = seed, say
        self._random = random.Random(seed)
        self._stack = ExitStack()
        try:
            self._site = Site(folder, self._stack)
        except BaseException:
            self.close()
            raise
        self.key, self.doors = self._site.key, self._site.doors
        self._writers = [Writer(self, number, seed) for number in range(WRITERS)]
        self._carrier = Carrier(self, seed, large)
        self._clients: list[Client] = [
            *self._writers,
            self._carrier,
            Locksmith(self, "locksmith", seed),
        ]
        self._ears = [Ear(self, number, seed) for number in range(EARS)]

    @property
    def is_sick(self) -> bool:
        """Whether the bucket gives wrong answers now, or did a moment ago."""
        return self._site.bucket.fault != "none" or time.monotonic() < self._sick_until

    def acknowledged(self) -> None:
        """A write was."""
        self.findings.count("acknowledged")
        now = time.monotonic()
        with self._lock:
            pause, self._acknowledged_at = now - self._acknowledged_at, now
            pauses = self.record.pauses_s
            pauses[self._kind] = max(pause, pauses.get(self._kind, 0))

    def close(self) -> None:
        """End everything."""
        everybody = [*getattr(self, "_clients", []), *getattr(self, "_ears", [])]
        for client in everybody:
            client.is_over.set()
        self._stack.close()
        for client in everybody:
            if client.ident is not None:
                client.join(30)
            client.part()

    def run(self, faults: Sequence[str], until: float = float("inf")) -> Record:
        """Break these things in turn, until a moment of the monotonic clock; then judge.

        Failovers come last, since event streams begin anew after one.
        """
        self._begin()
        for kind in faults:
            if time.monotonic() > until or self.findings.wrong:
                break
            self._break(kind)
        self._end()
        self.record.counts = dict(self.findings.counts)
        self.record.wrong = self.findings.wrong
        return self.record

    def _begin(self) -> None:
        for ear in self._ears:
            ear.start()
            ear.hears.wait(30)
        self._acknowledged_at = time.monotonic()
        for client in self._clients:
            client.start()
        self._await_writes(5)

    def _break(self, kind: str) -> None:
        self._say(f"{kind} ({self.findings.counts['acknowledged']} writes so far)")
        self.record.faults[kind] = self.record.faults.get(kind, 0) + 1
        self._kind = kind
        getattr(self, f"_{kind}")()
        self._await_writes(3)
        time.sleep(self._random.uniform(0.1, 1.0))

    def _await_writes(self, count: int) -> None:
        """Wait until some more writes were acknowledged."""
        wanted = self.findings.counts["acknowledged"] + count
        wait_until(lambda: self.findings.counts["acknowledged"] >= wanted, 90)

    # What breaks

    def _kill(self) -> None:
        self._without(self._random.randrange(len(self._site.nodes)), is_clean=False)

    def _caretaker(self) -> None:
        self._without(max(0, self._site.caretaker()), is_clean=False)

    def _stop(self) -> None:
        self._without(self._random.randrange(len(self._site.nodes)), is_clean=True)

    def _without(self, number: int, *, is_clean: bool) -> None:
        node, was_caretaker = self._site.nodes[number], self._site.caretaker() == number
        if is_clean:
            node.stop()
        else:
            node.kill()
        began = time.monotonic()
        self._await_writes(3)
        if was_caretaker:
            wait_until(lambda: self._site.caretaker() not in {number, -1}, 60)
            self.record.moves_s.append(time.monotonic() - began)
        node.start()

    def _freeze(self) -> None:
        node = self._random.choice(self._site.nodes)
        node.process.send_signal(signal.SIGSTOP)
        time.sleep(self._random.uniform(0.1, 4))
        node.process.send_signal(signal.SIGCONT)

    def _database(self) -> None:
        self._stop_database(self._random.choice(["immediate", "immediate", "fast"]))
        time.sleep(self._random.choice([0, 0, 1, 5]))
        self._return()

    def _stop_database(self, mode: str) -> None:
        self._site.database.stop(mode)
        self.database_stops += 1

    def _return(self) -> None:
        """PostgreSQL comes back."""
        self._site.database.start()
        began = time.monotonic()
        self._await_writes(1)
        self.record.returns_s.append(time.monotonic() - began)

    def _absence(self) -> None:
        """The database is away for longer than anybody waits for it."""
        self._stop_database("immediate")
        time.sleep(25)
        self._return()

    def _bucket(self) -> None:
        bucket = self._site.bucket
        bucket.fault_rate = self._random.choice([0.5, 1.0])
        bucket.fault = self._random.choice(FAULTS)
        self._say(f"  it {bucket.fault}, {bucket.fault_rate:.0%}")
        self._await_writes(10)
        time.sleep(self._random.uniform(0.5, 4))
        self._sick_until = time.monotonic() + _SICK_S
        bucket.fault = "none"

    def _failover(self) -> None:
        database = self._site.database
        self._judge_ears()
        self._stop_database("immediate")
        self._site.copy_database()
        for writer in self._writers:
            for state in writer.states.values():
                state.mark()
        database.start()
        self._await_writes(_LOST)
        lost = self._site.feed()[2]
        self.failovers += 1
        for ear in self._ears:
            ear.is_deaf = True
        self._stop_database("immediate")
        self._site.put_copy_back()
        database.start()
        kept = self._site.feed()[2]
        self.failovers += 1
        wait_until(lambda: self._site.feed()[2] > lost, 90)
        self._say(f"  from change {lost} back to {kept}")
        for ear in self._ears:
            row = int((ear.last or "0").partition("-")[0])
            for door in range(len(self._site.nodes)):
                if row > kept and not ear.begins_anew(door):
                    self.findings.add(f"after a failover, events go on from {ear.last}")

    # The end

    def _end(self) -> None:
        for client in self._clients:
            client.is_over.set()
        for client in self._clients:
            client.join()
        self._judge_ears()
        for door in range(len(self.doors)):
            for one in (*self._writers, self._carrier):
                one.check(door)
        count, first, last = self._site.feed()
        if last - first + 1 != count:
            self.findings.add(f"the feed has {count} rows from {first} to {last}")
        self.findings.count("answers of the bucket that were wrong", self._site.bucket.fault_count)
        for node in self._site.nodes:
            bad = [line for line in node.log.splitlines() if '"request failed"' in line]
            self.findings.count("requests that failed inside", len(bad))

    def _judge_ears(self) -> None:
        made = {path for writer in self._writers for path in writer.made}
        for ear in self._ears:
            if not ear.is_deaf:
                with suppress(TimeoutError):
                    wait_until(lambda ear=ear: made <= ear.heard.keys(), 30)
                ear.judge(made)
