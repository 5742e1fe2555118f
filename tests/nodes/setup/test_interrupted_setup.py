"""A setup command that was interrupted can be repeated as it was typed."""

import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from aeorsync.node.storage.data_folder import DataFolder
from tests.support.commands.machines import SYSTEMCTL, Machine, Make, machine
from tests.support.commands.processes import COMMAND
from tests.support.commands.terminal import Terminal
from tests.support.loopback.ports import free_port
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.processes.patches import patched

__all__ = ["machine"]

INVITE = ("invite", "--person", "Ada", "--admin")
# The first call starts the service, and then keeps the command waiting.
SLOW_SYSTEMCTL = f"""{SYSTEMCTL}
[ -e started ] && exit
: > started
exec sleep 600
"""
OWN_DEVICE_QUESTION = "your own? [y/N]: "
LOSE_THE_NETWORK = """
from aeorsync.cli.admin import login
from aeorsync.cli.devices import accept
from aeorsync.config.requests import to_command_error
from aeorsync.errors import UnavailableError

def fail(node):
    raise to_command_error(node, UnavailableError("the network is down"))

login._verify_login = accept.fetch_person = fail
"""
A_DAY_LATER = """
from aeorsync.runtime.clock import SystemClock

now_ms = SystemClock.now_ms
SystemClock.now_ms = lambda clock: now_ms(clock) + 25 * 3600 * 1000
"""


@pytest.fixture
def server(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "data") as node:
        code_for_bo(node)
        node.put("/Bo/plan.txt", b"plan")
        yield node


def code_for_bo(server: NodeProcess) -> str:
    return str(server.post("/invitations", person="Bo", sign_in=True)["code"])


def interrupt_first_invite(nas: Machine, url: str, stop: signal.Signals) -> None:
    """Stop ``invite`` when its node is up, but no login is stored yet."""
    environment = {**nas.environment, "AEORSYNC_URL": url}
    with subprocess.Popen([*COMMAND, *INVITE], env=environment) as first:
        try:
            wait_until((nas.home / ".local/share/aeorsync/root.key").exists)
        finally:
            first.send_signal(stop)


@pytest.mark.parametrize("stop", [signal.SIGINT, signal.SIGKILL])
def test_the_first_invite_can_be_repeated_after_its_node_has_started(
    machine: Make, stop: signal.Signals
) -> None:
    nas, url = machine("nas", systemctl=SLOW_SYSTEMCTL), f"https://127.0.0.1:{free_port()}"
    interrupt_first_invite(nas, url, stop)
    invitation = nas.ask(*INVITE, AEORSYNC_URL=url)
    machine("laptop").run("login", url, "--key", invitation["code"])
    nas.run("logout")
    nas.run(*INVITE, AEORSYNC_URL=url, code=Exit.NODE_UNREACHABLE)


def test_an_interrupted_invite_gives_no_login_to_another_node(
    machine: Make, server: NodeProcess
) -> None:
    nas = machine("nas", systemctl=SLOW_SYSTEMCTL)
    interrupt_first_invite(nas, f"https://127.0.0.1:{free_port()}", signal.SIGINT)
    nas.run(*INVITE, AEORSYNC_URL=server.url, code=Exit.NODE_REFUSED)
    assert nas.ask("login", "--list") == {"items": []}


def test_accept_can_be_repeated_with_its_used_code_until_it_has_succeeded(
    machine: Make, server: NodeProcess
) -> None:
    laptop = machine("laptop")
    accept = ("accept", server.url, code_for_bo(server), "~/All", "--no-service")
    with Terminal([*COMMAND, *accept], laptop.environment) as terminal:
        terminal.await_text("Enter skips): ")  # leaving the block kills the command
    laptop.run("accept", server.url, "1-zoo-zoo", code=Exit.NODE_REFUSED)
    laptop.run(*accept)
    assert (laptop.home / "All/plan.txt").read_text() == "plan"
    laptop.run(*accept, code=Exit.NODE_REFUSED)


@pytest.mark.parametrize("logs_out", [False, True])
def test_login_can_be_repeated_with_its_used_code_until_logout(
    machine: Make, server: NodeProcess, *, logs_out: bool
) -> None:
    laptop = machine("laptop")
    login = ("login", server.url, "--key", code_for_bo(server))
    with Terminal([*COMMAND, *login], laptop.environment) as terminal:
        terminal.await_text("Enter skips): ")
        terminal.type("\n")
        terminal.await_text("Keep your files in ~/aeorsync? [Y/n]: ")
        terminal.interrupt_prompt()
        assert terminal.await_end() != 0
    if logs_out:
        laptop.run("logout")
    laptop.run(*login, code=Exit.NODE_REFUSED if logs_out else Exit.OK)


def test_a_repeated_login_finishes_a_home_that_is_listed_but_was_never_synced(
    machine: Make, server: NodeProcess
) -> None:
    laptop = machine("laptop")
    settings = laptop.home / ".config/aeorsync/aeorsync.toml"
    settings.parent.mkdir(parents=True)
    settings.write_text(
        f'[[sync]]\nlocal = "~/aeorsync"\nremote = "{server.url}/Bo"\nhome = true\n'
    )
    laptop.run("login", server.url, "--key", code_for_bo(server))
    login = ("login", server.url, "--key", code_for_bo(server))
    with Terminal([*COMMAND, *login], laptop.environment) as terminal:
        for question in ("Enter skips): ", "Keep your files in ~/aeorsync? [Y/n]: "):
            terminal.await_text(question)
            terminal.type("\n")
        assert terminal.await_end() == 0
    assert (laptop.home / "aeorsync/plan.txt").read_text() == "plan"


