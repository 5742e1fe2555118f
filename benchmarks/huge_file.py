"""`./scripts/bench huge-file`: the peak memory of each process that handles one huge file.

The file goes from a synced folder through two nodes to a second synced folder, and is then edited.
`put`, `get`, `verify` and `backup` handle it too.

By default, the figures are *modeled*. Memory follows the number of chunks and not their bytes, so
the processes cut a small file into as many tiny chunks as a file of 10 or 100 GiB has. Buffers
that are limited in bytes then hold more chunks than usual, so the model overstates memory a
little. With `--gib N`, a real file of N GiB is used instead. That needs six times N of disk.

The second node pulls, unless `--rows` has `push`. With `limited` in `--rows`, the clients have a
key that is limited to one folder, and the first node has a path filter for the second.
"""

import filecmp
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from benchmarks import measuring
from benchmarks.folder import MIB, client, make_big
from benchmarks.measuring import Figures, NodeProcess, WrongError
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import is_active, root_of, wait_until
from tests.support.processes.patches import patched
from tools.folders.clients import FolderProcess

MAX_PEAK_MIB: Final = 300
MODELED_GIB: Final = (10, 100)
_CHUNKS_PER_GIB: Final = 6554
_TINY_CHUNK_BYTES: Final = 1455
"""The measured average for `_TINY_CHUNKS`. A node refuses files with an average below 1 KiB."""
_TINY_CHUNKS: Final = (
    "import pyfastcdc, aeorsync.core.chunks.chunking as chunking",
    "chunker = pyfastcdc.FastCDC(avg_size=1024, min_size=1024, max_size=2048)",
    "chunking._get_chunker = lambda: chunker",
    "chunking.Chunking.longest = 2048",
    # Request more chunks at a time, or a download would take ten thousand requests.
    "import aeorsync.device.folder.download.large_files as m; m._AVERAGE_CHUNK_SIZE = 4096",
    # Treat all stored chunks as old, as they are when an archived file is edited.
    "import aeorsync.node.storage.store.embedded as store; store.TOUCH_MS = 0",
)
_EDITS: Final = 100
_STEP_TIMEOUT_S: Final = 4 * 3600


def bench_huge_file(folder: Path, figures: Figures) -> None:
    """Measure the model at two sizes, or one real file."""
    if gib := figures.wanted.gib:
        _Trial(folder / "huge", figures, f"{gib:g} GiB", {}).run(int(gib * measuring.GIB))
        return
    for gib in MODELED_GIB:
        size = max(measuring.scaled(gib * _CHUNKS_PER_GIB * _TINY_CHUNK_BYTES), 4 * MIB)
        _Trial(folder / "huge", figures, f"{gib} GiB, modeled", patched(*_TINY_CHUNKS)).run(size)


