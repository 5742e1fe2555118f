"""`./scripts/bench mount mount-million`: `aeorsync mount`, and `rclone mount` over our WebDAV.

`mount-first` compares the first mount with that of each `--baseline`, another version's directory.

The two programs take turns on the same node. Every measurement starts a new mount with an empty
cache. Processor time is that of the mount's process.
"""

import asyncio
import compileall
import os
import random
import shutil
import statistics
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.core.chunks.chunking import AVERAGE_CHUNK
from aeorsync.core.hashing import chunk_id, hasher
from aeorsync.wire import blobs, framing
from aeorsync.wire.limits import KIB, MIB
from aeorsync.wire.sync import FRAMES_TYPE
from benchmarks import growth, programs
from benchmarks.arithmetic import Samples, ratio
from benchmarks.measuring import (
    CLIENTS,
    Figures,
    WrongError,
    cpu_seconds,
    process_peak_mib,
    process_seconds,
    put_many,
    scaled,
)
from benchmarks.other_tools import RCLONE
from benchmarks.recording import ROOT, markdown
from tests.support.folders.mounted import MountProcess
from tests.support.loopback.relay import Relay
from tests.support.nodes.processes import NodeProcess, wait_until

TREE_FILES: Final = 10_000
SEQUENTIAL_BYTES: Final = 500_000_000
HUGE_BYTES: Final = 10_000_000_000
MANY_FILES: Final = 1_000_000
_RANGE_BYTES: Final = 64 * KIB
_CHUNK_BYTES: Final = AVERAGE_CHUNK
_DISTINCT_CHUNKS: Final = 64
_CHANGE_TIMEOUT_S: Final = 5
_FIRST_MOUNT_TIMEOUT_S: Final = 1800
_POLL_S: Final = 0.005
_TICK_S: Final = 0.01
"""The resolution of processor times."""
_OURS: Final = "aeorsync"
_RCLONE: Final = "rclone"
_CURRENT: Final = "this version"


@dataclass(frozen=True)
class _Mounted:
    path: Path
    pid: int

    @property
    def cpu_seconds(self) -> float:
        return process_seconds(self.pid)


_Mounter = Callable[[Path, str, str, str], AbstractContextManager[_Mounted]]
"""Mounts with a work directory, a server's URL, a folder on that server, and a key."""


@contextmanager
def _mount_ours(work: Path, url: str, folder: str, key: str) -> Iterator[_Mounted]:
    with MountProcess(work, url + folder, key) as mount:
        assert mount.process is not None
        yield _Mounted(mount.path, mount.process.pid)


@contextmanager
def _mount_rclone(work: Path, url: str, folder: str, key: str) -> Iterator[_Mounted]:
    path = work.resolve() / "mount"
    path.mkdir(parents=True)
    words = [RCLONE, "mount", ":webdav:", path, "--vfs-cache-mode", "full", "--quiet"]
    words += ["--config", str(work / "rclone.conf"), "--cache-dir", str(work / "cache")]
    words += ["--webdav-url", f"{url}/dav{folder}", "--webdav-vendor", "owncloud"]
    with subprocess.Popen(words, env={**os.environ, "RCLONE_WEBDAV_BEARER_TOKEN": key}) as process:
        try:
            wait_until(lambda: path.is_mount() or process.poll() is not None)
            if process.poll() is not None:
                raise WrongError("rclone did not mount")
            yield _Mounted(path, process.pid)
        finally:
            subprocess.run(["fusermount3", "-uqz", path], check=False)
            process.kill()


