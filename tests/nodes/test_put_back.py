"""A real node whose data folder is put back to a backup while its peer went on."""

import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.nodes import NodeProcess, is_active, pair, root_of, wait_until


def test_a_node_put_back_gets_what_it_forgot_and_gives_what_it_wrote_since(tmp_path: Path) -> None:
    with pair(tmp_path, "--sync-interval", "2") as (a, b):
        with a.client() as client:
            client.put("/files/old", content=b"1").raise_for_status()
        wait_until(lambda: root_of(a) == root_of(b))
        a.stop()
        shutil.copytree(a.data, tmp_path / "backup")
        a.start()
        with a.client() as client:
            client.put("/files/old", content=b"2").raise_for_status()
            client.put("/files/since", content=b"s").raise_for_status()
        wait_until(lambda: is_active(a) and is_active(b) and root_of(a) == root_of(b))
        a.stop()
        shutil.rmtree(a.data)
        shutil.copytree(tmp_path / "backup", a.data)
        a.start()
        # At once, under numbers that it may have given out before.
        with a.client() as client:
            client.put("/files/again", content=b"a").raise_for_status()
        wait_until(lambda: is_active(a) and is_active(b) and root_of(a) == root_of(b), 60)
        for node in (a, b):
            with node.client() as client:
                found = {
                    name: client.get(f"/files/{name}").text for name in ("old", "since", "again")
                }
                assert found == {"old": "2", "since": "s", "again": "a"}
                assert client.get("/sync/conflicts").json()["items"] == []


# Copies that are older than deletions are remembered

SHORT = ("--sync-interval", "1", "--grave-retention", "3s")


def names(node: NodeProcess) -> set[str]:
    with node.client() as client:
        items = client.get("/files/?depth=-1").json()["items"]
    return {item["path"] for item in items}


def has_graves(node: NodeProcess) -> bool:
    with node.client() as client:
        return bool(client.get("/files/deleted").json()["items"])


def absence(node: NodeProcess) -> dict[str, Any] | None:
    with node.client() as client:
        found: dict[str, Any] | None = client.get("/sync/status").json()["absence"]
    return found


def put(node: NodeProcess, *paths: str) -> None:
    with node.client() as client:
        for path in paths:
            client.put(f"/files{path}", content=path.encode()).raise_for_status()


@contextmanager
def put_back_late(folder: Path) -> Iterator[tuple[NodeProcess, NodeProcess]]:
    """Two nodes; the second has files that both had deleted and forgotten since its copy."""
    with pair(folder, *SHORT) as (a, b):
        put(a, "/gone", "/docs/gone", "/kept")
        wait_until(lambda: root_of(a) == root_of(b))
        b.stop()
        shutil.copytree(b.data, folder / "backup")
        b.start()
        wait_until(lambda: is_active(a) and is_active(b))
        with a.client() as client:
            for path in ("/gone", "/docs/gone"):
                client.delete(f"/files{path}").raise_for_status()
        wait_until(lambda: names(b) == {"/kept"} and has_graves(b))
        wait_until(lambda: not (has_graves(a) or has_graves(b)))
        b.stop()
        shutil.rmtree(b.data)
        shutil.copytree(folder / "backup", b.data)
        put(a, "/since")
        b.start()
        yield a, b


def test_a_copy_from_before_what_was_forgotten_waits_for_a_person(tmp_path: Path) -> None:
    with put_back_late(tmp_path) as (a, b):
        wait_until(lambda: (absence(b) or {}).get("files") == 2)
        found = absence(b)
        assert found is not None
        assert found["examples"] == ["/docs/gone", "/gone"]
        with b.client() as client:
            # It serves, and takes what is written, but exchanges nothing, however it is asked.
            assert client.get("/files/gone").text == "/gone"
            client.put("/files/written", content=b"w").raise_for_status()
            client.post("/sync/trigger?force_activate=true").raise_for_status()
            refused = client.post("/sync/diff", json={})
            assert (refused.status_code, refused.json()["code"]) == (503, "AWAY")
            assert (
                "aeorsync peers decide" in client.get("/sync/peers").json()["items"][0]["reason"]
            )
            wait_until(lambda: not client.get("/sync/health").json()["healthy"])
        assert "a person has to decide" in b.log
        assert names(a) == {"/kept", "/since"}
        assert names(b) == {"/gone", "/docs/gone", "/kept", "/written"}
        # A start changes nothing of that.
        b.stop()
        b.start()
        wait_until(lambda: (absence(b) or {}).get("files") == 2)
        with b.client() as client:
            client.put("/files/gone", content=b"edited").raise_for_status()
            reply = client.post("/sync/absence", json={"files": "delete"})
            assert reply.json() == {"deleted": 1}
            assert client.post("/sync/absence", json={"files": "delete"}).status_code == 409
        # What somebody edited meanwhile is their work.
        whole = {"/kept", "/since", "/written", "/gone"}
        wait_until(lambda: names(a) == names(b) == whole)
        with b.client() as client:
            client.post("/files/restore", json={"path": "/docs/gone"}).raise_for_status()


