"""After a rotation, nothing in a lost data folder opens the remaining nodes."""

import json
import shutil
import socket
from contextlib import ExitStack

import httpx
import pytest

from aeorsync.config.profiles import Profile, Profiles
from aeorsync.config.settings import Exit
from tests.support.commands.processes import aeorsync, peer_token, refused_start
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until

LIMITED = {"label": "laptop", "rules": [{"/work/**": "crudl---"}, {"**": "--------"}]}


@pytest.fixture(autouse=True)
def _own_logins(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))


@pytest.fixture
def start(tmp_path):
    """Start a cluster of nodes with these names."""
    with ExitStack() as stack:

        def start_nodes(first, *others):
            nodes = [stack.enter_context(NodeProcess(tmp_path / first, "--name", first))]
            for name in others:
                nodes.append(
                    stack.enter_context(nodes[0].start_peer(tmp_path / name, "--name", name))
                )
            nodes[0].put("/work/plan.txt", b"plan")
            await_idle(*nodes)
            return nodes

        yield start_nodes


def rotate(node, *flags, code=0):
    done = aeorsync("key", "rotate", "-D", node.data, "--yes", "--json", *flags, code=code)
    report = json.loads(done.stdout)
    node.key = report["root_key"]
    return report


def status_of(node, key):
    return node.request("GET", "/files/work/plan.txt", key).status_code


def await_key(node, key):
    def is_accepted():
        try:
            return status_of(node, key) == 200
        except httpx.TransportError:
            return False  # the node is restarting

    wait_until(is_accepted)
    node.key = key


def unconfirmed(node):
    return node.get("/sync/status")["unconfirmed_nodes"]


def test_the_lost_folder_opens_no_running_or_returning_node_and_its_address_gets_no_call(start):
    lost, sender, running, away = start("lost", "sender", "running", "away")
    old_root, old_token = lost.key, peer_token(lost)
    limited = lost.post("/auth/keys", **LIMITED)["key"]
    link = httpx.URL(lost.post("/auth/keys", public_link={"path": "/work"})["url"]).path
    await_idle(lost, sender, running, away)
    away.stop()
    lost.kill()

    choice = ("--lost", "lost", "--keep", "running", "--keep", "away", "--wait", "1")
    report = rotate(sender, *choice, code=Exit.PROBLEMS)
    assert report["nodes"].keys() == {"this node", "running", "away"}
    assert report["nodes"]["away"] == "waiting"
    await_key(sender, sender.key)
    await_key(running, sender.key)
    wait_until(lambda: unconfirmed(sender) == ["away"])
    assert "may still open away" in aeorsync("status", *sender.client_flags).stdout
    assert [peer["name"] for peer in sender.peers() if peer["may_have_old_key"]] == ["away"]

    with socket.create_server(("127.0.0.1", lost.port)) as thief:
        away.flags = (*away.flags, "--peers", lost.url)
        away.start()
        assert status_of(away, old_root) == 401
        await_key(away, sender.key)
        wait_until(lambda: unconfirmed(sender) == [])
        await_idle(sender, running, away)
        thief.settimeout(0)
        question, _ = thief.accept()  # before it serves, a node asks all its peers for notices
        with question:
            assert b"authorization" not in question.recv(4096).lower()
        with pytest.raises(BlockingIOError):
            thief.accept()
    for node in (sender, running, away):
        assert (status_of(node, old_root), status_of(node, limited)) == (401, 200)
        assert node.request("POST", "/sync/diff", old_token, json={}).status_code == 401
        assert httpx.get(f"{node.url}{link}/plan.txt").is_client_error
        assert node.members()[lost.node_id]["removed_at"]


