"""Measures the cost of version history, for one file and for many frequently saved files.

The versions are created without HTTP, in groups of commits, with a clock that runs from the past
to the present. The measurements use real nodes and real sockets.
"""

import shutil
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from aeorsync.core.paths import parse
from aeorsync.core.thinning import DAY_MS
from aeorsync.core.versions import Content
from aeorsync.node.cluster.members.version_cleanup import THINNING_INTERVAL_S
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.tree.snapshot_records import REPLACED_PATH
from aeorsync.runtime.clock import SystemClock
from benchmarks.cluster import ask
from benchmarks.folder import client, run
from benchmarks.growth import disk_bytes, random_files
from benchmarks.measuring import (
    Figures,
    NodeProcess,
    WrongError,
    cpu_seconds,
    joined,
    peak_mib,
    scaled,
    wait_until,
)
from benchmarks.our_tools import Line
from benchmarks.recording import digits, markdown

SAVES, FILES = 100_000, 200_000
PAUSE_MS = 5000
"""Between two saves of the one file."""
ASKED = 11
_GROUP = 5000
_PATIENCE_S = 3600
_MIB = 1 << 20


class Case(NamedTuple):
    """A workload: the number of 1 KiB files, the saves per file and the save interval.

    Attributes:
        thins: Whether versions are thinned during the saves, as often as on a real node.
    """

    name: str
    files: int
    saves: int
    pause_ms: int
    thins: bool = False


class Past:
    """A clock that is set manually."""

    def __init__(self, now_ms: int) -> None:
        self.now = now_ms

    def now_ms(self) -> int:
        return self.now

    def now_ns(self) -> int:
        return self.now * 1_000_000

    def monotonic(self) -> float:
        return self.now / 1000


def path_of(number: int) -> str:
    return f"/x/d{number // 1000:03d}/f{number:06d}"


def _save(draft: Draft, saves: Sequence[tuple[int, Content]], now_ms: int) -> None:
    draft.now_ms = now_ms  # not that of the commit, which has many saves
    for number, content in saves:
        put_file(draft, parse(path_of(number)), FileState(content, "application/octet-stream"))


