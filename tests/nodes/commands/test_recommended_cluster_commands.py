"""A command that a message recommends for a cluster does what the message says."""

import re
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from aeorsync.node.cluster.members.absence import FROM_OTHER_CLUSTER
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.processes import SOON, Run, absence, told
from tests.support.commands.recommended import advice, make_conflict
from tests.support.loopback.ports import REFUSING_URL
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, have_same_tree, pair, wait_until
from tests.support.processes.patches import patched


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    """An environment with no reachable default server, wide enough that no command wraps."""
    home = {"HOME": str(tmp_path), "XDG_CONFIG_HOME": str(tmp_path / "config")}
    return {**home, "AEORSYNC_URL": REFUSING_URL, "COLUMNS": "1000", "NO_COLOR": "1"}


@pytest.fixture
def two(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Pair]:
    """Two nodes for one test. Commands use their root key."""
    with pair(tmp_path, *SOON) as made:
        monkeypatch.setenv("AEORSYNC_KEY", made[0].key or "")
        yield made


def write_refusal(node: NodeProcess, path: str = "/probe") -> str:
    """Write to a node until it refuses; return its error."""
    wait_until(lambda: not node.request("PUT", f"/files{path}", content=b"1").is_success)
    return str(node.request("PUT", f"/files{path}", content=b"1").json()["error"])


def join_as_recommended(message: str, node: NodeProcess, cluster: NodeProcess) -> None:
    """Start a stopped node with the options that a message gives for joining."""
    found = re.search(r"start it with (--join URL --\w+)", message)
    assert found, message
    options = found[1].replace("URL", cluster.url).split()
    node.flags = (*SOON, *options, "--join-token", cluster.key or "")
    node.start()


def test_recommended_command_connects_a_node_without_peers(run: Run, two: Pair) -> None:
    a, b = two
    for words, code in ((["status"], 0), (["peers", "list"], 0), (["peers", "push"], 1)):
        run("peers", "remove", str(b.node_id), "--url", a.url)
        hint = run(*words, "--url", a.url, code=code)
        run(*advice(hint, "peers add", **{"http://host:6830": b.url}))
        await_idle(a, b)
        a.put(f"/{words[-1]}")
        await_idle(a, b)
        assert have_same_tree(a, b)
    assert b.paths() == {"/status", "/list", "/push"}


