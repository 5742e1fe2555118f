"""Every real node gives the same true answer to whether the files are safe."""

import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.disks.small_disk import tmpfs
from tests.support.loopback.ports import free_port
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree, mesh, pause, wait_until
from tests.support.processes.patches import patched
from tests.support.seeded import seeded_bytes
from tests.support.storage.rot import rot

SETTLES_SOON = patched(
    "from aeorsync.node.api.attention import cluster_entries; cluster_entries.SETTLE_S = 0.0",
    "from aeorsync.node.cluster.safety import tally; tally.SETTLE_S = 0.0",
)
NO_BACKUP = " There is no backup."


def answer(node):
    return node.get("/sync/safety")["answer"]


def await_answer(expected, *nodes):
    try:
        wait_until(lambda: all(answer(node) == expected for node in nodes))
    finally:
        assert [answer(node) for node in nodes] == [expected] * len(nodes)


def at_risk(node):
    items = node.get("/sync/safety/files")["items"]
    return {one["path"]: one["holders"] for one in items}


def states(node):
    return {one["name"]: one["state"] for one in node.get("/sync/safety")["nodes"]}


def attention_ids(node):
    return [entry["id"] for entry in node.get("/attention")["items"]]


def behind_nat():
    return "--advertise-url", f"http://127.0.0.1:{free_port()}"


@contextmanager
def joined_attic(nas, tmp_path, *flags, **environment):
    """Yield a second node once the first one knows its name, which arrives after its reports."""
    with nas.start_peer(tmp_path / "attic", "--name", "attic", *flags, **environment) as attic:
        wait_until(lambda: "attic" in states(nas))
        await_idle(nas, attic)
        yield attic


@pytest.fixture
def nas(tmp_path: Path):
    with NodeProcess(tmp_path / "nas", "--name", "nas", **SETTLES_SOON) as node:
        yield node


def test_the_answer_follows_a_second_server_that_joins_fails_and_returns(nas, tmp_path):
    nas.put("/a", b"1" * 1000)
    assert answer(nas) == "This is the only server." + NO_BACKUP
    with joined_attic(nas, tmp_path, **SETTLES_SOON) as attic:
        await_answer("Every file is on 2 servers." + NO_BACKUP, nas, attic)
        assert (at_risk(nas), attention_ids(nas)) == ({}, [])
        attic.kill()
        nas.put("/b", b"2" * 1000)
        await_answer(
            "2 files (2.0 kB) are confirmed only on nas, because attic is silent (last heard "
            "less than a minute ago). No backup is known.",
            nas,
        )
        assert at_risk(nas) == {"/a": ["nas"], "/b": ["nas"]}
        assert states(nas) == {"nas": "ok", "attic": "unknown"}
        wait_until(lambda: attention_ids(nas) == ["copies-unknown"])
        attic.start()
        await_answer("Every file is on 2 servers." + NO_BACKUP, nas, attic)
        wait_until(lambda: attention_ids(nas) == [])


def test_a_full_node_gives_the_answer_for_files_that_it_does_not_know(nas, tmp_path):
    with (
        tmpfs(tmp_path / "disk", "40m") as disk,
        nas.start_peer(disk / "attic", "--name", "attic") as attic,
    ):
        nas.put("/note", b"fits")
        nas.put("/secret film", seeded_bytes(50_000_000))
        await_answer(
            "1 file (50.0 MB) is only on nas, because attic is full." + NO_BACKUP, nas, attic
        )
        assert at_risk(nas) == {"/secret film": ["nas"]}
        assert attic.get("/sync/safety/files")["more_on"] == "nas"
        assert states(nas) == {"nas": "ok", "attic": "full"}
        assert "copies-missing" in attention_ids(attic)
        nas.delete("/secret film")
        await_answer("Every file is on 2 servers." + NO_BACKUP, nas, attic)


def test_nodes_behind_nat_learn_of_each_other_through_their_common_peer(nas, tmp_path):
    with (
        nas.start_peer(tmp_path / "home", "--name", "home", *behind_nat()) as home,
        nas.start_peer(tmp_path / "cabin", "--name", "cabin", *behind_nat()) as cabin,
    ):
        home.put("/photo")
        await_answer("Every file is on 3 servers." + NO_BACKUP, nas, home, cabin)
        wait_until(lambda: states(home).keys() == {"nas", "home", "cabin"})
        own, other, _ = home.get("/sync/safety")["nodes"]
        assert (other["name"], own["cut_off_from"]) == ("cabin", [other["node_id"]])
        cabin.kill()
        wait_until(lambda: states(home)["cabin"] == "unknown", 120)
        assert answer(home).startswith("Every file is on 2 servers, as far as is known: cabin is")


