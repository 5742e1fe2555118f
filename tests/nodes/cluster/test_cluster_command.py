"""``aeorsync cluster``, ``peers`` and ``status`` report on real nodes and control them."""

import shlex
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.processes import Run, told
from tests.support.loopback.ports import free_port
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, wait_until


@pytest.fixture
def node(nodes: Pair) -> NodeProcess:
    """The node that the commands connect to."""
    await_idle(*nodes)
    return nodes[0]


def test_status_shows_every_node_and_info_the_same_cluster_on_all(run: Run, nodes: Pair) -> None:
    a, b = nodes
    status = told(run("cluster", "status", "--json"))
    assert [one["node_id"] for one in status["nodes"]] == [a.node_id, b.node_id]
    assert [one["presence"] for one in status["nodes"]] == ["this node", "active"]
    assert [one["node_id"] for one in status["safety"]["nodes"]] == [a.node_id, b.node_id]
    ours, theirs = (
        told(run("cluster", "info", "--json", "--url", one.url, "--key", a.key or ""))
        for one in nodes
    )
    assert ours["cluster"] == theirs["cluster"]
    assert ours["node_id"] == a.node_id
    assert (a.key or "") not in run("cluster", "info").stdout.decode()


def test_cluster_subcommands_have_the_same_effect_as_peers_commands(run: Run, nodes: Pair) -> None:
    other = str(nodes[1].node_id)
    assert told(run("cluster", "pull", other, "--json"))["peers_synced"] == 1
    assert told(run("cluster", "push", "records", other, "--json"))["peers_synced"] == 1
    assert told(run("cluster", "peer", "remove", other, "--json"))["removed"]
    run("cluster", "peer", "remove", other, code=12)
    place = nodes[1].url.removeprefix("http://")
    assert told(run("cluster", "peer", "add", place, "--json"))["address"] == nodes[1].url
    run("cluster", "peer", "add", place, "reader", code=2)
    run("cluster", "peer", "set-role", place, "full")
    nodes[1].post("/sync/peers", address=nodes[0].url)


