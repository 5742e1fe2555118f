"""Clients of a multi-process node. Each request can go to any of the processes.

    Writer     writes, deletes and moves its own paths, and immediately reads each change back
               through another process
    Carrier    uploads large files, which go to the bucket, while others write small files
    Locksmith  creates and revokes API keys, and checks that every process then rejects them
    Ear        follows one event stream, and resumes it on another process after a disconnect

A request without a response is retried with the same request ID until a response arrives. Each
client therefore knows the expected state. Only a failover may restore an earlier state (`State`).
"""

import json
import random
import threading
import time
from typing import Any, Final, Protocol

import httpx

from aeorsync.core.hashing import chunk_id
from tests.api.blob_calls import FRAMES, framed_body
from tests.support.nodes.processes import NO_TLS
from tools.kills.load import digest
from tools.kills.oracle import Content, Findings, Names

PATHS: Final = 12
PATIENCE_S: Final = 90.0
"""After so long without an answer something is wrong, whatever was broken meanwhile."""
SIZES: Final = (0, 10, 3_000, 60_000, 200_000, 1_500_000)
_WEIGHTS: Final = (1, 8, 6, 3, 1, 1)
_PASSING: Final = {429, 502, 503, 504}


class Stage(Protocol):
    """The clients' view of the node.

    Attributes:
        key: The root key.
        doors: The addresses that accept requests.
        findings: Collects failures.
        names: The content of each version.
        is_sick: Whether the bucket returns wrong responses, or did so a moment ago.
        pause_s: The pause after each client action.
        failovers: Odd while the database is about to go back to an older state.
        database_stops: How often the database has been stopped.
    """

    key: str
    doors: list[str]
    findings: Findings
    names: Names
    is_sick: bool
    pause_s: float
    failovers: int
    database_stops: int

    def acknowledged(self) -> None:
        """A write was."""


class State:
    """The expected content of one path. Thread-safe."""

    def __init__(self) -> None:
        self.now: Content = None
        self._since: list[Content] = [None]
        self._is_begun = False
        self._lock = threading.Lock()

    def begin(self, content: Content) -> None:
        """A write is about to be sent."""
        with self._lock:
            self._since.append(content)
            self._is_begun = True

    def end(self, content: Content) -> None:
        """It was answered."""
        with self._lock:
            self.now, self._is_begun = content, False

    def mark(self) -> None:
        """A failover may bring back what is there now, and nothing older."""
        with self._lock:
            self._since = [self.now, *self._since[-1:]] if self._is_begun else [self.now]

    def inherit(self, source: State) -> None:
        """Accept what a failover may have restored at the source of a move to this path."""
        with self._lock:
            self._since += source._since

    def found(self, content: Content) -> bool:
        """Somebody read it after a failover; returns whether it may be so."""
        with self._lock:
            self.now = content
            return content in self._since


