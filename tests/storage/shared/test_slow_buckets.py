"""Tests for buckets that are slow, unresponsive, full or behind a proxy."""

import resource
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from aeorsync.errors import DiskFullError, UnavailableError
from aeorsync.node.storage.shared.bucket import Bucket
from aeorsync.node.storage.shared.opening import create_bucket_client
from aeorsync.runtime.shared_location import SharedStoreLocation
from tests.support.loopback.ports import REFUSING_URL
from tests.support.seeded import seeded_bytes
from tests.support.storage.buckets import S3Server

OK = b'HTTP/1.1 200 OK\r\nETag: "x"\r\nContent-Length: 0\r\n\r\n'
BODY = seeded_bytes(1 << 20)


def bucket_at(url: str) -> Bucket:
    endpoint, _, name = url.rpartition("/")
    return Bucket(
        create_bucket_client(SharedStoreLocation("", endpoint, name, keys=("id", "secret")))
    )


@contextmanager
def slow_server(rate: float) -> Iterator[tuple[str, list[int]]]:
    """Run a server that reads ``rate`` bytes per second, or stalls if ``rate`` is 0."""
    got: list[int] = []
    with socket.socket() as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        server.bind(("127.0.0.1", 0))
        server.listen()

        def serve() -> None:
            line, _ = server.accept()
            with closing(line):
                size = 0
                while size < len(BODY):
                    if not rate and size:
                        time.sleep(5)
                        return
                    part = line.recv(16384)
                    size += len(part)
                    time.sleep(len(part) / (rate or 1e9))
                got.append(size)
                line.sendall(OK)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield f"http://127.0.0.1:{server.getsockname()[1]}/bucket", got


def test_slow_upload_does_not_time_out_while_it_makes_progress(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("aeorsync.node.storage.shared.bucket.IDLE_TIMEOUT_S", 0.5)
    with slow_server(600_000) as (url, got):
        began = time.monotonic()
        bucket_at(url).put("packs/1", BODY)
        assert time.monotonic() - began > 1
        assert got[0] >= len(BODY)


def test_a_process_with_a_thousand_open_connections_can_upload() -> None:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with ExitStack() as stack:
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(limits[0], 2048), limits[1]))
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        for _ in range(1024):
            stack.enter_context(socket.socket())
        with slow_server(10_000_000) as (url, got):
            bucket_at(url).put("packs/1", BODY)
    assert got[0] >= len(BODY)


def test_stalled_upload_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("aeorsync.node.storage.shared.bucket.IDLE_TIMEOUT_S", 0.5)
    with slow_server(0) as (url, got):
        with pytest.raises(UnavailableError, match="does not respond"):
            bucket_at(url).put("packs/1", BODY)
        assert got == []


def test_a_bucket_on_this_machine_is_reached_without_the_proxy(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("http_proxy", REFUSING_URL)
    with S3Server(tmp_path / "bucket") as server:
        bucket = bucket_at(server.url)
        bucket.put("packs/1", BODY)
        assert bucket.read("packs/1", 0, len(BODY)) == BODY
        assert [found["path"] for found in bucket.list("packs")] == ["packs/1"]


def test_a_bucket_elsewhere_is_reached_through_the_proxy(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    with S3Server(tmp_path / "bucket") as server:
        proxy = server.url.removesuffix("/bucket")
        monkeypatch.setenv("http_proxy", proxy)
        bucket_at("http://s3.example/bucket").put("packs/1", BODY)
        assert server.file_of("packs/1").read_bytes() == BODY


@pytest.mark.parametrize(
    ("status", "code", "kind", "said"),
    [
        (403, "RequestTimeTooSkewed", UnavailableError, "clock of this machine"),
        (400, "AuthorizationHeaderMalformed", UnavailableError, "region"),
        (403, "QuotaExceeded", DiskFullError, "full"),
        (507, "XMinioStorageFull", DiskFullError, "full"),
        (403, "SignatureDoesNotMatch", UnavailableError, "secret"),
    ],
)
def test_bucket_rejection_suggests_a_remedy(
    tmp_path: Path, status: int, code: str, kind: type[UnavailableError], said: str
) -> None:
    with S3Server(tmp_path / "bucket") as server:
        server.refusal = status, code
        with pytest.raises(kind, match=said) as refused:
            bucket_at(server.url).put("packs/1", b"x")
        assert type(refused.value) is kind
        with pytest.raises(kind, match=said):
            list(bucket_at(server.url).list("packs"))
