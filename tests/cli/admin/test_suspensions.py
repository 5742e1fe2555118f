"""Commands show suspended access, with the one command that resumes it."""

import shlex

import httpx

from aeorsync import Client
from aeorsync.config.settings import Exit
from tests.support.api.public_links import CURL
from tests.support.commands.processes import Run, aeorsync, environment, node, run
from tests.support.nodes.processes import NodeProcess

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


def suspend_a_reader(run: Run, node: NodeProcess, name: str) -> str:
    """Return a key that is denied NAME/hr, which was then uploaded again as NAME/people."""
    node.put(f"/{name}/hr/pay")
    node.put(f"/{name}/menu")
    key = run("keys", "create", name, "--read", name, "--deny", f"{name}/hr").stdout.split()[0]
    node.post("/sync/vanished", items={f"/{name}/hr": 0})
    node.put(f"/{name}/people/pay")
    return key.decode()


def can_read(node: NodeProcess, key: str, path: str) -> bool:
    return node.request("GET", f"/files{path}", key).is_success


def test_a_terminal_shows_the_uploads_and_asks_before_it_resumes(
    run: Run, node: NodeProcess
) -> None:
    key = suspend_a_reader(run, node, "asked")
    shown = aeorsync("keys", "resume", "asked", typed=b"n\n", code=Exit.FAILED).stderr
    assert "/asked/people/ (1 file)" in shown
    assert "may still be uploading" in shown
    assert not can_read(node, key, "/asked/menu")
    aeorsync("keys", "resume", "asked", "--deny", "asked/people", typed=b"y\n")
    assert can_read(node, key, "/asked/menu")
    assert not can_read(node, key, "/asked/people/pay")


def test_a_script_resumes_without_a_question(run: Run, node: NodeProcess) -> None:
    key = suspend_a_reader(run, node, "script")
    run("keys", "resume", "script", "--deny", "../people", code=Exit.USAGE)
    assert not can_read(node, key, "/script/menu")
    run("keys", "resume", "script")
    assert can_read(node, key, "/script/menu")


def test_a_deleted_upload_is_shown_and_can_be_denied(run: Run, node: NodeProcess) -> None:
    key = suspend_a_reader(run, node, "trash")
    with Client(node.url, node.key) as client:
        client.delete("/trash/people", recursive=True)
    shown = aeorsync("keys", "resume", "trash", typed=b"n\n", code=Exit.FAILED).stderr
    [row] = [line for line in shown.splitlines() if "/trash/people/ (1 file)" in line]
    assert "deleted" in row
    assert b"warning" not in run("keys", "resume", "trash", "--deny", "trash/people").stderr
    assert can_read(node, key, "/trash/menu")


def test_a_denial_that_matches_nothing_needs_a_confirmation(run: Run, node: NodeProcess) -> None:
    key = suspend_a_reader(run, node, "typo")
    resume = "keys", "resume", "typo", "--deny"
    for wrong in ("typo/People", "/home/ada/typo/people", "people", "typo/peo*"):
        assert b"--yes" in run(*resume, wrong, code=Exit.USAGE).stderr
    shown = aeorsync(*resume, "typo/People", typed=b"n\n", code=Exit.FAILED).stderr
    assert shown.index("letter case matters") < shown.index("Resume?")
    assert not can_read(node, key, "/typo/menu")
    assert b"matches nothing" in run(*resume, "typo/later", "--yes").stderr
    assert can_read(node, key, "/typo/menu")


def test_a_resume_fails_if_the_reader_still_has_no_access(run: Run, node: NodeProcess) -> None:
    node.put("/both/hr/pay")
    rules = "--read", "both", "--deny", "both/hr"
    run("users", "add", "Flo", *rules)
    run("keys", "create", "tablet", "--user", "Flo", *rules)
    node.post("/sync/vanished", items={"/both/hr": 0})
    done = run("keys", "resume", "tablet", code=Exit.ATTENTION)
    assert (done.stdout, b"has another one" in done.stderr) == (b"", True)
    run("keys", "resume", "Flo")


def test_denying_a_file_advises_denying_a_folder(run: Run, node: NodeProcess) -> None:
    node.put("/advice/hr/pay")
    for command in (("users", "add", "Gus"), ("users", "set", "Gus"), ("keys", "create", "gus")):
        done = run(*command, "--read", "advice", "--deny", "advice/hr/pay")
        assert b"/advice/hr/pay is a file" in done.stderr
    assert b"is a file" not in run("users", "set", "Gus", "--deny", "advice/hr").stderr
