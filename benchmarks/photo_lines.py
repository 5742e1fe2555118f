"""`./scripts/bench photos`: an album goes from one watched folder to another on limited lines.

    sender ---- node (TLS) ---- receiver        Syncthing: sender ---- receiver

Each is a host of its own, in a network namespace with no route out, so this requires root. The
times count from the moment at which the album is moved into the sender's folder. Syncthing is
measured twice: once it is told to scan, and once its watcher waits for its default of 10 s.
Each row reports the Syncthing that delivers the last photo sooner. `--rows` gives the lines in
Mbit/s.
"""

import os
import shutil
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from itertools import product
from pathlib import Path
from typing import NamedTuple

from benchmarks import folder, programs, recording
from benchmarks.comparison_workloads import GROUPS
from benchmarks.measuring import Figures, WrongError, wait_until
from benchmarks.other_tools import Peer, SyncthingDaemon
from benchmarks.our_tools import TOP, until
from tests.support.networks.network import Network, address, on_a_network
from tests.support.nodes.processes import NodeProcess

_OURS = "aeorsync"
_NODE = 0
_COMPUTERS = {"sender": 1, "receiver": 2}
_USUAL_LINES = ("300", "1000")
_SYNCTHING_WATCHER_DELAY_S = 10
_POLL_S = 0.02

Announce = Callable[[], object]
"""Tells a tool that the album is in the sender's folder, unless the tool watches that folder."""
Start = Callable[[Network, Path], AbstractContextManager[Announce]]
"""Runs a tool on the hosts of a network, with its folders in a work directory."""


class Arrival(NamedTuple):
    """The seconds until the receiver has the first photo, and until it has all of them."""

    first_s: float
    last_s: float


@contextmanager
def _aeorsync(network: Network, work: Path) -> Iterator[Announce]:
    with ExitStack() as stack:
        with network.at(_NODE):
            flags = (*folder.TLS, "--host", address(_NODE))
            node = stack.enter_context(NodeProcess(work / "node", *flags))
        for name, host in _COMPUTERS.items():
            client = stack.enter_context(folder.client(work, name, node, TOP))
            client.url = f"https://{address(_NODE)}:{node.port}{TOP}"
            with network.at(host):
                client.start()
            folder.wait_until_idle(client)
        yield lambda: None


@contextmanager
def _syncthing(
    program: str, network: Network, work: Path, *, is_watching: bool
) -> Iterator[Announce]:
    with Peer(work, work / "sender", work / "receiver") as owner:
        daemons = {}
        for name, host in _COMPUTERS.items():
            (work / name).mkdir()
            with network.at(host):
                home = work / f"{name}.home"
                daemons[host] = SyncthingDaemon(program, owner, home, work / name, address(host))
        for host, daemon in daemons.items():
            with network.at(host):
                daemon.meet(*(other for other in daemons.values() if other is not daemon))
        sender = daemons[_COMPUTERS["sender"]]

        def scan() -> None:
            with network.at(_COMPUTERS["sender"]):
                sender.ask("POST", "/rest/db/scan?folder=work")

        with network.at(_COMPUTERS["sender"]), ThreadPoolExecutor(1) as thread:
            if is_watching:
                sender.watch(_SYNCTHING_WATCHER_DELAY_S)
            wait_until(sender.count_connections)
            time.sleep(2)  # for the first scan and the exchange of the empty indexes
            # The request returns only after the scan, when the first photos are on their way.
            scans: list[Future[None]] = []
            yield (lambda: None) if is_watching else lambda: scans.append(thread.submit(scan))
            for request in scans:
                request.result()


def _tools(syncthings: list[str]) -> Iterator[tuple[str, str, Start]]:
    """Yield the name in the table, the program and the start function of each tool."""
    yield _OURS, _OURS, _aeorsync
    for name in syncthings:
        yield "Syncthing, told to scan", name, partial(_syncthing, name, is_watching=False)
        yield "Syncthing, watching", name, partial(_syncthing, name, is_watching=True)


def _time_album(network: Network, work: Path, program: str, start: Start, album: Path) -> Arrival:
    sent, received = work / "sender" / album.name, work / "receiver" / album.name
    copies = [received / photo.name for photo in album.iterdir()]
    work.mkdir()
    with start(network, work) as announce:
        folder.settled(GROUPS["photos"].room)
        album.rename(sent)
        announce()
        first_s = until(lambda: any(map(Path.exists, copies)), _POLL_S)
        rest_s = _time_until_all_exist(copies)
        if not folder.same(sent, received):
            raise WrongError(f"{program} delivered other bytes than those of the album")
    sent.rename(album)
    shutil.rmtree(work)
    return Arrival(first_s, first_s + rest_s)


def _time_until_all_exist(files: list[Path]) -> float:
    """Return the seconds until then. Each wait is short, so that `until` keeps polling often."""
    return sum(until(file.exists, _POLL_S) for file in files)


def bench_photos(work: Path, figures: Figures) -> None:
    if os.geteuid() != 0:
        print("  skipped: network namespaces require root", file=sys.stderr)
        return
    wanted = figures.wanted
    syncthings = programs.prepare_syncthings(figures)
    lines = [int(row) for row in wanted.rows or _USUAL_LINES]
    album = work / "album"
    GROUPS["photos"].make(album)
    arrivals: dict[str, dict[str, list[Arrival]]] = defaultdict(lambda: defaultdict(list))
    with on_a_network(1 + len(_COMPUTERS)) as network:
        for _, mbit_per_s in product(range(wanted.rounds), lines):
            bytes_per_s = mbit_per_s * 1_000_000 // 8
            for host in _COMPUTERS.values():
                network.limit(host, bytes_per_s, bytes_per_s)
            for tool, program, start in _tools(syncthings):
                row = f"{mbit_per_s} Mbit/s, {tool}"
                arrival = _time_album(network, work / "photos", program, start, album)
                arrivals[row][program].append(arrival)
                print(f"  {row} ({program}): {arrival}", file=sys.stderr)
    _report(arrivals, figures)


def _report(arrivals: dict[str, dict[str, list[Arrival]]], figures: Figures) -> None:
    rows = []
    for row, by_program in arrivals.items():
        if _OURS in by_program:
            rounds = by_program[_OURS]
        else:
            rounds = programs.faster_syncthing(
                row, by_program, lambda rounds: [one.last_s for one in rounds], figures
            )
        cells = [row]
        for photo, seconds in zip(("first", "last"), zip(*rounds, strict=True), strict=True):
            median, fastest, slowest = statistics.median(seconds), min(seconds), max(seconds)
            name = f"{cells[0]}: {photo} photo"
            figures.add(name, median, "s", "", met=True, spread=(fastest, slowest))
            cells.append(f"{median:.1f} ({fastest:.1f} to {slowest:.1f})")
        rows.append(cells)
    figures.tables.append(recording.markdown(["seconds", "first photo", "last photo"], rows))


PHOTO_WORKS = {"photos": bench_photos}
