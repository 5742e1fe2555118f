"""A device moves to another node when its own fails, and loses nothing if that node lags."""

import json
from contextlib import ExitStack

import pytest

from aeorsync.config.settings import Exit
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.lending.switch import request_lending
from aeorsync.device.service.failures import NODE_CHANGED_MESSAGE
from tests.support.loopback.relay import Relay
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree, pause, wait_until
from tests.support.processes.patches import FAST_KDF, patched
from tools.folders.clients import FolderProcess

AUTO = ("--tls", "auto")


@pytest.fixture
def stack():
    with ExitStack() as made:
        yield made


@pytest.fixture
def home(stack, tmp_path):
    return stack.enter_context(NodeProcess(tmp_path / "home", *AUTO))


@pytest.fixture
def far(stack, home, tmp_path):
    flags = (*AUTO, "--fingerprint", home.fingerprint)
    made = stack.enter_context(home.start_peer(tmp_path / "far", *flags))
    await_idle(home, made)
    return made


def succeed(device, *words):
    done = device.aeorsync(*words)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def logged_in(stack, tmp_path, name, node, *flags, url=None):
    url = url or node.url
    device = stack.enter_context(FolderProcess(tmp_path, name, f"{url}/docs", node.key, *flags))
    device.environment |= {"AEORSYNC_PASSPHRASE": "green meadow", **patched(FAST_KDF)}
    succeed(device, "login", url, "--key", node.key, "--fingerprint", node.fingerprint)
    del device.environment["AEORSYNC_KEY"]
    return device


def start_as_if_alone_for_long(node):
    """Start a node that no longer expects its peers, and so does not know that it lags."""
    node.environment |= patched(
        "import aeorsync.node.cluster.peers.lag as m; m.RECONNECT_GRACE_MS = 0"
    )
    node.start()


def contents(device):
    files = (one for one in device.root.rglob("*") if one.is_file())
    found = {one.relative_to(device.root).as_posix(): one for one in files}
    return {path: one.read_text() for path, one in found.items() if not path.startswith(".")}


def write(device, files):
    for path, text in files.items():
        (device.root / path).parent.mkdir(exist_ok=True)
        (device.root / path).write_text(text)


def test_a_copy_without_a_ledger_brings_no_deleted_file_to_a_lagging_node(
    stack, tmp_path, home, far
):
    home.put("/docs/same", b"1")
    await_idle(home, far)
    laptop, script = (logged_in(stack, tmp_path, name, far) for name in ("laptop", "script"))
    write(script, {"same": "1", "new": "1"})
    assert script.once().returncode == 0

    pause(home, far, is_paused=True)
    home.put("/docs/deleted", b"1")
    home.delete("/docs/deleted")
    write(laptop, {"same": "1", "deleted": "1"})
    assert laptop.once().returncode == Exit.PROBLEMS
    assert (far.read("/docs/deleted"), contents(laptop)["deleted"]) == (None, "1")


