"""History survives a full disk and a node that leaves, or the commands say that it does not."""

from functools import partial
from pathlib import Path

import pytest

from aeorsync.core.hashing import content_hash
from tests.support.commands.processes import SOON, Run, told
from tests.support.disks.small_disk import fill_disk, remove_files, tmpfs
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree, pair, wait_until
from tests.support.processes.patches import patched
from tests.support.seeded import seeded_bytes
from tests.support.timing.clock import skewed

OLD = seeded_bytes(3_000_000)
DELETED = seeded_bytes(50_000)


def scan_history_after(seconds: float) -> dict[str, str]:
    return patched(
        "from aeorsync.node.cluster.placement import history_fetcher",
        f"history_fetcher.SCAN_PAUSE_S = {seconds}",
    )


def write_history(node: NodeProcess) -> None:
    node.put("/docs/edited", OLD)
    node.put("/docs/edited", b"new")
    node.put("/docs/deleted", DELETED)
    node.delete("/docs/deleted")


def check_history(node: NodeProcess, run: Run) -> None:
    (kept,) = node.get("/versions/history/docs/edited")["kept"]
    run("restore", "/docs/edited", "--version", kept["version"], *node.client_flags)
    run("restore", "/docs/deleted", *node.client_flags)
    assert (node.read("/docs/edited"), node.read("/docs/deleted")) == (OLD, DELETED)


def test_a_new_node_fetches_the_history_by_itself(tmp_path: Path, run: Run) -> None:
    with NodeProcess(tmp_path / "old", *SOON) as old:
        write_history(old)
        with old.start_peer(tmp_path / "new", *SOON, **scan_history_after(0)) as new:
            await_idle(old, new)

            def has_history() -> bool:
                paths = ("edited", "deleted")
                kept = [new.get(f"/versions/history/docs/{path}")["kept"] for path in paths]
                return all(some and not some[0].get("content_missing") for some in kept)

            wait_until(has_history)
            old.kill()
            check_history(new, run)


@pytest.mark.parametrize("policy", [None, "/docs", "/other"])
def test_cluster_leave_hands_over_trash_history_and_snapshots(
    tmp_path: Path, run: Run, policy: str | None
) -> None:
    with NodeProcess(tmp_path / "old", *SOON) as old:
        if policy:
            old.request_json("PUT", "/sync/policies", json={"path": policy, "copies": 1})
        old.put("/docs/saved", b"in a snapshot")
        run("snapshots", "create", "monday", *old.client_flags)
        old.put("/docs/saved", b"later")
        write_history(old)
        with old.start_peer(tmp_path / "new", *SOON) as new:
            await_idle(old, new)
            left = run("cluster", "leave", "--remove", "--yes", *old.client_flags)
            assert b"all of its data" in left.stdout
            old.kill()
            new.collect_garbage()
            check_history(new, run)
            run("snapshots", "restore", "monday", "--path", "docs/saved", *new.client_flags)
            assert new.read("/docs/saved") == b"in a snapshot"


@pytest.mark.parametrize("gives_up", [False, True], ids=["space is freed", "history is given up"])
def test_cluster_leave_fails_while_the_other_node_has_no_space_for_the_history(
    tmp_path: Path, run: Run, *, gives_up: bool
) -> None:
    with tmpfs(tmp_path / "disk", "48m") as disk, NodeProcess(tmp_path / "old", *SOON) as old:
        write_history(old)
        with old.start_peer(disk / "new", *SOON, **scan_history_after(3600)) as new:
            await_idle(old, new)
            assert have_same_tree(old, new)
            (disk / "slack").write_bytes(bytes(2_500_000))
            fill_disk(disk / "other")
            remove_files(disk / "slack")
            leave = ("cluster", "leave", "--remove", "--yes", *old.client_flags)
            failed = run(*leave, code=1)
            assert b"everything" not in failed.stdout
            assert b"not enough space" in b" ".join(failed.stdout.split())
            assert not old.get("/sync/leaving")["removed"]
            if gives_up:
                advice = failed.stderr.decode().split()[-3:]
                run(*advice, "--yes", *new.client_flags)
                assert new.members()[old.node_id]["removed_at"]
                return
            remove_files(disk / "other")
            assert told(run(*leave, "--json"))["removed"]
            old.kill()
            check_history(new, run)


def test_a_full_node_refuses_a_flood_until_an_administrator_frees_space(
    tmp_path: Path, run: Run
) -> None:
    paths = [f"/photos/{number}" for number in range(12)]
    with tmpfs(tmp_path / "disk", "48m") as disk, NodeProcess(disk / "node") as node:
        for path in paths:
            node.put(path, seeded_bytes(2_200_000))
        replies = [
            node.request("PUT", f"/files{at}", content=seeded_bytes(2_200_000)) for at in paths
        ]
        assert replies[-1].status_code == 507
        assert "last good versions" in replies[-1].json()["error"]
        node.collect_garbage()
        assert b"protected old versions" in b" ".join(
            run("status", *node.client_flags).stdout.split()
        )

        node.stop()
        run("gc", "-D", str(node.data), "--deleted")
        node.start()
        node.put(paths[-1], seeded_bytes(2_200_000))
        assert node.get("/sync/status")["old_versions"] is None


def test_node_filled_by_backups_still_allows_restore_delete_and_the_advised_policy(
    tmp_path: Path, run: Run
) -> None:
    paths = [f"/backups/{number}" for number in range(12)]
    with tmpfs(tmp_path / "disk", "48m") as disk, NodeProcess(disk / "node") as node:

        def upload(path: str) -> bool:
            return node.request("PUT", f"/files{path}", content=seeded_bytes(2_200_000)).is_success

        assert all(map(upload, paths))
        first = node.read(paths[0])
        assert not all(map(upload, paths))
        node.environment = skewed(2 * 3600)
        node.restart()
        node.collect_garbage()
        assert not all(map(upload, paths[-4:]))
        node.collect_garbage()
        assert "--keep-versions 0" in node.get("/sync/status")["old_versions"]

        (kept,) = node.get(f"/versions/history{paths[0]}")["kept"]
        run("restore", paths[0], "--version", kept["version"], *node.client_flags)
        assert node.read(paths[0]) == first
        node.delete(paths[1])

        run("policies", "set", "/backups", "--keep-versions", "0", *node.client_flags)


def test_every_acknowledged_version_is_kept_on_every_route_and_node(tmp_path: Path) -> None:
    with pair(tmp_path, *SOON) as (a, b):
        bodies = [b"version %d" % number for number in range(7)]
        a.put("/f", bodies[0])
        a.put("/f", bodies[1])
        dav = partial(a.request, headers={"Destination": f"{a.url}/dav/f"})
        assert dav("PUT", "/dav/f", content=bodies[2]).is_success
        for method, body in (("COPY", bodies[3]), ("MOVE", bodies[4])):
            a.put(f"/{method}", body)
            assert dav(method, f"/dav/{method}").is_success
        a.delete("/f")
        a.put("/f", bodies[5])
        await_idle(a, b)
        b.put("/f", bodies[6])
        b.put("/f", b"last")
        hashes = {content_hash(body).hex() for body in bodies}
        for node in (a, b):
            kept = partial(node.get, "/versions/history/f")
            await_idle(a, b)
            assert hashes <= {one["content_hash"] for one in kept()["kept"]}
