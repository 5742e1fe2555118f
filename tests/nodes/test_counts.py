"""Common operations need no more Python calls and system calls than `counts.json` records.

Unlike times, these counts do not depend on the machine's load.
See `tests.support.processes.counting`.
"""

import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from http.client import HTTPResponse
from pathlib import Path
from typing import Final

import httpx
import pytest

from benchmarks.folder import make_tiny
from tests.support.commands.machines import accept
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, pair, wait_until
from tests.support.processes.counting import Counts, Meter, await_sleeping, counted
from tests.support.seeded import seeded_bytes
from tools.folders.clients import FolderProcess

RECORD: Final = Path(__file__).with_name("counts.json")
RECORD_COMMAND: Final = "TEST_RECORD=1 ./scripts/test tests/nodes/test_counts.py"
PYTHON: Final = "{}.{}".format(*sys.version_info)
RISE_PERCENT: Final = 10
FALL_PERCENT: Final = 10
FILES: Final = 1000
REPEATS: Final = 7
NODE_SLACK: Final = 200
"""Calls by which a node's share of a sync may vary. Timing decides how many of a client's requests
overlap, and each further thread opens the database."""

Figures = dict[str, Counter[str]]
"""The parts of each figure, by its name."""


@pytest.fixture
def work() -> Iterator[Path]:
    """A directory that is equally deep in every run, because a client checks each ancestor."""
    if shutil.which("strace") is None:
        pytest.skip("needs strace")
    if (recorded := json.loads(RECORD.read_text())["python"]) != PYTHON:
        pytest.skip(f"needs Python {recorded}, whose calls are recorded")
    with tempfile.TemporaryDirectory(prefix="aeorsync-counts-") as folder:
        yield Path(folder)


def start_meters(work: Path, *processes: NodeProcess | FolderProcess) -> list[Meter]:
    await_idle(*processes)
    meters = [Meter(work, running.process.pid) for running in processes]
    for meter in meters:
        meter.stop_time()
    take_all(meters)
    return meters


def take_all(meters: list[Meter]) -> list[Counts]:
    await_sleeping(*meters)
    return [meter.take() for meter in meters]


def figures_of(name: str, counts: Counts) -> Figures:
    return {
        f"{name}: Python calls": counts.calls,
        f"{name}: system calls": counts.system_calls,
    }


