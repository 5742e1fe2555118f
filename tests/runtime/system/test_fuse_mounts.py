"""A mounted file system behaves correctly for real system calls from other processes."""

import asyncio
import errno
import os
import signal
import subprocess
import sys
import textwrap
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

import pytest
import uvloop

from aeorsync.system import fuse
from aeorsync.system.interface.fuse import ROOT_NODE, Mounted, MountError
from aeorsync.system.linux import fuse as linux_fuse
from aeorsync.system.linux import fusermount
from aeorsync.system.linux.mounts import find_mounts_below
from tests.support.disks import mounts
from tests.support.disks.memory_file_system import MemoryFileSystem
from tests.support.timing.loops import in_background, until

ROOT = Path(__file__).parents[3]
PYTHON_NAME = Path(sys.executable).resolve().name
SERVER = [sys.executable, "-m", "tests.support.disks.memory_file_system"]
PRELUDE = """
import ctypes, errno, mmap, os, signal, stat, sys, time
from pathlib import Path
libc = ctypes.CDLL(None, use_errno=True)
def fails(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
os.chdir(sys.argv[1])
os.umask(0o022)
"""


@pytest.fixture
def place(tmp_path: Path) -> Iterator[Path]:
    """Yield an empty directory, and check that nothing stays mounted."""
    try:
        fuse.require_support()
    except MountError as error:
        pytest.skip(f"needs FUSE: {error}")
    (tmp_path / "mount").mkdir()
    yield tmp_path / "mount"
    left = find_mounts_below(str(tmp_path))
    for name in left:
        fusermount.unmount(str(tmp_path / name))
    assert not left


@asynccontextmanager
async def serving(
    place: Path, system: MemoryFileSystem, **options: bool
) -> AsyncIterator[Mounted]:
    mounted = await fuse.mount(place, system, **options)
    try:
        async with in_background(mounted.serve()):
            yield mounted
    finally:
        await mounted.unmount()


async def start(place: Path, script: str) -> asyncio.subprocess.Process:
    source = PRELUDE + textwrap.dedent(script)
    return await asyncio.create_subprocess_exec(
        sys.executable, "-I", "-S", "-c", source, place, stderr=subprocess.PIPE
    )


async def succeeds(process: asyncio.subprocess.Process) -> None:
    _, errors = await process.communicate()
    assert process.returncode == 0, errors.decode()


async def run(place: Path, script: str) -> None:
    await succeeds(await start(place, script))


@contextmanager
def other_process(place: Path) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([*SERVER, place], cwd=ROOT, stdout=subprocess.PIPE) as server:
        try:
            assert server.stdout.readline() == b"mounted\n"
            yield server
        finally:
            server.kill()


class SlowFileSystem(MemoryFileSystem):
    """Reads of files whose names start with ``slow`` never finish."""

    def __init__(self, count: int = 1) -> None:
        super().__init__()
        self.slow = {self.add(f"slow{number}", bytes(4096)) for number in range(count)}
        self.waiting = 0

    def read(self, handle: int, offset: int, size: int):
        return (
            self._wait()
            if self.handles[handle] in self.slow
            else super().read(handle, offset, size)
        )

    async def _wait(self) -> None:
        self.waiting += 1
        try:
            await asyncio.Event().wait()
        finally:
            self.waiting -= 1


