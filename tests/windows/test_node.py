"""A node with the embedded store on Windows. Starting one is slow, so tests share nodes."""

import io
import random
import shutil
import socket
import sqlite3
import stat
import struct
import zipfile
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.processes import aeorsync
from tests.support.nodes.processes import (
    NodeProcess,
    await_peer_connections,
    have_same_tree,
    wait_until,
)
from tests.support.windows.windows_node import WindowsNode
from tests.support.windows.wine import WindowsUser, windows_path

LARGE = random.Random(1).randbytes(6 << 20)


@pytest.fixture(scope="module")
def server() -> Iterator[WindowsNode]:
    """A Windows node that stays up."""
    with WindowsUser() as user, WindowsNode(user, user.home / "data") as running:
        yield running
        assert running.stop() == 0
        # One test damages the search index, which may crash the indexer.
        assert not [
            one for one in problems(running) if "WorkerExitedError" not in one.get("exception", "")
        ]


def problems(node: WindowsNode) -> list[dict]:
    return [event for event in node.events() if event["level"] == "error" or "exception" in event]


def pack_bytes(data: Path) -> int:
    return sum(pack.stat().st_size for pack in (data / "packs").iterdir())


def search(node: NodeProcess, words: str) -> list[str]:
    response = node.request("GET", "/search", params={"q": words})
    return (
        [one["entry"]["path"] for one in response.json()["items"]] if response.is_success else []
    )


def test_a_windows_node_takes_and_serves_files(server: WindowsNode) -> None:
    contents = {"/large.bin": LARGE, "/lines.txt": b"a\r\nb\n\x1a", "/NUL": b"1", "/a:b.": b"2"}
    for path, content in contents.items():
        server.put(path, content)
    assert {path: server.read(path) for path in contents} == contents
    part = server.request("GET", "/files/large.bin", headers={"Range": "bytes=3000000-3000009"})
    assert part.content == LARGE[3_000_000:3_000_010]
    assert server.get("/system/stats")
    page = server.request("GET", "/console/", headers={"Accept": "text/html"})
    assert page.headers["content-type"].startswith("text/html")


def test_a_request_that_is_pipelined_behind_a_long_body_is_served(server: WindowsNode) -> None:
    fields = f"Host: x\r\nAuthorization: Bearer {server.key}\r\n"
    body = LARGE[: (1 << 20) + 100]
    put = f"PUT /files/piped HTTP/1.1\r\n{fields}Content-Length: {len(body)}\r\n\r\n"
    get = f"GET /files/piped HTTP/1.1\r\n{fields}Connection: close\r\n\r\n"
    with socket.create_connection(("127.0.0.1", server.port), 60) as connection:
        connection.sendall(put.encode() + body + get.encode())
        assert connection.makefile("rb").read().endswith(body)


def test_clients_that_reset_their_connections_leave_the_node_listening(
    server: WindowsNode,
) -> None:
    for request in (b"", b"GET /system/health HTTP/1.1\r\nHost: x\r\n\r\n") * 10:
        with socket.create_connection(("127.0.0.1", server.port), 60) as connection:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            connection.sendall(request)
    assert server.get("/system/health")
    assert not problems(server)


def test_zip_archives_from_a_windows_node_keep_unix_modes(server: WindowsNode) -> None:
    server.put("/zipped/a.txt")
    response = server.request("POST", "/files/download", json={"paths": ["/zipped"]})
    member = zipfile.ZipFile(io.BytesIO(response.content)).infolist()[-1]
    assert (member.create_system, stat.S_ISREG(member.external_attr >> 16)) == (3, True)


def test_a_windows_node_searches_and_rebuilds_a_damaged_index(server: WindowsNode) -> None:
    def is_indexer_idle() -> bool:
        response = server.request("GET", "/search?q=ferry")
        return response.is_success and response.json()["indexed"] == 1

    def search_after_damage() -> int:
        wait_until(is_indexer_idle)
        assert search(server, "ferry") == ["/notes/trip.txt"]
        for file in server.data.glob("search.sqlite3*"):
            with file.open("r+b") as damaged:  # the indexer has it open
                damaged.write(b"\xff" * file.stat().st_size)
        return server.request("GET", "/search?q=ferry").status_code

    server.put("/notes/trip.txt", b"the ferry leaves at noon")
    # If one of the node's own writes wakes the indexer, it repairs the index before the search.
    assert 503 in (search_after_damage() for _ in range(3))
    wait_until(lambda: search(server, "ferry") == ["/notes/trip.txt"])


