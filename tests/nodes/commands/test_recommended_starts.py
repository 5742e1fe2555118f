"""The commands that messages recommend for starting, moving and joining a node work as printed."""

import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from aeorsync import Client
from aeorsync.config.settings import Exit
from aeorsync.errors import CorruptError
from aeorsync.node.storage.transfer.moving import StoreMove
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.machines import SYSTEMCTL, Make, machine
from tests.support.commands.processes import COMMAND, Run, refused_start, told
from tests.support.commands.recommended import advice, refusal
from tests.support.commands.shared_sites import KEYS, Site, database, site
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import NodeProcess, wait_until

__all__ = ["database", "machine", "site"]


@dataclass
class Started:
    """A node that was started with exactly the given arguments."""

    url: str
    banner: str


Start = Callable[..., Started]


@pytest.fixture
def start(run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """Starts a node for a user with no login. Only its address comes from the environment."""
    assert run
    monkeypatch.delenv("AEORSYNC_KEY")
    monkeypatch.delenv("AEORSYNC_URL")
    for name, value in KEYS.items():
        monkeypatch.setenv(name, value)
    with ExitStack() as cleanup:

        def launch(words: list[str], port: int = 0) -> Started:
            address = {"AEORSYNC_HOST": "127.0.0.1", "AEORSYNC_PORT": str(port or free_port())}
            output = tmp_path / f"output-{address['AEORSYNC_PORT']}"
            with output.open("wb") as file:
                process = subprocess.Popen(
                    [*COMMAND, *words],
                    stdin=subprocess.DEVNULL,
                    stdout=file,
                    stderr=file,
                    env={**os.environ, **address},
                )
            cleanup.enter_context(process)
            cleanup.callback(process.kill)
            wait_until(lambda: process.poll() is not None or "is ready on" in output.read_text())
            banner = output.read_text()
            found = re.search(r"is ready on (\S+)", banner)
            assert found, banner
            return Started(found[1], banner.replace(COMMAND[0], "aeorsync"))

        yield launch


def accept_server(machine: Make, words: list[str]) -> str:
    """Run an ``accept`` command on a new machine, and return the URL of its server."""
    spare = machine("spare", systemctl=SYSTEMCTL, loginctl="#!/bin/bash\n")
    return str(spare.ask(*words, "--port", str(free_port()))["url"])


def has_file(url: str, key: str | None, path: str) -> bool:
    with Client(url, key) as client:
        return client.exists(path)


def test_following_the_hint_starts_a_server_and_connects_a_computer(
    machine: Make,
) -> None:
    nas, laptop = (
        machine(name, systemctl=SYSTEMCTL, loginctl="#!/bin/bash\n") for name in ("nas", "laptop")
    )
    hint = nas.run("sync", "status")
    nas.environment["AEORSYNC_URL"] = url = f"https://127.0.0.1:{free_port()}"
    code = nas.ask(*find_recommended_command(hint, "invite", NAME="Ada"))["code"]
    laptop.run(*find_recommended_command(hint, "accept", ADDRESS=url, CODE=code))
    assert "Ada" in laptop.run("ls", "/")


def test_following_the_banner_adds_a_second_node(run: Run, start: Start, machine: Make) -> None:
    first = start(["start"])
    [key] = set(re.findall(r"aeor_k_\w+", first.banner))
    run(*find_recommended_command(first.banner, "login"), give=f"{key}\n".encode())
    run("put", "-", "/plan", give=b"1")
    invite = find_recommended_command(first.banner, "invite --node")
    code = told(run(*invite, "--json"))["code"]
    second = accept_server(machine, ["accept", first.url, code])
    wait_until(lambda: has_file(second, key, "/plan"))


def test_the_overview_of_a_single_node_shows_how_to_add_a_second_one(
    run: Run, machine: Make, tmp_path: Path
) -> None:
    with NodeProcess(tmp_path / "single") as node:
        node.put("/plan")
        invite = advice(run("cluster", "status", *node.client_flags), "invite")
        code = told(run(*invite, *node.client_flags, "--json"))["code"]
        second = accept_server(machine, ["accept", node.url, code])
        wait_until(lambda: has_file(second, node.key, "/plan"))


def test_node_invitation_misused_for_login_still_joins_by_the_recommended_command(
    run: Run, machine: Make, node: NodeProcess
) -> None:
    node.put("/plan")
    code = told(run("invite", "--node", "--json", *node.client_flags))["code"]
    refused = run("login", node.url, "--key", code, code=Exit.FAILED)
    url = accept_server(machine, advice(refused, "accept", ADDRESS=node.url, CODE=code))
    assert has_file(url, node.key, "/plan")


def test_recommended_commands_finish_an_interrupted_move_and_start_the_node(
    run: Run, start: Start, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(*_: object) -> None:
        raise CorruptError("the connection was lost")

    with NodeProcess(site.folder / "my data") as node:
        node.put("/plan", b"1")
        node.stop()
    move = "move", "-D", str(node.data), "--to", "shared", *site.flags(identity="my identity")[2:]
    with monkeypatch.context() as patch:
        patch.setattr(StoreMove, "finish", interrupt)
        run(*move, code=Exit.DATA_UNUSABLE)
    node.data, node.flags = site.folder / "too early", site.flags(identity="my identity")
    node.log_file.touch()
    assert "aeorsync move again" in refusal(node)
    moved = start(advice(run(*move), "start", FOLDER="new folder"))
    assert run("cat", "/plan", "--url", moved.url, "--key", node.key or "").stdout == b"1"


@pytest.mark.parametrize("store", ["folder", "shared"])
def test_a_root_key_that_could_not_be_saved_is_shown_when_the_start_is_repeated(
    run: Run, start: Start, request: pytest.FixtureRequest, tmp_path: Path, store: str
) -> None:
    data = tmp_path / "my data"
    words = ["start", "-D", str(data)]
    if store == "shared":
        words += request.getfixturevalue("site").flags()
    full_disk = (
        "from aeorsync.cli.output import banner\n"
        "def write_atomically(*_): raise OSError(28, 'No space left on device')\n"
        "banner.write_atomically = write_atomically\n"
        "from aeorsync.cli.entry import main\n"
        "raise SystemExit(main())"
    )
    failed = subprocess.run(
        [sys.executable, "-c", full_disk, *words, "--host", "127.0.0.1", "-p", str(free_port())],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        timeout=60,
        check=False,
    )
    assert failed.returncode == Exit.DATA_UNUSABLE, failed.stderr
    assert "run the same command again" in failed.stderr
    again = start(words)
    [key] = re.findall(r"aeor_k_\w+", again.banner)
    run("users", "add", "ada", "--url", again.url, "--key", key)


def test_node_given_a_folder_invitation_joins_by_the_recommended_commands(
    run: Run, machine: Make, node: NodeProcess, tmp_path: Path
) -> None:
    node.put("/shared/plan")
    code = told(run("invite", "/shared", "--json", *node.client_flags))["code"]
    refused = refused_start(Exit.JOIN_REFUSED, tmp_path / "b", *node.join_flags[:3], code)
    invited = told(run(*find_recommended_command(refused, "invite"), "--json", *node.client_flags))
    url = accept_server(machine, find_recommended_command(invited["command"], "accept"))
    assert has_file(url, node.key, "/shared/plan")
