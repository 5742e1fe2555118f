"""Lending files gives a caller no chunk that it could not read, and stays within its limits."""

import asyncio
import base64
import errno
import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import patch

import httpx
import pytest
from blake3 import blake3

from aeorsync.core.hashing import chunk_id
from aeorsync.system import clones
from aeorsync.wire.clones import CHUNK
from tests.api.blob_calls import commit, file_entry
from tests.support.api.nodes import NodeClient, Start, run_node_with_client
from tests.support.disks.mounts import disk
from tests.support.seeded import seeded_bytes

SIZE = 100_000
READER = ("/open/**", "-r--l---")
WRITER = ("/open/**", "crudl---")

pytestmark = pytest.mark.usefixtures("in_folder")


@pytest.fixture(scope="module", params=["btrfs", "xfs"])
def volume(request, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    with disk(request.param, tmp_path_factory.mktemp("disk"), size=2 << 30) as made:
        yield made.path


@pytest.fixture
def place(volume: Path, tmp_path: Path) -> Path:
    (volume / tmp_path.name / "data").mkdir(parents=True)
    return volume / tmp_path.name


@pytest.fixture
def call(loop: asyncio.Runner, place: Path) -> Iterator[NodeClient]:
    with run_node_with_client(loop, place / "data") as node:
        yield node


def encode(data: bytes) -> str:
    return base64.b64encode(data).decode()


def piece(*chunks: bytes, start: int = 0, **more) -> dict:
    packed = b"".join(CHUNK.pack(chunk_id(data), len(data)) for data in chunks)
    return {"start": start, "chunks": encode(packed), **more}


def lend(
    call: NodeClient, files: list[Path], pieces: list[dict], *, flags=os.O_RDONLY, **fields
) -> httpx.Response:
    token = fields.pop("token", call.here.token)

    async def send() -> httpx.Response:
        with ExitStack() as stack:
            descriptors = [os.open(file, flags) for file in files]
            for descriptor in descriptors:
                stack.callback(os.close, descriptor)
            async with clones.lend(descriptors) as secret, call.here.client(token) as client:
                body = {"secret": encode(secret), "pieces": pieces, **fields}
                return await client.post("/blobs/clones", json=body)

    return call.run(send())


def states(response: httpx.Response) -> list[str]:
    return [result["state"] for result in response.raise_for_status().json()["pieces"]]


def write(path: Path, data: bytes) -> Path:
    path.write_bytes(data)
    return path


def count_open_files(folder: Path) -> int:
    """Count this process's descriptors of a directory and of the entries directly in it."""
    targets = [link.resolve() for link in Path("/proc/self/fd").iterdir()]
    return sum(folder in {target, target.parent} for target in targets if target.name != "data")


def store(call: NodeClient, place: Path, path: str, data: bytes) -> Path:
    """Lend a new file as root and commit it. Return the ordinary file."""
    file = write(place / path.replace("/", "_"), data)
    assert states(lend(call, [file], [piece(data)])) == ["shared"]
    commit(call, file_entry(path, data)).raise_for_status()
    return file


def test_a_limited_key_commits_what_it_lent_and_later_writes_do_not_reach_it(
    call: NodeClient, place: Path
) -> None:
    data, token = seeded_bytes(SIZE), call.here.key(WRITER)
    file = write(place / "a", b"before" + data + b"after")
    assert states(lend(call, [file], [piece(data, start=6)], token=token)) == ["shared"]
    with file.open("r+b") as edited:
        edited.write(bytes(SIZE))
    commit(call, file_entry("/open/a", data), token=token).raise_for_status()
    assert call.read("/open/a") == data


@pytest.mark.parametrize("dry_run", [False, True])
def test_naming_a_hidden_chunk_gains_nothing_and_reveals_nothing(
    call: NodeClient, place: Path, *, dry_run: bool
) -> None:
    hidden, unknown, token = seeded_bytes(SIZE), seeded_bytes(SIZE), call.here.key(WRITER)
    original = store(call, place, "/hidden/b", hidden)
    # This file shares all whole blocks of the hidden chunk, and lacks only its last bytes.
    partial = write(place / "partial", bytes(SIZE))
    with original.open("rb") as source, partial.open("r+b") as target:
        clones.clone_range(source.fileno(), 0, SIZE - SIZE % 4096, target.fileno(), 0)
    about_hidden, about_unknown = (
        lend(call, [partial], [piece(data, suspect=True)], token=token, dry_run=dry_run).json()
        for data in (hidden, unknown)
    )
    assert about_hidden == about_unknown
    assert commit(call, file_entry("/open/stolen", hidden), token=token).status_code == 400
    assert call.status("GET", f"/blobs/{chunk_id(hidden).hex()}", token=token) == 404
    assert call.read("/hidden/b") == hidden


@pytest.mark.parametrize("flags", [os.O_WRONLY, getattr(os, "O_PATH", 0)])
def test_a_file_that_the_caller_cannot_read_is_not_borrowed(
    call: NodeClient, place: Path, flags: int
) -> None:
    data = seeded_bytes(SIZE)
    response = lend(call, [write(place / "a", data)], [piece(data)], flags=flags)
    assert response.status_code == 409
    assert "open for reading" in response.json()["error"]
    assert call.status("GET", f"/blobs/{chunk_id(data).hex()}") == 404


def test_only_one_regular_file_for_each_piece_is_borrowed(call: NodeClient, place: Path) -> None:
    data = seeded_bytes(SIZE)
    file = write(place / "a", data)
    os.mkfifo(place / "pipe")
    for files in ([place], [place / "pipe"], [], [file, file, file]):
        response = lend(call, files, [piece(data)], flags=os.O_RDONLY | os.O_NONBLOCK)
        assert response.status_code == 409, files
    assert count_open_files(place) == 0
    assert call.status("GET", f"/blobs/{chunk_id(data).hex()}") == 404


def test_a_reading_key_shares_the_blocks_of_its_downloads_but_adds_nothing(
    call: NodeClient, place: Path
) -> None:
    known, new, token = seeded_bytes(SIZE), seeded_bytes(SIZE), call.here.key(READER)
    call("PUT", f"/blobs/chunks/{chunk_id(known).hex()}", content=known).raise_for_status()
    commit(call, file_entry("/open/a", known)).raise_for_status()
    files = [write(place / "known", known), write(place / "new", new)]
    response = lend(call, files, [piece(known), piece(new)], token=token)
    assert states(response) == ["shared", "separate"]
    assert call.status("GET", f"/blobs/{chunk_id(new).hex()}") == 404


def test_a_synced_file_does_not_bring_back_content_that_the_node_no_longer_has(
    call: NodeClient, place: Path
) -> None:
    data = seeded_bytes(SIZE)
    response = lend(call, [write(place / "a", data)], [piece(data)], only_replace=True)
    assert states(response) == ["separate"]
    assert not any(data[:64] in pack.read_bytes() for pack in place.glob("data/**/*.pack"))


def test_the_space_to_be_freed_does_not_reveal_whether_the_node_has_a_guess(
    call: NodeClient, place: Path
) -> None:
    own, token = [seeded_bytes(2 * SIZE) for _ in range(8)], call.here.key(WRITER)
    hidden, unknown = seeded_bytes(SIZE), seeded_bytes(SIZE)
    store(call, place, "/hidden/b", hidden)
    figures = [
        lend(call, [write(place / str(number), b"".join(chunks))], [piece(*chunks)], token=token)
        .raise_for_status()
        .json()["reclaimable_bytes"]
        for number, chunks in enumerate([own, own, [unknown], [hidden]])
    ]
    assert figures == [0, 16 * SIZE, 16 * SIZE, 16 * SIZE]


def test_pieces_that_cost_more_than_they_save_take_no_space(call: NodeClient, place: Path) -> None:
    data, token = seeded_bytes(SIZE), call.here.key(READER)
    store(call, place, "/open/a", data)
    call("PUT", "/files/open/tiny", content=b"tiny").raise_for_status()
    tiny, copy = write(place / "tiny", b"tiny" * 16_384), write(place / "copy", data)
    assert states(lend(call, [tiny], [piece(b"tiny")], token=token)) == ["separate"]
    assert states(lend(call, [tiny], [piece(*[b"tiny"] * 16_384)], token=token)) == ["separate"]
    repeated = lend(call, [copy] * 3, [piece(data)] * 3, token=token)
    assert states(repeated) == ["shared", "separate", "separate"]


def test_a_dry_run_reports_the_sharing_and_stores_nothing(call: NodeClient, place: Path) -> None:
    data = seeded_bytes(SIZE)
    copy = write(place / "copy", data)
    first = lend(call, [copy], [piece(data)], dry_run=True)
    assert (states(first), first.json()["has_clones"]) == (["separate"], False)
    assert first.json()["pieces"][0]["separate_bytes"] == 0  # the node has no copy
    original = store(call, place, "/a", data)
    later = lend(call, [original, copy], [piece(data)] * 2, dry_run=True).json()
    found = [(result["state"], result["separate_bytes"]) for result in later["pieces"]]
    assert (found, later["has_clones"]) == ([("shared", 0), ("separate", SIZE)], True)


def test_a_file_with_other_bytes_or_on_another_disk_is_not_stored(
    call: NodeClient, place: Path, tmp_path: Path
) -> None:
    data = seeded_bytes(SIZE)
    files = [write(place / "a", data[::-1]), write(place / "short", data[:-1])]
    response = lend(call, [*files, write(tmp_path / "a", data)], [piece(data)] * 3)
    assert states(response) == ["changed", "changed", "refused"]
    assert "different file systems" in response.json()["pieces"][2]["reason"]
    assert call.status("GET", f"/blobs/{chunk_id(data).hex()}") == 404


@pytest.mark.parametrize(("number", "status"), [(errno.EMFILE, 429), (errno.ENOSPC, 507)])
def test_a_passing_failure_is_not_a_refusal_that_would_make_the_client_upload(
    call: NodeClient, place: Path, number: int, status: int
) -> None:
    data = seeded_bytes(SIZE)
    file = write(place / "a", data)
    assert states(lend(call, [file], [piece(data)], dry_run=True)) == ["separate"]
    with patch.object(clones, "open_unnamed", side_effect=OSError(number, os.strerror(number))):
        assert lend(call, [file], [piece(data)]).status_code == status


def test_requests_past_the_limits_are_refused_before_anything_is_borrowed(
    call: NodeClient,
) -> None:
    def status(pieces: list[dict], secret: bytes = bytes(32)) -> int:
        return call.status(
            "POST", "/blobs/clones", json={"secret": encode(secret), "pieces": pieces}
        )

    def sized(size: int, count: int = 1) -> dict:
        return {"start": 0, "chunks": encode(CHUNK.pack(bytes(32), size) * count)}

    assert status([sized(1)]) == 409  # nobody lends under this secret
    assert [status(many) for many in ([sized(1)] * 65, [sized(1, 16385)])] == [413, 413]
    assert status([sized(256 << 10, 257)]) == 413
    malformed = [sized(0), sized((256 << 10) + 1), sized(1, 0), {"start": 0, "chunks": "AAAA"}]
    malformed += [sized(1) | {"start": start} for start in (-1, 1 << 62)]
    assert [status([one]) for one in malformed] == [400] * 6
    assert status([], secret=b"short") == 400


def test_a_caller_that_exceeds_the_rate_does_not_hinder_others(start: Start, place: Path) -> None:
    with (
        patch("aeorsync.wire.limits.MAX_CLONE_REQUESTS", 2),
        patch("aeorsync.node.api.clones.loop_time", return_value=1.0),
    ):
        (place / "other").mkdir()
        call = start(place / "other")
        token = call.here.key(WRITER)
        assert [lend(call, [], [], token=token).status_code for _ in range(3)] == [200, 200, 429]
        assert lend(call, [], []).status_code == 200


def test_a_process_without_the_secret_gets_no_file(place: Path, loop: asyncio.Runner) -> None:
    def present_wrong_secret(name: bytes) -> list[int]:
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as other:
            other.connect(name)
            other.sendall(bytes(32))
            return socket.recv_fds(other, 1, 1)[1]

    async def lend_to_stranger() -> list[int]:
        with write(place / "a", b"private").open("rb") as file:
            async with clones.lend([file.fileno()]) as secret:
                name = b"\0aeorsync-lend-" + blake3(secret).hexdigest().encode()
                return await asyncio.to_thread(present_wrong_secret, name)

    assert loop.run(lend_to_stranger()) == []


def test_silent_processes_do_not_keep_the_node_from_borrowing(
    place: Path, loop: asyncio.Runner
) -> None:
    def borrow_after_silent_ones(secret: bytes) -> bytes:
        with ExitStack() as stack:
            for _ in range(40):
                silent = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
                silent.connect(b"\0aeorsync-lend-" + blake3(secret).hexdigest().encode())
            with clones.borrow(secret, 1) as (descriptor,):
                return os.pread(descriptor, 10, 0)

    async def lend_once() -> bytes:
        with write(place / "a", b"lent").open("rb") as file:
            async with clones.lend([file.fileno()]) as secret:
                return await asyncio.to_thread(borrow_after_silent_ones, secret)

    assert loop.run(lend_once()) == b"lent"
