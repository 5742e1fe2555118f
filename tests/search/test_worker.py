"""A file that crashes its text extractor affects no other file."""

import os
import resource
import signal
from collections.abc import Iterator
from contextlib import suppress
from io import BytesIO
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile

import pytest

from aeorsync.node.search.worker import IndexerProcess
from aeorsync.runtime.worker import MEMORY_LIMIT, WorkerExitedError
from aeorsync.system import processes
from tests.search import samples


@pytest.fixture
def worker(tmp_path: Path) -> Iterator[IndexerProcess]:
    made = IndexerProcess(tmp_path / "search.sqlite3")
    yield made
    made.close()


def pid(worker: IndexerProcess) -> int:
    assert worker._process is not None
    return worker._process.pid


def test_indexer_starts_on_demand_with_low_priority(worker: IndexerProcess) -> None:
    assert worker._process is None
    worker.call("put", [(b"a.txt", b"h" * 32)], (), (b"", None), b"")
    assert os.getpriority(os.PRIO_PROCESS, pid(worker)) >= 10
    for at in range(5):
        worker.call("buffer_file_bytes", at * 250_000, b"word " * 50_000)
    worker.call("extract_text", 1, "text")
    assert worker.call("counts") == [1, 1, 0, 0]


def test_worker_recovers_after_a_crash_or_timeout(worker: IndexerProcess) -> None:
    worker.call("put", [(b"a.txt", b"h" * 32)], (), (b"", None), b"here")
    os.kill(pid(worker), signal.SIGKILL)
    with pytest.raises(WorkerExitedError):
        worker.call("counts")
    assert worker.call("load_position") == b"here"
    os.kill(before := pid(worker), signal.SIGSTOP)
    with pytest.raises(WorkerExitedError, match="too long"):
        worker.call("counts", timeout_s=0.05)
    assert worker.call("load_position") == b"here"
    assert pid(worker) != before


def test_a_removed_file_is_noticed_and_a_closed_worker_starts_nothing(
    worker: IndexerProcess,
) -> None:
    worker.call("put", [(b"a.txt", b"")], (), (b"", None), b"here")
    before = pid(worker)
    worker.stop_if_file_is_lost()
    assert pid(worker) == before
    worker.path.unlink()
    worker.stop_if_file_is_lost()
    assert worker.call("load_position") is None
    worker.close()
    with pytest.raises(WorkerExitedError, match="shutting down"):
        worker.call("counts")


def test_decompression_bomb_affects_only_its_own_file(worker: IndexerProcess) -> None:
    worker.call("put", [(b"a.odt", b"h" * 32), (b"b.odt", b"i" * 32)], (), (b"", None), b"")
    pages = int(Path(f"/proc/{pid(worker)}/statm").read_text().split()[0])
    most = pages * resource.getpagesize() + (40 << 20)  # instead of 1 GiB
    resource.prlimit(pid(worker), resource.RLIMIT_AS, (most, most))
    file = BytesIO()
    with ZipFile(file, "w", ZIP_DEFLATED, compresslevel=1) as made:
        made.writestr("content.xml", b"<a>" + b" " * (50 << 20) + b"</a>")
    for text, data in (1, file.getvalue()), (2, samples.odt("a word")):
        worker.call("buffer_file_bytes", 0, data)
        with suppress(WorkerExitedError):
            worker.call("extract_text", text, "office")
    counts = worker.call("counts")
    assert counts[2:] in ([0, 1], [1, 0])  # recorded by the indexer process or by its parent


def test_a_process_that_cannot_start_says_why(tmp_path: Path) -> None:
    worker = IndexerProcess(tmp_path / "missing/search.sqlite3")
    for _ in range(2):
        with pytest.raises(WorkerExitedError, match=r"does not start: .*unable to open database"):
            worker.call("counts")
    worker.close()


def test_indexer_runs_when_limits_and_priority_cannot_be_set(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError(1, "Operation not permitted")

    monkeypatch.setattr(os, "nice", refuse)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    monkeypatch.setattr(resource, "setrlimit", refuse)
    processes.limit_worker(MEMORY_LIMIT)