@pytest.mark.parametrize("flags", [(), ("--private",)], ids=["plain", "private"])
@pytest.mark.parametrize("knows_it_lags", [False, True])
def test_lagging_node_never_deletes_or_rolls_back_files_of_a_device(
    stack, tmp_path, home, far, flags, knows_it_lags
):
    laptop = logged_in(stack, tmp_path, "laptop", home, *flags)
    desktop = logged_in(stack, tmp_path, "desktop", home, *flags)
    succeed(laptop, "addresses", "try", far.url)
    write(laptop, dict.fromkeys(["same", "edited", "theirs", "deleted", "moved", "old/x"], "1"))
    assert laptop.once().returncode == desktop.once().returncode == 0
    await_idle(home, far)
    assert have_same_tree(home, far)

    # The second node misses the changes of both devices.
    if knows_it_lags:
        pause(home, far, is_paused=True)
    else:
        far.kill()
    write(desktop, {"theirs": "2", "their-new": "2"})
    write(laptop, {"edited": "2", "new/y": "2"})
    (laptop.root / "moved").rename(laptop.root / "renamed")
    for path in ("deleted", "old/x"):
        (laptop.root / path).unlink()
    (laptop.root / "old").rmdir()
    assert desktop.once().returncode == laptop.once().returncode == 0
    expected = contents(laptop)
    assert expected["theirs"] == "2"

    laptop.start()
    await_idle(home, laptop)
    home.kill()
    if not knows_it_lags:
        start_as_if_alone_for_long(far)
    before = far.get("/sync/status")["root_hash"]
    write(laptop, {"away": "3", "edited": "3"})
    expected |= {"away": "3", "edited": "3"}
    wait_until(lambda: any(one.get("path") == "away" for one in laptop.events()), 25)
    assert far.get("/sync/status")["root_hash"] != before
    assert contents(laptop) == expected, laptop.tail()

    home.start()
    if knows_it_lags:
        pause(home, far, is_paused=False)
    await_idle(home, far)
    assert laptop.stop() == 0
    await_idle(home, far)
    assert have_same_tree(home, far)
    for device in (laptop, desktop):
        done = device.once()
        assert (done.returncode, contents(device)) == (0, expected), done.stdout + laptop.tail(40)
    assert not [one for one in laptop.events() if one["event"] in {"downloaded", "conflicted"}]


@pytest.mark.parametrize("flags", [(), ("--private",)], ids=["plain", "private"])
def test_lagging_node_does_not_roll_back_a_folder_that_only_downloads(
    stack, tmp_path, home, far, flags
):
    desktop = logged_in(stack, tmp_path, "desktop", home, *flags)
    mirror = logged_in(stack, tmp_path, "mirror", home, *flags, "--direction", "pull")
    succeed(mirror, "addresses", "try", far.url)
    write(desktop, {"edited": "1", "deleted": "1"})
    assert desktop.once().returncode == mirror.once().returncode == 0
    await_idle(home, far)
    assert have_same_tree(home, far)
    far.kill()
    expected = {"edited": "2", "new/file": "2"}
    write(desktop, expected)
    (desktop.root / "deleted").unlink()
    assert desktop.once().returncode == mirror.once().returncode == 0

    home.kill()
    start_as_if_alone_for_long(far)
    done = mirror.once()
    assert done.returncode != Exit.NODE_UNREACHABLE
    assert contents(mirror) == expected, done.stdout

    # A watching client resumes by itself when the node has caught up.
    recheck_soon = "import aeorsync.device.folder.session as m; m._HELD_RECHECK_S = 1"
    mirror.environment |= patched(FAST_KDF, recheck_soon)
    mirror.start()
    wait_until(lambda: any(one["event"] == "pass-ended" for one in mirror.events()), 25)
    assert contents(mirror) == expected, mirror.tail()
    home.start()
    expected["later"] = "3"
    write(desktop, {"later": "3"})
    assert desktop.once().returncode == 0
    wait_until(lambda: contents(mirror) == expected, 25)
    wait_until(lambda: not mirror.note()["problems"], 25)
    assert mirror.status()["state"] != "held", mirror.status()


def test_watching_client_learns_a_new_address_and_leaves_a_silent_one(stack, tmp_path, home):
    inside, outside = (stack.enter_context(Relay(home.port)) for _ in range(2))
    inside_url, outside_url = (one.url.replace("http:", "https:") for one in (inside, outside))
    laptop = logged_in(stack, tmp_path, "laptop", home, url=inside_url)
    home.put("/docs/first", b"1")
    laptop.start()
    await_idle(home, laptop)
    assert "first" in contents(laptop)
    (cache,) = (laptop.state / "aeorsync" / "addresses").glob("*.json")
    name = outside_url.replace("127.0.0.1", "localhost")
    home.request_json("POST", "/addresses", json={"url": name})
    wait_until(lambda: name in cache.read_text(), 25)

    inside.stall()
    home.put("/docs/down", b"2")
    write(laptop, {"up": "2"})
    wait_until(lambda: "down" in contents(laptop) and home.read("/docs/up") == b"2", 25)
    assert laptop.is_running


