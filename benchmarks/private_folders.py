"""Compares a private folder with a plain one: network traffic, elapsed time and CPU time."""

import random
import shutil
import statistics
from pathlib import Path

from benchmarks import measuring
from benchmarks.deltas import counted
from benchmarks.folder import MIB, Run, client, make_big, make_small, run, same, settled
from benchmarks.measuring import Figures, NodeProcess, WrongError
from tests.support.loopback.relay import Relay
from tools.folders.clients import FolderProcess

WAYS = ("private", "plain")
SOURCE = Path(__file__).parents[1] / "aeorsync"


def bench_private(folder: Path, figures: Figures) -> None:
    """Both ways in turns, through the same node."""
    with NodeProcess(folder / "private-node") as node:
        for way in WAYS:
            _measure_bytes(folder, node, way, figures)
        for size in (50, 500):
            _measure_times(folder, node, measuring.scaled(size), figures)
        _measure_times(folder, node, 0, figures)


def _home(folder: Path, name: str, node: NodeProcess, way: str, top: str) -> FolderProcess:
    """Return a home that has its key: the second of argon2id is paid once, not for each sync."""
    home = client(folder, f"{top}-{way}-{name}", node, f"/{top}-{way}")
    home.environment["AEORSYNC_PASSPHRASE"] = "for the bench"
    home.once(*["--private"] * (way == "private")).check_returncode()
    return home


def _measure_bytes(folder: Path, node: NodeProcess, way: str, figures: Figures) -> None:
    home = _home(folder, "a", node, way, "bytes")
    with Relay(node.port) as relay:
        home.url = f"{relay.url}/bytes-{way}"

        def note(what: str) -> None:
            size = counted(relay, lambda: run(home))
            figures.add(f"{what}, {way}", size / 1000, "kB", "", met=True)

        data = random.Random(3).randbytes(measuring.scaled(50_300_000))
        (home.root / "big").write_bytes(data)
        note("50.3 MB that do not compress")
        (home.root / "big").write_bytes(data[: len(data) // 2] + b"12345" + data[len(data) // 2 :])
        note("5 bytes inserted into them")
        shutil.copytree(SOURCE, home.root / "text", ignore=shutil.ignore_patterns("__pycache__"))
        size = sum(path.stat().st_size for path in (home.root / "text").rglob("*.*"))
        note(f"{size / 1e6:.1f} MB of source and text")
        make_small(home.root, 100)
        run(home)
        (home.root / "d00000").rename(home.root / "renamed")
        note("a folder of 100 files renamed")


def _measure_times(folder: Path, node: NodeProcess, mib: int, figures: Figures) -> None:
    """Send and read one new file of so many MiB; for 0, 10,000 small ones."""
    homes = {way: [_home(folder, name, node, way, f"t{mib}") for name in "ab"] for way in WAYS}
    runs: dict[tuple[str, str], list[Run]] = {}
    for turn in range(figures.wanted.rounds):
        for way in WAYS[:: 1 if turn % 2 else -1]:
            one, other = homes[way]
            if mib:
                make_big(one.root / f"big{turn}", mib * MIB, seed=1000 * mib + turn)
            else:
                make_small(one.root / f"small{turn}", measuring.scaled(10_000), seed=turn)
            for what, home in (("send", one), ("read", other)):
                settled()
                runs.setdefault((what, way), []).append(run(home))
    for one, other in homes.values():
        if not same(one.root, other.root):
            raise WrongError(f"{one.root} and {other.root} are not the same")
        shutil.rmtree(one.root)
        shutil.rmtree(other.root)
    for what in ("send", "read"):
        name = f"{what} {mib} MiB" if mib else f"{what} 10 000 small files"
        private, plain = (statistics.median(x.seconds for x in runs[what, way]) for way in WAYS)
        figures.add(f"{name}, plain", plain, "s", "", met=True)
        ratio = private / plain
        figures.add(f"{name}, private", ratio, "times", "<= 1.5", met=ratio <= 1.5)
        private, plain = (statistics.median(x.cpu_seconds for x in runs[what, w]) for w in WAYS)
        figures.add(f"{name}, private: its processor", private / plain, "times", "", met=True)


PRIVATE_WORKS = {"private": bench_private}
