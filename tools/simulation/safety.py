"""Compares each node's answer to "are my files safe?" with what the nodes really store.

The *truth* is read from the trees and chunks of all nodes that were not lost, whether they run or
not. A node has a copy of a current file if its tree lists that content at that path, and its disk
has all bytes.

    when                                        each running node
    ----                                        -----------------
    a path has had few copies for `LAG_S`       gives no better answer, even if the path was saved
    a path has been at risk for `ALARM_S`       raises the alarm, unless a filter explains it
    no fault has happened yet                   raises no alarm, however often files are saved
    all faults are repaired, and nothing moves  gives the exact answer, like all others
"""

import asyncio
from collections.abc import Callable, Coroutine
from itertools import count
from random import Random
from typing import Any, Final, NamedTuple

from aeorsync.core.merge import join
from aeorsync.core.paths import from_key, parse
from aeorsync.core.replication.topology import Topology
from aeorsync.core.versions import Content, Entry
from aeorsync.errors import CorruptError
from aeorsync.node.api.attention.cluster_entries import list_missing_copies
from aeorsync.node.api.cluster import safety
from aeorsync.node.api.operations.jobs import GcArgs, collect_garbage
from aeorsync.node.api.state.node import Node as Answering
from aeorsync.node.storage.content.files import FileReader, NonQuarantiningSource
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import blocking
from aeorsync.wire.peers import PeerSettings
from tests.support.timing.virtual_loop import Loop
from tools.simulation.acts import ACTS, step
from tools.simulation.disk import LimitedSpace
from tools.simulation.history import require
from tools.simulation.live import NodeSettings
from tools.simulation.net import Weather
from tools.simulation.nodes import Node
from tools.simulation.small import Schedule, Step, StepRun
from tools.simulation.whole import WHOLE, Whole

LAG_S: Final = 90.0
"""The time for which an answer may be too good."""
ALARM_S: Final = LAG_S + 60
"""The time after which missing copies must need attention."""
NO_ALARM: Final = "there is no alarm"
FALSE_ALARM: Final = "there is a false alarm"
TOO_GOOD: Final = "an answer is too good"
NOT_EXACT: Final = "an answer in a healed cluster is not exact"
_REPLACE_AFTER_S: Final = 60
_RETENTION_S: Final = 30 * 86_400
_LOOK_S: Final = 10.0
_HEALED_S: Final = 3600.0
_AT_REST_S: Final = 180.0
_FOLDERS: Final = ("/d", "/e")
_HARMLESS_STEPS: Final = {"tie", "behind nat", "put", "delete", "pass", "keep saving"}
SAFETY: dict[str, StepRun] = {}


class TrueFile(NamedTuple):
    """A current file, the nodes that have it, and how many should."""

    path: str
    size: int
    holders: frozenset[int]
    wanted: int


class Truth(NamedTuple):
    """The nodes that were not lost, and their current files."""

    nodes: frozenset[int]
    files: list[TrueFile]

    @property
    def copies(self) -> int | None:
        """The fewest copies of any file; None without files."""
        return min((len(file.holders) for file in self.files), default=None)

    @property
    def at_risk(self) -> list[TrueFile]:
        """The files with too few copies."""
        return [file for file in self.files if len(file.holders) < file.wanted]