class Client(threading.Thread):
    """Retries each request on any process until it gets a response."""

    pauses = 1
    """How many of the stage's pauses it makes after each thing it does."""

    def __init__(self, stage: Stage, name: str, seed: int) -> None:
        super().__init__(name=name, daemon=True)
        self.stage = stage
        self.is_over = threading.Event()
        self.random = random.Random(f"{seed}/{name}")
        self._keys = random.Random(f"{seed}/{name}/idempotency")
        self._clients: dict[int, httpx.Client] = {}
        self._began = 0  # what `Stage.failovers` was when the present work began

    def run(self) -> None:
        """Work until it is over."""
        try:
            while not self.is_over.is_set():
                self._began = self.stage.failovers
                self.work()
                self.is_over.wait(self.stage.pause_s * self.pauses)
        except Exception as error:  # noqa: BLE001 - who died has seen nothing
            self.wrong(repr(error))
        finally:
            self.part()

    def work(self) -> None:
        """Do one thing."""
        raise NotImplementedError

    def part(self) -> None:
        """Let go of all connections."""
        while self._clients:
            self._clients.popitem()[1].close()

    def client(self, door: int) -> httpx.Client:
        """A connection to one door."""
        if door not in self._clients:
            self._clients[door] = httpx.Client(
                base_url=self.stage.doors[door],
                headers={"Authorization": f"Bearer {self.stage.key}"},
                timeout=60,
                trust_env=False,
                verify=NO_TLS,
            )
        return self._clients[door]

    def any_door(self) -> int:
        """One of all doors."""
        return self.random.randrange(len(self.stage.doors))

    def wrong(self, text: str) -> None:
        """Note a violation."""
        self.stage.findings.add(f"{time.strftime('%T')} {self.name}: {text}")

    def ask(self, method: str, path: str, door: int | None = None, **how: Any) -> httpx.Response:
        """Send a request until it is answered, each time through any door, or always one."""
        fields, until = dict(how.pop("headers", {})), time.monotonic() + PATIENCE_S
        told = ""
        while time.monotonic() < until:
            at = self.any_door() if door is None else door
            try:
                answer = self.client(at).request(method, path, headers=fields, **how)
            except httpx.TransportError as error:
                told = repr(error)
                self.stage.findings.count("broken requests")
            else:
                is_sick = self.stage.is_sick and answer.status_code == 500
                is_late = answer.status_code == 409 and '"STALE"' in answer.text
                if not (answer.status_code in _PASSING or is_sick or is_late):
                    return answer
                told = answer.text
                self.stage.findings.count(f"answers {answer.status_code}")
            time.sleep(self.random.uniform(0.02, 0.2))
        raise TimeoutError(f"{method} {path}: no answer in {PATIENCE_S} s, but {told:.200}")

    def write(self, method: str, path: str, good: int, **how: Any) -> httpx.Response:
        """Make one change, however often it has to be sent."""
        fields = {**how.pop("headers", {}), "Idempotency-Key": self._keys.randbytes(16).hex()}
        answer = self.ask(method, path, headers=fields, **how)
        self._check_write(answer, good)
        return answer

    def _check_write(self, response: httpx.Response, expected_status: int) -> None:
        if response.status_code == expected_status:
            self.stage.acknowledged()
        elif self.is_sure:
            request = f"{response.request.method} {response.request.url.path}"
            self.wrong(f"{request}: {response.status_code} {response.text:.200}")

    @property
    def is_sure(self) -> bool:
        """Whether no failover has taken anything back since the present work began."""
        return self._began == self.stage.failovers and self._began % 2 == 0

    def read(self, path: str, door: int | None = None) -> Content:
        """What a file has; whatever comes as a whole is right."""
        answer = self.ask("GET", f"/files{path}", door)
        self.stage.findings.count("reads")
        if answer.status_code == 404:
            return None
        content = digest(answer.content)
        if answer.status_code != 200:
            self.wrong(f"GET {path}: {answer.status_code} {answer.text:.200}")
        elif content != answer.headers["X-AeorSync-Content-Hash"]:
            self.wrong(f"GET {path}: wrong bytes")
        else:
            self.stage.names.note(answer.headers["X-AeorSync-Version"], path, content)
        return content


