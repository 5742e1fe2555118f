"""Commands show suspended access, with the one command that resumes it."""

import shlex

import httpx

from aeorsync import Client
from aeorsync.config.settings import Exit
from tests.support.api.public_links import CURL
from tests.support.commands.processes import Run, environment, node, run
from tests.support.nodes import NodeProcess

__all__ = ["environment", "node", "run"]


def test_the_command_that_status_shows_resumes_a_link(run: Run, node: NodeProcess) -> None:
    with Client(node.url, node.key) as client:
        client.put("/my files/invoice", b"Miller")
        made = node.post("/auth/keys", public_link={"path": "/my files/invoice"})
        link = f"{node.url}/s/{made['url'].rpartition('/')[2]}"
        client.delete("/my files/invoice")
        client.put("/my files/invoice", b"Novak")
    assert httpx.get(link, headers=CURL, trust_env=False).status_code == 404
    assert b"keys resume" in run("keys", "list").stdout
    [command] = [line for line in run("status").stdout.splitlines() if b"keys resume" in line]
    run(*shlex.split(command.decode())[1:])
    assert httpx.get(link, headers=CURL, trust_env=False).text == "Novak"
    assert b"keys resume" not in run("status").stdout


def test_status_shows_a_member_their_suspended_share(run: Run, node: NodeProcess) -> None:
    node.post("/invitations", person="Di", sign_in=True)
    code = node.post("/invitations", person="Cy", sign_in=True)["code"]
    node.put("/Cy/plan/a")
    run("login", node.url, give=code.encode(), AEORSYNC_KEY="")
    run("share", "/Cy/plan", "--with", "Di", AEORSYNC_KEY="")
    with Client(node.url, node.key) as client:
        client.delete("/Cy/plan", recursive=True)
        client.put("/Cy/plan/b", b"another")
    shown = run("status", code=Exit.NODE_REFUSED, AEORSYNC_KEY="").stdout.decode()
    [command] = [line for line in shown.splitlines() if "keys resume" in line]
    run("status", "--check", code=Exit.ATTENTION, AEORSYNC_KEY="")
    run(*shlex.split(command)[1:], AEORSYNC_KEY="")
    assert b"keys resume" not in run("status").stdout


def test_a_denial_follows_a_rename(run: Run, node: NodeProcess) -> None:
    with Client(node.url, node.key) as client:
        client.put("/docs/hr/pay", b"pay")
        client.put("/docs/menu", b"soup")
        key = run("keys", "create", "bo", "--read", "docs", "--deny", "docs/hr").stdout.split()[0]
        client.move("/docs/hr", "/docs/people")
    with Client(node.url, key.decode()) as guest:
        assert [entry.name for entry in guest.list("/docs")] == ["menu"]