class _Trial:
    """One file's way through all processes."""

    def __init__(self, work: Path, figures: Figures, title: str, patch: dict[str, str]) -> None:
        self._work = work
        self._figures = figures
        self._title = title
        self._patch = patch
        self._nodes: dict[str, NodeProcess] = {}

    def run(self, size: int) -> None:
        self._work.mkdir()
        # A node that cannot be reached pushes its changes.
        nowhere = ("--advertise-url", f"http://127.0.0.1:{free_port()}")
        flags = nowhere if "push" in self._figures.wanted.rows else ()
        with (
            NodeProcess(self._work / "b", **self._patch) as second,
            second.start_peer(self._work / "a", *flags, **self._patch) as first,
        ):
            self._nodes = {"first node": first, "second node": second}
            key = self._configure(first, second)
            writer, reader = (
                self._client("writer", first, key),
                self._client("reader", second, key),
            )
            original, copy = writer.root / "huge.bin", reader.root / "huge.bin"
            make_big(original, size)
            self._sync_through("new file", writer, reader)
            _require_equal(original, copy)
            _edit(original)
            self._sync_through("edit", writer, reader)
            _require_equal(original, copy)
            copy.unlink()
            self._put_and_get(writer, reader, original)
        self._nodes = {}
        shutil.rmtree(writer.root)
        self._command("verify", writer, "verify", "-D", first.data)
        backup = (self._work / "backup", "-D", first.data, "--same-disk", "--manual")
        self._command("backup", writer, "backup", "init", *backup)
        shutil.rmtree(self._work)

    def _configure(self, first: NodeProcess, second: NodeProcess) -> str:
        """Apply the wanted rows, and return the key of the clients."""
        rows, key = self._figures.wanted.rows, first.key or ""
        wait_until(lambda: is_active(first))
        if "limited" in rows:
            key = first.post("/auth/keys", rules=[{"/synced/**": "crudlify"}])["key"]
            first.change(second, excludes=["/other/**"])
        self._await_replication()
        return key

    def _client(self, name: str, node: NodeProcess, key: str) -> FolderProcess:
        synced = client(self._work, name, node, "/synced")
        synced.environment |= {**self._patch, "AEORSYNC_KEY": key}
        return synced

    def _sync_through(self, step: str, writer: FolderProcess, reader: FolderProcess) -> None:
        with self._measuring_nodes(f"{step}, upload and replication"):
            self._command(f"{step}, upload", writer, "sync", writer.root, writer.url)
            self._await_replication()
        with self._measuring_nodes(f"{step}, download"):
            self._command(f"{step}, download", reader, "sync", reader.root, reader.url)

    def _put_and_get(self, writer: FolderProcess, reader: FolderProcess, original: Path) -> None:
        copy = self._work / "copy.bin"
        with self._measuring_nodes("put and get"):
            self._command("put", writer, "put", original, f"{writer.url}/put.bin")
            self._await_replication()
            self._command("get", reader, "get", f"{reader.url}/put.bin", "-o", copy)
        _require_equal(original, copy)
        copy.unlink()

    def _await_replication(self) -> None:
        deadline = time.monotonic() + _STEP_TIMEOUT_S
        while len({root_of(node) for node in self._nodes.values()}) > 1:
            if time.monotonic() > deadline:
                raise WrongError("the file did not reach the second node")
            time.sleep(0.5)

    def _command(self, step: str, user: FolderProcess, *words: str | Path) -> None:
        """Run a command, and report its peak."""
        command = [sys.executable, "-m", "aeorsync", *map(str, words)]
        with (
            user.log_file.open("wb") as log,
            subprocess.Popen(command, stdout=log, stderr=log, env=user.environment) as process,
        ):
            peak = measuring.peak_mib_until_exit(process.pid)
        if process.returncode:
            raise WrongError(f"{step} failed: {user.log_file.read_text()[-2000:]}")
        self._report(f"{step}: command", peak)

    @contextmanager
    def _measuring_nodes(self, step: str) -> Iterator[None]:
        """Report the peak of each node during the block."""
        for node in self._nodes.values():
            Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")  # resets the peak
        yield
        for name, node in self._nodes.items():
            self._report(f"{step}: {name}", measuring.peak_mib(node))

    def _report(self, name: str, peak: float) -> None:
        target = f"<= {MAX_PEAK_MIB}"
        self._figures.add(f"{self._title}, {name}", peak, "MiB", target, met=peak <= MAX_PEAK_MIB)


def _edit(path: Path) -> None:
    """Overwrite a few bytes at places all over a file."""
    size = path.stat().st_size
    with path.open("r+b") as file:
        for number in range(_EDITS):
            os.pwrite(file.fileno(), b"edited", size * number // _EDITS)


def _require_equal(original: Path, copy: Path) -> None:
    filecmp.clear_cache()
    if not filecmp.cmp(original, copy, shallow=False):
        raise WrongError(f"{copy} differs from {original}")


HUGE_FILE_WORKS = {"huge-file": bench_huge_file}