def test_a_file_that_a_filter_keeps_from_the_peer_counts_once_and_needs_no_attention(
    nas, tmp_path
):
    with joined_attic(nas, tmp_path, **SETTLES_SOON) as attic:
        attic.change(nas, excludes=["/films"])
        wait_until(lambda: nas.link(attic)["state"] == "active")
        nas.put("/films/one", b"1" * 2000)
        nas.put("/docs/two")
        expected = "1 file (2.0 kB) is only on nas, because attic is set to sync only some files."
        await_answer(expected + NO_BACKUP, nas, attic)
        assert attention_ids(nas) == []


def test_the_files_at_risk_add_up_if_every_node_has_a_filter(nas, tmp_path):
    with joined_attic(nas, tmp_path) as attic:
        for node, other in ((attic, nas), (nas, attic)):
            node.change(other, sync_paths=["/common/**"])
            wait_until(lambda: node.link(other)["state"] == "active")  # noqa: B023
        nas.put("/films/one", b"1" * 2000)
        nas.put("/films/two", b"2" * 2000)
        attic.put("/music/three", b"3" * 1000)
        await_answer(
            "2 files (4.0 kB) are only on nas, because attic is set to sync only some files. "
            "In all, 3 files (5.0 kB) have too few copies." + NO_BACKUP,
            nas,
            attic,
        )
        safety = nas.get("/sync/safety")
        assert (safety["files_at_risk"], safety["bytes_at_risk"]) == (3, 5000)
        assert nas.get("/sync/safety/files")["more_on"] == "attic"


def test_a_new_file_counts_at_once_on_a_node_that_lacks_it_but_raises_no_alarm(tmp_path):
    with (
        NodeProcess(tmp_path / "nas", "--name", "nas") as nas,
        joined_attic(nas, tmp_path) as attic,
    ):
        policy = {"path": "/docs", "writers": [attic.link(nas)["node_id"]]}
        nas.request_json("PUT", "/sync/policies", json=policy)
        await_idle(nas, attic)
        attic.put("/docs/thesis", b"1" * 1000)
        wait_until(lambda: answer(nas).startswith("1 file (1.0 kB) is only on attic"), 30)
        assert attention_ids(nas) == attention_ids(attic) == []


def test_dropped_copies_no_longer_count(tmp_path):
    with mesh(tmp_path) as nodes:
        first = nodes[0]
        for number in range(12):
            first.put(f"/films/{number}", seeded_bytes(1000))
        await_answer("Every file is on 3 servers." + NO_BACKUP, *nodes)
        first.request_json("PUT", "/sync/policies", json={"path": "/films", "copies": 2})
        wait_until(lambda: have_same_tree(*nodes))

        def has_dropped():
            first.collect_garbage()
            return answer(first) == "Every file is on 2 servers." + NO_BACKUP

        wait_until(has_dropped)


def test_both_versions_of_a_conflict_need_their_copies(nas, tmp_path):
    with joined_attic(nas, tmp_path) as attic:
        await_answer("There are no files yet." + NO_BACKUP, nas, attic)
        pause(nas, attic, is_paused=True)
        nas.put("/plan", b"mine")
        attic.put("/plan", b"yours")
        wait_until(lambda: at_risk(nas) == {"/plan": ["nas"]})
        pause(nas, attic, is_paused=False)
        await_answer("Every file is on 2 servers." + NO_BACKUP, nas, attic)


