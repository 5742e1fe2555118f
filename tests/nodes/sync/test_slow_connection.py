"""Synced folders on a slow connection: small files never wait for large ones."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.seeded import seeded_bytes
from tools.folders.clients import FolderProcess

FILM = 20_000_000
RATE = 1_000_000.0


Keeper = Callable[..., FolderProcess]


@pytest.fixture
def keeper(node: NodeProcess, tmp_path: Path) -> Keeper:
    """A factory for clients that sync one folder, directly or through another address."""

    def make(name: str, url: str = node.url) -> FolderProcess:
        return FolderProcess(tmp_path, name, f"{url}/{tmp_path.name}", node.key or "")

    return make


def reads(path: Path, data: bytes) -> bool:
    return path.is_file() and path.read_bytes() == data


def test_small_files_overtake_a_large_transfer_and_the_status_stays_waiting(
    node: NodeProcess, keeper: Keeper
) -> None:
    with Relay(node.port, RATE) as line, keeper("far", line.url) as far, keeper("near") as near:
        far.start()
        near.start()
        (far.root / "first").write_text("1")
        await_idle(node, far, near)
        assert reads(near.root / "first", b"1")
        for source, sink, name in ((far, near, "up"), (near, far, "down")):
            line.rate, film = RATE, seeded_bytes(FILM)
            # A write that stalls in the folder would be synced as a shorter file first.
            (source.root.parent / name).write_bytes(film)
            (source.root.parent / name).rename(source.root / name)
            wait_until(lambda: on_its_way(far, name))  # noqa: B023
            assert far.aeorsync("sync", "status").returncode == 31
            for number in range(2):
                for one, other in ((far, near), (near, far)):
                    note = f"{name} {number} of {one.name}"
                    (one.root / note).write_text(note)
                    wait_until(lambda: reads(other.root / note, note.encode()))  # noqa: B023
            assert not (sink.root / name).exists()
            line.rate = 0
            wait_until(lambda: reads(sink.root / name, film))  # noqa: B023
            far.await_in_sync()
        assert far.aeorsync("sync", "status").returncode == 0


def test_sync_finishes_although_ignore_rules_change_during_large_transfers(
    node: NodeProcess, keeper: Keeper
) -> None:
    with Relay(node.port, 2 * RATE) as line, keeper("a", line.url) as a, keeper("b") as b:
        b.start()
        # Each file is committed after a separate scan.
        for number in range(7):
            (a.root / f"{number}").write_bytes(seeded_bytes(1_200_000 + 100_000 * number))
        (a.root / "film").write_bytes(seeded_bytes(FILM // 2))
        with ThreadPoolExecutor() as pool:
            ending = pool.submit(a.once, timeout=30)
            wait_until((b.root / "6").exists)
            (a.root / ".aeorsyncignore").write_text("*.o\n")
            assert ending.result().returncode == 0
        wait_until((b.root / "film").exists)


def test_large_transfer_is_cancelled_when_the_file_is_deleted_or_ignored(
    node: NodeProcess, keeper: Keeper
) -> None:
    with Relay(node.port) as line, keeper("far", line.url) as far, keeper("near") as near:
        (near.root / "film").write_bytes(seeded_bytes(FILM))
        near.once()
        line.rate = RATE
        far.start()
        wait_until(lambda: on_its_way(far, "film"))
        (near.root / "film").unlink()
        near.once()
        far.await_in_sync()
        assert line.bytes_returned < FILM
        wait_until(lambda: not [*far.root.iterdir()])
        (far.root / "secret").write_bytes(seeded_bytes(FILM))
        wait_until(lambda: on_its_way(far, "secret"))
        (far.root / ".aeorsyncignore").write_text("secret\n")
        far.await_in_sync()
        assert line.bytes_forwarded < FILM


def on_its_way(folder: FolderProcess, name: str) -> bool:
    standing = folder.note()
    return standing["state"] == "waiting" and name in {one["path"] for one in standing["late"]}


def test_continuously_written_log_syncs_while_it_is_open(keeper: Keeper) -> None:
    with keeper("a") as a, keeper("b") as b:
        a.start()
        b.start()
        (a.root / "first").write_text("1")
        await_idle(a, b)
        assert reads(b.root / "first", b"1")
        seen: set[bytes] = set()
        told = []
        with (a.root / "log").open("w") as log:
            began = time.monotonic()
            number = 0
            while len(seen) < 3 and time.monotonic() - began < 16:  # due after about 11 s
                log.write(f"line {number}\n")
                log.flush()
                number += 1
                time.sleep(0.3)
                if number % 10 == 0:
                    told += a.status()["late"]
                if (b.root / "log").exists():
                    seen.add((b.root / "log").read_bytes())
        whole = (a.root / "log").read_bytes()
        assert len(seen) >= 3, "it hardly ever came"
        assert ("log", "writing") in {(one["path"], one["why"]) for one in told}
        assert all(whole.startswith(part) and part.endswith(b"\n") for part in seen if part)
        wait_until(lambda: reads(b.root / "log", whole))


def test_continuously_written_ignored_log_does_not_leave_the_folder_waiting(
    keeper: Keeper,
) -> None:
    with keeper("a") as a:
        (a.root / ".aeorsyncignore").write_text("*.log\n")
        a.start()
        a.await_in_sync()
        passes = sum(event["event"] == "pass-started" for event in a.events())
        with (a.root / "b.log").open("w") as log:
            for _ in range(20):
                log.write("line\n")
                log.flush()
                time.sleep(0.2)
            assert a.status()["state"] == "in-sync"
        # One pass for the new name, and one for the final content.
        assert sum(event["event"] == "pass-started" for event in a.events()) <= passes + 2


def test_file_open_for_writing_is_reported_as_waiting_instead_of_replaced(keeper: Keeper) -> None:
    with keeper("a") as a, keeper("b") as b:
        (a.root / "sheet").write_text("old")
        a.once()
        b.once()
        with (b.root / "sheet").open("r+"):
            (a.root / "sheet").write_text("newer")
            a.once()
            told = b.once()
            assert (told.returncode, b.status()["state"]) == (31, "waiting")
            assert "sheet" in told.stdout
            assert (b.root / "sheet").read_text() == "old"
        assert b.once().returncode == 0
        assert (b.root / "sheet").read_text() == "newer"
