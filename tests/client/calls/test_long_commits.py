"""The client waits for a server that verifies a huge file, and keeps a long upload alive."""

import asyncio
import io
from collections.abc import Sequence
from itertools import pairwise

import httpx
import msgspec
import pytest

from aeorsync.client import AsyncClient
from aeorsync.client.calls.uploads import ChunkBatcher, ChunkUploader
from aeorsync.errors import UnavailableError
from aeorsync.remote.connection import Connection
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.wire.blobs import CommitFile, CommitRequest, ConfigReply
from aeorsync.wire.limits import GIB, KIB, MIB
from tests.support.cluster.peer import make_response
from tests.support.seeded import seeded_bytes
from tests.support.timing.loops import run

pytestmark = pytest.mark.usefixtures("virtual_time")

HOUR_S = 3600


def commit_with_slow_server(size: int, proxy_timeout_s: float) -> list[str]:
    """Commit to a server that needs an hour, and return the methods of the requests."""
    methods: list[str] = []

    async def commit() -> None:
        done_at = loop_time() + HOUR_S

        async def respond(request: httpx.Request) -> httpx.Response:
            if request.url.path.startswith("/blobs/commit"):
                methods.append(request.method)
                await asyncio.sleep(min(done_at - loop_time(), proxy_timeout_s))
                if loop_time() < done_at:
                    return make_response(504)
            if request.url.path == "/blobs/config":
                return make_response(200, msgspec.json.encode(ConfigReply("", 0, "", packed=True)))
            return make_response(200, b'{"committed": 1, "files": []}')

        connection = Connection("http://peer", None, httpx.MockTransport(respond))
        async with AsyncClient("", connection=connection) as client:
            await client.call("GET", "/system/health")
            await client.commit(
                CommitRequest(
                    files=[CommitFile(path="/f", chunk_ids=bytes(32 * (size // (160 * KIB))))]
                )
            )

    run(commit(), 99 * HOUR_S)
    return methods


@pytest.mark.parametrize("proxy_timeout_s", [60, 9 * HOUR_S], ids=["proxy", "direct"])
def test_commit_of_100_gib_is_sent_once_and_awaited(proxy_timeout_s: float) -> None:
    assert commit_with_slow_server(100 * GIB, proxy_timeout_s).count("POST") == 1


def test_commit_of_a_small_file_still_times_out() -> None:
    with pytest.raises(UnavailableError):
        commit_with_slow_server(MIB, 9 * HOUR_S)


def test_upload_that_lasts_for_days_checks_its_first_chunk_every_day() -> None:
    batcher = ChunkBatcher(io.BytesIO(seeded_bytes(40 * MIB)).read)
    times: list[float] = []

    class SlowServer:
        line = asyncio.Lock()

        async def check(self, hashes: Sequence[bytes]) -> set[bytes]:
            if batcher.joined_ids[:32] in hashes:
                times.append(loop_time())
            return set()

        async def send_chunks(self, *_: object, **__: object) -> None:
            async with self.line:
                await asyncio.sleep(5 * HOUR_S)

    async def upload() -> None:
        await ChunkUploader(SlowServer(), None, None).send(batcher)
        times.append(loop_time())

    run(upload(), 999 * HOUR_S)
    assert times[-1] - times[0] > 40 * HOUR_S
    assert max(later - earlier for earlier, later in pairwise(times)) < 24 * HOUR_S