def test_a_receiving_node_does_not_call_the_file_in_transit_safe(tmp_path):
    with (
        NodeProcess(tmp_path / "nas", "--name", "nas") as nas,
        nas.start_peer(tmp_path / "attic", "--name", "attic", "--bandwidth-limit", "50") as attic,
    ):
        await_answer("There are no files yet." + NO_BACKUP, nas, attic)
        nas.put("/film", seeded_bytes(20_000_000))
        wait_until(lambda: attic.link(nas)["progress"])
        expected = "1 file (20.0 MB) is only on nas, because attic is still receiving files."
        wait_until(lambda: answer(attic) == answer(nas) == expected + NO_BACKUP, 30)
        assert states(nas) == {"nas": "ok", "attic": "receiving"}
        assert attention_ids(nas) == attention_ids(attic) == []
        nas.put("/next film", seeded_bytes(30_000_000))

        def transfer():
            return nas.get("/sync/safety")["nodes"][1]["transfer"] or {}

        wait_until(lambda: transfer().get("files_left") == 2 and transfer()["seconds_left"])
        assert 40_000_000 < transfer()["bytes_left"] <= 50_000_000


def test_limiting_copies_warns_if_nodes_cannot_reach_each_other(nas, tmp_path):
    def warnings(copies):
        body = {"path": "/photos", "copies": copies}
        return nas.request_json("PUT", "/sync/policies", json=body)["warnings"]

    with (
        nas.start_peer(tmp_path / "home", "--name", "home", *behind_nat()) as home,
        nas.start_peer(tmp_path / "cabin", "--name", "cabin", *behind_nat()) as cabin,
    ):
        wait_until(lambda: have_same_tree(nas, home, cabin))
        wait_until(lambda: "cabin cannot reach home, home cannot reach cabin" in str(warnings(2)))
        [warning] = warnings(2)
        assert "--copies all" in warning
        assert warnings(3) == warnings("all") == []


def test_the_copies_of_a_full_node_go_to_a_node_with_room(tmp_path):
    soon = ("--replace-after", "10")
    with (
        tmpfs(tmp_path / "disk", "40m") as disk,
        NodeProcess(tmp_path / "nas", "--name", "nas", *soon) as nas,
        nas.start_peer(tmp_path / "desk", "--name", "desk", *soon) as desk,
        nas.start_peer(disk / "attic", "--name", "attic", *soon) as attic,
    ):
        policy = {"path": "/films", "copies": 2}
        wait_until(lambda: not nas.request_json("PUT", "/sync/policies", json=policy)["warnings"])
        wait_until(lambda: have_same_tree(nas, desk, attic))
        (disk / "other program").write_bytes(bytes(shutil.disk_usage(disk).free - 1_200_000))
        for number in range(24):
            nas.put(f"/films/{number}", seeded_bytes(100_000))
        wait_until(lambda: answer(desk) == "Every file is on 2 servers." + NO_BACKUP, 120)
        wait_until(lambda: answer(nas) == "Every file is on 2 servers." + NO_BACKUP)
        placement = desk.get("/sync/placement")
        assert (len(placement["full"]), placement["failed"]) == (1, [])
        assert states(desk)["attic"] == "full"


def test_files_that_only_a_lost_node_knew_are_named_before_it_is_removed(nas, tmp_path):
    with joined_attic(nas, tmp_path, "--replica-only", "on") as attic:
        await_answer("There are no files yet." + NO_BACKUP, nas, attic)
        attic.put("/video", b"1" * 4000)
        reason = "because attic is a read-only copy, which sends no files."
        await_answer(f"1 file (4.0 kB) is only on attic, {reason}{NO_BACKUP}", nas)
        attic_id = nas.link(attic)["node_id"]
        attic.kill()
        last_report = "attic last reported 1 file (4.0 kB) with too few copies."
        wait_until(lambda: last_report in answer(nas))
        lines = nas.get(f"/sync/members/{attic_id}/orphans")["lines"]
        assert lines == [f"{last_report} Those that only it has will be lost."]


def test_a_removal_is_called_harmless_only_while_the_node_reports(nas, tmp_path):
    with joined_attic(nas, tmp_path) as attic:
        await_answer("There are no files yet." + NO_BACKUP, nas, attic)
        route = f"/sync/members/{nas.link(attic)['node_id']}/orphans"
        assert nas.get(route)["lines"] == []
        attic.kill()
        wait_until(lambda: nas.get(route)["lines"])
        [line] = nas.get(route)["lines"]
        assert line.startswith("It is not known whether attic has files that no other node has")