def medians(measure: Callable[[int], Figures]) -> Figures:
    """Repeat a small operation, because the first run fills caches and some runs do upkeep."""
    runs = [measure(number) for number in range(REPEATS)]
    return {
        name: sorted((run[name] for run in runs), key=Counter.total)[REPEATS // 2]
        for name in runs[0]
    }


def find_deviations(figures: Figures, record: dict[str, int]) -> list[str]:
    deviations = []
    for name, parts in figures.items():
        total, recorded = parts.total(), record.get(name, 0)
        if abs(total - recorded) <= (NODE_SLACK if ", node:" in name else 0):
            continue
        change = f"{name}: {total:,}, recorded {recorded:,}"
        if total * 100 >= recorded * (100 + RISE_PERCENT):
            largest = "".join(f"\n{count:>10,}  {part}" for part, count in parts.most_common(15))
            deviations.append(f"{change}. Remove the new work, or justify it. Largest:{largest}")
        elif total * 100 <= recorded * (100 - FALL_PERCENT):
            deviations.append(f"{change}. Record this gain, so that it is kept.")
    return deviations


def check(figures: Figures) -> None:
    record = json.loads(RECORD.read_text())
    if os.environ.get("TEST_RECORD"):
        totals = {name: parts.total() for name, parts in figures.items()}
        record = {"python": PYTHON, "figures": record["figures"] | totals}
        RECORD.write_text(json.dumps(record, indent=2, sort_keys=True) + "\n")
    if deviations := find_deviations(figures, record["figures"]):
        advice = f"To record the new figures, run `{RECORD_COMMAND}`."
        pytest.fail("\n".join([*deviations, advice]), pytrace=False)


def measure_request(
    name: str, method: str, node: NodeProcess, meters: list[Meter], key: str | None = None
) -> Figures:
    """Count the work of all nodes for a request about 1 KiB, on an open connection."""
    size = 1024 if method == "PUT" else 0
    fields = f"Host: node\r\nAuthorization: Bearer {key or node.key}\r\n"
    fields += f"Content-Length: {size}\r\n" if size else ""
    with socket.create_connection(("127.0.0.1", node.port), timeout=60) as connection:

        def measure(number: int) -> Figures:
            head = f"{method} /files/small/{number}.bin HTTP/1.1\r\n{fields}\r\n"
            connection.sendall(head.encode() + seeded_bytes(size))  # the node needs one read
            with HTTPResponse(connection) as response:
                response.begin()
                assert (response.status, bool(response.read())) == (201 if size else 200, True)
            return figures_of(name, sum(take_all(meters), Counts()))

        return medians(measure)


def test_a_small_put_and_get_cost_what_is_recorded(work: Path) -> None:
    with NodeProcess(work / "node", **counted(work)) as node:
        meters = start_meters(work, node)
        put = measure_request("small PUT", "PUT", node, meters)
        get = measure_request("small GET", "GET", node, meters)
    check(put | get)


def test_a_put_by_a_member_costs_what_is_recorded(work: Path) -> None:
    with NodeProcess(work / "node", **counted(work)) as node:
        code = node.post("/invitations", person="small", sign_in=True)["code"]  # owns /small
        with httpx.Client(
            base_url=node.url, headers={"Origin": node.url}, trust_env=False, timeout=60
        ) as browser:
            browser.post("/console/session", json={"key": code}).raise_for_status()
            key = browser.post("/auth/keys", json={"label": "app"}).json()["key"]
        meters = start_meters(work, node)
        figures = measure_request("small PUT by a member", "PUT", node, meters, key)
    check(figures)


def test_a_replicated_file_costs_what_is_recorded(work: Path) -> None:
    with pair(work, **counted(work)) as (a, b):
        figures = measure_request("replicated file", "PUT", a, start_meters(work, a, b))
        assert len(b.paths()) == REPEATS
    check(figures)


def measure_sync(name: str, work: Path, folder: FolderProcess, node: Meter) -> Figures:
    environment = folder.environment | counted(work, is_time_stopped=True)
    with subprocess.Popen(folder.command(), stdout=subprocess.DEVNULL, env=environment) as client:
        assert client.wait(200) == 0
    counts = Meter(work, client.pid).take()
    # One more of these for each file would be less than a tenth of all system calls.
    stats = {call: count for call, count in counts.system_calls.items() if "stat" in call}
    return {
        **figures_of(f"{name}, client", counts),
        f"{name}, client: stat calls": Counter(stats),
        **figures_of(f"{name}, node", *take_all([node])),
    }


def test_syncing_a_folder_costs_what_is_recorded(work: Path) -> None:
    with NodeProcess(work / "node", **counted(work)) as node:
        [meter] = start_meters(work, node)
        a, b = (FolderProcess(work, name, f"{node.url}/many", node.key or "") for name in "ab")
        make_tiny(a.root, FILES)
        figures = measure_sync("upload of 1,000 files", work, a, meter)
        figures |= measure_sync("download of 1,000 files", work, b, meter)
        assert len(list(b.root.rglob("*.txt"))) == FILES
        measure_sync("first sync after the download", work, b, meter)
        figures |= measure_sync("idle sync of 1,000 files", work, b, meter)
    check(figures)


def make_home(work: Path, node: NodeProcess) -> FolderProcess:
    """Return the home of the owner of ``/saves``, which has one share."""
    folder = FolderProcess(
        work, "a", f"{node.url}/saves", accept(node, None, person="saves", sign_in=True).key
    )
    accept(node, None, person="other", sign_in=True)
    node.post("/auth/shares", path="/other", person="saves", role="edit")
    config = work / "home.toml"
    config.write_text(f'[[sync]]\nlocal = "{folder.root}"\nremote = "{folder.url}"\nhome = true\n')
    start = [sys.executable, "-m", "aeorsync", "sync", "--all", "--config", str(config)]
    folder.command = lambda *more: [*start, *more]  # type: ignore[method-assign]
    return folder


def measure_save(work: Path, kind: str) -> Figures:
    with NodeProcess(work / "node", **counted(work)) as node:
        folder = FolderProcess(work, "a", f"{node.url}/saves", node.key or "")
        if kind == "home":
            folder = make_home(work, node)
        folder.environment |= counted(work)
        (folder.root / "saved.txt").write_text("first")
        folder.start()
        try:
            meters = start_meters(work, node, folder)

            def measure(number: int) -> Figures:
                text = f"edit {number}".encode()
                (folder.root / "saved.txt").write_bytes(text)
                wait_until(lambda: node.read("/saves/saved.txt") == text)
                _, client = take_all(meters)
                functions = [
                    call
                    for call in client.calls
                    if call.startswith("aeorsync/") and not call.endswith((">", "()"))
                ]
                return figures_of("saved file, client", client) | {
                    "saved file, client: functions": Counter(functions),
                    "saved file, client: files": Counter({f.partition(":")[0] for f in functions}),
                }

            return medians(measure)
        finally:
            folder.kill()


def test_a_saved_file_runs_as_much_code_as_is_recorded_also_in_a_home(work: Path) -> None:
    plain = measure_save(work, "plain")
    check(plain)
    with tempfile.TemporaryDirectory(prefix="aeorsync-counts-") as other:
        home = measure_save(Path(other), "home")
    for name, parts in plain.items():
        assert home[name].total() <= parts.total() * 1.05, home[name] - parts


@pytest.mark.parametrize(
    ("count", "advice"), [(900, "Record"), (901, None), (1099, None), (1100, "Remove")]
)
def test_a_figure_may_differ_by_less_than_a_tenth(count: int, advice: str | None) -> None:
    deviations = find_deviations({"PUT": Counter(fsync=count)}, {"PUT": 1000})
    assert [advice in text for text in deviations] == ([True] if advice else [])
