"""``accept`` adds a server, and ``cluster leave --remove`` on that server removes it.

``tests/networks/test_servers.py`` follows the Guide. These tests leave its path.
"""

import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.machines import SYSTEMCTL, Machine, Make, invited, machine
from tests.support.commands.processes import COMMAND
from tests.support.commands.terminal import Terminal
from tests.support.loopback.ports import free_port
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess, is_active, wait_until
from tests.support.seeded import seeded_bytes

__all__ = ["machine"]
DATA = ".local/share/aeorsync"
UNIT = ".config/systemd/user/aeorsync-node.service"


@pytest.fixture
def nas(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "nas", "--tls", "auto") as node:
        node.put("/notes/a.txt", b"a")
        yield node


@pytest.fixture
def spare(machine: Make) -> Machine:
    return machine("spare", systemctl=SYSTEMCTL, loginctl="#!/bin/bash\n")


def accept_words(nas: NodeProcess, port: int | None = None) -> tuple[str, ...]:
    code = nas.post("/invitations", is_for_node=True)["code"]
    return "accept", nas.url, code, "--port", str(port or free_port())


def count_members(nas: NodeProcess) -> int:
    return sum(not member.get("removed_at") for member in nas.members().values())


def start_by_hand(spare: Machine, nas: NodeProcess, *flags: str) -> Terminal:
    """Join with ``start --join`` in a terminal, with the data in the working directory."""
    code = nas.post("/invitations", is_for_node=True)["code"]
    joining = "--tls", "auto", "--join", nas.url, "--join-token", code
    where = "-D", str(spare.home / "by hand"), "--port", str(free_port())
    terminal = Terminal([*COMMAND, "start", *joining, *where, *flags], spare.environment)
    terminal.await_text(" is ready ")
    wait_until(lambda: is_active(nas))
    return terminal


def stop(terminal: Terminal, nas: NodeProcess) -> None:
    terminal.type("\x03")
    assert terminal.await_end() == 0
    wait_until(lambda: not is_active(nas))


def test_a_new_server_has_all_files_a_service_and_a_lasting_root_key_of_its_own(
    spare: Machine, nas: NodeProcess
) -> None:
    data = spare.home / "disk"
    words = accept_words(nas)
    advertised = f"https://127.0.0.1:{words[-1]}"
    result = spare.ask(*words, "-D", str(data), "--advertise-url", advertised)
    assert (result["data"], result["is_service"]) == (str(data), True)
    assert advertised in (spare.home / UNIT).read_text()
    assert spare.run("cat", "/notes/a.txt") == "a"
    own_key = (data / "root.key").read_text().strip()
    assert own_key != nas.key
    assert (data / "root.key").stat().st_mode & 0o777 == 0o600
    assert "never" in next(
        row for row in spare.run("keys", "list").splitlines() if "root on" in row
    )
    wait_until(lambda: nas.request("POST", "/auth/token", json={"api_key": own_key}).is_success)
    nas.stop()
    assert spare.ask("invite", "--node")["url"] == advertised
    assert not (spare.home / ".config/aeorsync/redeemed-code").exists()


@pytest.mark.parametrize("moment", [f"{DATA}/node.id", f"{DATA}/meta.sqlite3", f"{DATA}/root.key"])
def test_a_killed_accept_is_repeated_and_adds_one_member(
    spare: Machine, nas: NodeProcess, moment: str
) -> None:
    nas.put("/film", film := seeded_bytes(3 << 20))
    words = accept_words(nas)
    with subprocess.Popen([*COMMAND, *words], env=spare.environment) as first:
        while not (spare.home / moment).exists() and first.poll() is None:
            time.sleep(0.001)
        first.kill()
    if first.returncode == -signal.SIGKILL:
        assert "is ready and in sync" in spare.run(*words)
    assert count_members(nas) == 2
    nas.stop()
    spare.run("get", "/film")
    assert (spare.home / "film").read_bytes() == film


def test_invite_starts_no_empty_server_after_an_interrupted_accept(spare: Machine) -> None:
    (spare.home / DATA).mkdir(parents=True)
    (spare.home / DATA / "node.id").write_text("7")
    url = f"https://localhost:{free_port()}"
    said = spare.run("invite", "--person", "Ada", AEORSYNC_URL=url, code=Exit.DATA_UNUSABLE)
    assert "aeorsync accept" in said
    assert not (spare.home / UNIT).exists()


def test_mistakes_leave_the_code_usable_and_add_no_member(
    spare: Machine, nas: NodeProcess
) -> None:
    *command, _, port = accept_words(nas)
    assert "--port" in spare.run(*command, "--port", str(nas.port), code=Exit.PORT_IN_USE)
    assert "-D" in spare.run(*command, "folder", code=Exit.USAGE)
    assert "aeorsync accept" in spare.run("login", nas.url, "--key", command[2], code=Exit.FAILED)
    notes = spare.with_notes()
    spare.run(*command, "--port", port, "-D", str(notes), code=Exit.DATA_UNUSABLE)
    assert "is for a folder" in spare.run(
        "accept", nas.url, invited(nas), "--port", port, code=Exit.FAILED
    )
    assert nas.get("/sync/peers")["items"] == []
    spare.run(*command, "--port", port)
    said = spare.run(*accept_words(nas), code=Exit.DATA_UNUSABLE)
    assert_mentions(said, "has a server already", "was not sent")
    assert count_members(nas) == 2