def test_a_folder_that_lends_its_files_waits_for_its_own_node(stack, tmp_path, home, far):
    server = logged_in(stack, tmp_path, "server", home)
    succeed(server, "addresses", "try", far.url)
    assert server.once().returncode == 0
    (ledger,) = server.state.rglob("ledger.sqlite3")
    request_lending(FolderRecord(ledger.parent))
    server.start()
    await_idle(home, server)

    home.kill()
    write(server, {"new": "1"})
    server.await_state("offline")
    assert far.read("/docs/new") is None
    home.start()
    wait_until(lambda: home.read("/docs/new") == b"1", 60)
    assert NODE_CHANGED_MESSAGE not in [one.get("message") for one in server.events()]


def test_commands_use_another_node_unless_they_concern_the_named_one(stack, tmp_path, home, far):
    laptop = logged_in(stack, tmp_path, "laptop", home)
    with NodeProcess(tmp_path / "stranger", *AUTO) as stranger:
        refused = laptop.aeorsync("addresses", "try", stranger.url)
    assert refused.returncode == Exit.NODE_UNREACHABLE
    assert "not a node" in " ".join(refused.stderr.split())
    tried = json.loads(succeed(laptop, "addresses", "try", far.url, "--json"))
    assert (tried["url"], tried["node_id"]) == (far.url, far.node_id)
    home.put("/docs/a", b"a")
    await_idle(home, far)
    assert have_same_tree(home, far)

    home.kill()
    assert succeed(laptop, "cat", "/docs/a") == "a"
    succeed(laptop, "keys", "list")
    for words in (("cluster", "leave", "--yes"), ("peers", "remove", "x"), ("addresses", "map")):
        refused = laptop.aeorsync(*words)
        assert refused.returncode == Exit.NODE_UNREACHABLE
        assert f"applies only to that node. For another one, add --url {far.url}" in refused.stderr
    succeed(laptop, "peers", "list", "--url", far.url)
    for command in ("ls", "status"):
        assert laptop.aeorsync(command, "--url", home.url).returncode == Exit.NODE_UNREACHABLE

    far.kill()
    offline = json.loads(succeed(laptop, "addresses", "list", "--json"))
    assert offline["cached"]
    assert far.url in [one["url"] for one in offline["items"]]
    assert stranger.url not in [one["url"] for one in offline["items"]]


def test_cluster_commands_use_a_living_node_only_while_the_named_one_is_gone(
    stack, tmp_path, home, far
):
    laptop = logged_in(stack, tmp_path, "laptop", home)
    succeed(laptop, "addresses", "try", far.url)
    home_id = home.node_id
    home.kill()
    for words in (("status",), ("cluster", "status"), ("cluster", "info")):
        done = laptop.aeorsync(*words, "--json")
        assert (done.returncode, json.loads(done.stdout)["node_id"]) == (0, far.node_id)
        assert f"{home.url} does not respond. Using the node at {far.url}." in done.stderr
    assert succeed(laptop, "console", "--no-open").startswith(f"{far.url}/console/#")

    succeed(laptop, "ls", "/")  # file commands now prefer the second node
    home.start()
    done = laptop.aeorsync("status", "--json")
    assert (json.loads(done.stdout)["node_id"], done.stderr) == (home_id, "")

    home.kill()
    succeed(laptop, "cluster", "remove", str(home_id), "--yes")
    nodes = json.loads(succeed(laptop, "cluster", "status", "--json"))["nodes"]
    assert [one["node_id"] for one in nodes] == [far.node_id]


