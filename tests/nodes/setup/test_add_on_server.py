"""``add`` on the server stores a folder once, or says why not and refuses what cannot fit."""

import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import Final

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.machines import SYSTEMCTL, Machine, Make, machine
from tests.support.commands.processes import COMMAND
from tests.support.commands.terminal import Terminal
from tests.support.disks.mounts import disk, run
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess, wait_until

__all__ = ["machine"]

MB: Final = 1_000_000
ONCE: Final = "These files are stored only once. Keep a backup"


class Server:
    """A computer with a node and the folder ``Media`` on one small disk."""

    def __init__(self, computer: Machine, node: NodeProcess, mounted: Path) -> None:
        self.computer, self.node, self.disk = computer, node, mounted
        self.media = mounted / "Media"
        self.media.mkdir()
        computer.run("login", node.url, "--key", node.key or "")

    def write(self, name: str, size: int) -> bytes:
        """Write a file that cannot be compressed."""
        content = Random(name).randbytes(size)
        (self.media / name).write_bytes(content)
        return content

    def free(self) -> int:
        run("sync", "--file-system", self.disk)
        return shutil.disk_usage(self.disk).free

    def add(self, *flags: str, code: int = 0) -> str:
        """Run ``add`` without a terminal, and return all its output."""
        done = self.computer.run_process("add", str(self.media), "--no-service", *flags, code=code)
        return done.stderr + done.stdout

    def add_at_terminal(self) -> Terminal:
        command = [*COMMAND, "add", str(self.media), "--no-service"]
        return Terminal(command, self.computer.environment)

    def require_unchanged(self) -> None:
        assert self.node.request("GET", "/files/Media/").status_code == 404
        assert not list(self.computer.home.rglob("aeorsync.toml"))


Start = Callable[[str], Server]


@pytest.fixture
def start(tmp_path: Path, machine: Make) -> Iterator[Start]:
    """Start a server whose disk has a given file system."""
    with ExitStack() as stack:

        def start_server(kind: str) -> Server:
            size = 100 * MB if kind == "ext4" else 400 * MB
            mounted = stack.enter_context(disk(kind, tmp_path / "disk", size)).path
            node = stack.enter_context(NodeProcess(mounted / "data"))
            computer = machine("nas", systemctl=SYSTEMCTL)
            stack.callback(computer.end)
            return Server(computer, node, mounted)

        yield start_server