class Writer(Client):
    """Writes small files and tracks their expected state."""

    def __init__(self, stage: Stage, number: int, seed: int) -> None:
        super().__init__(stage, f"writer{number}", seed)
        self.states = {f"/{self.name}/{at}": State() for at in range(PATHS)}
        self.made: list[str] = []
        # The first one needs no bucket, so it never has to wait for one.
        self._sizes = SIZES if number else SIZES[:3]
        self._made = 0
        self._failovers = 0

    def work(self) -> None:
        if self._began % 2 == 0:
            self.look()
        path = self.random.choice(list(self.states))
        is_there = self.states[path].now is not None
        match self.random.randrange(10):
            case 0 if is_there:
                touched = self.delete(path)
            case 1 if is_there:
                touched = self.move(path)
            case 2 | 3 | 4:
                touched = self.make()
            case _:
                touched = self.put(path)
        for one, content in touched.items():
            found = self.read(one)
            if found != content and self.is_sure:
                self.wrong(f"{one} has {found}, not {content}, right after it was written")

    def body(self) -> bytes:
        """New bytes that nobody wrote before."""
        size = self.random.choices(self._sizes, _WEIGHTS[: len(self._sizes)])[0]
        return self.name.encode() + self.random.randbytes(8 + size)

    def put(self, path: str) -> dict[str, Content]:
        """Write a file."""
        body = self.body()
        content = digest(body)
        self.states[path].begin(content)
        if len(body) < 100_000 and self.random.random() < 0.3:
            self._put_chunk(path, body)
        else:
            self.write("PUT", f"/files{path}", 201, content=body)
        self.states[path].end(content)
        return {path: content}

    def _put_chunk(self, path: str, body: bytes) -> None:
        """Write a file as the folder client does: upload its chunk, then commit it.

        A database crash may lose a volatile chunk, which the client then uploads again.
        """
        stops = self.stage.database_stops
        sent = self.ask(
            "POST", "/blobs/chunks?volatile=true", headers=FRAMES, content=framed_body(body)
        )
        if sent.status_code != 200:
            self.wrong(f"a chunk was refused: {sent.text:.200}")
        file = {"path": path, "chunks": [chunk_id(body).hex()], "content_hash": digest(body)}
        headers = {"Idempotency-Key": self._keys.randbytes(16).hex()}
        response = self.ask("POST", "/blobs/commit", headers=headers, json={"files": [file]})
        is_missing = response.status_code == 400 and "missing" in response.json()
        if is_missing and self.stage.database_stops != stops:
            self._put_chunk(path, body)
        else:
            self._check_write(response, 200)

    def make(self) -> dict[str, Content]:
        """Write a file that must not be there yet, which is told of in one event."""
        body = self.body()
        self._made += 1
        path = f"/made/{self.name}-{self._made}"
        answer = self.write(
            "PUT", f"/files{path}", 201, content=body, headers={"If-None-Match": "*"}
        )
        if answer.status_code == 201:
            self.made.append(path)
        return {path: digest(body)}

    def delete(self, path: str) -> dict[str, Content]:
        """Delete a file that is there."""
        self.states[path].begin(None)
        self.write("DELETE", f"/files{path}", 200)
        self.states[path].end(None)
        return {path: None}

    def move(self, path: str) -> dict[str, Content]:
        """Move a file that is there to a place where none is."""
        free = [one for one, state in self.states.items() if state.now is None]
        if not free:
            return {}
        to, content = self.random.choice(free), self.states[path].now
        self.states[path].begin(None)
        self.states[to].begin(content)
        self.write("PATCH", f"/files{path}", 200, json={"to": to})
        if not self.is_sure:
            self.states[to].inherit(self.states[path])
        self.states[path].end(None)
        self.states[to].end(content)
        return {path: None, to: content}

    def look(self) -> None:
        """Read all files after a failover, once."""
        if self._failovers == self.stage.failovers:
            return
        self._failovers = self.stage.failovers
        for path, state in self.states.items():
            content = self.read(path)
            if not state.found(content):
                self.wrong(f"{path} has {content} after a failover")

    def check(self, door: int) -> None:
        """Read all files at one process, now that nobody writes."""
        self.look()
        for path, state in self.states.items():
            if (content := self.read(path, door)) != state.now:
                self.wrong(f"{path} has {content} at {door}, not {state.now}")


