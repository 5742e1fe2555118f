"""Commands that cannot be undone refuse to run while they would destroy what a node lacks."""

from pathlib import Path
from typing import Any

import pytest

from aeorsync import Client
from aeorsync.config.values import Exit
from tests.support.commands.processes import SOON, Run
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, pair, wait_until

OPPOSITE = {"pull": "push", "push": "pull"}


def test_private_renew_waits_for_the_changes_of_an_offline_node(tmp_path: Path, run: Run) -> None:
    old = {"AEORSYNC_PASSPHRASE": "sesame"}
    both = old | {"AEORSYNC_NEW_PASSPHRASE": "barley"}
    (entry := tmp_path / "monday").write_bytes(b"written on b")
    with pair(tmp_path, *SOON) as (a, b):
        with Client(a.url, a.key) as client:
            client.make_private("/diary", passphrase="sesame")
        await_idle(a, b)
        a.stop()
        run("put", str(entry), "/diary/monday", *b.client_flags, **old)
        b.stop()
        a.start()
        before = a.paths()
        renew = ("private", "renew", "/diary", "--yes")
        refused = run(*renew, *a.client_flags, code=Exit.NODE_UNREACHABLE, **both)
        assert b"cluster status" in b" ".join(refused.stderr.split())
        assert a.paths() == before
        b.start()
        await_idle(a, b)
        run(*renew, *a.client_flags, **both)
        read = run("cat", "/diary/monday", *a.client_flags, AEORSYNC_PASSPHRASE="barley")
        assert read.stdout == b"written on b"


def test_a_folder_is_not_purged_on_a_node_that_receives_only_a_part_of_it(tmp_path: Path) -> None:
    flags = (*SOON, "--topology", "explicit")
    with (
        NodeProcess(tmp_path / "a", *flags) as a,
        a.start_peer(tmp_path / "b", *flags) as b,
        a.start_peer(tmp_path / "c", *flags),
    ):
        await_idle(a, b)
        a.request_json("PATCH", f"/sync/peers/{b.node_id}", json={"excludes": ["/docs/hr/**"]})
        for path in ("/docs/hr/pay", "/docs/menu", "/docs/plan", "/photos/cat"):
            a.put(path, path.encode())
        a.delete("/docs/hr/pay")
        wait_until(lambda: b.read("/photos/cat") and len(b.members()) == 3)
        await_idle(a, b)

        def purge(node: NodeProcess, path: str) -> int:
            return node.request("POST", "/system/purges", json={"path": path}).status_code

        assert purge(b, "/docs") == 409
        assert b.read("/docs/plan") == b"/docs/plan"
        assert (purge(b, "/docs/menu"), purge(b, "/photos"), purge(a, "/docs")) == (200,) * 3


@pytest.mark.parametrize("restriction", ["filter", "writers"])
def test_restricted_members_acknowledge_a_purge_in_a_limited_folder(
    tmp_path: Path, restriction: str
) -> None:
    with pair(tmp_path, *SOON, "--tombstone-retention", "3s") as (a, b):
        policy: dict[str, object] = {"path": "/films", "copies": 1}
        if restriction == "writers":
            policy["writers"] = [a.node_id]
        else:
            a.request_json("PATCH", f"/sync/peers/{b.node_id}", json={"excludes": ["/own/**"]})
        a.request_json("PUT", "/sync/policies", json=policy)
        a.put("/films/one", b"a film")
        wait_until(lambda: "/films/one" in b.paths())
        a.request_json("POST", "/system/purges", json={"path": "/films/one"})

        def list_finished() -> list[bool]:
            [purge] = a.request_json("GET", "/system/purges")["items"]
            return [node["done"] for node in purge["nodes"]]

        wait_until(lambda: list_finished() == [True, True], 60)


@pytest.mark.parametrize("direction", ["pull", "push"])
def test_a_purge_names_the_one_way_member_that_it_waits_for(
    tmp_path: Path, run: Run, direction: str
) -> None:
    flags = (*SOON, "--tombstone-retention", "3s")
    with (
        NodeProcess(tmp_path / "a", *flags) as a,
        a.start_peer(tmp_path / "b", *flags, "--name", "attic", "--topology", "explicit") as b,
    ):
        a.request_json("PUT", "/sync/policies", json={"path": "/films", "copies": 1})
        a.put("/films/one", b"a film")
        wait_until(lambda: "/films/one" in b.paths())
        await_idle(a, b)
        b.request_json("PATCH", f"/sync/peers/{a.node_id}", json={"direction": direction})
        a.request_json(
            "PATCH", f"/sync/peers/{b.node_id}", json={"direction": OPPOSITE[direction]}
        )
        a.request_json("POST", "/system/purges", json={"path": "/films/one"})

        def read_state() -> dict[str, Any]:
            return a.request_json("GET", "/system/purges")["items"][0]

        wait_until(lambda: read_state().get("unacknowledged") == ["attic"])
        shown = run("purge", "--status", *a.client_flags, code=Exit.PROBLEMS).stdout.decode()
        assert_mentions(" ".join(shown.split()), "attic", "--direction both", "--replica-only")
        assert max(map(len, shown.splitlines())) <= 80

        b.stop()
        b.flags += ("--replica-only", "on")
        b.start()
        for one, other in ((a, b), (b, a)):
            one.request_json("PATCH", f"/sync/peers/{other.node_id}", json={"direction": "both"})
        wait_until(lambda: [node["done"] for node in read_state()["nodes"]] == [True, True], 60)
        assert "unacknowledged" not in read_state()