def test_running_node_joins_or_is_added_to_a_cluster(
    run: Run, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    with NodeProcess(tmp_path / "a") as a, NodeProcess(tmp_path / "c") as c:
        monkeypatch.setenv("AEORSYNC_URL", a.url)
        monkeypatch.setenv("AEORSYNC_KEY", a.key or "")
        here = c.client_flags
        run("cluster", "join", a.url, *here, code=3, AEORSYNC_JOIN_TOKEN="")
        run("cluster", "join", a.url, *here, "--join-token", "wrong", code=1)
        run("cluster", "push", "config", c.url.partition("://")[2], "--join-token", c.key or "")
        ours = told(run("cluster", "info", "--json"))
        assert ours["cluster"] == told(run("cluster", "join", *here, "--json"))["cluster"]
        again = run("cluster", "push", "config", c.url, "--join-token", c.key or "")
        assert b"in this cluster" in again.stdout
        done = run("cluster", "peer", "set-role", str(c.node_id), "readonly")
        assert b"only receives changes" in done.stdout
        assert b"read-only copy" in run("cluster", "status").stdout
        run("cluster", "peer", "set-role", str(c.node_id), "reader", code=2)
        run("cluster", "remove", str(c.node_id), code=2)
        assert b"is removed" in run("cluster", "remove", str(c.node_id), "--yes").stdout
        run("cluster", "remove", str(c.node_id), "--yes", code=12)


def test_running_node_joins_a_cluster_with_automatic_tls(run: Run, tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a", "--tls", "auto") as a, NodeProcess(tmp_path / "b") as b:
        join = ("cluster", "join", a.url, "--join-token", a.key or "")
        here = b.client_flags
        refused = run(*join, *here, code=10).stderr.decode()
        assert f"--fingerprint {a.fingerprint}" in refused
        assert "nothing was changed" in refused
        run(*join, *here, "--fingerprint", a.fingerprint or "")
        assert len(told(run("cluster", "status", "--json", *b.client_flags))["nodes"]) == 2
        assert b"cannot join itself" in run("cluster", "join", b.url, *here, code=2).stderr


def test_status_shows_the_node_its_peers_and_its_conflicts(run: Run, nodes: Pair) -> None:
    a, b = nodes
    a.put("/safe")
    wait_until(lambda: run("status").stdout.startswith(b"Every file is on 2 servers."))
    assert told(run("cluster", "at-risk", "--json"))["items"] == []
    done = run("status", "--check")
    assert done.stderr == b""
    for word in ("is running", a.url, b.get("/sync/status")["name"], "no conflicts"):
        assert word in done.stdout.decode()
    reply = told(run("status", "--json"))
    assert (reply["node_id"], reply["peer_count"], reply["conflict_count"]) == (a.node_id, 1, 0)


def test_a_peer_is_changed_by_its_label_or_address(run: Run, nodes: Pair) -> None:
    reply = told(run("peers", "set", str(nodes[1].node_id), "--bandwidth-limit=5", "--json"))
    reply = told(run("peers", "set", reply["address"], "--label", "bee", "--json"))
    assert (reply["label"], reply["bandwidth_limit"]) == ("bee", 5)
    run("peers", "set", "bee", code=Exit.USAGE)

    reply = told(run("peers", "set", "bee", "--path", "/x/**", "--exclude", "**/*.o", "--json"))
    assert (reply["sync_paths"], reply["excludes"]) == (["/x/**"], ["**/*.o"])
    assert b"only /x/**" in run("peers", "list").stdout

    flags = ("--path=", "--exclude=", "--bandwidth-limit=0", "--disable", "--json")
    reply = told(run("peers", "set", "bee", *flags))
    assert (reply["sync_paths"], reply["excludes"]) == (None, None)
    assert b"paused" in run("peers", "list").stdout
    refused = run("peers", "pull", "bee", code=Exit.FAILED)
    assert refused.stderr == b"error: 1 of 1 peers did not pull\n"

    run("peers", "set", "bee", "--enable")
    assert [one["label"] for one in told(run("peers", "list", "--json"))["items"]] == ["bee"]


@pytest.mark.parametrize("direction", ["pull", "push"])
def test_a_cycle_is_run_and_waited_for(run: Run, nodes: Pair, direction: str) -> None:
    assert f"{direction}ed" in run("peers", direction).stdout.decode()
    assert told(run("peers", direction, str(nodes[1].node_id), "--json"))["peers_synced"] == 1


@pytest.mark.parametrize("words", ["pull", "push", "remove", "set --label=x"])
def test_an_unknown_peer_is_an_error(run: Run, words: str) -> None:
    done = run("peers", *words.split(), "nobody", code=Exit.NOT_FOUND)
    assert done.stdout == b""
    assert_mentions(done.stderr, "no peer nobody", "aeorsync peers list")


def test_a_peer_is_added_and_removed(run: Run) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    assert told(run("peers", "add", url, "--label", "gone", "--json"))["address"] == url
    terms = ("--path=/a b/**", "--exclude=**/*.key", "--direction=pull", "--disable")
    there = told(run("peers", "set", "gone", *terms, "--json"))
    said = run("peers", "remove", "gone").stdout.decode()
    assert "removed" in said
    assert len(told(run("peers", "list", "--json"))["items"]) == 1

    # The printed command restores the peer connection with all its settings.
    [again] = [line for line in said.splitlines() if "aeorsync peers add" in line]
    back = told(run(*shlex.split(again)[1:], "--json"))
    for field in ("address", "label", "sync_paths", "excludes", "direction", "enabled"):
        assert back[field] == there[field]
    run("peers", "remove", "gone")


def test_refusal_unreachable_node_and_wrong_key_have_their_own_exit_codes(
    run: Run,
) -> None:
    done = run("peers", "add", "nonsense", code=Exit.FAILED)
    assert (done.stdout, len(done.stderr.splitlines())) == (b"", 1)
    assert b"http://host:port" in done.stderr
    url = f"http://127.0.0.1:{free_port()}"
    done = run("status", "--url", url, code=Exit.NODE_UNREACHABLE)
    assert f"cannot reach {url}" in done.stderr.decode()
    done = run("status", "--key", "aeor_k_0123456789abcdef_" + "0" * 64, code=Exit.NODE_REFUSED)
    assert b"aeorsync login http" in done.stderr
