"""The working copy syncs with the last release, and changes nothing beside an older one."""

import io
import subprocess
import tarfile
from pathlib import Path

import pytest

from tests.support.checkout import ROOT
from tests.support.commands.processes import aeorsync, refused_start
from tests.support.nodes.processes import (
    NodeProcess,
    await_peer_connections,
    have_same_tree,
    wait_until,
)
from tests.support.seeded import seeded_bytes

LAST_RELEASE = "5bdd74938"  # 0.6.0
TOO_OLD = "0b61e68a2"  # 0.5.0
SENTENCE = "runs 0.5.0. Upgrade it; nothing was changed."


def unpack(commit: str, folder: Path) -> Path:
    command = ["git", "archive", commit, "aeorsync"]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"needs a clone that has the commit {commit}")
    with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as files:
        files.extractall(folder, filter="data")
    return folder


@pytest.fixture(scope="module")
def last_release(tmp_path_factory):
    return unpack(LAST_RELEASE, tmp_path_factory.mktemp("release"))


@pytest.fixture(scope="module")
def too_old(tmp_path_factory):
    return unpack(TOO_OLD, tmp_path_factory.mktemp("release"))


class ReleasedNode(NodeProcess):
    """A node that runs the source of a release, which has no probe for `await_idle`."""

    module = "aeorsync"

    def __init__(self, source, data, *flags):
        self.source = source
        super().__init__(data, *flags, PYTHONPATH=str(source))

    def upgrade(self):
        self.stop()
        self.source, self.environment, self.flags = ROOT, {}, ()
        self.start()


class Laptop:
    """A synced folder whose client runs the given source."""

    def __init__(self, source, home, node):
        self.folder, self.node = home / "docs", node
        self.folder.mkdir(parents=True)
        self.variables = {
            "AEORSYNC_KEY": node.key,
            "HOME": str(home),
            "XDG_CONFIG_HOME": str(home / "config"),
            "XDG_STATE_HOME": str(home / "state"),
            "PYTHONPATH": str(source),
            "PYTHONSAFEPATH": "1",
        }

    def run(self, *words, code=0):
        return aeorsync(*words, code=code, **self.variables)

    def sync(self, code=0):
        return self.run("sync", self.folder, f"{self.node.url}/docs", code=code)

    def files(self):
        paths = (path for path in self.folder.rglob("*") if path.is_file())
        return {str(path.relative_to(self.folder)): path.read_bytes() for path in paths}


def await_same_tree(*nodes):
    wait_until(lambda: have_same_tree(*nodes))


def test_nodes_and_clients_of_the_last_release_sync_with_ours(last_release, tmp_path):
    with (
        ReleasedNode(last_release, tmp_path / "first") as first,
        first.start_peer(tmp_path / "ours") as ours,
        ReleasedNode(last_release, tmp_path / "last", *ours.join_flags) as last,
    ):
        last.key = first.key
        nodes = first, ours, last
        await_peer_connections(*nodes)
        old_laptop = Laptop(last_release, tmp_path / "old", ours)
        new_laptop = Laptop(ROOT, tmp_path / "new", last)
        assert old_laptop.run("--version").stdout == "aeorsync 0.6.0\n"
        assert last.get("/system/health")["version"] == "0.6.0"

        def send(sender, receiver):
            sender.sync()
            await_same_tree(*nodes)
            receiver.sync()

        film = seeded_bytes(2_000_000)
        (old_laptop.folder / "drafts").mkdir()
        (old_laptop.folder / "drafts/film").write_bytes(film)
        (old_laptop.folder / "note").write_bytes(b"old")
        send(old_laptop, new_laptop)
        assert new_laptop.files() == {"drafts/film": film, "note": b"old"}

        film = film[:900_000] + b"cut" + film[900_100:]
        (new_laptop.folder / "drafts").rename(new_laptop.folder / "final")
        (new_laptop.folder / "final/film").write_bytes(film)
        (new_laptop.folder / "note").write_bytes(b"new")
        send(new_laptop, old_laptop)
        assert old_laptop.files() == {"final/film": film, "note": b"new"}

        film = b"title" + film
        (old_laptop.folder / "final/film").write_bytes(film)
        (old_laptop.folder / "note").unlink()
        send(old_laptop, new_laptop)
        assert new_laptop.files() == {"final/film": film}
        assert [node.read("/docs/final/film") for node in nodes] == [film] * 3

        for node in nodes:
            wait_until(lambda node=node: node.get("/attention")["items"] == [])


def test_commands_stop_at_an_older_node_and_change_nothing(too_old, tmp_path):
    with ReleasedNode(too_old, tmp_path / "old") as old:
        old.put("/docs/theirs")
        before = old.get("/sync/status")["root_hash"], old.members().keys(), old.get("/auth/keys")
        laptop = Laptop(ROOT, tmp_path / "laptop", old)
        (laptop.folder / "mine").write_bytes(b"mine")
        for words in (
            ["ls", "/"],
            ["put", laptop.folder / "mine", "/mine"],
            ["rm", "/docs/theirs"],
            ["keys", "create"],
            ["status"],
        ):
            output = laptop.run(*words, *old.client_flags, code=10).stderr
            assert " ".join(output.split()) == f"error: {old.url} {SENTENCE}"
        accept = "accept", f"127.0.0.1:{old.port}", "7-river-lamp", tmp_path / "f", "--no-service"
        assert SENTENCE in " ".join(laptop.run(*accept, code=10).stderr.split())
        with NodeProcess(tmp_path / "running") as running:
            reply = running.request(
                "POST", "/sync/joining", json={"address": old.url, "key": old.key}
            )
            assert reply.json()["error"] == f"cannot join: {old.url} {SENTENCE}"
        assert SENTENCE in " ".join(laptop.sync(code=10).stdout.split())
        assert SENTENCE in refused_start(8, tmp_path / "ours", *old.join_flags)
        assert laptop.files() == {"mine": b"mine"}
        after = old.get("/sync/status")["root_hash"], old.members().keys(), old.get("/auth/keys")
        assert after == before


def test_an_older_peer_stays_disconnected_until_it_is_upgraded(too_old, tmp_path):
    with (
        ReleasedNode(too_old, tmp_path / "desk") as desk,
        ReleasedNode(too_old, tmp_path / "nas", "--name", "nas", *desk.join_flags) as nas,
    ):
        nas.key = desk.key
        await_peer_connections(desk, nas)
        nas.put("/before")
        await_same_tree(desk, nas)
        desk.upgrade()

        def troubles():
            return [item["text"] for item in desk.get("/attention")["items"]]

        wait_until(troubles)
        assert troubles() == [f"nas {SENTENCE}"]
        assert desk.log.count(SENTENCE) == 1
        desk.put("/from-desk")
        nas.put("/from-nas")
        wait_until(lambda: SENTENCE in (nas.link(desk)["sync_status"]["last_error"] or ""))
        for node in (desk, nas):
            node.post("/sync/trigger")
        assert (desk.paths(), nas.paths()) == ({"/before", "/from-desk"}, {"/before", "/from-nas"})
        assert desk.link(nas)["state"] == "disconnected"

        nas.upgrade()
        wait_until(lambda: desk.paths() == nas.paths() == {"/before", "/from-desk", "/from-nas"})
        wait_until(lambda: troubles() == [])
