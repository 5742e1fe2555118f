"""A mount on an invited laptop: its device key, and a node that changes its address."""

import errno
import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from aeorsync.config.values import Exit
from tests.mount.places import error_of, files_in, read_or_none
from tests.support.folders.mounted import MountProcess
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until


def https_url(relay: Relay) -> str:
    return relay.url.replace("http:", "https:")


class InvitedLaptop:
    """Has accepted an invitation to ``/photos``, and also mounts that folder."""

    def __init__(self, stack: ExitStack, base: Path, *, may_write: bool) -> None:
        self.node = node = stack.enter_context(NodeProcess(base / "data", "--tls", "auto"))
        for path in ("/photos/a", "/photos/b", "/photos/c", "/payroll/d"):
            node.put(path)
        self.relay = stack.enter_context(Relay(node.port))
        url, home = https_url(self.relay), base / "home"
        self.mount = MountProcess(
            home, f"{url}/photos", None, HOME=str(home), XDG_CONFIG_HOME=str(home / "config")
        )
        code = node.post("/invitations", path="/photos", may_write=may_write)["code"]
        done = self.mount.run("accept", url, code, home / "photos", "--no-service", "--json")
        self.key_id = json.loads(done.stdout)["key_id"]
        stack.enter_context(self.mount)


@pytest.fixture
def laptop(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[InvitedLaptop]:
    with ExitStack() as stack:
        yield InvitedLaptop(stack, tmp_path, may_write=getattr(request, "param", True))


def test_a_mount_follows_its_node_to_another_address(laptop):
    node, mount = laptop.node, laptop.mount
    assert (mount.path / "a").read_bytes() == b"/photos/a"
    laptop.relay.cut()
    (mount.path / "new").write_bytes(b"new")
    with Relay(node.port) as moved:
        mount.run("addresses", "try", https_url(moved))
        wait_until(lambda: read_or_none(mount.path / "b") == b"/photos/b")
        await_idle(mount)
        assert node.read("/photos/new") == b"new"
        (mount.path / "c").rename(mount.path / "renamed")
        assert node.read("/photos/renamed") == b"/photos/c"


def test_a_revoked_device_reads_nothing_new_and_keeps_its_unsent_files(laptop):
    node, mount = laptop.node, laptop.mount
    laptop.relay.cut()
    (mount.path / "new").write_bytes(b"new")
    node.request_json("DELETE", f"/auth/keys/{laptop.key_id}")
    laptop.relay.restore()
    assert error_of((mount.path / "a").read_bytes) == errno.EIO
    wait_until(lambda: "access was revoked" in mount.read_status()["reason"])
    assert (mount.path / "new").read_bytes() == b"new"
    assert mount.stop() == Exit.PROBLEMS
    assert node.paths() == {"/photos/a", "/photos/b", "/photos/c", "/payroll/d"}


@pytest.mark.parametrize("laptop", [False], indirect=True)
def test_a_device_that_may_only_read_changes_nothing_and_reports_its_changes(laptop):
    node, mount = laptop.node, laptop.mount
    assert error_of(lambda: (mount.path / "a").rename(mount.path / "renamed")) == errno.EACCES
    (mount.path / "new").write_bytes(b"new")
    [problem] = mount.idle_status()["problems"]
    assert problem["path"] == "new"
    assert files_in(mount.path) == {x: f"/photos/{x}".encode() for x in "abc"} | {"new": b"new"}
    assert node.paths() == {"/photos/a", "/photos/b", "/photos/c", "/payroll/d"}