@pytest.mark.parametrize("kind", ["btrfs", "xfs"])
def test_a_folder_larger_than_the_free_space_is_stored_once(start: Start, kind: str) -> None:
    server = start(kind)
    film = server.write("film.mkv", server.free() * 6 // 10)
    server.write("film.srt", 1000)
    before = server.free()
    output = server.add()
    assert_mentions(output, "format 4", "aeorsync move", ONCE)
    assert output.index("format 4") < output.index(ONCE)
    assert before - server.free() < len(film) // 10
    assert server.node.read("/Media/film.mkv") == film
    assert "format 4" not in server.add()


def test_a_folder_that_is_stored_once_says_that_it_waits_for_its_own_node(start: Start) -> None:
    server = start("xfs")
    server.add()
    server.node.stop()
    done = server.computer.run_process("sync", "--all", code=Exit.NODE_UNREACHABLE)
    assert_mentions(done.stderr + done.stdout, "the node on this machine", "Start that node")


def test_status_shows_what_is_stored_twice_and_add_renews_the_sharing(start: Start) -> None:
    server = start("btrfs")
    server.write("a.mkv", 3 * MB)
    rewritten = server.write("b.mkv", 2 * MB)
    server.write("notes.txt", 1000)
    sizes = {"once_bytes": 5 * MB, "twice_bytes": 0, "small_bytes": 1000, "is_exact": True}
    sizes["other_bytes"] = 0
    added = server.computer.ask("add", str(server.media), "--no-service")
    assert added["storage"]["sharing"] == sizes
    shown = server.computer.run("status")
    assert "5.0 MB stored once" in shown
    assert "twice" not in shown
    assert "aeorsync add" not in shown

    (server.media / "b.mkv").write_bytes(rewritten)
    [storage] = server.computer.ask("status")["storage"]
    assert storage["sharing"] == sizes | {"once_bytes": 3 * MB, "twice_bytes": 2 * MB}
    shown = server.computer.run("status")
    assert_mentions(shown, "2.0 MB stored twice", f"aeorsync add {server.media}")
    assert ONCE in server.add()
    assert server.computer.ask("status")["storage"][0]["sharing"] == sizes


def test_add_converts_a_folder_that_the_service_is_syncing(start: Start) -> None:
    server = start("btrfs")
    server.write("a.mkv", 3 * MB)
    with server.add_at_terminal() as terminal:
        terminal.await_text("Store the files once?")
        terminal.type("n\n")
        terminal.await_text("Continue?")
        terminal.type("\n")
        assert terminal.await_end() == 0
    assert "storage" not in server.computer.ask("status")
    assert "shared" not in run("filefrag", "-sv", server.media / "a.mkv")
    server.computer.run("service", "start", "sync")
    output = server.add()
    assert "format 4" in output
    assert ONCE in output or "still working" in output  # a busy machine may need longer
    wait_until(lambda: "shared" in run("filefrag", "-sv", server.media / "a.mkv"))


def test_a_folder_of_small_files_is_not_called_stored_once(start: Start) -> None:
    server = start("btrfs")
    server.write("main.c", 20_000)
    output = server.add()
    assert "20.0 kB in files too small" in output
    assert ONCE not in output


def test_small_files_that_cannot_fit_are_refused_on_a_disk_that_clones(start: Start) -> None:
    server = start("xfs")
    with (server.disk / "ballast").open("wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, server.free() - 30 * MB)
    for number in range(400):
        server.write(f"{number}.txt", 50_000)
    assert "needs about 20.0 MB" in server.add("--yes", code=Exit.FAILED)
    server.require_unchanged()


def test_a_folder_on_another_disk_gets_a_second_copy_and_a_reason(start: Start) -> None:
    server = start("btrfs")
    server.media = server.computer.with_notes()
    server.write("a.mkv", MB)
    output = server.add()
    assert_mentions(output, "second copy", "file system")
    assert "format 4" not in output
    assert ONCE not in output


def test_a_second_copy_that_cannot_fit_is_refused(start: Start) -> None:
    server = start("ext4")
    server.write("film.mkv", server.free() * 6 // 10)
    for flags in ((), ("--yes",), ("--json",)):
        output = server.add(*flags, code=Exit.FAILED)
        assert_mentions(output, "btrfs", "nothing was changed", "aeorsync put", "aeorsync mount")
    with server.add_at_terminal() as terminal:
        assert terminal.await_end() == Exit.FAILED
    server.require_unchanged()


def test_a_sparse_file_larger_than_the_disk_is_refused(start: Start) -> None:
    server = start("ext4")
    with (server.media / "image").open("wb") as image:
        image.truncate(200 * MB)
    assert "needs about 200.0 MB" in server.add("--yes", code=Exit.FAILED)


def test_downloads_that_cannot_fit_beside_the_node_are_refused(start: Start) -> None:
    server = start("ext4")
    server.node.put("/Media/film.mkv", Random(1).randbytes(server.free() * 6 // 10))
    assert "nothing was changed" in server.add("--yes", code=Exit.FAILED)
    assert not list(server.media.iterdir())


def test_ignored_files_need_no_space(start: Start) -> None:
    server = start("ext4")
    server.write("film.mkv", server.free() * 6 // 10)
    (server.media / ".aeorsyncignore").write_text("*.mkv\n")
    assert "may not fit" not in server.add()


def test_content_that_the_server_has_elsewhere_needs_no_space(start: Start) -> None:
    server = start("ext4")
    film = server.write("film.mkv", server.free() * 36 // 100)
    server.node.put("/old/film.mkv", film)
    assert server.free() < len(film)
    assert "may not fit" not in server.add()
    assert server.node.read("/Media/film.mkv") == film


def test_files_that_may_fit_once_compressed_are_added_only_on_request(start: Start) -> None:
    server = start("ext4")
    lines = server.free() // 200
    for number in range(10):
        (server.media / f"{number}.log").write_text(f"day {number} is ok\n" * lines)
    with server.add_at_terminal() as terminal:
        terminal.await_text("Try it anyway?")
        terminal.type("\n")
        assert terminal.await_end() == Exit.FAILED
    server.require_unchanged()
    assert_mentions(server.add("--yes"), "may not fit", "10 files are here")


def test_identical_files_count_once_before_a_folder_is_refused(start: Start) -> None:
    server = start("ext4")
    server.write("0.mkv", server.free() // 10)
    for number in range(1, 20):
        (server.media / f"{number}.mkv").hardlink_to(server.media / "0.mkv")
    assert "20 files are here" in server.add()
