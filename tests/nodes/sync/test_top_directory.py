"""The top of a synced or copied folder keeps its mode, as the directories inside it do."""

import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.commands.machines import Machine, Make, machine
from tests.support.nodes.processes import NodeProcess

__all__ = ["commands_in_one_process", "machine", "runner"]

UPLOADS = {
    "add": "add ~/notes {path} --no-service",
    "sync": "sync ~/notes {url}{path}",
    "put": "put notes {path}",
}
DOWNLOADS = {
    "add": "add ~/new/copy {path} --no-service",
    "sync": "sync ~/new/copy {url}{path}",
    "get": "get {path} -o new/copy",
}


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as node:
        yield node


@pytest.fixture
def path(tmp_path: Path) -> str:
    return f"/{tmp_path.name}/notes"


@pytest.fixture
def computers(machine: Make, server: NodeProcess) -> tuple[Machine, Machine]:
    both = machine("ada"), machine("bo")
    for computer in both:
        computer.run("login", server.url, "--key", server.key or "")
    return both


def mode_of(folder: Path) -> int:
    return stat.S_IMODE(folder.stat().st_mode)


@pytest.mark.parametrize(
    ("upload", "download", "mode"),
    [("add", "sync", 0o700), ("sync", "get", 0o700), ("put", "add", 0o750), ("put", "get", 0o755)],
)
def test_a_new_copy_of_a_folder_is_closed_to_the_same_users(
    computers: tuple[Machine, Machine],
    server: NodeProcess,
    path: str,
    upload: str,
    download: str,
    mode: int,
) -> None:
    ada, bo = computers
    ada.with_notes().chmod(mode)
    ada.run(*UPLOADS[upload].format(url=server.url, path=path).split())
    bo.run(*DOWNLOADS[download].format(url=server.url, path=path).split())
    assert (bo.home / "new/copy/one.txt").read_text() == "one"
    assert mode_of(bo.home / "new/copy") == mode
    assert mode_of(bo.home / "new") == 0o755


def test_an_empty_folder_is_stored_with_its_mode(
    computers: tuple[Machine, Machine], path: str
) -> None:
    ada, bo = computers
    (ada.home / "empty").mkdir(0o700)
    ada.run("put", "empty", path)
    bo.run("get", path)
    assert mode_of(bo.home / "notes") == 0o700


def test_an_existing_folder_keeps_its_mode_on_both_sides(
    computers: tuple[Machine, Machine], server: NodeProcess, path: str
) -> None:
    ada, bo = computers
    server.put(f"{path}/old.txt", b"old")
    ada.with_notes().chmod(0o700)
    ada.run("put", "notes", path)
    ada.run("get", path)
    bo.run("get", path)
    assert mode_of(ada.home / "notes") == 0o700
    assert mode_of(bo.home / "notes") == 0o755


def test_new_copies_of_a_private_folder_are_closed(
    computers: tuple[Machine, Machine], server: NodeProcess, path: str
) -> None:
    ada, bo = computers
    for computer in computers:
        computer.environment["AEORSYNC_PASSPHRASE"] = "correct horse battery staple"
    ada.with_notes().chmod(0o700)
    ada.run("sync", "~/notes", server.url + path, "--private")
    bo.run("sync", "~/synced", server.url + path, "--private")
    bo.run("get", path, "-o", "fetched")
    assert mode_of(bo.home / "synced") == 0o700
    assert mode_of(bo.home / "fetched") == 0o700


def test_a_folder_keeps_its_mode_in_a_private_folder(
    computers: tuple[Machine, Machine], server: NodeProcess, path: str
) -> None:
    ada, _ = computers
    ada.environment["AEORSYNC_PASSPHRASE"] = "correct horse battery staple"
    ada.run("sync", "~/diary", server.url + path, "--private")
    ada.with_notes().chmod(0o700)
    ada.run("put", "notes", f"{path}/inner")
    ada.run("get", f"{path}/inner")
    assert mode_of(ada.home / "inner") == 0o700