class Watched(Whole):
    """A mesh whose answers are compared with the truth.

    Attributes:
        lost: The nodes that were destroyed with their disks.
        full: The nodes whose disks have no room for files.
        limits: The number of copies of each folder that limits them. Only the first node sets
            them, and it is never lost.
        unused_contents: The numbers of contents that no step of a schedule names.
    """

    def __init__(self, schedule: Schedule, loop: Loop, chance: Random) -> None:
        super().__init__(schedule, loop, chance)
        self.settings = NodeSettings(
            _RETENTION_S, topology=Topology.MESH, replace_after_s=_REPLACE_AFTER_S
        )
        self.lost: set[int] = set()
        self.full: set[int] = set()
        self.limits: dict[str, int] = {}
        self.unused_contents = count(-1, -1)
        self._truth = Truth(frozenset(), [])
        self._changed_at = 0.0
        self._last_fault_at: float | None = None  # or the last repair of one
        self._filtered = False
        # Since when a path has had at most a number of copies, and since when it has been at risk.
        self._at_most_since: dict[tuple[str, int], float] = {}
        self._at_risk_since: dict[str, float] = {}

    def staying(self) -> list[Node]:
        return [node for node in self.nodes if node.id not in self.lost]

    async def begin(self, node: Node) -> None:
        self.set_space(node)
        await super().begin(node)

    async def revive(self, node: Node) -> None:
        if node.id not in self.lost:
            await super().revive(node)

    def set_space(self, node: Node) -> None:
        """Give a node's disk room or none, according to `full`."""
        node.disk.disk_space = LimitedSpace(0 if node.id in self.full else 1 << 30)

    async def run(self, steps: dict[str, StepRun]) -> None:
        for node in self.nodes:
            self.restart(node)
            await self.begin(node)
        for act in self.schedule.steps:
            if act[0] not in _HARMLESS_STEPS:
                self._last_fault_at = self.loop.time()
            await self.perform({**steps, **WHOLE, **SAFETY}, act)
            await self.compare()
        await self.heal()
        await self._check_exact()

    async def watch(self, seconds: float) -> None:
        """Let time pass, and compare the answers meanwhile."""
        while seconds > 0:
            await asyncio.sleep(min(seconds, _LOOK_S))
            seconds -= _LOOK_S
            await self.compare()

    async def heal(self) -> None:
        self._last_fault_at = self.loop.time()
        self.network.weather = Weather()
        self.network.cuts.clear()
        self.network.behind_nat.clear()
        self.thaw()
        await self.await_unanswered()
        self.full.clear()
        for node in self.staying():
            self.set_space(node)
            await self.revive(node)
        plain = PeerSettings(sync_paths=[], excludes=[], direction="both", enabled=True)
        for a, b in self.links:
            await self.set_link(a, b, plain)
        for folder in sorted(self.said_of):
            await self.say(self.node(0), folder, {"writers": ()})
        for node_id in sorted(self.lost):
            await _remove_member(self, node_id)
        began = self.loop.time()
        while (
            self.loop.time() - max(began, self._changed_at) < _AT_REST_S or not self.is_settled()
        ):
            require(self.loop.time() - began < _HEALED_S, "they never come to rest")
            await self.watch(_LOOK_S)

    def is_settled(self) -> bool:
        return super().is_settled() and self.is_linked()

    # The answers

    async def compare(self) -> None:
        """Read the truth, and check the answers and the alarms against what has lasted."""
        self._record_truth()
        answers = await self._ask_all(safety.describe_safety)
        alarms = await self._ask_all(list_missing_copies)
        truth, now = self._record_truth(), self.loop.time()
        lasting = (n for (_, n), since in self._at_most_since.items() if now - since >= LAG_S)
        most_copies = min(lasting, default=len(self.nodes))
        at_risk_s = now - min(self._at_risk_since.values(), default=now)
        for node_id, answer in answers.items():
            has_too_many = (answer.copies or 0) > most_copies
            is_falsely_safe = answer.state == "safe" and at_risk_s >= LAG_S
            require(
                not (has_too_many or is_falsely_safe),
                f"{TOO_GOOD}: node {node_id} says {answer}, but there is {truth}",
            )
        for node_id, alarm in alarms.items():
            if self._last_fault_at is None:
                require(not alarm, f"{FALSE_ALARM}: node {node_id} lists {alarm}")
            elif self._expects_alarm(at_risk_s):
                require(bool(alarm), f"{NO_ALARM}: node {node_id} says {answers[node_id]}")

    def _expects_alarm(self, at_risk_s: float) -> bool:
        """A filter makes missing copies intended, and a node that has started counts anew."""
        undisturbed_s = self.loop.time() - (self._last_fault_at or 0.0)
        return not self._filtered and min(at_risk_s, undisturbed_s) >= ALARM_S

    async def set_link(self, a: int, b: int, terms: PeerSettings) -> None:
        await super().set_link(a, b, terms)
        self._filtered |= bool(terms.sync_paths or terms.excludes)

    def _record_truth(self) -> Truth:
        truth, now = self._read_truth(), self.loop.time()
        if truth != self._truth:
            self._truth, self._changed_at = truth, now
        self._at_most_since = {
            (file.path, copies): self._at_most_since.get((file.path, copies), now)
            for file in truth.files
            for copies in range(len(file.holders), len(self.nodes))
        }
        self._at_risk_since = {
            file.path: self._at_risk_since.get(file.path, now) for file in truth.at_risk
        }
        return truth

    async def _check_exact(self) -> None:
        truth, answers = self._read_truth(), await self._ask_all(safety.describe_safety)
        require(answers.keys() == truth.nodes, f"only the nodes {[*answers]} answer")
        state = "at-risk" if truth.at_risk else "safe"
        expected = (state, truth.copies, len(truth.at_risk), sum(f.size for f in truth.at_risk))
        for node_id, answer in answers.items():
            found = (answer.state, answer.copies, answer.files_at_risk, answer.bytes_at_risk)
            require(
                found == expected, f"{NOT_EXACT}: node {node_id} says {answer}, not {expected}"
            )
        texts = {answer.answer for answer in answers.values()}
        require(len(texts) == 1, f"{NOT_EXACT}: the nodes say {sorted(texts)}")

    async def _ask_all[Reply](
        self, ask: Callable[[Answering], Coroutine[Any, Any, Reply]]
    ) -> dict[int, Reply]:
        answers = {}
        for node in self.staying():
            live = self.live(node)
            if live is not None and live.answering is not None and node.id not in self.frozen:
                for task in live.tasks:
                    if task.done():
                        task.result()  # raises the error that has ended the reports
                work = self.as_node(live.place, ask(live.answering))
                await asyncio.wait([work], timeout=_LOOK_S)
                require(work.done(), f"node {node.id} does not answer")
                answers[node.id] = work.result()
        return answers

    # The truth

    def _read_truth(self) -> Truth:
        trees = {node.id: node.entries() for node in self.staying()}
        merged: dict[bytes, Entry] = {}
        for tree in trees.values():
            for key, entry in tree.items():
                if not is_system_key(key):
                    merged[key] = join(merged.get(key), entry)
        files = []
        for key, entry in sorted(merged.items()):
            path = from_key(key)
            wanted = min(self.limits.get(path.rpartition("/")[0], 2), len(trees))
            for content in _current_contents(entry):
                holders = frozenset(
                    node.id
                    for node in self.staying()
                    if content in _current_contents(trees[node.id].get(key))
                    and _has_bytes(node, content)
                )
                files.append(TrueFile(path, content.size, holders, wanted))
        return Truth(frozenset(trees), files)