class Carrier(Client):
    """Writes large files and reads them again, each of them once."""

    pauses = 20

    def __init__(self, stage: Stage, seed: int, size: int) -> None:
        super().__init__(stage, "carrier", seed)
        self.size = size
        self.held: dict[str, Content] = {}
        self._failovers = 0

    def work(self) -> None:
        self._forget()
        path = f"/large/{self.random.randrange(4)}"
        body = self.random.randbytes(self.random.randrange(self.size // 4, self.size))
        self.held.pop(path, None)
        self.write("PUT", f"/files{path}", 201, content=body)
        found, content = self.read(path), digest(body)
        if not self.is_sure:
            return
        if found != content:
            self.wrong(f"{path} has {found}, not {content}")
        self.held[path] = content

    def _forget(self) -> None:
        """After a failover, nobody knows which of them are there."""
        if self._failovers != self.stage.failovers:
            self.held.clear()
            self._failovers = self.stage.failovers

    def check(self, door: int) -> None:
        """Read all files at one process, now that nobody writes."""
        self._forget()
        for path, content in self.held.items():
            if (found := self.read(path, door)) != content:
                self.wrong(f"{path} has {found} at {door}, not {content}")


class Locksmith(Client):
    """Revokes API keys and checks that every process rejects them."""

    def work(self) -> None:
        made = self.write("POST", "/auth/keys", 201, json={"label": "short"}).json()
        if self._opens(made["key"]) != {200} and self.is_sure:
            self.wrong("a new key is refused")
        self.write("DELETE", f"/auth/keys/{made['key_id']}", 200)
        if self._opens(made["key"]) != {401} and self.is_sure:
            self.wrong("a revoked key is taken")
        self.stage.findings.count("revoked keys")
        time.sleep(0.1)

    def _opens(self, key: str) -> set[int]:
        fields = {"Authorization": f"Bearer {key}"}
        doors = range(len(self.stage.doors))
        return {self.ask("GET", "/files/", door, headers=fields).status_code for door in doors}


class Ear(Client):
    """Checks that each new file is reported exactly once, despite process failures.

    Attributes:
        heard: The number of events for each path.
        last: The ID of the last event.
        hears: Set once the first event ID has arrived.
        is_deaf: Whether listening has stopped, because a failover undid some events.
    """

    def __init__(self, stage: Stage, number: int, seed: int) -> None:
        super().__init__(stage, f"ear{number}", seed)
        self.heard: dict[str, int] = {}
        self.last: str | None = None
        self.hears = threading.Event()
        self.is_deaf = False

    def work(self) -> None:
        if self.is_deaf:
            time.sleep(0.2)
            return
        fields = {"Last-Event-ID": self.last} if self.last else {}
        door = self.any_door()
        try:
            with self.client(door).stream("GET", "/system/events", headers=fields) as answer:
                if answer.status_code != 200:
                    time.sleep(0.2)
                    return
                self.stage.findings.count("event streams")
                self._listen(answer)
        except httpx.TransportError:
            time.sleep(0.05)

    def _listen(self, answer: httpx.Response) -> None:
        event: dict[str, str] = {}
        for line in answer.iter_lines():
            if self.is_over.is_set() or self.is_deaf:
                return
            if line:
                word, _, value = line.partition(": ")
                event[word] = value
                continue
            self._hear(event)
            event = {}

    def _hear(self, event: dict[str, str]) -> None:
        if event.get("event") == "reset" and not self.is_deaf:
            self.wrong(f"the events begin anew after {self.last}")
        if event.get("event") == "entries_created":
            for entry in json.loads(event["data"])["payload"]["entries"]:
                self.heard[entry["path"]] = self.heard.get(entry["path"], 0) + 1
        if "id" in event:
            self.last = event["id"]
            self.hears.set()

    def begins_anew(self, door: int) -> bool:
        """Whether the stream cannot go on after the last event that it told."""
        fields, kinds = {"Last-Event-ID": self.last or ""}, {"server_ready", "heartbeat"}
        while True:
            try:
                with self.client(door).stream("GET", "/system/events", headers=fields) as answer:
                    for line in answer.iter_lines():
                        word, _, kind = line.partition(": ")
                        if word == "event" and kind not in kinds:
                            return kind == "reset"
            except httpx.TransportError:
                time.sleep(0.05)

    def judge(self, made: set[str]) -> None:
        """Compare what it heard of with what was made since it listens."""
        missing = made - self.heard.keys()
        twice = [path for path in made if self.heard.get(path, 0) > 1]
        if missing or twice:
            self.wrong(f"never heard of {sorted(missing)[:5]}, and twice of {twice[:5]}")
        self.stage.findings.count("events", len(made))