def test_what_was_forgotten_comes_back_when_somebody_says_so(tmp_path: Path) -> None:
    with put_back_late(tmp_path) as (a, b):
        wait_until(lambda: (absence(b) or {}).get("files") == 2)
        with b.client() as client:
            client.post("/sync/absence", json={"files": "keep"}).raise_for_status()
        whole = {"/kept", "/since", "/gone", "/docs/gone"}
        wait_until(lambda: names(a) == names(b) == whole)
        assert absence(b) is None


def test_a_member_with_filters_lets_others_forget_and_its_old_copy_asks(tmp_path: Path) -> None:
    with pair(tmp_path, *SHORT) as (a, b):
        with b.client() as client:
            terms = {"sync_paths": ["/docs"]}
            client.patch(f"/sync/peers/{a.node_id}", json=terms).raise_for_status()
        put(a, "/gone", "/docs/gone", "/docs/kept")
        wait_until(lambda: names(b) == {"/docs/gone", "/docs/kept"})
        b.stop()
        shutil.copytree(b.data, tmp_path / "backup")
        b.start()
        with a.client() as client:
            for path in ("/gone", "/docs/gone"):
                client.delete(f"/files{path}").raise_for_status()
        wait_until(lambda: not has_graves(a), 120)
        assert names(b) == {"/docs/kept"}
        b.stop()
        shutil.rmtree(b.data)
        shutil.copytree(tmp_path / "backup", b.data)
        b.start()
        wait_until(lambda: (absence(b) or {}).get("examples") == ["/docs/gone"])
        assert names(a) == {"/docs/kept"}


def test_who_was_switched_off_for_long_goes_on_by_itself(tmp_path: Path) -> None:
    with pair(tmp_path, *SHORT) as (a, b):
        put(a, "/gone", "/kept")
        wait_until(lambda: root_of(a) == root_of(b))
        b.stop()
        with a.client() as client:
            client.delete("/files/gone").raise_for_status()
        time.sleep(4)
        b.start()
        wait_until(lambda: names(b) == {"/kept"} and is_active(b))
        assert absence(b) is None


def test_a_whole_cluster_that_was_put_back_goes_on_by_itself(tmp_path: Path) -> None:
    with pair(tmp_path, *SHORT) as (a, b):
        put(a, "/x")
        wait_until(lambda: root_of(a) == root_of(b))
        a.stop()
        b.stop()
        time.sleep(4)
        a.start()
        refused = absence(a)
        assert refused is not None
        assert refused["files"] is None
        b.start()
        wait_until(lambda: is_active(a) and is_active(b))
        put(b, "/y")
        wait_until(lambda: names(a) == {"/x", "/y"})


@pytest.mark.parametrize("what", ["moved", "unpacked over"])
def test_a_node_whose_folder_goes_while_it_runs_takes_nothing_more(
    tmp_path: Path, what: str
) -> None:
    with NodeProcess(tmp_path / "a") as node, node.client() as client:
        client.put("/files/old", content=b"1").raise_for_status()
        if what == "unpacked over":
            shutil.copy(node.data / "meta.sqlite3", tmp_path / "copy")
            (tmp_path / "copy").replace(node.data / "meta.sqlite3")
        else:
            node.data.rename(tmp_path / "elsewhere")
            assert client.get("/system/ready").status_code == 503
            assert client.get("/system/health").json()["status"] == "unhealthy"
        for reply in (client.put("/files/empty"), client.delete("/files/old")):
            assert reply.status_code == 503
            assert "was moved or replaced" in reply.text
        assert node.stop() == 0
