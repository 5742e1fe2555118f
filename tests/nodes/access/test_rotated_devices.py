"""Devices keep working through ``aeorsync key rotate``, and then refuse the old signing key."""

import shutil
from contextlib import ExitStack

import pytest

from aeorsync.config.settings import Exit
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tools.folders.clients import FolderProcess

AUTO = ("--tls", "auto")


@pytest.fixture
def stack():
    with ExitStack() as made:
        yield made


def succeed(device, *words):
    done = device.aeorsync(*words)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def logged_in(stack, tmp_path, name, node, key):
    device = stack.enter_context(FolderProcess(tmp_path, name, f"{node.url}/docs", key))
    succeed(device, "login", node.url, "--key", key, "--fingerprint", node.fingerprint)
    del device.environment["AEORSYNC_KEY"]
    return device


def test_devices_follow_two_nodes_that_rotate_after_a_third_is_lost(stack, tmp_path):
    lost = stack.enter_context(NodeProcess(tmp_path / "lost", *AUTO, "--name", "lost"))
    joining = (*AUTO, "--fingerprint", lost.fingerprint)
    attic, office = (
        stack.enter_context(lost.start_peer(tmp_path / name, *joining, "--name", name))
        for name in ("attic", "office")
    )
    lost.put("/docs/first.txt", b"first")
    rules = [{"/docs/**": "crudl---"}, {"**": "--------"}]
    key = lost.post("/auth/keys", label="device", rules=rules)["key"]
    await_idle(lost, attic, office)
    laptop, traveller = (
        logged_in(stack, tmp_path, name, lost, key) for name in ("laptop", "traveller")
    )
    for device in (laptop, traveller):
        for node in (attic, office):
            succeed(device, "addresses", "try", node.url)
    assert traveller.once().returncode == 0
    laptop.start()
    await_idle(lost, attic, office, laptop)

    lost.kill()
    rotate = ("key", "rotate", "-D", str(tmp_path / "attic"), "--yes")
    succeed(laptop, *rotate, "--lost", "lost", "--keep", "office")
    (laptop.root / "second.txt").write_text("second")
    wait_until(lambda: any(event.get("path") == "second.txt" for event in laptop.events()), 40)
    heading = succeed(laptop, "sync", "status").stdout.split("<->")[1].split()[0]
    assert heading in {f"{attic.url}/docs", f"{office.url}/docs"}

    # A device that was away follows with its first command, and says so once.
    first, second = (succeed(traveller, "ls", "/docs") for _ in range(2))
    assert_mentions(first.stderr, "new certificate authority")
    assert second.stderr == ""
    wait_until(
        lambda: traveller.once().returncode == 0 and (traveller.root / "second.txt").exists()
    )
    assert (traveller.root / "first.txt").read_text() == "first"

    for node in (attic, office):
        node.kill()
    lost.start()
    for device in (laptop, traveller):
        refused = device.aeorsync("ls", "/docs")
        assert refused.returncode == Exit.NODE_UNREACHABLE
        assert_mentions(refused.stderr, "nothing was sent")


def test_renewed_login_never_gives_the_new_root_key_to_the_lost_node(stack, tmp_path):
    lost = stack.enter_context(NodeProcess(tmp_path / "lost", *AUTO))
    owner = logged_in(stack, tmp_path, "owner", lost, lost.key)
    lost.kill()
    shutil.copytree(tmp_path / "lost", tmp_path / "kept")
    with NodeProcess(tmp_path / "kept", *AUTO):
        rotated = succeed(owner, "key", "rotate", "-D", str(tmp_path / "kept"), "--yes")
    assert_mentions(rotated.stderr, "now uses the new root key")
    lost.start()
    assert_mentions(owner.aeorsync("ls", "/").stderr, "nothing was sent")
