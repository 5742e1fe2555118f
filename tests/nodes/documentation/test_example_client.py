"""The program of the Guide's "Write a sync client" keeps the promises of that page."""

import os
import runpy
import subprocess
import sys
from contextlib import ExitStack, closing

import pytest

from tests.support.checkout import ROOT
from tests.support.cluster.cycles import random_bytes
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import pause, wait_until

PROGRAM = ROOT / "docs/examples/sync_client.py"
EXAMPLE = runpy.run_path(str(PROGRAM))


@pytest.fixture
def remote(tmp_path):
    """A remote folder that no other test uses."""
    return f"/{tmp_path.name}"


@pytest.fixture
def key(nodes, remote):
    """A key that is limited to the remote folder, and that both nodes know."""
    created = nodes[0].post("/auth/keys", rules=[{f"{remote}/**": "crudl---"}])
    await_idle(*nodes)
    return created["key"]


@pytest.fixture
def local(tmp_path):
    return tmp_path / "local"


@pytest.fixture
def connect(local, remote, key):
    """Start the example's client anew, as after a restart of the program."""
    with ExitStack() as cleanup:

        def connect_to(node, remote_root=remote, credential=key):
            folder = cleanup.enter_context(closing(EXAMPLE["Folder"](local, remote_root)))
            return EXAMPLE["Client"](folder, cleanup.enter_context(node.client(credential)))

        yield connect_to


def contents(folder):
    files = (file for file in folder.rglob("*") if ".sync-client" not in file.parts)
    return {str(file.relative_to(folder)): file.read_bytes() for file in files if file.is_file()}


def test_files_travel_both_ways_within_the_scope_of_the_key(nodes, connect, local, remote):
    a, _ = nodes
    large = random_bytes(600_000)
    a.put(f"{remote}/deep/large", large)
    a.put(f"{remote}/empty", b"")
    a.put(f"{remote}/old", b"old")
    a.put("/secret", b"secret")
    client = connect(a)
    client.sync()
    assert contents(local) == {"deep/large": large, "empty": b"", "old": b"old"}
    (local / "new").write_bytes(large[::-1])
    a.put(f"{remote}/empty", b"filled")
    a.request_json("DELETE", f"/files{remote}/deep?recursive=true")
    client.sync()
    assert contents(local) == {"empty": b"filled", "old": b"old", "new": large[::-1]}
    assert a.read(f"{remote}/new") == large[::-1]


def test_a_folder_name_is_not_read_as_a_glob(nodes, connect, local, remote):
    a, _ = nodes
    a.put(f"{remote}/[a] {{b,c}}/file", b"text")
    connect(a, remote_root=f"{remote}/[a] {{b,c}}").sync()
    assert contents(local) == {"file": b"text"}


def test_a_local_edit_survives_a_remote_edit_and_a_remote_deletion(nodes, connect, local, remote):
    a, _ = nodes
    client = connect(a)
    for name in ("edited", "deleted"):
        a.put(f"{remote}/{name}", b"first")
    client.sync()
    for name in ("edited", "deleted", "created"):
        (local / name).write_bytes(b"ours")
    a.put(f"{remote}/edited", b"theirs")
    a.put(f"{remote}/created", b"theirs")
    a.delete(f"{remote}/deleted")
    client.sync()
    client.sync()
    assert contents(local) == {"edited": b"ours", "deleted": b"ours", "created": b"ours"}
    assert a.read(f"{remote}/deleted") == b"ours"
    for name in ("edited", "created"):
        a.post(f"/sync/conflicts{remote}/{name}", pick="loser")
    client.sync()
    assert contents(local) == {"edited": b"theirs", "deleted": b"ours", "created": b"theirs"}


def test_an_edit_that_loses_a_conflict_stays_in_the_folder(nodes, connect, local, remote):
    a, _ = nodes
    client = connect(a)
    (local / "file").write_bytes(b"ours")
    client.sync()
    headers = {"X-AeorSync-Base": '""'}
    a.request_json("PUT", f"/files{remote}/file", content=b"theirs", headers=headers)
    client.sync()
    assert (a.read(f"{remote}/file"), contents(local)) == (b"theirs", {"file": b"ours"})


def test_an_edit_during_a_download_is_kept(nodes, connect, local, remote):
    a, _ = nodes
    client = connect(a)
    a.put(f"{remote}/file", b"first")
    client.sync()
    a.put(f"{remote}/file", b"theirs")

    def edit(request):
        if request.url.path == "/sync/chunks":
            (local / "file").write_bytes(b"ours")

    client.http.event_hooks = {"request": [edit]}
    client.sync()
    assert sorted(contents(local).values()) == [b"ours", b"theirs"]


def test_a_crash_before_a_version_is_recorded_causes_no_conflict(nodes, connect, local, remote):
    a, _ = nodes
    client = connect(a)
    for name in ("down", "up"):
        a.put(f"{remote}/{name}", b"first")
    client.sync()
    a.put(f"{remote}/down", b"theirs")
    (local / "up").write_bytes(b"ours")
    client.folder.remember = lambda *_: None
    client.sync()
    connect(a).sync()
    assert contents(local) == {"down": b"theirs", "up": b"ours"}
    assert [row for row in a.get("/sync/conflicts")["items"] if remote in row["path"]] == []


def test_a_lagging_node_neither_deletes_nor_reverts_a_file(nodes, connect, local, remote):
    a, b = nodes
    a.put(f"{remote}/edited", b"first")
    await_idle(a, b)
    pause(a, b, is_paused=True)
    try:
        a.put(f"{remote}/edited", b"second")
        a.put(f"{remote}/new", b"new")
        connect(a).sync()
        client = connect(b)
        client.sync()
        assert b.read(f"{remote}/edited") == b"first"
        assert contents(local) == {"edited": b"second", "new": b"new"}
    finally:
        pause(a, b, is_paused=False)
    a.delete(f"{remote}/new")
    a.put(f"{remote}/edited", b"third")
    wait_until(lambda: b.read(f"{remote}/edited") == b"third")
    client.sync()
    assert contents(local) == {"edited": b"third"}


@pytest.mark.parametrize(
    "path",
    ["/notes/../x", "/notes/a/../../x", "/x", "/notes", "/notes/link/x", "/notes/.sync-client/x"],
)
def test_a_path_cannot_lead_out_of_the_folder_or_into_the_state(local, tmp_path, path):
    with closing(EXAMPLE["Folder"](local, "/notes")) as folder:
        (local / "link").symlink_to(tmp_path)
        with pytest.raises(ValueError):
            folder.locate(path)


def test_the_program_survives_a_change_of_node_and_a_restart(nodes, local, remote, key):
    a, b = nodes
    a.put(f"{remote}/first")
    command = [sys.executable, PROGRAM, local, remote, a.url, b.url]
    with ExitStack() as cleanup:
        program = subprocess.Popen(command, env={**os.environ, "AEORSYNC_KEY": key})
        cleanup.enter_context(program)
        cleanup.callback(program.kill)
        wait_until((local / "first").exists)
        a.kill()
        b.put(f"{remote}/from the other node")
        wait_until((local / "from the other node").exists)
        a.start()
        b.kill()
        cleanup.callback(b.start)
        (local / "ours").write_bytes(b"ours")
        a.put(f"{remote}/after the restart")
        wait_until((local / "after the restart").exists)
        wait_until(lambda: a.read(f"{remote}/ours") == b"ours")
    assert set(contents(local)) == {"first", "from the other node", "after the restart", "ours"}