def test_a_node_that_joined_by_hand_becomes_the_service(spare: Machine, nas: NodeProcess) -> None:
    with start_by_hand(spare, nas, "--name", "my attic") as terminal:
        assert "Ctrl-C" in spare.run("service", "start", "node", code=Exit.PORT_IN_USE)
        stop(terminal, nas)
    spare.run("service", "start", "node")
    wait_until(lambda: is_active(nas))
    assert spare.ask("cluster", "info")["name"] == "my attic"
    assert count_members(nas) == 2


@pytest.mark.parametrize("is_running", [True, False])
def test_invite_uses_the_node_that_joined_by_hand(
    spare: Machine, nas: NodeProcess, *, is_running: bool
) -> None:
    with start_by_hand(spare, nas) as terminal:
        if not is_running:
            stop(terminal, nas)
        assert spare.ask("invite", "--person", "Ada")["is_new"]
        assert spare.run("cat", "/notes/a.txt") == "a"
    assert (spare.home / UNIT).exists() != is_running


def test_a_joined_node_that_cannot_be_the_service_is_not_replaced_by_an_empty_one(
    spare: Machine, nas: NodeProcess
) -> None:
    (settings := spare.home / "settings.toml").write_text("[server]\nconsole = false\n")
    with start_by_hand(spare, nas, "--config", str(settings)) as terminal:
        stop(terminal, nas)
    for command in (("invite", "--person", "Ada"), ("service", "start", "node")):
        assert "has settings" in spare.run(*command, code=Exit.CONFIG)
    (spare.home / "by hand").rename(spare.home / "unmounted")
    assert "mount its disk" in spare.run("invite", "--person", "Ada", code=Exit.DATA_UNUSABLE)
    assert not os.path.lexists(spare.home / DATA)


def test_leave_removes_the_server_on_which_it_is_typed_and_offers_to_remove_its_service(
    spare: Machine, nas: NodeProcess
) -> None:
    spare.log_in(nas)  # this computer was a client first
    result = spare.ask(*accept_words(nas))
    (spare.home / "last").write_text("last")
    spare.run("put", "last", "/last", "--url", result["url"])
    with Terminal([*COMMAND, "cluster", "leave", "--remove"], spare.environment) as terminal:
        terminal.await_text("[y/N]")
        terminal.type("y\n")
        terminal.await_text("remove its service?")
        terminal.type("\n")
        terminal.await_text("Removed the node service")
        assert terminal.await_end() == 0
    assert not (spare.home / UNIT).exists()
    assert nas.read("/last") == b"last"
    assert nas.members()[result["node_id"]]["removed_at"]
    assert json.loads(spare.run("status", "--json"))["shut_out"] is None


def test_a_record_of_format_1_names_the_joined_node(spare: Machine) -> None:
    record = spare.home / ".local/state/aeorsync/joined-node.json"
    record.parent.mkdir(parents=True)
    record.write_text(
        '{"format":1,"data":"/mnt/attic/data","url":"https://localhost:1",'
        '"options":["--name=attic"],"can_run_as_service":true}'
    )
    assert "/mnt/attic/data" in spare.run("service", "start", "node", code=Exit.DATA_UNUSABLE)


def test_leave_on_a_server_without_a_login_never_removes_another_one(
    spare: Machine, nas: NodeProcess
) -> None:
    (settings := spare.home / "settings.toml").write_text("[server]\nconsole = false\n")
    with start_by_hand(spare, nas, "--config", str(settings)):
        said = spare.run("cluster", "leave", "--remove", "--yes", code=Exit.CONFIG)
    assert "--profile" in said
    assert count_members(nas) == 2


def test_a_code_that_ended_before_the_join_is_explained(spare: Machine, nas: NodeProcess) -> None:
    key = nas.post("/auth/keys", label="inviter")
    invitation = nas.request("POST", "/invitations", key["key"], json={"is_for_node": True})
    words = "accept", nas.url, invitation.json()["code"], "--port", str(free_port())
    spare.run(*words, "-D", str(spare.with_notes()), code=Exit.DATA_UNUSABLE)
    nas.request_json("DELETE", f"/auth/keys/{key['key_id']}")
    assert "aeorsync invite --node" in spare.run(*words, code=Exit.NODE_REFUSED)
    assert "is ready" in spare.run(*accept_words(nas))


def test_accept_ends_only_when_the_content_of_limited_copies_has_arrived(
    spare: Machine, nas: NodeProcess
) -> None:
    nas.put("/films/big", film := seeded_bytes(6 << 20))
    nas.request_json("PUT", "/sync/policies", json={"path": "/films", "copies": 2})
    spare.run(*accept_words(nas))
    nas.kill()
    spare.run("get", "/films/big")
    assert (spare.home / "big").read_bytes() == film


def test_the_folder_of_an_earlier_server_is_refused_before_joining(
    spare: Machine, nas: NodeProcess
) -> None:
    with NodeProcess(spare.home / "earlier") as earlier:
        earlier.stop()
    said = spare.run(*accept_words(nas), "-D", str(earlier.data), code=Exit.DATA_UNUSABLE)
    assert "earlier server" in said
    assert nas.get("/sync/peers")["items"] == []
    assert not os.path.lexists(spare.home / DATA)