def test_the_first_policy_is_made_by_the_recommended_command(
    run: Run, node: NodeProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AEORSYNC_KEY", node.key or "")
    run(*advice(run("policies", "list", "--url", node.url), "policies set", FOLDER="/drafts"))
    [made] = node.get("/sync/policies")["items"]
    assert (made["path"], made["conflicts"]) == ("/drafts/**", "newest")


def test_conflicts_in_the_overview_are_listed_by_the_recommended_command(
    run: Run, node: NodeProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AEORSYNC_KEY", node.key or "")
    node.post(f"/versions/forks/{make_conflict(node, '/disputed')}/promote")
    shown = run("cluster", "status", "--url", node.url)
    assert b"/disputed" in run(*advice(shown, "conflicts list")).stdout


def test_node_leaves_stays_and_is_removed_by_the_recommended_commands(
    run: Run, two: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = two
    remove = "cluster", "remove", str(b.node_id), "--yes", "--url", b.url
    leave = *advice(run(*remove, code=Exit.FAILED), "cluster leave"), "--url", b.url
    run(*advice(run(*leave), "cluster leave --stay"))
    b.put("/after staying")

    def interrupt(*_: object) -> str:
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr("aeorsync.cli.cluster.command.describe_leaving", interrupt)
        interrupted = run(*leave, code=Exit.INTERRUPTED)
    assert b"leaving" in run(*advice(interrupted, "cluster status")).stdout
    run(*advice(interrupted, "cluster leave --stay"))
    b.put("/after the interruption")

    run(*leave)
    run(*remove)
    assert a.members()[b.node_id]["removed_at"]
    assert a.paths() == {"/after staying", "/after the interruption"}


def test_node_with_the_only_copies_and_too_few_peers_leaves_as_recommended(
    run: Run, two: Pair
) -> None:
    a, b = two
    run("policies", "set", "/films", "--copies", "2", "--url", b.url)
    refused = run("cluster", "leave", "--url", b.url, code=Exit.FAILED)
    run(*advice(refused, "policies set"), "/films", "--copies", "1", "--url", b.url)
    paths = [f"/films/{number}" for number in range(30)]
    for path in paths:
        b.put(path, path.encode() * 1000)
    await_idle(a, b)
    asked = run("cluster", "remove", str(b.node_id), "--url", a.url, code=Exit.USAGE)
    warning = asked.stderr.decode().partition(" alone (")[2]
    run(*find_recommended_command(warning, "cluster leave", ITS_URL=b.url))
    b.kill()
    assert [a.read(path) for path in paths] == [path.encode() * 1000 for path in paths]


def test_recommended_command_gives_a_new_writer_to_a_folder_that_lost_its_last(
    run: Run, two: Pair
) -> None:
    a, b = two
    folders = "/before", "/refused", "/my photos"
    for folder in folders:
        a.request_json("PUT", "/sync/policies", json={"path": folder, "writers": [b.node_id]})
    remove = "cluster", "remove", str(b.node_id), "--url", a.url
    warned = run(*remove, code=Exit.USAGE)
    run(*advice(warned, "policies set", FOLDER="/before", NODE=a.node_id), "--url", a.url)
    run(*remove, "--yes")
    refused = write_refusal(a, "/refused/file")
    run(
        *find_recommended_command(refused, "policies set", FOLDER="/refused", NODE=a.node_id),
        "--url",
        a.url,
    )
    run(*advice(run("cluster", "status", "--url", a.url), "policies set", NODE=a.node_id))
    for folder in folders:
        a.put(f"{folder}/file")
    assert told(run("cluster", "status", "--json", "--url", a.url))["unwritten"] == []


def test_a_node_that_seems_lost_is_removed_and_comes_back_as_recommended(
    run: Run, two: Pair
) -> None:
    a, b = two
    a.environment |= patched(
        "from aeorsync.node.api.attention import cluster_entries",
        "cluster_entries.LONG_OFFLINE_MS = cluster_entries._MIN_OFFLINE_MS = -1",
    )
    a.kill()
    b.put("/only here")
    b.kill()
    a.start()
    wait_until(lambda: a.link(b)["presence"] == "failed")
    run(*advice(run("cluster", "status", "--url", a.url), "cluster remove"), "--yes")
    assert a.members()[b.node_id]["removed_at"]

    b.flags = SOON
    b.start()
    wait_until(lambda: "aeorsync leave" in str(b.peers()))
    reason = b.link(a)["reason"]
    b.stop()
    run(*find_recommended_command(reason, "leave", DATA=b.data), "--yes")
    join_as_recommended(reason, b, a)
    await_idle(a, b)
    assert a.read("/only here")


def test_copy_of_a_running_node_becomes_a_separate_node_as_recommended(
    run: Run, tmp_path: Path
) -> None:
    # Stop the first node from waiting a minute before it treats a second process as a copy.
    patch = "from aeorsync.node.cluster.members import roster\nroster.LATE_REQUEST_GRACE_S = -1"
    with (
        NodeProcess(tmp_path / "a", *SOON, **patched(patch)) as a,
        a.start_peer(tmp_path / "b", *SOON) as b,
    ):
        b.put("/before")
        await_idle(a, b)
        b.stop()
        shutil.copytree(b.data, tmp_path / "my copy")
        b.start()
        await_idle(a, b)
        with NodeProcess(tmp_path / "my copy", *SOON) as copy:
            copy.key = a.key
            refused, reason = write_refusal(copy), copy.link(a)["reason"]
            leave = find_recommended_command(reason, "leave", DATA=copy.data)
            assert find_recommended_command(refused, "leave", DATA=copy.data) == leave
            copy.stop()
            run(*leave, "--yes")
            join_as_recommended(reason, copy, a)
            await_idle(a, b, copy)
            copy.put("/from the copy")
            b.put("/from the original")
            expected = {"/before", "/from the copy", "/from the original"}
            await_idle(a, b, copy)
            assert all(one.paths() >= expected for one in (a, b, copy))
            assert a.members().keys() == {a.node_id, b.node_id, copy.node_id}


def test_node_whose_cluster_is_lost_after_a_merge_continues_alone_as_recommended(
    run: Run, two: Pair
) -> None:
    a, b = two
    a.kill()
    b.put("/kept")
    b.stop()
    # As after a merge whose cluster was lost before the two sides compared their deletions.
    with closing(open_repository(DataFolder(b.data), b.node_id)) as repository:
        FROM_OTHER_CLUSTER.write(repository, value=True)
    b.flags, old_id = SOON, b.node_id
    b.start()
    refused = run("peers", "decide", "keep", "--url", b.url, code=Exit.FAILED)
    b.stop()
    left = run(*advice(refused, "leave", DATA=b.data), "--yes")
    b.start()
    assert not absence(b)
    run("sync", "folder", b.url)
    assert Path("folder/kept").read_text() == "/kept"

    a.start()
    run(*advice(left, "cluster remove", URL=a.url), "--yes")
    assert a.members()[old_id]["removed_at"]