def test_a_repeated_invite_of_a_new_person_names_the_flag_that_continues(
    machine: Make, server: NodeProcess
) -> None:
    nas, root = machine("nas"), {"AEORSYNC_URL": server.url, "AEORSYNC_KEY": server.key or ""}
    nas.ask("invite", "--person", "Cy", "--new", **root)
    refusal = nas.run("invite", "--person", "Cy", "--new", code=Exit.FAILED, **root)
    assert_mentions(refusal, "Cy", "--existing")


def interrupt_at_first_question(nas: Machine) -> tuple[str, ...]:
    """Press Ctrl-C when the first ``invite`` has logged in to its node. Return the command."""
    nas.environment["AEORSYNC_URL"] = f"https://127.0.0.1:{free_port()}"
    nas.environment["AEORSYNC_DATA"] = str(nas.home / ".local/share/aeorsync")
    invite = ("invite", str(nas.with_notes()))
    with Terminal([*COMMAND, *invite], nas.environment) as terminal:
        terminal.await_text(OWN_DEVICE_QUESTION)
        terminal.interrupt_prompt()
        assert terminal.await_end() != 0
    return invite


def test_the_first_invite_asks_whose_device_it_is_until_it_has_made_a_code(machine: Make) -> None:
    nas = machine("nas", systemctl=SYSTEMCTL)
    invite = interrupt_at_first_question(nas)
    with Terminal([*COMMAND, *invite], nas.environment) as terminal:
        terminal.await_text(OWN_DEVICE_QUESTION)
        terminal.type("y\n")
        terminal.await_text("Your name: ")
        terminal.type("Ada\n")
        terminal.await_text("Added Ada as a new person")
    with Terminal([*COMMAND, *invite], nas.environment) as terminal:
        terminal.await_text("The code works once")


def leave_stale_marker(nas: Machine, url: str) -> None:
    marker = nas.home / ".local/state/aeorsync/unfinished-node"
    marker.parent.mkdir(parents=True, exist_ok=True)
    marker.write_text(url)


def test_an_unfinished_setup_still_asks_before_it_opens_an_existing_account(machine: Make) -> None:
    nas = machine("nas", systemctl=SYSTEMCTL)
    interrupt_at_first_question(nas)
    nas.run("users", "add", "Bo")
    nas.run("logout")
    leave_stale_marker(nas, nas.environment["AEORSYNC_URL"])
    with Terminal([*COMMAND, "invite", "--person", "Bo"], nas.environment) as terminal:
        terminal.await_text("The code opens all of their files")


def test_an_unfinished_setup_does_not_start_an_old_copy_unasked(machine: Make) -> None:
    nas, url = machine("nas", systemctl=SYSTEMCTL), f"https://127.0.0.1:{free_port()}"
    (nas.home / ".local/share").mkdir(parents=True)
    with NodeProcess(nas.home / ".local/share/aeorsync", "--tls", "auto"):
        pass
    leave_stale_marker(nas, url)
    refusal = nas.run(*INVITE, "--json", AEORSYNC_URL=url, code=Exit.DATA_UNUSABLE)
    assert_mentions(refusal, "revoked access")


def test_invite_does_not_undo_a_logout_after_login_has_finished_the_setup(machine: Make) -> None:
    nas, url = machine("nas", systemctl=SLOW_SYSTEMCTL), f"https://127.0.0.1:{free_port()}"
    interrupt_first_invite(nas, url, signal.SIGINT)
    data = DataFolder(nas.home / ".local/share/aeorsync")
    trust = ("--cluster-ca", str(data.certificate_path))
    nas.run("login", url, "--key", data.root_key_path.read_text().strip(), *trust)
    nas.run("logout")
    nas.run(*INVITE, "--json", AEORSYNC_URL=url, code=Exit.NODE_UNREACHABLE)


def interrupt_login(laptop: Machine, server: NodeProcess) -> tuple[str, ...]:
    """Kill a ``login`` that has used its code and stored its key. Return the command."""
    login = ("login", server.url, "--key", code_for_bo(server))
    with Terminal([*COMMAND, *login], laptop.environment) as terminal:
        terminal.await_text("Enter skips): ")
    return login


def test_a_used_code_stops_working_when_another_key_replaces_its_login(
    machine: Make, server: NodeProcess
) -> None:
    laptop = machine("laptop")
    login = interrupt_login(laptop, server)
    laptop.run("login", server.url, "--key", server.key or "")
    laptop.run(*login, code=Exit.NODE_REFUSED)


def test_a_used_code_stops_working_after_a_day(machine: Make, server: NodeProcess) -> None:
    laptop = machine("laptop")
    login = interrupt_login(laptop, server)
    laptop.run(*login, code=Exit.NODE_REFUSED, **patched(A_DAY_LATER))
    assert not (laptop.home / ".config/aeorsync/redeemed-code").exists()


@pytest.mark.parametrize("command", ["accept", "login"])
def test_a_used_code_still_works_after_a_network_error(
    machine: Make, server: NodeProcess, command: str
) -> None:
    laptop, code = machine("laptop"), code_for_bo(server)
    words = (code, "--no-service") if command == "accept" else ("--key", code)
    outage = patched(LOSE_THE_NETWORK)
    laptop.run(command, server.url, *words, code=Exit.NODE_UNREACHABLE, **outage)
    laptop.run(command, server.url, *words)
    assert laptop.run("cat", "/Bo/plan.txt") == "plan"
