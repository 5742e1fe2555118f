"""``aeorsync share`` reports the access that people really have."""

import re
import shlex

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.command_runner import commands_in_one_process, runner
from tests.support.commands.machines import machine

__all__ = ["commands_in_one_process", "machine", "runner"]


@pytest.fixture
def signed_in(machine, node):
    def sign_in(person):
        computer = machine(person)
        code = node.post("/invitations", person=person, sign_in=True)["code"]
        computer.run("login", node.url, "--key", code)
        return computer

    return sign_in


def test_every_named_person_loses_the_share_although_one_name_is_wrong(node, signed_in):
    ada, bo, cy = map(signed_in, ("Ada", "Bo", "Cy"))
    node.put("/Ada/taxes", b"sums")
    ada.run("share", "/Ada/taxes", "--with", "Bo", "--with", "Cy")
    assert bo.run("cat", "/Ada/taxes") == cy.run("cat", "/Ada/taxes") == "sums"
    names = ["--with", "Bo", "--with", "Zed", "--with", "Cy"]
    ada.run("share", "/Ada/taxes", *names, "--stop", code=Exit.NOT_FOUND)
    for computer in (bo, cy):
        computer.run("cat", "/Ada/taxes", code=Exit.NOT_FOUND)


def test_the_advised_command_ends_the_access_that_remains(node, signed_in):
    di, ed = map(signed_in, ("Di", "Ed"))
    node.put("/Di/Office/contract", b"signed")
    di.run("share", "/Di/Office", "--with", "Ed", "--edit")
    ed.run("share", "/Di/Office")
    assert "by Ed" in di.run("share", "--list")
    assert "Ed can edit /Di/Office" in di.run("share", "/Di/Office/contract", "--with", "Ed")
    output = di.run("share", "/Di/Office/contract", "--with", "Ed", "--stop")
    assert "no longer shared" not in output
    di.run(*shlex.split(re.search(r"aeorsync (share .*)", output)[1]))
    ed.run("cat", "/Di/Office/contract", code=Exit.NOT_FOUND)


@pytest.mark.real_processes
def test_an_assigned_folder_can_be_shared_and_the_output_says_where_it_appears(
    machine, node, signed_in
):
    server, flo = machine("server"), signed_in("Flo")
    signed_in("Gus")
    server.run("login", node.url, "--key", node.key)
    server.run("users", "set", "Flo", "--folder", "/", code=Exit.USAGE)
    assert "Flo now owns /Club." in server.run("users", "set", "Flo", "--folder", "Club")
    output = flo.run("share", "/Club", "--with", "Gus", "--edit")
    assert 'Gus can edit it, in "Shared with me/Club".' in output


@pytest.mark.parametrize(
    "command",
    [
        ["share", "/", "--with", "Jerome"],
        ["users", "set", "Jerome", "--folder", "Club"],
        ["invite", "--person", "Jerome", "--existing"],
    ],
    ids=lambda command: command[0],
)
def test_a_name_without_its_accents_suggests_the_person(machine, node, command):
    node.post("/invitations", person="Jérôme", sign_in=True)
    server = machine("server")
    server.run("login", node.url, "--key", node.key)
    assert "Jérôme" in server.run(*command, code=Exit.NOT_FOUND)