async def test_files_directories_and_symlinks_can_be_created_changed_and_removed(place: Path):
    system = MemoryFileSystem()
    script = r"""
        from random import Random
        os.mkdir("d", 0o750)
        assert os.stat("d").st_mode == stat.S_IFDIR | 0o750
        data, name = Random(0).randbytes(3 << 20), os.fsdecode(b"d/\xff \n\xc3\xa9")
        Path(name).write_bytes(data)
        assert Path(name).read_bytes() == data
        os.rename(name, "f")
        os.truncate("f", 5)
        assert Path("f").read_bytes() == data[:5]
        Path("f").write_bytes(b"new")
        with open("f", "r+b") as file, mmap.mmap(file.fileno(), 3) as mapped:
            mapped[:1] = b"N"
            mapped.flush()
        os.symlink(name, "link")
        assert os.readlink("link") == name
        os.mknod("d/plain", 0o600)
        assert os.stat("d/plain").st_mode == stat.S_IFREG | 0o600
        assert fails(os.rmdir, "d") == "ENOTEMPTY"
        assert libc.renameat2(-100, b"d/plain", -100, b"moved", 1) == 0
        os.unlink("moved")
        os.rmdir("d")
        os.fsync(os.open(".", os.O_RDONLY))
        assert sorted(os.listdir()) == ["f", "link"]
        usage = os.statvfs(".")
        assert (usage.f_blocks * usage.f_frsize, usage.f_bavail * usage.f_frsize) == (2**40, 2**30)
    """
    async with serving(place, system):
        await run(place, script)
        await until(lambda: not system.handles)
    file = system.nodes[ROOT_NODE].children["f"]
    assert system.nodes[file].data == b"New"
    assert system.synced == [file, ROOT_NODE]
    assert max(system.writes) >= 128 << 10
    assert set(system.programs) == {PYTHON_NAME}


async def test_times_and_modes_are_kept_and_the_owner_cannot_change(place: Path):
    system = MemoryFileSystem()
    system.add("f")
    script = """
        for ns in (-1, -(10**18) - 5, 0, 2**33 * 10**9 + 999_999_999, 2**40 * 10**9 + 1):
            os.utime("f", ns=(3, ns))
            assert os.stat("f").st_mtime_ns == ns
        only_atime = (ctypes.c_long * 4)(5, 0, 0, (1 << 30) - 2)
        assert libc.utimensat(-100, b"f", only_atime, 0) == 0
        assert os.stat("f").st_mtime_ns == ns
        before = time.time()
        os.utime("f")
        assert before - 1 < os.stat("f").st_mtime < time.time() + 1
        os.chmod("f", 0o751)
        os.chown("f", os.getuid(), os.getgid())
        assert fails(os.chown, "f", os.getuid() + 1, -1) == "EPERM"
        assert fails(os.chown, "f", -1, os.getgid() + 1) == "EPERM"
        found = os.stat("f")
        assert (found.st_mode, found.st_nlink, found.st_ctime_ns) == (0o100751, 1, 7)
        assert (found.st_uid, found.st_gid) == (os.getuid(), os.getgid())
    """
    async with serving(place, system):
        await run(place, script)


async def test_unsupported_calls_are_refused_or_use_the_fallback_of_the_kernel(place: Path):
    system = MemoryFileSystem()
    system.add("f", b"content")
    system.add("g")
    script = """
        assert fails(os.link, "f", "hard") == fails(os.mkfifo, "pipe") == "EPERM"
        assert fails(os.setxattr, "f", "user.a", b"") == fails(os.listxattr, "f") == "ENOTSUP"
        assert fails(os.open, ".", os.O_TMPFILE | os.O_RDWR) == "ENOTSUP"
        assert libc.renameat2(-100, b"f", -100, b"g", 2) and ctypes.get_errno() == errno.EINVAL
        source, target = os.open("f", os.O_RDWR), os.open("g", os.O_RDWR)
        assert os.lseek(source, 0, os.SEEK_HOLE) == 7
        assert os.lseek(source, 0, os.SEEK_SET) == 0
        assert libc.copy_file_range(source, None, target, None, ctypes.c_size_t(7), 0) == 7
        assert Path("g").read_bytes() == b"content"
        assert not os.isatty(source)
    """
    async with serving(place, system):
        await run(place, script)


async def test_a_long_listing_is_complete_and_each_lookup_is_forgotten_once(place: Path):
    system = MemoryFileSystem()
    for number in range(1500):
        system.add(f"{number}{'x' * (number % 40)}")
    script = """
        names = [entry.name for entry in os.scandir() if entry.is_file()]
        assert len(names) == len(set(names)) == 1500
        for name in names:
            os.unlink(name)
    """
    async with serving(place, system):
        await run(place, script)
        await until(lambda: not any(system.lookups.values()))


async def test_a_small_read_from_the_middle_of_a_file_requests_little_more(place: Path):
    system = MemoryFileSystem()
    system.add("f", bytes(8 << 20))
    async with serving(place, system):
        await run(place, "os.pread(os.open('f', os.O_RDONLY), 65536, 4_000_000)")
    assert sum(system.reads) <= 192 << 10


