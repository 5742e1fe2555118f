"""Separate hosts on one network, with changing addresses and dead connections."""

import asyncio
from itertools import count
from pathlib import Path

import httpx
import uvloop

from aeorsync import AsyncClient
from tests.support.commands.processes import seconds_until
from tests.support.loopback.relay import Relay
from tests.support.networks.namespaces import SERVER, SERVER_LINK_LOCAL, NamespacePair
from tests.support.nodes.processes import NodeProcess, is_active, wait_until
from tools.folders.clients import FolderProcess


def test_a_link_local_address_keeps_its_scope_in_every_event_loop(
    tmp_path: Path, hosts: NamespacePair
) -> None:
    with hosts.at_server():
        node = NodeProcess(tmp_path / "n", "--host", "::")
    url = f"http://[{SERVER_LINK_LOCAL}%25wire]:{node.port}"

    async def ask() -> int:
        async with AsyncClient(url, node.key) as client:
            return int((await client.status())["node_id"])

    with node, hosts.at_client():
        for run in (asyncio.run, uvloop.run):
            assert run(ask()) == node.node_id


def test_node_is_found_at_the_new_address_of_its_host(
    tmp_path: Path, hosts: NamespacePair
) -> None:
    with hosts.at_server():
        a = NodeProcess(tmp_path / "a", "--host", "0.0.0.0")  # noqa: S104
    joining = ("--join", f"http://{SERVER}:{a.port}", "--join-token", a.key or "")
    with a, hosts.at_client():
        b = NodeProcess(tmp_path / "b", *joining, "--host", "0.0.0.0")  # noqa: S104

        def link() -> tuple[str, str]:
            with hosts.at_server(), a.client() as client:
                client.base_url = httpx.URL(f"http://{SERVER}:{a.port}")
                [peer] = client.get("/sync/peers").json()["items"]
            return peer["state"], peer["address"]

        with b:
            wait_until(lambda: link()[0] == "active")
            before = link()[1]
            hosts.switch_client_address()
            wait_until(lambda: link()[0] == "active" and link()[1] != before)


SOON_S = 10.0
"""It takes about three. Waiting for a timeout instead of detecting the dead connection takes
longer in every attempt, while a busy machine delays only some: one quick attempt is enough."""


def test_uploads_and_downloads_resume_within_seconds_after_a_network_change(
    tmp_path: Path, hosts: NamespacePair
) -> None:
    with hosts.at_server():
        node = NodeProcess(tmp_path / "n", "--host", SERVER)
    url = f"http://{SERVER}:{node.port}/notes"
    with node, node.client() as http:
        http.base_url = f"http://{SERVER}:{node.port}"

        def is_there(name: str) -> bool:
            with hosts.at_server():
                return http.head(f"/files/notes/{name}").status_code == 200

        folder = FolderProcess(tmp_path, "f", url, node.key or "")
        (folder.root / "first").write_text("x")
        with hosts.at_client():
            folder.start()
        names = map(str, count())

        def move() -> str:
            folder.await_state("in-sync")
            hosts.switch_client_address()
            return next(names)

        def is_uploaded_soon() -> bool:
            name = move()
            (folder.root / name).write_text(name)
            return seconds_until(lambda: is_there(name)) < SOON_S

        def is_downloaded_soon() -> bool:
            name = move()
            with hosts.at_server():
                http.put(f"/files/notes/{name}", content=name)
            return seconds_until((folder.root / name).exists) < SOON_S

        with folder:
            wait_until(lambda: is_there("first"))
            wait_until(is_uploaded_soon)
            wait_until(is_downloaded_soon)
            hosts.disconnect_client()
            wait_until(lambda: folder.note()["state"] == "offline")


def test_peer_behind_a_dead_connection_is_inactive_and_syncs_after_recovery(
    tmp_path: Path,
) -> None:
    with NodeProcess(tmp_path / "a") as a, Relay(a.port) as relay:
        joining = ("--join", relay.url, "--join-token", a.key or "")
        with NodeProcess(tmp_path / "b", *joining) as b:
            b.key = a.key
            paths = (f"/{number}" for number in count())

            def is_pulled_soon() -> bool:
                wait_until(lambda: is_active(b))
                relay.blackhole_connections()
                a.put(path := next(paths))
                return seconds_until(lambda: b.read(path)) < SOON_S

            wait_until(is_pulled_soon)
            relay.stall()
            wait_until(lambda: not is_active(b))
            a.put("/two")
            relay.restore()
            wait_until(lambda: b.read("/two"))