def seed(store: EmbeddedStore, repository: Repository, case: Case, clock: Past) -> None:
    """Make all saves of a case."""
    turns = max(1, int(THINNING_INTERVAL_S * 1000) // case.pause_ms)
    for first in range(0, case.saves, turns):
        waiting = []
        for _ in range(min(turns, case.saves - first)):
            clock.now += case.pause_ms
            for start in range(0, case.files, _GROUP):
                numbers = range(start, min(start + _GROUP, case.files))
                saves = list(zip(numbers, random_files(store, len(numbers)), strict=True))
                waiting.append(repository.commit(partial(_save, saves=saves, now_ms=clock.now)))
                if len(saves) == _GROUP:
                    waiting.pop().result()
        for commit in waiting:
            commit.result()
        if case.thins:
            remove_surplus_versions(repository)


class Costs:
    """The results of all cases."""

    def __init__(self, folder: Path, figures: Figures) -> None:
        self._folder, self._figures = folder, figures
        self._cells: dict[str, dict[str, str]] = defaultdict(dict)
        self._case = ""

    def note(self, name: str, value: float, unit: str) -> None:
        """Keep a figure of the present case."""
        self._cells[f"{name}, {unit}".rstrip(", ")][self._case] = digits(value)
        self._figures.add(f"{self._case}: {name}", value, unit, "", met=True)

    def table(self, cases: Sequence[Case]) -> str:
        """One column for each case."""
        names = [case.name for case in cases]
        rows = [[what, *(by.get(n, "-") for n in names)] for what, by in self._cells.items()]
        return markdown(["", *names], rows)

    @contextmanager
    def _timed(self, name: str, node: NodeProcess) -> Iterator[None]:
        began, used = time.perf_counter(), cpu_seconds(node)
        yield
        self.note(name, time.perf_counter() - began, "s")
        self.note(f"{name}, processor of the node", cpu_seconds(node) - used, "s")

    def measure(self, case: Case) -> None:
        """One case."""
        print(f" {case.name}", file=sys.stderr, flush=True)
        self._case = case.name
        work = self._folder / "history"
        (work / "a").mkdir(parents=True)
        self._make(work / "a", case)
        with NodeProcess(work / "a", "--gc-interval", "0") as a:
            self.note("memory after the start", peak_mib(a), "MiB")
            with self._timed("gc", a):
                ask(a, "POST", "/system/gc")
            self.note("disk after gc", disk_bytes(a.data) / _MIB, "MiB")
            self.note("of that, packs", disk_bytes(a.data / "packs") / _MIB, "MiB")
            self._history(a, case)
            self._folder_client(work, a, case)
            self._join(work, a, case)
            self.note("peak memory, gc and giving", peak_mib(a), "MiB")
        shutil.rmtree(work)

    def _make(self, data: Path, case: Case) -> None:
        clock = Past(SystemClock().now_ms() - case.saves * case.pause_ms)
        store = EmbeddedStore(data, first_head(1), clock)
        repository = Repository(store, clock)
        used = time.process_time()
        seed(store, repository, case, clock)
        each = (time.process_time() - used) / (case.files * case.saves)
        self.note("a save, processor", each * 1e6, "µs")
        with repository.view() as view:
            kept = sum(1 for _ in view.tombstones(REPLACED_PATH, system=True))
        if not case.thins and kept != case.files * (case.saves - 1):
            raise WrongError(f"only {kept} versions were kept")
        self.note("past versions", kept, "")
        if case.thins or case.pause_ms >= DAY_MS:  # else it would change the case
            used = time.process_time()
            remove_surplus_versions(repository)
            self.note("thinning once, processor", time.process_time() - used, "s")
        repository.close()

    def _history(self, a: NodeProcess, case: Case) -> None:
        line, took, used = Line(a), [], cpu_seconds(a)
        for turn in range(ASKED):
            path = path_of(turn * case.files // ASKED)
            began = time.perf_counter()
            status, answer = line.ask("GET", f"/versions/history{path}")
            took.append((time.perf_counter() - began) * 1000)
            if status != 200:
                raise WrongError(f"the history was answered {status}: {answer[:200]!r}")
        self.note("`history`, first page", statistics.median(took), "ms")
        self.note("`history`, processor of the node", (cpu_seconds(a) - used) / ASKED * 1e3, "ms")

    def _folder_client(self, work: Path, a: NodeProcess, case: Case) -> None:
        folder = client(work, "folder", a, "/x")
        with self._timed("first sync of a folder", a):
            made = run(folder)
        if sum(1 for _ in folder.root.glob("d*/f*")) != case.files:
            raise WrongError("the folder has not all files")
        self.note("first sync of a folder, processor of the client", made.cpu_seconds, "s")

    def _join(self, work: Path, a: NodeProcess, case: Case) -> None:
        began, used = time.perf_counter(), cpu_seconds(a)
        with joined(work, a, "b") as b:
            line, last = Line(b), f"/files{path_of(case.files - 1)}"
            wait_until(lambda: line.ask("GET", last)[0] == 200, _PATIENCE_S)
            self.note("a new node has all files", time.perf_counter() - began, "s")
            both = cpu_seconds(a) - used + cpu_seconds(b)
            self.note("a new node has all files, processor of both", both, "s")
            wait_until(
                lambda: ask(b, "GET", "/sync/peers")["items"][0]["last_sync_at"], _PATIENCE_S
            )
            self.note("and the list of versions", time.perf_counter() - began, "s")
            both = cpu_seconds(a) - used + cpu_seconds(b)
            self.note("and the list of versions, processor of both", both, "s")
            self.note("peak memory of the new node", peak_mib(b), "MiB")
            asking = "GET", f"/versions/history{path_of(case.files - 1)}"
            if ask(a, *asking)["kept"] != ask(b, *asking)["kept"]:
                raise WrongError("the new node lists other versions")
        self.note("disk of the new node", disk_bytes(b.data) / _MIB, "MiB")


def bench_history(folder: Path, figures: Figures) -> None:
    """One file as a node thins it and with all its versions; many without a past, and with one."""
    saves, files = scaled(SAVES), scaled(FILES)
    cases = (
        Case(f"1 file, {saves:,} saves", 1, saves, PAUSE_MS, thins=True),
        Case("the same, not thinned", 1, saves, PAUSE_MS),
        Case(f"{files:,} files, 1 save", files, 1, DAY_MS),
        Case(f"{files:,} files, 10 saves", files, 10, DAY_MS),
    )
    costs = Costs(folder, figures)
    for case in cases:
        costs.measure(case)
    figures.tables.append(costs.table(cases))


HISTORY_WORKS = {"history": bench_history}