def _current_contents(entry: Entry | None) -> list[Content]:
    versions = () if entry is None else entry.versions
    return [*dict.fromkeys(one.content for one in versions if one.is_file and not one.deleted)]


def _has_bytes(node: Node, content: Content) -> bool:
    try:
        FileReader(NonQuarantiningSource(node.disk)).check_content(content)
    except CorruptError:
        return False
    return True


async def _remove_member(run: Watched, node_id: int) -> None:
    first = run.node(0)
    await run.as_member(first, lambda _: blocking.run(first.members.remove, node_id))


@step("pass", SAFETY)
async def _pass(run: Watched, seconds: float) -> None:
    """Time passes."""
    await run.watch(seconds)


@step("keep saving", SAFETY)
async def _keep_saving(run: Watched, at: int, path: str, every_s: float) -> None:
    """A program saves a file again and again, for longer than an alarm may take."""
    for _ in range(int((ALARM_S + 2 * _LOOK_S) / every_s)):
        if run.node(at).id not in run.frozen:
            await ACTS["put"](run, at, path, next(run.unused_contents))
        await run.watch(every_s)


@step("copies", SAFETY)
async def _copies(run: Watched, folder: str, copies: int) -> None:
    """The first node limits the copies of a folder."""
    first = run.node(0)
    if run.live(first) is not None and first.id not in run.frozen:
        await run.say(first, folder, {"copies": copies})
        if first.repository.policies.at(parse(folder)).copies == copies:
            run.limits[folder] = copies