def test_a_folder_for_a_zone_of_one_node_needs_one_copy(nas, tmp_path):
    with joined_attic(nas, tmp_path, "--zone", "roof") as attic:
        wait_until(lambda: have_same_tree(nas, attic))
        nas.request_json("PUT", "/sync/policies", json={"path": "/films", "zones": ["roof"]})
        wait_until(lambda: have_same_tree(nas, attic))
        attic.put("/films/one")
        expected = "Some files are on only 1 server, as their folder's policy says."
        await_answer(expected + NO_BACKUP, nas, attic)
        assert states(nas) == {"nas": "ok", "attic": "ok"}


def test_the_answer_names_damage_that_no_node_can_repair(nas, tmp_path):
    photo = seeded_bytes(1000)
    nas.put("/photo", photo)
    with joined_attic(nas, tmp_path) as attic:
        await_answer("Every file is on 2 servers." + NO_BACKUP, nas, attic)
        for node in (nas, attic):
            rot(node.data, photo)
        for node in (nas, attic):
            node.post("/system/repair")
        cause = "because data is damaged on attic, nas."
        await_answer(f"1 file (1.0 kB) is confirmed on no server, {cause}{NO_BACKUP}", nas, attic)


def test_the_answer_of_a_sole_server_names_damage(nas):
    photo = seeded_bytes(1000)
    nas.put("/photo", photo)
    rot(nas.data, photo)
    nas.post("/system/repair")
    await_answer("This is the only server. Some files are damaged." + NO_BACKUP, nas)
    assert states(nas) == {"nas": "damaged"}


def test_files_that_went_with_a_removed_node_still_need_attention(nas, tmp_path):
    with joined_attic(nas, tmp_path, "--zone", "roof") as attic:
        wait_until(lambda: have_same_tree(nas, attic))
        nas.request_json("PUT", "/sync/policies", json={"path": "/films", "zones": ["roof"]})
        wait_until(lambda: have_same_tree(nas, attic))
        attic.put("/films/one", seeded_bytes(300_000))
        wait_until(lambda: have_same_tree(nas, attic))
        attic_id = nas.link(attic)["node_id"]
        attic.kill()
    nas.request_json("DELETE", f"/sync/members/{attic_id}")
    expected = "1 file (300.0 kB) is confirmed on no server, because nas cannot fetch the content."
    await_answer(expected + NO_BACKUP, nas)
    assert at_risk(nas) == {"/films/one": []}
    wait_until(lambda: "copies-missing" in attention_ids(nas))
    nas.delete("/films/one")
    await_answer("This is the only server." + NO_BACKUP, nas)
    assert "copies-missing" not in attention_ids(nas)


def test_a_backup_of_a_receiving_node_is_not_called_complete(nas, tmp_path):
    def back_up(*command):
        arguments = ["backup", *command, "-D", tmp_path / "attic"]
        done = subprocess.run(
            [sys.executable, "-m", "aeorsync", *arguments], capture_output=True, check=True
        )
        return " ".join(done.stdout.decode().split())

    nas.put("/film", seeded_bytes(20_000_000))
    with nas.start_peer(tmp_path / "attic", "--name", "attic", "--bandwidth-limit", "50") as attic:
        wait_until(lambda: attic.peers() and attic.link(nas)["progress"])
        back_up("init", tmp_path / "usb", "--same-disk", "--manual")
        wait_until(lambda: answer(attic) and "this node was still receiving" in back_up("run"))
        doubt = ", but that backup may lack files that attic was still receiving."
        wait_until(lambda: answer(nas).endswith(doubt))
        attic.restart("--name", "attic", "--bandwidth-limit", "0")
        wait_until(lambda: answer(nas).startswith("Every file is on 2 servers."))
        assert answer(nas).endswith(doubt)
        wait_until(lambda: answer(attic) and "is up to date" in back_up("run"))
        wait_until(lambda: answer(nas).endswith(" ago."))

        pause(nas, attic, is_paused=True)
        nas.put("/late")
        wait_until(lambda: answer(nas).endswith(", but only the files that attic has."))


def test_spare_copies_do_not_hide_a_policy_of_one_copy(nas, tmp_path):
    for number in range(8):
        nas.put(f"/films/{number}", seeded_bytes(1000))
    nas.request_json("PUT", "/sync/policies", json={"path": "/films", "copies": 1})
    with joined_attic(nas, tmp_path) as attic:
        wait_until(lambda: have_same_tree(nas, attic))
        wait_until(lambda: nas.get("/sync/safety")["state"] == "safe")
        assert "only 1 " in answer(nas)
