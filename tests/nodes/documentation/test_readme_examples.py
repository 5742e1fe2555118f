"""The README's examples run as written and print what the README shows.

Only ports, host names and one-time codes are replaced. In the output, ``…`` stands for any text.
Where the README shows no output, the command has to succeed.
"""

import os
import re
import shlex
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from aeorsync.config.settings import Exit
from tests.support.commands.machines import SYSTEMCTL, Machine
from tests.support.commands.processes import COMMAND
from tests.support.commands.protocol_examples import NAME, Shell, examples, joined
from tests.support.commands.terminal import Terminal
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import wait_until

README = (Path(__file__).parents[3] / "README.md").read_text()


class Session:
    """A user who types commands into a shell, and opens another terminal for each node."""

    def __init__(self, folder: Path, port: int, terminals: ExitStack) -> None:
        self.folder = folder
        self.terminals = terminals
        self.assignments: list[str] = []
        self.output_matcher = Shell(folder, {})
        self.environment = {
            **os.environ,
            "PATH": f"{Path(COMMAND[0]).parent}:{os.environ['PATH']}",
            "XDG_CONFIG_HOME": str(folder / "config"),
            "XDG_STATE_HOME": str(folder / "state"),
            "AEORSYNC_HOST": "127.0.0.1",
            "AEORSYNC_PORT": str(port),
        }

    def enter(self, command: str, expected: str) -> None:
        if re.match(r"\w+=", command):
            self.assignments.append(command)
        elif command.startswith("aeorsync start"):
            self.start_node(command)
        else:
            self.check(command, expected)

    def start_node(self, command: str) -> None:
        shell = ["/bin/bash", "-c", f"cd {shlex.quote(str(self.folder))} && exec {command}"]
        terminal = self.terminals.enter_context(Terminal(shell, self.environment))
        terminal.await_text("aeorsync.node.server.node")  # logged after the root key is saved

    def check(self, command: str, expected: str) -> None:
        hashes = self.output_matcher.names
        command = re.sub(NAME, lambda found: hashes.get(found[0], found[0]), command)
        script = "\n".join([*self.assignments, command])
        deadline = time.monotonic() + 60
        while True:
            result = subprocess.run(
                ["bash", "-c", script],
                cwd=self.folder,
                env=self.environment,
                capture_output=True,
                text=True,
                check=False,
            )
            is_shown = self.output_matcher.matches(joined(expected or "…"), joined(result.stdout))
            # Only the second node may lag behind. No other command gets a second try.
            if is_shown or "/sync/diff" not in command or time.monotonic() > deadline:
                break
            time.sleep(0.1)
        exit_code = Exit.CONFLICTS if "(conflict " in expected else 0
        report = f"$ {command}\n{result.stdout}{result.stderr}"
        assert (is_shown, result.returncode) == (True, exit_code), report


def test_the_two_node_and_conflict_examples_print_what_the_readme_shows(tmp_path: Path) -> None:
    first_port, second_port = free_port(), free_port()
    ports = {"6830": str(first_port), "6831": str(second_port)}
    steps = list(examples(re.sub(r"\b683[01]\b", lambda found: ports[found[0]], README)))
    commands = "\n".join(command for command, _ in steps)
    assert all(part in commands for part in ("--join", "/sync/diff", "conflicts resolve"))
    with ExitStack() as terminals:
        session = Session(tmp_path, first_port, terminals)
        for command, expected in steps:
            session.enter(command, expected)


def test_the_two_computer_example_syncs_in_both_directions(tmp_path: Path) -> None:
    [invite] = re.findall(r"^    nas\$ aeorsync (invite --person .*)", README, re.MULTILINE)
    [accept] = re.findall(r"^    laptop\$ aeorsync (.*)", README, re.MULTILINE)
    url = f"https://127.0.0.1:{free_port()}"
    with ExitStack() as cleanup:
        nas, laptop = (
            Machine(tmp_path / name, systemctl=SYSTEMCTL, loginctl="#!/bin/bash\n")
            for name in ("nas", "laptop")
        )
        cleanup.callback(nas.end)
        cleanup.callback(laptop.end)
        inviting = subprocess.Popen(
            [*COMMAND, *invite.replace("~", str(nas.home)).split()],
            env={**nas.environment, "AEORSYNC_URL": url},
            stdout=subprocess.PIPE,
            text=True,
        )
        cleanup.enter_context(inviting)
        cleanup.callback(inviting.kill)
        assert inviting.stdout is not None
        line = next(line for line in inviting.stdout if "aeorsync accept" in line)
        [code] = re.findall(r"aeorsync accept \S+ (\S+) ~/aeorsync", line)
        accept = accept.replace("nas.local", url).replace("7-river-lamp", code)
        laptop.run(*accept.replace("~", str(laptop.home)).split())
        assert inviting.wait(60) == 0
        nas.run("put", str(nas.with_notes() / "one.txt"), "/Ada/one.txt")
        wait_until((laptop.home / "aeorsync/one.txt").exists)
        assert (laptop.home / "aeorsync/one.txt").read_text() == "one"
        (laptop.home / "aeorsync/two.txt").write_text("two")
        wait_until(lambda: "two.txt" in nas.run("ls", "/Ada"))