async def test_a_read_only_mount_refuses_changes(place: Path):
    async with serving(place, MemoryFileSystem(), is_read_only=True):
        await run(place, "assert fails(os.mkdir, 'd') == 'EROFS'")


async def test_a_signal_interrupts_a_direct_read_and_cancels_its_task(place: Path):
    system = SlowFileSystem()
    script = """
        signal.signal(signal.SIGUSR1, lambda *_: None)
        file = os.open("slow0", os.O_RDONLY | os.O_DIRECT)
        assert libc.read(file, ctypes.create_string_buffer(4096), 4096) == -1
        assert ctypes.get_errno() == errno.EINTR
    """
    async with serving(place, system):
        reader = await start(place, script)
        await until(lambda: system.waiting)
        reader.send_signal(signal.SIGUSR1)
        await succeeds(reader)
        assert not system.waiting


async def test_many_slow_reads_block_neither_other_files_nor_killing_the_reader(place: Path):
    system = SlowFileSystem(40)
    system.add("quick", b"data")
    script = """
        import threading
        for number in range(40):
            threading.Thread(target=Path(f"slow{number}").read_bytes).start()
    """
    async with serving(place, system):
        reader = await start(place, script)
        await until(lambda: system.waiting == 40)
        await run(place, "assert Path('quick').read_bytes() == b'data'")
        reader.kill()
        await reader.communicate()
    assert not system.waiting


async def test_unmounting_fails_waiting_and_later_calls_and_can_be_repeated(place: Path):
    system = SlowFileSystem()
    script = """
        assert fails(Path("slow0").read_bytes) in ("ENOTCONN", "ECONNABORTED", "EIO")
        assert fails(os.listdir) == "ENOTCONN"
    """
    async with serving(place, system) as mounted:
        reader = await start(place, script)
        await until(lambda: system.waiting)
        await asyncio.gather(mounted.unmount(), mounted.unmount())
        await succeeds(reader)
        assert not find_mounts_below(str(place.parent))


@pytest.mark.parametrize("new_loop", [asyncio.SelectorEventLoop, uvloop.new_event_loop])
def test_serving_ends_after_an_unmount_from_outside_and_spares_the_next_mount(place, new_loop):
    async def check() -> None:
        mounted = await fuse.mount(place, MemoryFileSystem())
        task = asyncio.create_task(mounted.serve())
        await run(place, "os.listdir()")
        await run(place.parent, "assert os.system('fusermount3 -u -z mount') == 0")
        await asyncio.wait_for(task, 45)
        with other_process(place):
            await mounted.unmount()
            assert (place / "hello").read_bytes() == b"world"
        assert fuse.clear_stale_mount(place)

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(check())


@pytest.mark.parametrize(
    "name", ["-o allow_other,a=b", "a\nb\tc\r\\040 $(d)'", "\udcff (deleted)"]
)
async def test_any_directory_name_works_as_a_mount_point(place: Path, name: str):
    (place / name).mkdir()
    (place / "link").symlink_to(name)
    async with serving(place / "link", MemoryFileSystem()):
        assert find_mounts_below(str(place)) == {name}
        await run(place / name, "os.mkdir('d')")


async def test_a_mount_is_removed_if_it_was_never_served_and_its_parent_was_renamed(place: Path):
    (place / "inner").mkdir()
    mounted = await fuse.mount(place / "inner", MemoryFileSystem())
    await run(place.parent, "os.rename('mount', 'renamed')")
    await mounted.unmount()


async def test_a_cancelled_mount_leaves_nothing_mounted(place: Path, monkeypatch):
    real, loop = fusermount.mount, asyncio.get_running_loop()

    def cancel_and_mount(*arguments, **options) -> int:
        loop.call_soon_threadsafe(task.cancel)
        return real(*arguments, **options)

    monkeypatch.setattr(fusermount, "mount", cancel_and_mount)
    task = asyncio.create_task(fuse.mount(place, MemoryFileSystem()))
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_a_mount_point_must_be_a_directory(place: Path):
    (place / "file").touch()
    for name in ("file", "missing"):
        with pytest.raises(MountError, match="Choose an empty directory"):
            await fuse.mount(place / name, MemoryFileSystem())