class _Workloads:
    """The files on a node, and the measurements that use them."""

    def __init__(self, work: Path, node: NodeProcess) -> None:
        self._work = work
        self._node = node
        self._store_tree()
        self._sequential_hash = self._store_sequential_file()
        self._pattern = random.Random(1).randbytes(_DISTINCT_CHUNKS * _CHUNK_BYTES)
        self._store_huge_file()

    def list_tree(self, mounter: _Mounter, *, includes_start: bool = False) -> float:
        """Return the processor time of `ls -lR`. aeorsync fetches the names when it starts."""
        with self._mount(mounter, "/tree") as mount:
            before = 0 if includes_start else mount.cpu_seconds
            listing = subprocess.run(["ls", "-lR", mount.path], capture_output=True, check=True)
            if listing.stdout.count(b".dat\n") != scaled(TREE_FILES):
                raise WrongError("the listing is incomplete")
            return max(mount.cpu_seconds - before, _TICK_S)

    def read_sequentially(self, mounter: _Mounter) -> float:
        """Return the processor time for reading an uncached file."""
        with self._mount(mounter, "/sequential") as mount:
            before, digest = mount.cpu_seconds, hasher()
            with (mount.path / "file").open("rb", buffering=0) as file:
                while data := file.read(128 * KIB):
                    digest.update(data)
            if digest.digest() != self._sequential_hash:
                raise WrongError("the file has the wrong content")
            return max(mount.cpu_seconds - before, _TICK_S)

    def read_range(self, mounter: _Mounter) -> float:
        """Return the megabytes, in both directions, for a small read near a huge file's middle."""
        offset = scaled(HUGE_BYTES) // 2 + random.randrange(MIB)
        expected = (self._pattern * 2)[offset % len(self._pattern) :][:_RANGE_BYTES]
        with Relay(self._node.port) as relay, self._mount(mounter, "/huge", relay.url) as mount:
            (mount.path / "file").stat()
            before = _settled_traffic(relay)
            with (mount.path / "file").open("rb", buffering=0) as file:
                if os.pread(file.fileno(), _RANGE_BYTES, offset) != expected:
                    raise WrongError("the range has the wrong content")
            return (_settled_traffic(relay) - before) / 1e6

    def see_change(self, mounter: _Mounter) -> float:
        """Return the seconds until a file that was just read has the content of a remote edit."""
        self._node.put("/changing/file", b"old")
        with self._mount(mounter, "/changing") as mount:
            (mount.path / "file").read_bytes()
            began = time.perf_counter()
            self._node.put("/changing/file", b"edited")
            while (waited := time.perf_counter() - began) < _CHANGE_TIMEOUT_S:
                if (mount.path / "file").read_bytes() == b"edited":
                    return waited
                time.sleep(_POLL_S)
            return _CHANGE_TIMEOUT_S

    @contextmanager
    def _mount(self, mounter: _Mounter, folder: str, url: str = "") -> Iterator[_Mounted]:
        with mounter(self._work, url or self._node.url, folder, self._node.key or "") as mount:
            yield mount
        shutil.rmtree(self._work)

    def _store_tree(self) -> None:
        paths = (f"/files/tree/d{at // 100}/f{at}.dat" for at in range(scaled(TREE_FILES)))
        asyncio.run(put_many(self._node, {path: path.encode() for path in paths}, CLIENTS))

    def _store_sequential_file(self) -> bytes:
        content = os.urandom(scaled(SEQUENTIAL_BYTES))
        self._node.put("/sequential/file", content)
        return hasher().update(content).digest()

    def _store_huge_file(self) -> None:
        """Commit a file that repeats a few chunks, and so needs little disk space."""
        starts = range(0, len(self._pattern), _CHUNK_BYTES)
        chunks = [self._pattern[start : start + _CHUNK_BYTES] for start in starts]
        ids = b"".join(map(chunk_id, chunks)) * -(-scaled(HUGE_BYTES) // len(self._pattern))
        request = blobs.CommitRequest(files=[blobs.CommitFile(path="/huge/file", chunk_ids=ids)])
        frames = [
            framing.encode(framing.Kind.HEADER, msgspec.msgpack.encode(request)),
            *(framing.encode_chunk(chunk_id(x), framing.Codec.RAW, len(x), x) for x in chunks),
            framing.encode(framing.Kind.END, b"\x80"),
        ]
        self._node.request(
            "POST",
            "/blobs/commit",
            content=b"".join(frames),
            headers={"Content-Type": FRAMES_TYPE},
            timeout=600,
        ).raise_for_status()


def _settled_traffic(relay: Relay) -> int:
    """Return the bytes through a relay, once they have stopped growing."""
    before = -1
    while (total := relay.bytes_forwarded + relay.bytes_returned) != before:
        before = total
        time.sleep(0.5)
    return total


@dataclass(frozen=True)
class _Row:
    """A measurement. Its ``limit`` is absolute, or with ``is_relative`` a multiple of rclone's."""

    title: str
    unit: str
    measure: Callable[[_Workloads, _Mounter], float]
    limit: float
    is_relative: bool = False


_ROWS: Final = (
    _Row("`ls -lR` of 10,000 files", "CPU s", _Workloads.list_tree, 1, is_relative=True),
    _Row(
        "the same, including the first mount",
        "CPU s",
        partial(_Workloads.list_tree, includes_start=True),
        1,
        is_relative=True,
    ),
    _Row(
        "cold sequential read of 500 MB",
        "CPU s",
        _Workloads.read_sequentially,
        1.25,
        is_relative=True,
    ),
    _Row("64 KiB from the middle of 10 GB", "MB on the wire", _Workloads.read_range, 0.5),
    _Row("a remote edit becomes visible", "s", _Workloads.see_change, 1),
)


def bench_mount(folder: Path, figures: Figures) -> None:
    """Compare listing, reading and freshness with rclone, if it is installed."""
    mounters: dict[str, _Mounter] = {_OURS: _mount_ours}
    if programs.prepare("rclone", figures):
        mounters[_RCLONE] = _mount_rclone
    lines = []
    with NodeProcess(folder / "mount-node") as node:
        workloads = _Workloads(folder / "mount-work", node)
        for row in _ROWS:
            samples: dict[str, dict[int, float]] = {tool: {} for tool in mounters}
            for turn in range(figures.wanted.rounds):
                for tool in sorted(mounters, reverse=turn % 2 == 1):
                    samples[tool][turn] = row.measure(workloads, mounters[tool])
            lines.append(_report(row, samples[_OURS], samples.get(_RCLONE), figures))
    figures.tables.append(markdown(["", _OURS, _RCLONE, "ratio"], lines))


def _report(row: _Row, ours: Samples, theirs: Samples | None, figures: Figures) -> list[str]:
    """Add the figures of a row, and return its cells."""
    limit = None if row.is_relative else row.limit
    cells = [
        _add(figures, f"{row.title}: {_OURS}", list(ours.values()), row.unit, limit),
        "-",
        "-",
    ]
    if theirs is not None:
        cells[1] = _add(figures, f"{row.title}: {_RCLONE}", list(theirs.values()), row.unit)
        if row.unit == "s" and min(theirs.values()) == _CHANGE_TIMEOUT_S:
            cells[1] = f"not within {_CHANGE_TIMEOUT_S}"
        if row.is_relative:
            found = ratio(ours, theirs)
            values = found.low, found.median, found.high
            cells[2] = _add(figures, f"{row.title}: ratio", values, "", row.limit)
    return [f"{row.title}, {row.unit}", *cells]


def _add(
    figures: Figures, name: str, values: Sequence[float], unit: str, limit: float | None = None
) -> str:
    """Add the median of some values with their range, and return both as text."""
    median, low, high = statistics.median(values), min(values), max(values)
    target, is_met = ("", True) if limit is None else (f"<= {limit:g}", median <= limit)
    figures.add(name, median, unit, target, met=is_met, spread=(low, high))
    places = 0 if unit == "MiB" or median >= 10 else 2
    spread = f" ({low:.{places}f} to {high:.{places}f})" if len(values) > 1 else ""
    return f"{median:.{places}f}{spread}"


def bench_mount_million(folder: Path, figures: Figures) -> None:
    """Measure a million files with ten per folder. Folders cost more, as they exist locally."""
    work, count, lines = folder / "mount-million", scaled(MANY_FILES), []

    def add(title: str, values: Sequence[float], unit: str, limit: int | None = None) -> None:
        lines.append([f"{title}, {unit}", _add(figures, title, values, unit, limit)])

    work.mkdir()
    growth.seed(work / "node", "deep", count)
    with (
        NodeProcess(work / "node") as node,
        closing(MountProcess(work, node.url, node.key)) as mount,
    ):
        add("first mount", [_time_start(mount)], "s")
        add("peak memory of the first mount", [_peak_mib(mount)], "MiB", 300)
        add("`find` of all files", [_time_find(mount, count)], "s")
        add("peak memory after `find`", [_peak_mib(mount)], "MiB", 300)
        times, peaks = [], []
        for _ in range(figures.wanted.rounds):
            mount.stop()
            times.append(_time_start(mount))
            peaks.append(_peak_mib(mount))
        add("remount", times, "s", 2)
        add("peak memory of a remount", peaks, "MiB", 300)
    figures.tables.append(markdown(["a million files", _OURS], lines))


def bench_first_mount(folder: Path, figures: Figures) -> None:
    """Measure the first mount of a million files. Each version runs its own client and node."""
    data, work, key = folder / "mount-first-node", folder / "mount-first", None
    growth.seed(data, "deep", scaled(MANY_FILES))
    versions = {_CURRENT: ROOT} | {path.resolve().name: path for path in figures.wanted.baselines}
    samples: defaultdict[tuple[str, str, str], dict[int, float]] = defaultdict(dict)
    for source in versions.values():
        compileall.compile_dir(source / "aeorsync", quiet=2)
    for turn in range(figures.wanted.rounds):
        for version in sorted(versions, reverse=turn % 2 == 1):
            # Without a safe path, Python would prefer the package in the working directory.
            package = {"PYTHONPATH": str(versions[version].resolve()), "PYTHONSAFEPATH": "1"}
            with NodeProcess(data, "--gc-interval", "0", "--search", "off", **package) as node:
                key = node.key or key
                with closing(MountProcess(work, node.url, key, **package)) as mount:
                    for (title, unit), value in _measure_first_mount(mount, node).items():
                        samples[title, unit, version][turn] = value
            shutil.rmtree(work)
    for (title, unit, version), values in sorted(samples.items()):
        _add(figures, f"{title}: {version}", list(values.values()), unit)
        if version != _CURRENT:
            times = ratio(samples[title, unit, _CURRENT], values)
            name = f"{title}: {_CURRENT} / {version}"
            _add(figures, name, (times.low, times.median, times.high), "")


def _measure_first_mount(mount: MountProcess, node: NodeProcess) -> dict[tuple[str, str], float]:
    """Return the figures of a first mount, by title and unit."""
    mount.module = "aeorsync"  # other versions do not have the probe
    node_before = cpu_seconds(node)
    elapsed = _time_start(mount)
    assert mount.process is not None
    client, server = process_seconds(mount.process.pid), cpu_seconds(node) - node_before
    return {
        ("first mount", "s"): elapsed,
        ("processor time of the mount", "CPU s"): client,
        ("processor time of the node", "CPU s"): max(server, _TICK_S),
        ("processor time of both", "CPU s"): client + server,
        ("peak memory of the mount", "MiB"): _peak_mib(mount),
    }


def _time_start(mount: MountProcess) -> float:
    """Return the seconds from the start of the process until it has served a file's attributes."""
    began = time.perf_counter()
    mount.launch()
    file = mount.path / growth.path_of("deep", 0).lstrip("/")
    while mount.is_running and time.perf_counter() - began < _FIRST_MOUNT_TIMEOUT_S:
        if file.exists():
            return time.perf_counter() - began
        time.sleep(_POLL_S)
    raise WrongError(f"the mount did not start: {mount.output[-2000:]}")


def _time_find(mount: MountProcess, count: int) -> float:
    began = time.perf_counter()
    words = ["find", str(mount.path), "-type", "f", "-size", "+0", "-printf", "."]
    found = len(subprocess.run(words, capture_output=True, check=True).stdout)
    if found != count:
        raise WrongError(f"the mount shows {found} files instead of {count}")
    return time.perf_counter() - began


def _peak_mib(mount: MountProcess) -> float:
    """Return the peak memory of a mount, once it has finished its pass."""
    wait_until(
        lambda: '"pass-ended"' in mount.output.partition('"mounted"')[2], _FIRST_MOUNT_TIMEOUT_S
    )
    assert mount.process is not None
    return process_peak_mib(mount.process.pid)


MOUNT_WORKS = {
    "mount": bench_mount,
    "mount-million": bench_mount_million,
    "mount-first": bench_first_mount,
}