@step("fill", SAFETY)
async def _fill(run: Watched, at: int) -> None:
    """Another program fills a node's disk."""
    run.full.add(run.node(at).id)
    run.set_space(run.node(at))


@step("free", SAFETY)
async def _free(run: Watched, at: int) -> None:
    """A node's disk has room again."""
    run.full.discard(run.node(at).id)
    run.set_space(run.node(at))


@step("lose", SAFETY)
async def _lose(run: Watched, at: int) -> None:
    """A node is destroyed with its disk. The first node and one other always remain."""
    node = run.node(at)
    if node is not run.node(0) and len(run.staying()) > 2:
        run.lost.add(node.id)
        run.kill(node)


@step("remove lost", SAFETY)
async def _remove_lost(run: Watched) -> None:
    """The owner removes the lost nodes from the cluster."""
    for node_id in sorted(run.lost):
        await _remove_member(run, node_id)


@step("release", SAFETY)
async def _release(run: Watched, at: int) -> None:
    """A node drops the content that belongs on other nodes, if those confirm it."""
    live = run.live(run.node(at))
    if live is not None and (answering := live.answering) is not None:
        await run.as_member(live.node, lambda _: collect_garbage(answering, GcArgs()))


_WEIGHTS: Final = {
    "put": 30,
    "delete": 4,
    "pass": 25,
    "copies": 3,
    "release": 8,
    "fill": 5,
    "free": 2,
    "terms": 6,
    "lose": 3,
    "remove lost": 2,
    "crash": 2,
    "start": 4,
    "cut": 3,
    "mend": 2,
    "stand still": 1,
    "go on": 3,
}
_FILTERS: Final[tuple[dict[str, list[str]], ...]] = (
    {"sync_paths": ["/d/**"]},
    {"excludes": ["/d/**"]},
    {"excludes": ["/e/**"]},
    {"sync_paths": [], "excludes": []},
)


def make_watched(seed: int) -> Schedule:
    """Return the schedule of a seed: a few scenes, each followed by more than the lag."""
    chance = Random(f"safety {seed}")
    nodes = chance.choice((2, 3, 3, 4))
    numbers = iter(range(100))  # each file has a content of its own

    def node() -> int:
        return chance.randrange(nodes)

    def path() -> str:
        return f"{chance.choice(_FOLDERS)}/{chance.randrange(6)}"

    def filtered_link() -> list[Any]:
        return [chance.randrange(1, nodes), 0, chance.choice(_FILTERS)]

    arguments: dict[str, Callable[[], list[Any]]] = {
        "put": lambda: [node(), path(), next(numbers)],
        "delete": lambda: [node(), path()],
        "pass": lambda: [chance.choice((0.1, 2, 20, 70))],
        "copies": lambda: [chance.choice(_FOLDERS), chance.choice((1, 2, 2, 3))],
        "terms": filtered_link,
        "cut": lambda: [node(), node()],
        "remove lost": list,
        "mend": list,
        "go on": list,
    }
    steps: list[Step] = [("behind nat", at) for at in range(1, nodes) if chance.random() < 0.3]
    steps += [("tie", at, 0) for at in range(1, nodes)]
    steps += [("copies", "/d", 2)] if chance.random() < 0.6 else []
    steps.append(("pass", 20))
    for _ in range(chance.randint(1, 3)):
        for name in chance.choices([*_WEIGHTS], [*_WEIGHTS.values()], k=chance.randint(4, 14)):
            steps.append((name, *(arguments[name]() if name in arguments else [node()])))
        steps.append(("pass", ALARM_S + 2 * _LOOK_S))
    if chance.random() < 0.5:
        if chance.random() < 0.5:
            steps.append(("say", 0, "/d", "keep", [0]))  # the other nodes' files stay there
        steps.append(("keep saving", node(), path(), chance.choice((4, 20, 45))))
    return Schedule(seed, nodes, tuple(steps), size="safety")
