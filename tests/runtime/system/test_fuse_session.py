"""A FUSE session answers each request once and leaks nothing. A socket replaces the kernel."""

import asyncio
import errno
import importlib
import os
import random
import socket
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from aeorsync.system import fuse
from aeorsync.system.interface.fuse import ROOT_NODE, MountError
from aeorsync.system.linux import fusermount
from aeorsync.system.linux.fuse_messages import Opcode
from aeorsync.system.linux.fuse_session import REQUESTS_PER_TURN, Session
from tests.support.disks.memory_file_system import MemoryFileSystem
from tests.support.timing.loops import in_background, until

UNANSWERED = (Opcode.FORGET, Opcode.BATCH_FORGET, Opcode.INTERRUPT)


class Kernel:
    def __init__(self) -> None:
        self.system = MemoryFileSystem()
        self.file = self.system.add("f", b"content")
        self.socket, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self.socket.setblocking(False)  # noqa: FBT003
        self.session = Session(theirs.detach(), self.system)
        self._last_id = 0

    def send(self, opcode: int, body: bytes = b"", node: int = ROOT_NODE) -> int:
        self._last_id += 2
        header = struct.pack("=IIQQ16x", 40 + len(body), opcode, self._last_id, node)
        self.socket.send(header + body)
        return self._last_id

    async def receive(self, request_id: int) -> tuple[int, bytes]:
        reply = await asyncio.get_running_loop().sock_recv(self.socket, 1 << 16)
        length, error, replied_id = struct.unpack_from("=IiQ", reply)
        assert (length, replied_id) == (len(reply), request_id)
        return -error, reply[16:]

    async def ask(
        self, opcode: int, body: bytes = b"", node: int = ROOT_NODE
    ) -> tuple[int, bytes]:
        return await self.receive(self.send(opcode, body, node))

    def holds_nothing(self) -> bool:
        return not self.system.handles and not any(self.system.lookups.values())


@asynccontextmanager
async def connected() -> AsyncIterator[Kernel]:
    kernel = Kernel()
    try:
        async with in_background(kernel.session.serve()):
            yield kernel
    finally:
        kernel.session.close()
        kernel.socket.close()


def transfer(handle: int, size: int) -> bytes:
    return struct.pack("=QQI20x", handle, 0, size)


@pytest.mark.parametrize(("minor", "offered"), [(27, (1 << 22) - 1), (45, (1 << 32) - 1)])
async def test_only_offered_features_are_requested_and_never_delayed_writes(minor, offered):
    async with connected() as kernel:
        error, reply = await kernel.ask(
            Opcode.INIT, struct.pack("=4I", 7, minor, 1 << 20, offered)
        )
    major, agreed, read_ahead, features = struct.unpack_from("=4I", reply)
    assert (error, len(reply), major, agreed, read_ahead) == (0, 64, 7, min(minor, 31), 128 << 10)
    assert features == offered & sum(1 << bit for bit in (0, 3, 5, 12, 13, 18, 22))


async def test_a_reply_that_the_kernel_rejects_gives_back_its_lookups_and_handles(monkeypatch):
    rejected = []

    def reject(_descriptor: int, parts: tuple[bytes, bytes]) -> None:
        rejected.append(struct.unpack("=IiQ", parts[0])[1])
        raise OSError(errno.ENOENT, "no such request")

    async with connected() as kernel:
        directory = kernel.system.open_directory(ROOT_NODE)
        monkeypatch.setattr(os, "writev", reject)
        kernel.send(Opcode.LOOKUP, b"f\0")
        kernel.send(Opcode.SYMLINK, b"link\0f\0")
        kernel.send(Opcode.MKDIR, bytes(8) + b"d\0")
        kernel.send(Opcode.MKNOD, struct.pack("=I12x", 0o100600) + b"n\0")
        kernel.send(Opcode.CREATE, bytes(16) + b"c\0")
        kernel.send(Opcode.OPEN, bytes(8), kernel.file)
        kernel.send(Opcode.OPENDIR, bytes(8))
        kernel.send(Opcode.READDIRPLUS, transfer(directory, 4096))
        kernel.send(Opcode.RELEASEDIR, transfer(directory, 0))
        await until(lambda: len(rejected) == 9)
        assert not any(rejected)
        assert kernel.holds_nothing()


async def test_a_listing_counts_only_the_nodes_that_the_kernel_receives(monkeypatch):
    async with connected() as kernel:
        kernel.system.add("g")
        handle = kernel.system.open_directory(ROOT_NODE)
        _, plain = await kernel.ask(Opcode.READDIR, transfer(handle, 4096))
        assert plain[64:96] == struct.pack("=QQII8s", kernel.file, 3, 1, 8, b"f")
        assert (len(plain), any(kernel.system.lookups.values())) == (4 * 32, False)
        _, full = await kernel.ask(Opcode.READDIRPLUS, transfer(handle, 4 * 160 - 1))
        assert (len(full), +kernel.system.lookups) == (3 * 160, {kernel.file: 1})
        monkeypatch.setitem(kernel.system.nodes[ROOT_NODE].children, "\ud800", kernel.file)
        assert await kernel.ask(Opcode.READDIRPLUS, transfer(handle, 4096)) == (errno.EIO, b"")
        assert +kernel.system.lookups == {kernel.file: 1}


