"""Downloads from public links with real tools: resuming, revocation and file names."""

import random
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

import pytest

from aeorsync.node.api.state.unfinished_downloads import MAX_COPIES
from tests.support.nodes.processes import NodeProcess, wait_until

MIB = 1 << 20
LARGE = random.Random(0).randbytes(24 * MIB)
"""More than the buffers of a connection hold."""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("links") / "data") as node:
        node.put("/videos/large.bin", LARGE)
        yield node


def share(node: NodeProcess, path: str, **link: Any) -> Any:
    return node.request("POST", "/auth/keys", json={"public_link": {"path": path, **link}}).json()


@contextmanager
def stalled_download(url: str) -> Iterator[socket.socket]:
    """Start a download, and stop reading once the response has begun."""
    parts = urlsplit(url)
    with socket.socket() as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        connection.settimeout(60)
        connection.connect((parts.hostname, parts.port))
        head = f"GET {parts.path}?download=1 HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
        connection.sendall(head.encode())
        assert connection.recv(12) == b"HTTP/1.1 200"
        yield connection


def count_remaining_bytes(connection: socket.socket) -> int:
    count = 0
    with suppress(ConnectionResetError):
        while data := connection.recv(MIB):
            count += len(data)
    return count


def curl_status(url: str, output: Path, *options: str) -> int:
    command = ["curl", "-s", "-w", "%{http_code}", "-o", str(output), *options, url]
    return int(subprocess.run(command, capture_output=True, check=False).stdout)


def test_interrupted_download_of_a_limited_link_is_resumed_and_then_the_link_ends(
    server: NodeProcess, tmp_path: Path
) -> None:
    url = share(server, "/videos/large.bin", downloads=1)["url"]
    file, other = tmp_path / "large.bin", tmp_path / "other"
    with stalled_download(url) as first:
        assert curl_status(url, other) == 410
        assert curl_status(url, other, "-r", "1-", "--interface", "127.0.0.2") == 410
        file.write_bytes(LARGE[:1000])
        assert curl_status(url, file, "-C", "-") == 206
        assert count_remaining_bytes(first) < len(LARGE)
    assert file.read_bytes() == LARGE
    assert curl_status(url, other) == 410
    assert curl_status(url, other, "-r", "1-") == 410


def test_interrupted_archive_of_a_limited_link_can_be_downloaded_again(
    server: NodeProcess, tmp_path: Path
) -> None:
    url = share(server, "/videos", downloads=1)["url"]
    with stalled_download(url):
        pass
    wait_until(lambda: curl_status(url, tmp_path / "videos.zip") == 200)
    assert (tmp_path / "videos.zip").stat().st_size > len(LARGE)
    assert curl_status(url, tmp_path / "again.zip") == 410


def test_limited_download_cannot_be_restarted_indefinitely(
    server: NodeProcess, tmp_path: Path
) -> None:
    url = share(server, "/videos", downloads=1)["url"]
    for _ in range(MAX_COPIES):
        wait_until(lambda: curl_status(url, tmp_path / "head", "-I") == 200)
        with stalled_download(url):
            pass
    assert curl_status(url, tmp_path / "videos.zip", "-r", "1-") == 410


@pytest.mark.parametrize("path", ["/videos/large.bin", "/videos"])
def test_revoking_a_link_ends_its_running_download(server: NodeProcess, path: str) -> None:
    link = share(server, path)
    with stalled_download(link["url"]) as running:
        server.request("DELETE", f"/auth/keys/{link['key_id']}").raise_for_status()
        assert count_remaining_bytes(running) < len(LARGE)
    assert "Traceback" not in server.log


def test_curl_saves_a_file_under_its_unicode_name(server: NodeProcess, tmp_path: Path) -> None:
    name = "Grüße 日本 100%.txt"
    server.put(f"/{quote(name)}", b"hello")
    subprocess.run(["curl", "-sOJ", share(server, f"/{name}")["url"]], cwd=tmp_path, check=True)
    assert [file.name for file in tmp_path.iterdir()] == [name]