def test_a_mount_is_cleared_only_after_its_process_was_killed(place: Path, monkeypatch):
    assert not fuse.clear_stale_mount(place)
    assert not fuse.clear_stale_mount(place / "missing")
    with other_process(place) as server:
        assert not fuse.clear_stale_mount(place)
        server.send_signal(signal.SIGSTOP)
        with monkeypatch.context() as patch:
            patch.setattr(linux_fuse, "_PROBE_TIMEOUT_S", 0.5)
            assert not fuse.clear_stale_mount(place)
        server.send_signal(signal.SIGCONT)
        assert (place / "hello").read_bytes() == b"world"
    with pytest.raises(OSError, match=rf"Errno {errno.ENOTCONN}\b"):
        os.statvfs(place)
    assert fuse.clear_stale_mount(place)
    assert not list(place.iterdir())


async def test_clearing_does_not_wait_for_a_mount_of_this_process(place: Path, monkeypatch):
    async with serving(place, MemoryFileSystem()):
        with monkeypatch.context() as patch:
            patch.setattr(linux_fuse, "_is_disconnected", pytest.fail)
            assert not fuse.clear_stale_mount(place)
            assert not fuse.clear_stale_mount(place / "below")


def test_other_file_systems_are_not_cleared_even_if_they_are_disconnected(place, monkeypatch):
    with mounts.mounted(place):
        assert not fuse.clear_stale_mount(place)
    monkeypatch.setattr(fusermount, "_OPTIONS", "subtype=other")
    os.close(fusermount.mount(str(place), is_read_only=False))
    assert not fuse.clear_stale_mount(place)
    assert not fusermount.unmount(str(place))


@pytest.mark.usefixtures("place")
def test_a_user_without_root_can_mount_for_that_user_only():
    if os.geteuid() != 0:
        pytest.skip("needs root")
    if subprocess.run(["unshare", "--mount", "true"], check=False).returncode:
        pytest.skip("needs a mount namespace")
    program = """
import asyncio, errno, os, subprocess, sys, uvloop
from pathlib import Path
from aeorsync.system import fuse
from aeorsync.system.linux import fuse_messages
from tests.support.disks.memory_file_system import MemoryFileSystem

async def main():
    place = Path("/dev/own/a \\n,b")
    place.mkdir()
    mounted = await fuse.mount(place, MemoryFileSystem())
    task = asyncio.create_task(mounted.serve())
    script = 'cd "$0" && echo data > f && cat f && stat -c %u f'
    assert await (await asyncio.create_subprocess_exec("sh", "-c", script, place)).wait() == 0
    print(Path("/proc/self/mountinfo").read_text().splitlines()[-1].partition(" - ")[2])
    await mounted.unmount()
    await task
    assert not list(place.iterdir())
    try:
        await fuse.mount(place, MemoryFileSystem(), admits_others=True)
    except OSError as error:
        print(error)

sys.executable = os.path.realpath(sys.executable)
os.setgroups([]), os.setgid(65534), os.setuid(65534)
fuse_messages.USER = fuse_messages.GROUP = 65534
asyncio.run(main())
"""
    # The namespace gets its own /dev, so the permissions of the real device stay as they are.
    script = """
        mount -t tmpfs -o mode=755 none /dev && mknod -m 666 /dev/fuse c 10 229 &&
        mknod -m 666 /dev/null c 1 3 && mkdir -m 777 /dev/own &&
        { [ ! -e /etc/fuse.conf ] || mount --bind /dev/null /etc/fuse.conf; } && exec "$0" -c "$1"
    """
    command = ["unshare", "--mount", "sh", "-c", script, sys.executable, program]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    content, owner, mount, refusal = done.stdout.splitlines()
    assert (content, owner) == ("data", "65534")
    assert mount.startswith("fuse.aeorsync aeorsync ")
    assert "default_permissions" in mount
    assert "allow_other" not in mount
    assert "add the line user_allow_other to /etc/fuse.conf" in refusal