def test_sync_status_names_the_node_that_reported_what_needs_attention(stack, tmp_path, home, far):
    laptop = logged_in(stack, tmp_path, "laptop", home)
    succeed(laptop, "addresses", "try", far.url)
    home.put("/docs/hr/pay")
    succeed(laptop, "keys", "create", "eve", "--read", "docs", "--deny", "docs/hr")
    home.post("/sync/vanished", items={}, is_behind=True)
    await_idle(home, far)
    assert laptop.once().returncode == 0
    assert f"Needs attention on {home.url}" in succeed(laptop, "sync", "status")
    home.kill()
    assert laptop.once().returncode == 0
    status = " ".join(succeed(laptop, "sync", "status").split())
    assert f"Needs attention on {far.url}" in status
    assert "The key eve is suspended: a node lacked changes" in status


def test_status_on_a_server_fails_while_its_own_node_is_down(stack, tmp_path, home, far):
    server = logged_in(stack, tmp_path, "server", home)
    succeed(server, "addresses", "try", far.url)
    (tmp_path / "share" / "aeorsync").mkdir(parents=True)
    server.environment["XDG_DATA_HOME"] = str(tmp_path / "share")
    home.kill()
    done = server.aeorsync("status")
    assert done.returncode == Exit.NODE_UNREACHABLE
    assert "aeorsync service start node" in done.stderr


def test_adding_a_peer_of_another_cluster_fails_and_names_the_way(stack, tmp_path, home):
    server = logged_in(stack, tmp_path, "server", home)
    for words in (("status",), ("cluster", "status"), ("cluster", "info"), ("peers", "list")):
        shown = succeed(server, *words)
        assert "aeorsync invite --node" in shown
        assert "peers add" not in shown
    with NodeProcess(tmp_path / "stranger", *AUTO) as stranger:
        done = server.aeorsync("peers", "add", stranger.url)
    assert done.returncode == Exit.JOIN_REFUSED
    assert_mentions(done.stderr, "will not sync", "peers remove", "aeorsync invite --node")
    assert "another signing key" in " ".join(done.stdout.split())
    assert "--cluster-ca" not in done.stdout


def test_status_names_the_node_and_leaves_numbers_to_json(stack, tmp_path, home):
    laptop = logged_in(stack, tmp_path, "laptop", home)
    status, shown = home.get("/sync/status"), succeed(laptop, "status")
    assert shown.startswith("This is the only server.")
    assert f"\n{status['name']} is running" in shown
    assert str(home.node_id) not in shown
    assert status["root_hash"][:8] not in shown


def test_offline_sync_advises_addresses_try_which_needs_no_new_key(stack, tmp_path, home):
    relay = stack.enter_context(Relay(home.port))
    # This spelling of 127.0.0.1 stands for the name of another machine.
    url = relay.url.replace("http://127.0.0.1", "https://127.1")
    laptop = logged_in(stack, tmp_path, "laptop", home, url=url)
    write(laptop, {"a": "1"})
    relay.cut()
    done = laptop.once()
    assert done.returncode == Exit.NODE_UNREACHABLE
    assert "aeorsync addresses try ADDRESS" in " ".join((done.stdout + done.stderr).split())
    succeed(laptop, "addresses", "try", home.url)
    assert (laptop.once().returncode, home.read("/docs/a")) == (0, b"1")


def test_address_cache_in_a_synced_home_directory_is_not_uploaded(stack, tmp_path, home):
    laptop = logged_in(stack, tmp_path, "laptop", home)
    laptop.environment["XDG_STATE_HOME"] = str(laptop.root / "state")
    write(laptop, {"a": "1"})
    assert laptop.once().returncode == laptop.once().returncode == 0
    (cache,) = (laptop.root / "state/aeorsync/addresses").glob("*.json")
    assert home.read("/docs/a") == b"1"
    assert home.read(f"/docs/{cache.relative_to(laptop.root)}") is None
