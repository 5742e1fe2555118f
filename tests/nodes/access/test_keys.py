"""Keys and users on two real nodes, and the commands for them."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.processes import Run, aeorsync, told
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, have_same_tree

READ = [{"/docs/**": "-r--l---"}]


@pytest.fixture(scope="module")
def nodes(nodes: Pair) -> Pair:
    nodes[0].put("/docs/a.txt")
    nodes[0].put("/b.txt")
    await_idle(*nodes)
    return nodes


def status(node: NodeProcess, key: str, path: str = "/files/docs/a.txt") -> int:
    return node.request("GET", path, key).status_code


def refresh(node: NodeProcess, token: str) -> httpx.Response:
    return node.request("POST", "/auth/refresh", json={"refresh_token": token})


def test_a_key_made_on_one_node_works_on_the_other_until_it_is_revoked(nodes: Pair) -> None:
    a, b = nodes
    made = a.post("/auth/keys", rules=READ)
    await_idle(a, b)
    assert status(b, made["key"]) == 200
    assert status(b, made["key"], "/files/b.txt") == 404
    assert b.request("DELETE", f"/auth/keys/{made['key_id']}").status_code == 200
    assert status(b, made["key"]) == 401
    await_idle(a, b)
    assert status(a, made["key"]) == 401


def test_user_deactivated_on_one_node_is_rejected_on_the_other(nodes: Pair) -> None:
    a, b = nodes
    ada = a.post("/system/users", username="ada", rules=READ)
    made = a.post("/auth/keys", user_id=ada["user_id"])
    await_idle(a, b)
    assert status(b, made["key"]) == 200
    url = f"/system/users/{ada['user_id']}"
    b.request_json("PATCH", url, json={"is_active": False})
    assert status(b, made["key"]) == 401
    await_idle(a, b)
    assert status(a, made["key"]) == 401
    a.request_json("PATCH", url, json={"is_active": True})
    await_idle(a, b)
    assert status(b, made["key"]) == 200
    a.request_json("DELETE", url)
    assert status(a, made["key"]) == 401
    await_idle(a, b)
    assert status(b, made["key"]) == 401


def test_refresh_token_works_on_any_node_and_reuse_revokes_its_chain_on_all(nodes: Pair) -> None:
    a, b = nodes
    made = a.post("/auth/keys", rules=READ)
    first = a.post("/auth/token", api_key=made["key"], include_refresh=True)["refresh_token"]
    await_idle(a, b)
    second = refresh(b, first).json()
    assert status(b, second["token"]) == 200
    assert status(b, second["token"], "/files/b.txt") == 404
    third = refresh(b, second["refresh_token"]).json()["refresh_token"]
    # Send an old token to the other node once that node has received the new ones.
    await_idle(a, b)
    assert have_same_tree(a, b)
    assert refresh(a, first).status_code == 401
    await_idle(a, b)
    assert have_same_tree(a, b)
    assert refresh(b, third).status_code == 401
    assert refresh(a, third).status_code == 401
    assert status(b, made["key"]) == 200


def test_nothing_secret_is_in_the_logs(nodes: Pair) -> None:
    a, b = nodes
    made = a.post("/auth/keys", label="any")
    login = a.post("/auth/token", api_key=made["key"], include_refresh=True)
    refresh(a, login["refresh_token"])
    refresh(a, login["refresh_token"][:-1])
    for secret in (made["key"], login["refresh_token"], login["token"]):
        for node in (a, b):
            assert secret[30:] not in node.log


def test_a_session_that_ended_on_one_node_ends_on_all(nodes: Pair) -> None:
    a, b = nodes
    page = {"Sec-Fetch-Site": "same-origin"}
    [token] = a.request(
        "POST", "/console/session", json={"key": a.key}, headers=page
    ).cookies.values()
    cookies = {f"aeorsync-{node.port}": token for node in nodes}
    with httpx.Client(cookies=cookies, headers=page, verify=a.trust, trust_env=False) as browser:
        await_idle(a, b)
        assert browser.get(f"{b.url}/files/").status_code == 200
        browser.delete(f"{a.url}/console/session")
        await_idle(a, b)
        assert browser.get(f"{b.url}/files/").status_code == 401


# Commands


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    """A node that has only its initial root key."""
    with NodeProcess(tmp_path / "a") as node:
        node.put("/docs/a.txt")
        yield node


def test_user_access_is_granted_and_withdrawn_by_commands(run: Run, node: NodeProcess) -> None:
    node.put("/docs/private/b.txt")
    assert b"No users" in run("users", "list").stdout

    rules = ("--write", "docs", "--deny", "docs/private")
    key = told(run("users", "add", "ada", *rules, "--with-key", "laptop", "--json"))["key"]["key"]
    assert (status(node, key), status(node, key, "/files/docs/private/b.txt")) == (200, 404)
    shown = run("users", "list").stdout
    assert b"ada" in shown
    assert b"-------- /docs/private and inside" in shown
    assert b"already" in run("users", "add", "ada", code=Exit.FAILED).stderr

    assert b"disabled" in run("users", "set", "ada", "--disable").stdout
    assert status(node, key) == 401
    told(run("users", "set", "ada", "--enable", "--read", "docs", "--json"))
    assert status(node, key, "/files/docs/private/b.txt") == 200
    run("users", "set", "ada", "--no-rules", "--read", "/", code=Exit.USAGE)
    run("users", "set", "ada", code=Exit.USAGE)

    run("users", "remove", "ada", code=Exit.USAGE)
    assert b"deleted user ada" in run("users", "remove", "ada", "--yes").stdout
    assert status(node, key) == 401
    run("users", "remove", "ada", "--yes", code=Exit.NOT_FOUND)


def test_rule_that_covers_a_folder_but_not_its_contents_causes_a_warning(run: Run) -> None:
    assert b"/docs/**" in run("keys", "create", "odd", "--rule", "/docs=-r--l---").stderr
    rules = ("--rule", "/docs=-r--l---", "--rule", "/docs/**=-r--l---", "--read", "/a")
    assert b"warning" not in run("keys", "create", "even", *rules).stderr


def made(run: Run, *words: str) -> str:
    """Create a key and return it."""
    return run("keys", "create", *words).stdout.decode().splitlines()[0]


def listed(run: Run, *flags: str) -> list[dict[str, Any]]:
    return list(told(run("keys", "list", *flags, "--json"))["items"])


def test_keys_are_made_listed_renamed_and_revoked_by_commands(run: Run, node: NodeProcess) -> None:
    key = made(run, "guest", "--read", "docs", "--days", "3")
    assert status(node, key) == 200
    root, guest = listed(run)
    assert (root["label"], guest["label"]) == ("root", "guest")
    own = run("keys", "list", "--key", key).stdout.decode()
    assert "guest (this one)" in own
    assert str(node.key)[7:15] not in own

    child = made(run, "child", "--key", key)
    assert status(node, child, "/files/") == 200
    assert b"visitor" in run("keys", "rename", "guest", "visitor").stdout
    assert (
        told(run("keys", "revoke", guest["key_id"][:8], "--with-descendants", "--json"))["others"]
        == 1
    )
    assert {status(node, key), status(node, child)} == {401}
    assert (len(listed(run)), len(listed(run, "--revoked"))) == (1, 3)
    assert b"revoked" in run("keys", "list", "--revoked").stdout

    run("keys", "revoke", "nobody", code=Exit.NOT_FOUND)
    run("keys", "create", "--user", "nobody", code=Exit.NOT_FOUND)
    run("keys", "create", "--rule", "/a", code=Exit.USAGE)
    run("keys", "create", "--rule", "/a=r", code=Exit.FAILED)
    run("keys", "create", "--days", "0", code=Exit.USAGE)
    run("keys", "list", "--key", key, code=Exit.NODE_REFUSED)
    run("keys", "revoke", "root", code=Exit.USAGE)
    assert status(node, str(node.key)) == 200


def test_creating_a_root_key_asks_for_confirmation_or_warns(
    run: Run, environment: dict[str, str]
) -> None:
    for word, code, keys in ((b"n\n", Exit.FAILED, 1), (b"y\n", Exit.OK, 2)):
        asked = aeorsync("keys", "create", "guest", typed=word, code=code, **environment)
        assert "Create a root key? [y/N]" in asked.stderr
        assert len(listed(run)) == keys
    assert "warning" not in aeorsync("keys", "create", "--root", typed=b"\n", **environment).stderr

    # Without a terminal the command still works, and warns about the key that it created.
    done = run("keys", "create")
    assert b"same permissions" in done.stdout
    assert b"aeorsync keys create NAME --write /that/folder" in done.stdout
    assert b"warning: " in done.stderr

    limited = made(run, "--read", "docs")
    run("keys", "create", "--root", "--read", "docs", code=Exit.USAGE)
    run("keys", "create", "--read", "", code=Exit.USAGE)
    run("keys", "create", "--root", "--key", limited, code=Exit.NODE_REFUSED)
    assert len(listed(run)) == 5
