"""Commands that concern one node or one address never use another one, although they could."""

import json
import subprocess
import sys
from contextlib import ExitStack

import pytest

from aeorsync.config.settings import Exit
from aeorsync.core.auth.codes import looks_like_code
from aeorsync.remote.address_cache import AddressCache, Route
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree, pause
from tests.support.processes.patches import FAST_KDF, patched
from tools.folders.clients import FolderProcess

AUTO = ("--tls", "auto")
# Loopback addresses stand for those of other machines.
AS_IF_REMOTE = "import aeorsync.core.addresses as m; m.is_loopback_url = lambda _: False"


@pytest.fixture
def stack():
    with ExitStack() as made:
        yield made


@pytest.fixture
def home(stack, tmp_path):
    return stack.enter_context(NodeProcess(tmp_path / "home", *AUTO))


@pytest.fixture
def laptop(stack, tmp_path, home):
    device = stack.enter_context(FolderProcess(tmp_path, "laptop", f"{home.url}/docs", home.key))
    device.environment |= {
        "AEORSYNC_PASSPHRASE": "green meadow",
        **patched(AS_IF_REMOTE, FAST_KDF),
    }
    del device.environment["AEORSYNC_KEY"]
    succeed(device, "login", home.url, "--key", home.key, "--fingerprint", home.fingerprint)
    return device


@pytest.fixture
def far(stack, tmp_path, home, laptop):
    """A second node, which the laptop has used last."""
    flags = (*AUTO, "--fingerprint", home.fingerprint)
    made = stack.enter_context(home.start_peer(tmp_path / "far", *flags))
    await_idle(home, made)
    route = Route(home.node_id, made.url, made.node_id)
    cache_of(laptop, home).update(lambda known: known.with_route(home.url, route))
    return made


def cache_of(device, node):
    return AddressCache(device.state / "aeorsync", node.fingerprint)


def succeed(device, *words):
    done = device.aeorsync(*words)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_private_convert_keeps_files_that_the_node_used_last_lacks(home, far, laptop):
    home.put("/docs/both", b"1")
    await_idle(home, far)
    pause(home, far, is_paused=True)
    home.put("/docs/only-home", b"2")
    done = laptop.aeorsync("private", "convert", str(laptop.root), "/docs", "--yes")
    pause(home, far, is_paused=False)
    await_idle(home, far)
    assert have_same_tree(home, far)
    assert succeed(laptop, "cat", "/docs/only-home") == "2"
    assert done.returncode in {Exit.OK, Exit.PROBLEMS}, done.stderr


def test_invite_waits_on_the_node_that_issued_the_code(stack, tmp_path, home, far, laptop):
    home.put("/docs/a", b"1")
    await_idle(home, far)
    command = [sys.executable, "-m", "aeorsync", "invite", "/docs"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    invite = stack.enter_context(subprocess.Popen(command, env=laptop.environment, **pipes))
    stack.callback(invite.kill)
    code = next(word for line in invite.stdout for word in line.split() if looks_like_code(word))
    guest = stack.enter_context(FolderProcess(tmp_path, "guest", f"{home.url}/docs", home.key))
    succeed(guest, "login", home.url, "--key", code)
    assert "is connected" in invite.stdout.read()


def test_invite_names_the_living_node_that_issued_the_code(stack, tmp_path, home, far, laptop):
    home.kill()
    made = json.loads(succeed(laptop, "invite", "--person", "Bo", "--json"))
    assert made["url"].endswith(f":{far.port}")
    guest = stack.enter_context(FolderProcess(tmp_path, "guest", f"{far.url}/docs", far.key))
    succeed(guest, "login", far.url, "--key", made["code"])


@pytest.mark.usefixtures("far")
def test_trigger_and_resumed_events_do_not_use_another_node(home, laptop):
    home.kill()
    succeed(laptop, "ls", "/")
    assert laptop.aeorsync("trigger").returncode == Exit.NODE_UNREACHABLE
    resumed = laptop.aeorsync("events", "--since", "1", timeout=30)
    assert resumed.returncode == Exit.NODE_UNREACHABLE


def test_login_and_console_name_only_an_address_that_responded(home, laptop):
    assert cache_of(laptop, home).read().published is not None
    (ca_file,) = laptop.state.parent.rglob(f"{home.fingerprint}.pem")
    with Relay(home.port) as relay:
        url = relay.url.replace("http:", "https:")
        login = ("login", url, "--key", home.key, "--cluster-ca", str(ca_file))
        succeed(laptop, *login)
    succeed(laptop, "ls", "/")
    assert laptop.aeorsync(*login).returncode == Exit.NODE_UNREACHABLE
    # A browser would take the sign-in token to whatever machine has that address here.
    link = succeed(laptop, "console", "--no-open")
    assert f":{home.port}/console/#" in link
    assert url not in link


def test_ca_from_the_environment_does_not_lead_a_key_to_its_cluster(stack, tmp_path, laptop):
    other = stack.enter_context(NodeProcess(tmp_path / "other", *AUTO))
    flags = ("--key", other.key, "--fingerprint", other.fingerprint, "--profile", "other")
    succeed(laptop, "login", other.url, *flags)
    (ca_file,) = laptop.state.parent.rglob(f"{other.fingerprint}.pem")
    laptop.environment["AEORSYNC_CLUSTER_CA"] = str(ca_file)
    # The other cluster would refuse the key, which has a different exit code.
    assert laptop.aeorsync("ls", "/").returncode == Exit.NODE_UNREACHABLE
    assert laptop.once().returncode == Exit.NODE_UNREACHABLE