def test_a_node_follows_several_rotations_that_it_has_missed(start):
    first, second, away = start("first", "second", "away")
    away.stop()
    hurried = rotate(
        first, "--keep", "second", "--keep", "away", "--wait", "0", code=Exit.PROBLEMS
    )
    assert any("Log in again" in task for task in hurried["tasks"])
    await_key(second, first.key)
    wait_until(lambda: unconfirmed(second) == ["away"])
    rotate(second, "--keep", "first", "--keep", "away", "--wait", "0", code=Exit.PROBLEMS)
    await_key(first, second.key)
    await_key(second, second.key)
    away.start()
    assert away.request("GET", "/sync/status").status_code == 401
    await_key(away, second.key)
    assert away.get("/sync/status")["cluster"] == second.get("/sync/status")["cluster"]


def test_success_means_that_all_nodes_have_the_key_and_a_lost_copy_cannot_undo_it(start, tmp_path):
    sender, other = start("sender", "other")
    sender.stop()
    copy = shutil.copytree(sender.data, tmp_path / "copy")
    sender.start()
    old_cluster = sender.get("/sync/status")["cluster"]
    aeorsync("login", sender.url, "--key", sender.key)
    report = rotate(sender, "--keep", "other")
    assert report["nodes"] == {"this node": "done", "other": "done"}
    other.key = sender.key
    assert other.get("/sync/status")["cluster"] == report["fingerprint"]
    assert aeorsync("cat", "/work/plan.txt").stdout == "plan"  # the owner's login was renewed

    aeorsync("key", "rotate", "-D", copy, "--keep", "other", "--yes", code=Exit.PROBLEMS)
    with NodeProcess(copy) as thief:
        notice = thief.post("/system/rotations", cluster=old_cluster)["notice"]
    assert other.post("/system/rotations", notice=notice)["cluster"] == report["fingerprint"]
    assert not (other.data / "rotation.json").exists()


def test_a_restored_node_gets_key_and_cleanup_by_hand(start, tmp_path):
    lost, sender, restored = start("lost", "sender", "restored")
    old_root = lost.key
    restored.stop()
    (restored.data / "node.key").unlink()  # backups omit it
    restored.start()
    await_idle(lost, sender, restored)
    lost.kill()

    report = rotate(sender, "--lost", "lost", "--keep", "restored", code=Exit.PROBLEMS)
    assert report["nodes"] == {"this node": "done", "restored": "by hand"}
    aeorsync("key", "export", "-D", sender.data, "-o", tmp_path / "key")
    refused = aeorsync("key", "import", tmp_path / "key", "-D", lost.data, "--yes", code=1)
    assert "removed this node as lost" in refused.stderr
    sender.stop()
    restored.stop()
    aeorsync("key", "import", tmp_path / "key", "-D", restored.data, "--yes")
    restored.start()
    assert (status_of(restored, old_root), status_of(restored, sender.key)) == (401, 200)
    restored.key = sender.key
    assert [peer["node_id"] for peer in restored.peers()] == [sender.node_id]
    sender.start()
    wait_until(lambda: unconfirmed(sender) == [])


def test_the_json_report_says_how_to_carry_the_key_to_a_node(start):
    sender, restored = start("sender", "restored")
    restored.stop()
    (restored.data / "node.key").unlink()  # backups omit it
    restored.start()
    await_idle(sender, restored)
    report = rotate(sender, "--keep", "restored", code=Exit.PROBLEMS)
    (advice,) = [task for task in report["tasks"] if task.startswith("restored: ")]
    assert "aeorsync key export" in advice
    assert "aeorsync key import" in advice


@pytest.mark.parametrize("is_running", [True, False])
def test_a_restored_node_says_beforehand_how_to_carry_the_key(start, tmp_path, is_running):
    restored, other = start("restored", "other")
    old_root = other.key
    restored.stop()
    for name in ("node.key", "node-keys.json"):  # backups omit them
        (restored.data / name).unlink()
    if is_running:
        restored.start()
        restored.restart()  # the first start has replaced the statement of its earlier key
    command = ("key", "rotate", "-D", restored.data, "--keep", "other")
    unconfirmed_run = aeorsync(*command, code=Exit.USAGE).stderr
    assert_mentions(unconfirmed_run, "other cannot receive the new key", "key import new.key")

    report = rotate(restored, "--keep", "other", code=Exit.PROBLEMS)
    assert report["nodes"] == {"this node": "done", "other": "by hand"}
    aeorsync("key", "export", "-D", restored.data, "-o", tmp_path / "new.key")
    other.stop()
    aeorsync("key", "import", tmp_path / "new.key", "-D", other.data, "--yes")
    other.start()
    assert (status_of(other, old_root), status_of(other, restored.key)) == (401, 200)
    if not is_running:
        restored.start()
    wait_until(lambda: unconfirmed(restored) == [])
    assert rotate(restored, "--keep", "other")["nodes"]["other"] == "done"


