"""Signing in leaves a synced folder with the login that it has."""

from collections.abc import Iterator

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.commands.machines import Machine, Make, machine
from tests.support.nodes.processes import NodeProcess

__all__ = ["commands_in_one_process", "machine", "runner"]


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("server") / "data") as node:
        code_for(node, "Ada", is_admin=True)
        code_for(node, "Kim")
        node.put("/Ada/diary.txt", b"private")
        yield node


def code_for(node: NodeProcess, person: str, **terms: bool) -> str:
    return str(node.post("/invitations", person=person, sign_in=True, **terms)["code"])


@pytest.fixture
def laptop(machine: Make, server: NodeProcess) -> Machine:
    computer = machine("laptop")
    computer.run("login", server.url, "--key", code_for(server, "Kim"))
    (computer.home / "Files").mkdir()
    return computer


def list_folder(laptop: Machine, server: NodeProcess, line: str) -> None:
    table = f'[[sync]]\nlocal = "~/Files"\nremote = "{server.url}/"\n{line}\n'
    (laptop.home / ".config/aeorsync/aeorsync.toml").write_text(table)


@pytest.mark.parametrize("line", ["", 'profile = "default"'])
def test_a_listed_folder_keeps_its_person(laptop: Machine, server: NodeProcess, line: str) -> None:
    list_folder(laptop, server, line)
    laptop.run("login", server.url, "--key", code_for(server, "Ada"))
    assert laptop.run("cat", "/Ada/diary.txt") == "private"
    laptop.run("sync", "--all")
    assert [path.name for path in laptop.home.glob("Files/[A-Z]*")] == ["Kim"]


def test_a_folder_on_a_command_line_keeps_its_person(laptop: Machine, server: NodeProcess) -> None:
    laptop.run("sync", "Files", server.url)
    said = laptop.run("login", server.url, "--key", code_for(server, "Ada"), code=Exit.FAILED)
    assert "--profile Ada" in said
    assert laptop.run("cat", "/Ada/diary.txt", "--profile", "Ada") == "private"
    laptop.run("login", server.url, "--key", code_for(server, "Kim"))
    laptop.run("sync", "Files", server.url)
    assert not (laptop.home / "Files/Ada").exists()


@pytest.mark.real_processes
def test_accept_does_not_take_over_the_folder_of_someone_who_logged_out(
    laptop: Machine, server: NodeProcess
) -> None:
    list_folder(laptop, server, 'profile = "default"')
    laptop.run("logout")
    laptop.run("accept", server.url, code_for(server, "Ada"), "~/Ada", "--no-service")
    assert "default" not in laptop.run("login", "--list")


def test_accept_at_another_address_keeps_the_person(laptop: Machine, server: NodeProcess) -> None:
    laptop.run("add", "~/Files", "/Kim", "--no-service")
    code = server.post("/invitations", person="Ada", sign_in=True, path="/Kim")["code"]
    [address] = {f"http://{host}:{server.port}" for host in ("localhost", "127.0.0.1")} - {
        server.url
    }
    assert "as Kim" in laptop.run("accept", address, code, "~/Files", code=Exit.USAGE)


def test_invite_adds_or_signs_in_only_as_asked(machine: Make, server: NodeProcess) -> None:
    admin = machine("admin")
    invite = ("invite", "--url", server.url, "--key", server.key or "", "--person")
    assert "exists already" in admin.run(*invite, "kim", "--new", "--json", code=Exit.FAILED)
    admin.run(*invite, "Kin", "--existing", "--json", code=Exit.NOT_FOUND)
    assert admin.ask(*invite, "Kin")["is_new"]
