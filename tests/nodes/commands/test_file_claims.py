"""No command of a user's computer says that the server has files that it lacks."""

import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.commands.machines import SYSTEMCTL, Machine, Make, machine
from tests.support.commands.processes import COMMAND
from tests.support.commands.recommended import advised
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess, wait_until

__all__ = ["commands_in_one_process", "machine", "runner"]

ASSURANCE = re.compile(r"server has all|here and on the server|Removed \d|in sync(?! at| yet)")


@pytest.fixture
def server(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "data") as node:
        yield node


@pytest.fixture
def laptop(machine: Make, server: NodeProcess) -> Machine:
    """A computer that has synced ``~/Work``, with the file ``trip/plan.txt``."""
    computer = machine("laptop", systemctl=SYSTEMCTL)
    code = server.post("/invitations", person="Bo", sign_in=True)["code"]
    computer.run("login", server.url, "--key", code)
    server.put("/Bo/Work/trip/plan.txt", b"plan")
    computer.run("add", "~/Work", "--no-service")
    write_plan(computer, "plan")
    return computer


def write_plan(laptop: Machine, text: str) -> None:
    plan = laptop.home / "Work/trip/plan.txt"
    plan.write_text(text)
    os.utime(plan, (1e9, 1e9))  # a file that has just been written is never removed


def output_of(laptop: Machine, command: str, code: int) -> str:
    done = laptop.run_process(*command.split(), code=code)
    return " ".join((done.stdout + done.stderr).split())


def edit(laptop: Machine, _server: NodeProcess) -> None:
    write_plan(laptop, "only here")


def stop_server(laptop: Machine, server: NodeProcess) -> None:
    edit(laptop, server)
    server.stop()


def pause(laptop: Machine, server: NodeProcess) -> None:
    laptop.run("sync", "pause")
    edit(laptop, server)


def only_download(laptop: Machine, server: NodeProcess) -> None:
    edit(laptop, server)
    laptop.run("sync", "~/Work", f"{server.url}/Bo/Work", "--direction", "pull")


def log_out(laptop: Machine, server: NodeProcess) -> None:
    edit(laptop, server)
    laptop.run("logout")


def empty_server(_laptop: Machine, server: NodeProcess) -> None:
    server.delete("/Bo/Work/trip/plan.txt")


def replace_disk(laptop: Machine, server: NodeProcess) -> None:
    """Put another directory at the folder's path, as an unmounted disk does."""
    edit(laptop, server)
    shutil.copytree((laptop.home / "Work").rename(laptop.home / "disk"), laptop.home / "Work")


Situation = Callable[[Machine, NodeProcess], None]
UNCHECKED = "check failed", "Do not delete"
CLAIMS: list[tuple[Situation, str, int, tuple[str, ...]]] = [
    (edit, "remove ~/Work", 0, ("Do not delete", "trip/plan.txt")),
    (edit, "remove ~/Work/trip", 0, ("Kept there", "trip/plan.txt")),
    (edit, "sync forget ~/Work", 0, ("may not have all",)),
    (edit, "sync status", 0, ("at the last pass", "no client is running")),
    (stop_server, "remove ~/Work", 0, UNCHECKED),
    (stop_server, "remove ~/Work/trip", Exit.NODE_UNREACHABLE, ("later",)),
    (stop_server, "sync forget ~/Work", 0, ("may not have all",)),
    (stop_server, "sync pause", 0, ("paused",)),
    (stop_server, "logout", 0, ("removed profile",)),
    (pause, "remove ~/Work", 0, ("Do not delete", "trip/plan.txt")),
    (only_download, "remove ~/Work", 0, ("Do not delete", "trip/plan.txt")),
    (only_download, "sync status", 0, ("except for", "trip/plan.txt")),
    (log_out, "remove ~/Work", 0, UNCHECKED),
    (empty_server, "remove ~/Work", 0, ("Do not delete", "trip/plan.txt")),
    (empty_server, "remove ~/Work/trip", 0, ("Kept there", "trip/plan.txt")),
    (replace_disk, "remove ~/Work", 0, UNCHECKED),
]


@pytest.mark.parametrize(("situation", "command", "code", "words"), CLAIMS)
def test_the_only_copy_of_a_file_is_kept_and_never_said_to_be_on_the_server(
    laptop: Machine,
    server: NodeProcess,
    situation: Situation,
    command: str,
    code: int,
    words: tuple[str, ...],
) -> None:
    situation(laptop, server)
    output = output_of(laptop, command, code)
    assert_mentions(output, *words)
    assert not ASSURANCE.search(output)
    assert (laptop.home / "Work/trip/plan.txt").exists()


def test_status_fails_for_a_listed_folder_that_was_forgotten_until_it_is_synced_again(
    laptop: Machine,
) -> None:
    shutil.rmtree(laptop.home / "Work")
    assert "still listed" in laptop.run("sync", "forget", "~/Work")
    assert "not in sync" in laptop.run("sync", "status", "~/Work", code=Exit.PROBLEMS)
    status = laptop.run("sync", "status", code=Exit.PROBLEMS)
    laptop.run(*advised(status, "sync"))
    assert (laptop.home / "Work/trip/plan.txt").read_text() == "plan"
    assert "in sync" in laptop.run("sync", "status")


@pytest.mark.real_processes
def test_remove_gives_no_assurance_while_a_process_still_syncs_the_folder(
    laptop: Machine, server: NodeProcess
) -> None:
    command = [*COMMAND, "sync", "~/Work", f"{server.url}/Bo/Work", "--watch", "--quiet"]
    with subprocess.Popen(command, env=laptop.environment) as watcher:
        try:
            write_plan(laptop, "watched")
            wait_until(lambda: server.read("/Bo/Work/trip/plan.txt") == b"watched")
            output = output_of(laptop, "remove ~/Work", Exit.DATA_LOCKED)
        finally:
            watcher.terminate()
    assert_mentions(output, "still syncing", "Do not delete")
    assert "no longer synced" not in output
    assert not ASSURANCE.search(output)