@pytest.mark.parametrize("is_suppressed", [False, True])
async def test_an_interrupted_call_fails_only_if_it_was_really_cancelled(is_suppressed):
    started = asyncio.Event()

    async def read(*_: int) -> bytes:
        started.set()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            if not is_suppressed:
                raise
        return b"done"

    async with connected() as kernel:
        kernel.system.read = read
        request_id = kernel.send(Opcode.READ, transfer(1, 4))
        await started.wait()
        kernel.send(Opcode.INTERRUPT, struct.pack("=Q", request_id))
        expected = (0, b"done") if is_suppressed else (errno.EINTR, b"")
        assert await kernel.receive(request_id) == expected
        kernel.send(Opcode.INTERRUPT, struct.pack("=Q", request_id))
        assert (await kernel.ask(Opcode.GETATTR))[0] == 0


async def test_serving_waits_for_a_call_that_outlasts_the_connection_and_releases_its_result():
    started = asyncio.Event()

    async def open_late(node: int, flags: int, pid: int):
        started.set()
        with pytest.raises(asyncio.CancelledError):
            await asyncio.Event().wait()
        await asyncio.sleep(0.01)
        return MemoryFileSystem.open(kernel.system, node, flags, pid)

    async with connected() as kernel:
        kernel.system.open = open_late
        kernel.send(Opcode.OPEN, bytes(8), kernel.file)
        await started.wait()
        kernel.session.close()
    assert kernel.system.programs == [""]
    assert kernel.holds_nothing()


@pytest.mark.parametrize(
    ("error", "number", "is_logged"),
    [
        (OSError(errno.ENOSPC, "full"), errno.ENOSPC, False),
        (OSError(errno.ENOSYS, "would disable fsync"), errno.EOPNOTSUPP, False),
        (TimeoutError(), errno.EIO, True),
        (KeyError(), errno.EIO, True),
        (asyncio.CancelledError(), errno.EIO, False),
    ],
)
async def test_an_exception_becomes_an_error_number(error, number, is_logged):
    async def fail(_node: int) -> None:
        raise error

    with capture_logs() as logs:
        async with connected() as kernel:
            kernel.system.sync = fail
            assert await kernel.ask(Opcode.FSYNC) == (number, b"")
    assert bool(logs) == is_logged


async def test_the_data_of_a_waiting_write_is_not_overwritten_by_later_requests():
    written = []

    async def write(_handle: int, _offset: int, data: memoryview) -> int:
        written.append(bytes(data))
        return len(data)

    async with connected() as kernel:
        kernel.system.write = write
        for data in (b"one", b"two"):
            kernel.send(Opcode.WRITE, transfer(1, 3) + data)
        await until(lambda: len(written) == 2)
    assert written == [b"one", b"two"]


async def test_a_flood_of_requests_creates_no_task_and_lets_other_work_run():
    async with connected() as kernel:
        tasks, seen = len(asyncio.all_tasks()), {0}
        for _ in range(3 * REQUESTS_PER_TURN):
            kernel.send(Opcode.LOOKUP, b"f\0")
        while max(seen) < 3 * REQUESTS_PER_TURN:
            await asyncio.sleep(0)
            seen.add(kernel.system.lookups[kernel.file])
            assert len(asyncio.all_tasks()) == tasks
    assert len(seen) == 4


@pytest.mark.parametrize("seed", range(3))
async def test_random_requests_get_one_well_formed_reply_each(seed: int):
    chance = random.Random(seed)
    pieces = [
        bytes(4),
        bytes(8),
        b"f\0",
        b"\xff" * 8,
        *(struct.pack("=Q", n) for n in range(1, 6)),
    ]
    succeeded = set()
    with capture_logs():
        async with connected() as kernel:
            for _ in range(2000):
                opcode = chance.randrange(55)
                parts = chance.choices([*pieces, chance.randbytes(5)], k=chance.randrange(16))
                request_id = kernel.send(opcode, b"".join(parts), chance.randrange(4))
                if opcode not in UNANSWERED:
                    error, body = await kernel.receive(request_id)
                    assert error == 0 or (error in errno.errorcode and not body)
                    succeeded |= set() if error else {opcode}
            assert (await kernel.ask(Opcode.STATFS))[0] == 0
    assert len(succeeded) > 10


def test_each_missing_requirement_has_its_own_advice(tmp_path: Path, monkeypatch):
    def deny(*_: object) -> None:
        raise PermissionError

    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(fusermount, "_DEVICE", str(tmp_path / "device"))
    with pytest.raises(MountError, match=r"package fuse3.*WebDAV.*aeorsync sync"):
        fuse.require_support()
    (tmp_path / "fusermount3").touch(0o755)
    with pytest.raises(MountError, match=r"not available.*container.*WebDAV.*aeorsync sync"):
        fuse.require_support()
    with monkeypatch.context() as patch:
        patch.setattr(os, "open", deny)
        with pytest.raises(MountError, match=r"may not open.*container.*WebDAV.*aeorsync sync"):
            fuse.require_support()


@pytest.mark.starts_process
async def test_a_refused_mount_reports_the_reason(tmp_path: Path, monkeypatch):
    program = tmp_path / "fusermount3"
    program.write_text("#!/bin/sh\necho 'not permitted' >&2; exit 1\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(fusermount, "_DEVICE", os.devnull)
    with pytest.raises(MountError, match=r"\(not permitted\).*WebDAV"):
        await fuse.mount(tmp_path, MemoryFileSystem())


@pytest.mark.parametrize("system", ["macos", "windows"])
async def test_other_systems_name_the_alternatives(system: str, tmp_path: Path):
    part = importlib.import_module(f"aeorsync.system.{system}.fuse")
    with pytest.raises(MountError, match=r"only on Linux.*WebDAV.*aeorsync sync"):
        await part.mount(tmp_path, MemoryFileSystem())
    assert not part.clear_stale_mount(tmp_path)
