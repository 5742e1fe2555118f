"""Devices with their own home directory and service manager."""

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, cast

import httpx
import msgspec
import pytest

from aeorsync.wire.invitations import InvitationGrant, Invitee
from tests.support.api.invitations import Guest
from tests.support.api.nodes import NodeClient
from tests.support.commands.processes import COMMAND
from tests.support.networks import NO_MULTICAST
from tests.support.nodes.processes import (
    NodeProcess,
)


def accept(
    node: NodeProcess, path: str | None, *keys: str, name: str = "laptop", **terms: Any
) -> InvitationGrant:
    """Redeem an invitation by the protocol, since the client presents its keys only over TLS."""

    def call(method: str, url: str, token: str, **fields: Any) -> httpx.Response:
        with node.client(token) as client:
            return client.request(method, url, **fields)

    guest = Guest(cast("NodeClient", call), node.post("/invitations", path=path, **terms)["code"])
    said = msgspec.json.encode(Invitee(name, is_device=True, device_keys=keys))
    return msgspec.convert(guest.accept_invitation(said), InvitationGrant)


SYSTEMCTL = """#!/bin/bash
# Runs what the units of a user say, as systemd would.
echo "$*" >> "$HOME/asked"
[ "$2" = restart ] || exit 0
cd "$HOME" || exit
if [ -f "$3.pid" ] && kill "$(cat "$3.pid")"; then
    while read -r _ _ state _ < "/proc/$(cat "$3.pid")/stat" && [ "$state" != Z ]; do
        sleep 0.1
    done
fi
unset {http,https,all,no}_proxy {HTTPS,ALL,NO}_PROXY SSL_CERT_{FILE,DIR} AEORSYNC_{KEY,CLUSTER_CA}
command=$(sed -n 's/^ExecStart=//p' ".config/systemd/user/$3.service")
setsid bash -c "echo \\$\\$ > $3.pid; exec $command" < /dev/null > /dev/null 2>> "$3.log" &
"""
CRONTAB = """#!/bin/bash
if [ "$1" = -l ]; then cat "$HOME/crontab"; else cat > "$HOME/crontab"; fi
"""


class Machine:
    """A simulated computer with a home directory and a few programs, which runs aeorsync."""

    def __init__(self, home: Path, **programs: str) -> None:
        self.home = home
        tools = home / "bin"
        tools.mkdir(parents=True)
        # The service managers of the real machine must not be on the PATH.
        for name in ("bash", "sed", "cat", "setsid", "kill", "sleep"):
            (tools / name).symlink_to(shutil.which(name) or name)
        for name, text in programs.items():
            (tools / name).write_text(text)
            (tools / name).chmod(0o755)
        got = {name for name in os.environ if name.startswith(("AEORSYNC", "XDG"))}
        kept = {name: text for name, text in os.environ.items() if name not in got}
        own = {"HOME": str(home), "PATH": str(tools), "NO_COLOR": "1"}
        self.environment = {**kept, **own, **NO_MULTICAST}

    def run(self, *words: str, code: int = 0, **variables: str) -> str:
        """Run a command and return its output, including stderr if it is expected to fail."""
        done = self.run_process(*words, code=code, **variables)
        return done.stdout + (done.stderr if code else "")

    def run_process(
        self, *words: str, code: int = 0, **variables: str
    ) -> subprocess.CompletedProcess[str]:
        """Run a command, and check its exit code."""
        done = subprocess.run(
            [*COMMAND, *words],
            capture_output=True,
            text=True,
            env={**self.environment, **variables},
            cwd=self.home,
            check=False,
            timeout=120,
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done

    def ask(self, *words: str, **variables: str) -> Any:
        """Run a command with ``--json`` and return the object that it prints."""
        return json.loads(self.run(*words, "--json", **variables))

    def log_in(self, node: NodeProcess, *flags: str) -> None:
        trust = ("--key", node.key or "", "--fingerprint", node.fingerprint or "")
        self.run("login", node.url, *trust, *flags)

    def with_notes(self) -> Path:
        """Make a folder with one file."""
        (self.home / "notes").mkdir()
        (self.home / "notes/one.txt").write_text("one")
        return self.home / "notes"

    def end(self) -> None:
        """Stop the machine's services: every process that has this home directory."""
        own = f"HOME={self.home}".encode()
        for place in Path("/proc").glob("[0-9]*/environ"):
            with suppress(OSError):
                if own in place.read_bytes().split(b"\0"):
                    os.kill(int(place.parent.name), signal.SIGTERM)


Make = Callable[..., Machine]


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Make]:
    """A factory for machines."""
    made: list[Machine] = []

    def make(name: str, **programs: str) -> Machine:
        made.append(Machine(tmp_path / name, **programs))
        return made[-1]

    yield make
    for one in made:
        one.end()


@pytest.fixture(scope="module")
def nas(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("nas") / "data", "--tls", "auto") as node:
        node.put("/notes/a.txt", b"a")
        yield node


def invited(node: NodeProcess, **body: Any) -> str:
    return str(node.post("/invitations", path="/notes", **body)["code"])