@pytest.mark.parametrize("is_running", [True, False])
def test_files_that_only_the_lost_nodes_had_are_named_beforehand(start, is_running):
    nas, attic, office = start("nas", "attic", "office")
    nas.request_json("PUT", "/sync/policies", json={"path": "/films", "copies": 2})
    await_idle(nas, attic, office)
    films = [f"/films/{number}.mp4" for number in range(40)]
    for film in films:
        attic.put(film, film.encode() * 10_000)
    await_idle(nas, attic, office)
    attic.kill()
    office.kill()
    gone = [film for film in films if nas.read(film) is None]
    if not is_running:
        nas.stop()
    command = ("key", "rotate", "-D", nas.data, "--lost", "attic", "--lost", "office")
    said = aeorsync(*command, code=Exit.USAGE).stderr
    assert_mentions(said, f"{len(gone)} files are only on", min(gone), "aeorsync backup get")


@pytest.mark.parametrize("is_removed", [True, False])
def test_a_name_that_two_nodes_have_had_removes_neither(start, tmp_path, is_removed):
    nas, old = start("nas", "attic")
    old.stop()
    wait_until(lambda: all(peer["state"] != "active" for peer in nas.peers()))
    if is_removed:
        aeorsync("cluster", "remove", "attic", "--yes", *nas.client_flags)
    with nas.start_peer(tmp_path / "replacement", "--name", "attic") as new:
        await_idle(nas, new)
        command = ("key", "rotate", "-D", nas.data, "--yes", "--lost", "attic")
        said = aeorsync(*command, code=Exit.USAGE).stderr
        assert_mentions(said, "2 nodes have had the name", str(old.node_id), str(new.node_id))
        report = rotate(nas, "--lost", str(old.node_id), "--keep", str(new.node_id))
        assert [*report["nodes"].values()] == ["done", "done"]


def test_the_tasks_name_only_devices_and_services_that_exist(start):
    nas, attic = start("nas", "attic")
    attic.kill()
    tasks = " ".join(rotate(nas, "--lost", "attic")["tasks"])
    for word in ("device", "DNS", "PostgreSQL", "sign-on", "certificate"):
        assert word not in tasks
    nas.request_json("POST", "/addresses", json={"url": "https://home.invalid:6830"})
    assert "dynamic DNS" in " ".join(rotate(nas)["tasks"])


def test_importing_a_rotated_key_warns_of_a_merge_only_if_one_is_possible(start, tmp_path):
    sender, kept = start("sender", "kept")
    (stranger,) = start("stranger")
    for node in (sender, kept, stranger):
        node.stop()
    rotate(sender, "--keep", "kept", code=Exit.PROBLEMS)
    aeorsync("key", "export", "-D", sender.data, "-o", tmp_path / "key")

    def question(node):
        return aeorsync("key", "import", tmp_path / "key", "-D", node.data, code=Exit.USAGE).stderr

    assert "merged" not in question(kept)
    assert "merged" in question(stranger)

    kept.start()
    with kept.start_peer(tmp_path / "later", "--name", "later") as later:
        await_idle(kept, later)
    kept.stop()
    assert "merged" in question(kept)  # it has a member that the rotation does not know


def test_a_key_that_is_replaced_by_hand_also_replaces_the_node_key(start, tmp_path):
    (node,) = start("alone")
    node.stop()
    lost_node_key = (node.data / "node.key").read_bytes()
    (tmp_path / "new.key").write_text("A" * 42 + "8=\n")
    aeorsync("key", "import", tmp_path / "new.key", "-D", node.data, "--revoke", "--yes")
    assert (node.data / "node.key").read_bytes() != lost_node_key


