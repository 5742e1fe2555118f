"""Transfers, watched folders and backups that are running while the signing key is rotated."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from aeorsync import Client
from aeorsync.errors import BadRequestError
from aeorsync.node.storage.backup.state import read_state
from tests.support.api.apps import FILES, UPLOADS
from tests.support.commands.processes import aeorsync
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.processes.patches import patched
from tests.support.seeded import seeded_bytes
from tools.folders.clients import FolderProcess

FILM_SIZE = 12_000_000
SLOW_BYTES_PER_S = 200_000


def limited_key(node):
    return node.post("/auth/keys", label="laptop", rules=[{"**": "crudl---"}])["key"]


def test_running_transfers_finish_with_the_same_bytes(tmp_path):
    films = {name: seeded_bytes(FILM_SIZE) for name in ("library", "command", "watched", "get")}
    with NodeProcess(tmp_path / "data") as node, ExitStack() as stack:
        key = limited_key(node)
        pool = stack.enter_context(ThreadPoolExecutor())
        relays = {name: stack.enter_context(Relay(node.port, SLOW_BYTES_PER_S)) for name in films}
        library = stack.enter_context(Client(relays["library"].url, key))
        app = stack.enter_context(node.client(key))
        node.put("/get", films["get"])
        node.put("/docs/watched", b"old")
        base = library.put("/draft", b"old").etag
        app.request("MKCOL", f"{UPLOADS}/up").raise_for_status()
        app.put(f"{UPLOADS}/up/1", content=b"before").raise_for_status()
        laptop = FolderProcess(tmp_path, "laptop", f"{relays['watched'].url}/docs", key)
        stack.enter_context(laptop).start()
        await_idle(laptop)
        (laptop.root / "watched").write_bytes(films["watched"])
        (tmp_path / "film").write_bytes(films["command"])

        def start_command(relay, *words):
            return pool.submit(aeorsync, *words, "--url", relays[relay].url, "--key", key)

        transfers = [
            pool.submit(library.put, "/library", films["library"]),
            start_command("command", "put", tmp_path / "film", "/command"),
            start_command("get", "get", "/get", "-o", tmp_path / "downloaded"),
        ]
        for relay in relays.values():
            wait_until(lambda line=relay: line.bytes_forwarded + line.bytes_returned > 200_000)
        node.rotate_key()
        assert not any(transfer.done() for transfer in transfers)
        for relay in relays.values():
            relay.rate = 0

        for transfer in transfers:
            transfer.result()
        wait_until(lambda: node.read("/docs/watched") != b"old")
        await_idle(laptop)
        assert node.read("/docs/watched") == films["watched"]
        assert [event for event in laptop.events() if event["event"] == "problem"] == []
        assert node.read("/library") == films["library"]
        assert node.read("/command") == films["command"]
        assert (tmp_path / "downloaded").read_bytes() == films["get"]
        with node.client(key) as app:
            app.put(f"{UPLOADS}/up/2", content=b" after").raise_for_status()
            app.request("MOVE", f"{UPLOADS}/up/.file", headers={"destination": f"{FILES}/parts"})
        assert node.read("/parts") == b"before after"
        with pytest.raises(BadRequestError, match="signing key"):
            library.put("/draft", b"new", base=base)
        assert node.read("/draft") == b"old"
        assert node.get("/sync/conflicts")["items"] == []


def test_the_next_automatic_backup_has_the_new_key_and_no_key_of_the_node(tmp_path):
    backup, restored = tmp_path / "usb", tmp_path / "restored"
    without_pauses = patched(
        "import aeorsync.node.server.automatic_backup as backup",
        "backup._MIN_PAUSE_S = backup._MAX_PAUSE_S = 0.2",
    )
    with NodeProcess(tmp_path / "data", **without_pauses) as node:
        old_root_key = node.key
        node.put("/before")
        aeorsync("backup", "init", backup, "-D", node.data, "--same-disk")
        old_signing_key = (node.data / "signing.key").read_bytes()
        node.rotate_key()
        node.put("/after")
        rotated_ms = time.time() * 1000
        limited_key(node)  # a change of access makes a backup due
        wait_until(lambda: read_state(node.data).good_ms > rotated_ms)
        signing_key = (node.data / "signing.key").read_bytes()
        node_key = (node.data / "node.key").read_bytes()
        node.stop()
    files = [file for file in backup.rglob("*") if file.is_file()]
    assert {file.name for file in files}.isdisjoint(
        {"node.key", "node-keys.json", "rotation.json"}
    )
    assert not any(node_key.strip() in file.read_bytes() for file in files)
    aeorsync("backup", "restore", backup, "-D", restored, "--yes", "--no-service")
    assert (restored / "signing.key").read_bytes() == signing_key != old_signing_key
    with NodeProcess(restored) as successor:
        successor.key = node.key
        assert successor.paths() == {"/before", "/after"}
        assert successor.request("GET", "/files/", old_root_key).status_code == 401
