"""A suspended person keeps their files and their edits, on every node."""

from pathlib import Path

import pytest

from tests.support.desktop.page import computer_with_page
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, pair

HR = "/docs/hr"


def add_bo(node: NodeProcess) -> str:
    """Return the sign-in code of a person who may edit /docs, except /docs/hr."""
    code: str = node.post("/invitations", person="Bo", sign_in=True)["code"]
    for path in (f"{HR}/pay", "/docs/menu", "/docs/trip/plan", "/Bo/diary"):
        node.put(path, b"first")
    node.post("/auth/shares", path="/docs", person="Bo", role="edit")
    [user] = node.get("/system/users")["items"]
    node.request_json("PATCH", f"/system/users/{user['user_id']}", json={"hide": [HR]})
    return code


def resume(node: NodeProcess, **fields: object) -> None:
    [item] = node.get("/auth/suspensions")["suspensions"]
    node.post("/auth/suspensions/resume", id=item["id"], path=item["path"], **fields)


@pytest.mark.parametrize("settings", ['remote = "{}/"', 'remote = "{}/Bo"\nhome = true'])
def test_a_suspended_folder_deletes_nothing_and_uploads_its_edits_after_the_resume(
    tmp_path: Path, settings: str
) -> None:
    with NodeProcess(tmp_path / "data") as node, computer_with_page(tmp_path / "bo") as bo:
        bo.run("login", node.url, "--key", add_bo(node))
        node.post("/files/mkdir", path="/docs/empty")
        bo.config.write_text(f'[[sync]]\nlocal = "~/files"\n{settings.format(node.url)}\n')
        bo.run("sync", "--all")
        top = bo.home / "files"
        [menu] = top.rglob("menu")
        before = set(menu.parent.rglob("*"))
        node.post("/sync/vanished", items={HR: 0})
        bo.run("sync", "--all", code=None)
        assert set(menu.parent.rglob("*")) >= before
        menu.write_text("edited")
        menu.with_name("new").write_text("new")
        bo.run("sync", "--all", code=None)
        status = bo.run("sync", "status", code=None)
        assert "suspended until" in " ".join(status.split())
        assert "no folder that is shared" not in " ".join(status.split())
        if "home" in settings:
            assert "your access is suspended, leave it" in " ".join(status.split())
        assert set(menu.parent.rglob("*")) > before
        assert node.read("/docs/menu") == b"first"
        resume(node)
        bo.run("sync", "--all")
        assert (node.read("/docs/menu"), node.read("/docs/new")) == (b"edited", b"new")
        assert node.read("/docs/trip/plan") == b"first"
        assert "suspended" not in bo.run("sync", "status")


def test_a_mark_suspends_on_another_node_which_can_resume_it(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):
        a.put(f"{HR}/pay")
        a.put("/docs/menu")
        rules = [{HR: "--------"}, {f"{HR}/**": "--------"}, {"/docs/**": "-r--l---"}]
        key = a.post("/auth/keys", rules=rules, follow=[HR])["key"]
        a.post("/sync/vanished", items={HR: 0})
        a.put("/docs/people/pay")
        await_idle(a, b)
        assert b.request("GET", "/files/docs/menu", key).status_code == 404
        resume(b, deny=["/docs/people"])
        await_idle(a, b)
        assert a.request("GET", "/files/docs/menu", key).status_code == 200
        assert a.request("GET", "/files/docs/people/pay", key).status_code == 404