def test_a_login_that_may_lead_to_a_lost_machine_does_not_get_the_new_root_key(start):
    (node,) = start("alone")
    profiles, old_root = Profiles.for_current_user(), node.key
    profiles.save(Profile("other", "http://lost.invalid:6830", old_root))
    rotate(node)
    assert profiles.get("other").key == old_root


def test_getting_a_lost_signing_key_file_back_revokes_nothing(start, tmp_path):
    (node,) = start("alone")
    rotate(node)
    later = aeorsync("keys", "create", "later", "--root", "--json", *node.client_flags)
    aeorsync("key", "export", "-D", node.data, "-o", tmp_path / "key")
    node.stop()
    (node.data / "signing.key").unlink()
    aeorsync("key", "import", tmp_path / "key", "-D", node.data, "--yes")
    node.start()
    assert status_of(node, json.loads(later.stdout)["key"]) == 200


def test_a_copy_that_becomes_a_node_of_its_own_cannot_read_the_keys_of_its_original(
    start, tmp_path
):
    (original,) = start("original")
    original.stop()
    copy = shutil.copytree(original.data, tmp_path / "copy")
    aeorsync("leave", "-D", copy, "--yes")
    with NodeProcess(copy):
        assert (copy / "node.key").read_bytes() != (original.data / "node.key").read_bytes()


def test_a_node_that_is_offered_two_keys_does_not_start(start):
    first, second, away = start("first", "second", "away")
    for node in (first, second, away):
        node.stop()
    rotate(first, "--lost", "second", "--keep", "away", code=Exit.PROBLEMS)
    rotate(second, "--lost", "first", "--keep", "away", code=Exit.PROBLEMS)
    first.start()
    second.start()
    assert "aeorsync key import" in refused_start(Exit.DATA_UNUSABLE, away.data)


def test_no_node_gets_the_key_unless_the_owner_names_it(start):
    sender, _ = start("sender", "other")
    key_before = (sender.data / "signing.key").read_bytes()
    for flags in ((), ("--keep", "stranger"), ("--keep", "other", "--lost", "other")):
        done = aeorsync("key", "rotate", "-D", sender.data, "--yes", *flags, code=Exit.USAGE)
        assert "nothing was changed" in done.stderr
    assert (sender.data / "signing.key").read_bytes() == key_before
    assert not (sender.data / "rotation.json").exists()


def test_with_an_identity_file_an_import_revokes_what_a_rotation_would(tmp_path):
    auth = ("--auth", f"file://{tmp_path / 'identity'}")
    with NodeProcess(tmp_path / "data", *auth) as node:
        node.put("/work/plan.txt")
        spare = aeorsync("keys", "create", "spare", "--root", "--json", *node.client_flags)
        old_roots = [node.key, json.loads(spare.stdout)["key"]]
        limited = node.post("/auth/keys", **LIMITED)["key"]
        refused = aeorsync("key", "rotate", "-D", node.data, "--yes", code=Exit.DATA_UNUSABLE)
        assert "key import --revoke" in refused.stderr
        node.stop()
        (tmp_path / "new.key").write_text("A" * 42 + "8=\n")
        command = ("key", "import", tmp_path / "new.key", "-D", node.data, *auth, "--yes")
        assert "again with --revoke" in aeorsync(*command).stderr
        new_root = json.loads(aeorsync(*command, "--revoke", "--json").stdout)["root_key"]
        node.start()
        statuses = [status_of(node, key) for key in (*old_roots, limited, new_root)]
        assert statuses == [401, 401, 200, 200]


def test_the_open_endpoint_limits_the_size_and_rate_of_requests(start):
    (node,) = start("alone")
    with httpx.Client(base_url=node.url, trust_env=False) as stranger:
        assert stranger.post("/system/rotations", content=bytes(2 << 20)).status_code == 413
        statuses = [stranger.post("/system/rotations", json={}).status_code for _ in range(120)]
    assert statuses == [200] * 119 + [429]