def test_a_purge_on_windows_removes_the_text_from_packs_and_the_open_index(
    server: WindowsNode,
) -> None:
    def is_on_disk() -> bool:
        with suppress(FileNotFoundError):
            stored = (file for file in server.data.rglob("*") if file.is_file())
            return any(b"xylophone" in file.read_bytes() for file in stored)
        return True

    server.put("/kept.txt", b"marimba")
    server.put("/secret.txt", b"xylophone")
    wait_until(lambda: search(server, "xylophone") == ["/secret.txt"])
    assert is_on_disk()
    server.delete("/secret.txt")
    aeorsync("purge", "/secret.txt", "--yes", *server.client_flags)
    wait_until(lambda: not is_on_disk())
    wait_until(lambda: search(server, "marimba") == ["/kept.txt"])


def test_a_second_windows_node_gets_neither_the_port_nor_the_folder(server: WindowsNode) -> None:
    user = server.user
    words = ("start", "--host", "127.0.0.1", "--port", server.port)
    second = user.start(*words, "-D", user.home / "other")
    collector = user.start("gc", "-D", server.data)
    assert "is in use" in second.finish(code=Exit.PORT_IN_USE).output
    assert "is using" in collector.finish(code=Exit.DATA_LOCKED).output
    assert not (user.home / "other").exists()


def test_the_shared_store_is_refused_on_windows(windows: WindowsUser) -> None:
    shared = ("--postgres", "postgresql://127.0.0.1:9/x", "--s3", "http://127.0.0.1:9/bucket")
    identity = ("--auth", f"file://{windows_path(windows.home / 'identity')}")
    words = ("start", "--store", "shared", *shared, *identity, "--host", "127.0.0.1", "--port", 0)
    credentials = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
    refused = windows.run(*words, "-D", windows.home / "data", code=Exit.CONFIG, **credentials)
    assert "runs only on Linux" in refused.output
    assert not (windows.home / "data").exists()


def test_a_windows_node_joins_a_linux_cluster_over_tls_and_reloads(
    windows: WindowsUser, tmp_path: Path
) -> None:
    config = windows.home / "node.toml"
    config.write_text("")
    with NodeProcess(tmp_path / "linux", "--tls", "auto") as linux:
        linux.put("/from-linux", LARGE)
        flags = ("--tls", "auto", "--fingerprint", linux.fingerprint, *linux.join_flags)
        joined = WindowsNode(
            windows, windows.home / "data", *flags, "--config", windows_path(config)
        )
        joined.key = linux.key
        await_peer_connections(linux, joined)
        joined.put("/from-windows", LARGE[::-1])
        wait_until(lambda: have_same_tree(linux, joined))
        wait_until(lambda: joined.read("/from-linux") == LARGE)
        wait_until(lambda: linux.read("/from-windows") == LARGE[::-1])

        config.write_bytes(b"[auth]\r\njwt_expiry_seconds = 777\r\n")
        joined.set_event("reload")
        wait_until(lambda: joined.log.count('"pid": ') == 2)  # it restarted in the same process
        assert joined.read("/from-linux") == LARGE

        joined.set_event("terminate")
        assert joined.program.wait() == 0
        assert joined.events()[-1]["event"] == "stopped"
        assert not problems(joined)


def test_a_linux_data_folder_survives_a_kill_collection_and_backup_on_windows(
    windows: WindowsUser, tmp_path: Path
) -> None:
    with NodeProcess(tmp_path / "linux") as linux:
        linux.put("/from-linux", b"written on Linux")
        linux.put("/garbage", LARGE)
        assert linux.stop() == 0
    data = windows.home / "data"
    shutil.copytree(linux.data, data)
    with closing(sqlite3.connect(data / "meta.sqlite3")) as database, database:
        database.execute("UPDATE chunks SET touched = 1")  # past the grace period

    node = WindowsNode(windows, data, "--keep-versions", "0")
    node.key = linux.key
    node.put("/acknowledged", LARGE[::-1][: 1 << 20])
    node.kill()
    node.start()
    expected = {"/from-linux": b"written on Linux", "/acknowledged": LARGE[::-1][: 1 << 20]}
    assert {path: node.read(path) for path in expected} == expected
    assert (data / "reserve").stat().st_size

    assert node.read("/garbage") == LARGE  # its pack is open now
    node.delete("/garbage")
    node.collect_garbage(deleted=True)
    assert pack_bytes(data) < len(LARGE) / 2
    assert node.stop() == 0
    assert not problems(node)

    backup, restored = windows.home / "backup.aeor", windows.home / "restored"
    windows.run("export", backup, "-D", data)
    windows.run("import", backup, "-D", restored)
    for folder, key in (data, linux.key), (restored, None):
        with NodeProcess(shutil.copytree(folder, tmp_path / folder.name)) as again:
            again.key = key or again.key
            assert {path: again.read(path) for path in expected} == expected
            assert again.read("/garbage") is None
