"""The message and the exit code of a command follow from what it achieved."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync import Client
from aeorsync.client.base import BaseClient
from aeorsync.config.settings import Exit
from aeorsync.errors import UnavailableError
from tests.support.commands.processes import Run, told
from tests.support.commands.recommended import make_conflict
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree, is_active, pair, pause
from tests.support.private.fast_kdf import quick_stretch

__all__ = ["quick_stretch"]


@pytest.fixture(scope="module")
def peer(node: NodeProcess, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with node.start_peer(tmp_path_factory.mktemp("peer") / "data", "--name", "attic") as made:
        await_idle(node, made)
        yield made


@pytest.fixture
def linked(node: NodeProcess, peer: NodeProcess) -> Iterator[NodeProcess]:
    """The other node. Its peer connections are resumed after the test."""
    yield peer
    pause(node, peer, is_paused=False)
    await_idle(node, peer)
    assert is_active(peer)


def test_a_move_that_fails_halfway_names_what_was_moved(run: Run, node: NodeProcess) -> None:
    for path in ("/from/a", "/from/b", "/to/b"):
        node.put(path)
    done = run("mv", "/from/a", "/from/b", "/to/", code=Exit.FAILED)
    assert node.read("/from/a") is None
    assert b"already moved: /from/a" in done.stderr


@pytest.mark.parametrize(
    ("command", "call", "verb"),
    [
        ("rm", "delete", "deleted"),
        ("conflicts resolve --pick winner", "resolve", "resolved"),
        ("conflicts keep-both", "keep_both", "resolved"),
        ("conflicts undo", "undo_resolve", "undone"),
    ],
)
def test_a_command_that_loses_its_connection_halfway_names_what_was_done(
    run: Run, node: NodeProcess, command: str, call: str, verb: str
) -> None:
    first, second = f"/{call}/first", f"/{call}/second"
    for path in (first, second):
        run("fork", "promote", make_conflict(node, path))
        if command in {"rm", "conflicts undo"}:
            run("conflicts", "resolve", path, "--pick", "2")
    real = getattr(BaseClient, call)

    async def failing(client: BaseClient, path: str, *more: object, **options: object) -> object:
        if path == second:
            raise UnavailableError("the connection was lost")
        return await real(client, path, *more, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BaseClient, call, failing)
        done = run(*command.split(), first, second, code=Exit.NODE_UNREACHABLE)
    assert done.stderr.splitlines()[0].endswith(f"lost; already {verb}: {first}".encode())


def test_a_user_whose_key_was_refused_is_reported_as_created(run: Run) -> None:
    done = run("users", "add", "ada", "--with-key", "x" * 5000, code=Exit.FAILED)
    assert "ada" in [one["username"] for one in told(run("users", "list", "--json"))["items"]]
    assert_mentions(done.stderr, "ada was created", "without a key")


def test_a_fork_that_was_only_partly_promoted_is_a_failure(run: Run, node: NodeProcess) -> None:
    with Client(node.url, node.key) as client:
        client.make_private("/diary", passphrase="sesame")
    run("fork", "create", "trial")
    node.request_json("DELETE", "/files/diary?fork=trial")
    done = run("fork", "promote", "trial", "--json", code=Exit.FAILED)
    assert told(done)["private"] == ["/diary"]
    assert b"not applied: /diary" in done.stderr


@pytest.mark.parametrize(
    "withdrawal",
    ["keys revoke {}", "users remove {} --yes", "users set {} --disable"],
    ids=["revoke", "remove", "disable"],
)
def test_withdrawing_access_names_the_nodes_that_still_grant_it(
    run: Run, node: NodeProcess, linked: NodeProcess, withdrawal: str, tmp_path: Path
) -> None:
    first, second = f"{tmp_path.name}-1", f"{tmp_path.name}-2"
    for name in (first, second):
        added = told(run("users", "add", name, "--read", "/", "--with-key", name, "--json"))
    await_idle(node, linked)
    assert have_same_tree(node, linked)
    assert run(*withdrawal.format(first).split()).stderr == b""
    pause(node, linked, is_paused=True)
    done = run(*withdrawal.format(second).split())
    assert linked.request("GET", "/files/", added["key"]["key"]).is_success
    assert b"not connected to attic" in done.stderr


def test_no_diverged_paths_does_not_claim_that_other_nodes_have_everything(
    run: Run, node: NodeProcess, linked: NodeProcess
) -> None:
    pause(node, linked, is_paused=True)
    node.put("/only-here")
    assert (
        run("policies", "diverged").stdout
        == b"No changes on this node are held back by a policy.\n"
    )


def test_revoking_a_certificate_does_not_warn_about_the_revoked_node(
    run: Run, tmp_path: Path
) -> None:
    with pair(tmp_path) as (a, b):
        lost = str(a.peers()[0]["node_id"])
        pause(a, b, is_paused=True)
        done = run("certificates", "revoke", lost, "--url", a.url, "--key", a.key or "")
        assert done.stderr == b""
