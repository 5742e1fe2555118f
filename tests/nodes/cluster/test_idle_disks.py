"""Idle nodes write nothing, although they keep polling and pushing."""

from collections.abc import Callable
from pathlib import Path

from tests.support.aeordb.fake_node import AeorDB, serving
from tests.support.commands.processes import SOON
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import NodeProcess, is_active, wait_until


def size_and_time(path: Path) -> tuple[int, int] | None:
    """Return None for a temporary file that is gone by now. It still counts as a write."""
    try:
        status = path.stat()
    except FileNotFoundError:
        return None
    return status.st_size, status.st_mtime_ns


def file_states(folder: Path) -> dict[Path, tuple[int, int] | None]:
    """Return the size and time of all files, including logs. Reading changes ``-shm`` files."""
    paths = [path for path in folder.rglob("*") if not path.name.endswith("-shm")]
    return {path: size_and_time(path) for path in paths}


def await_silent_cycles(folder: Path, run_cycles: Callable[[], None]) -> None:
    """Wait until ``run_cycles`` changes no file; earlier work may still be finishing."""

    def writes_nothing() -> bool:
        before = file_states(folder)
        run_cycles()
        return file_states(folder) == before

    wait_until(writes_nothing)


def test_polls_and_pushes_of_idle_nodes_write_nothing(tmp_path: Path) -> None:
    unreachable = ("--advertise-url", f"http://127.0.0.1:{free_port()}")
    with (
        NodeProcess(tmp_path / "a", *SOON) as a,
        a.start_peer(tmp_path / "b", *SOON, *unreachable) as b,
    ):
        b.put("/pushed")
        wait_until(lambda: a.read("/pushed"))

        def poll_and_push_twice() -> None:
            for name in ("last_sync_at", "last_push_at") * 2:
                last = b.link(a)[name]
                wait_until(lambda name=name, last=last: b.link(a)[name] != last)

        await_silent_cycles(tmp_path, poll_and_push_twice)


def test_polls_between_an_idle_node_and_aeordb_write_nothing(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as ours, serving(AeorDB()) as theirs:
        theirs.join(ours.url, ours.key or "", theirs.url)
        theirs.peers[0].state = "active"
        wait_until(lambda: is_active(ours))
        ours.put("/ours")
        theirs.put("/theirs", b"1")
        wait_until(lambda: theirs.tick() or (ours.read("/theirs") and theirs.read("/ours")))
        await_silent_cycles(tmp_path, theirs.tick)
