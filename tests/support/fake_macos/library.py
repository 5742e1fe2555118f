"""The functions of macOS that aeorsync binds, as C function pointers on top of Linux calls.

Signatures, constants and offsets are written out again here, and are not imported from the
bindings. Arguments pass through the C calling convention, so a wrong declaration shows.
"""

import ctypes
import errno
import fcntl
import itertools
import os
import signal
import struct
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

_TYPES: Final = {
    "v": None,
    "b": ctypes.c_ubyte,
    "i": ctypes.c_int,
    "u": ctypes.c_uint32,
    "l": ctypes.c_long,
    "L": ctypes.c_uint64,
    "d": ctypes.c_double,
    "s": ctypes.c_char_p,
    "p": ctypes.c_void_p,
}
_SIGNATURES: Final = {
    "renameatx_np": "i isisu",
    "fstatfs": "i ip",
    "statfs": "i sp",
    "getfsstat": "i pii",
    "getxattr": "l sspLui",
    "fgetxattr": "l ispLui",
    "setxattr": "i sspLui",
    "fsetxattr": "i ispLui",
    "removexattr": "i ssi",
    "fremovexattr": "i isi",
    "listxattr": "l spLi",
    "flistxattr": "l ipLi",
    "acl_get_fd_np": "p ii",
    "acl_set_fd_np": "i ipi",
    "acl_size": "l p",
    "acl_copy_ext": "l ppl",
    "acl_copy_int": "p p",
    "acl_free": "i p",
    "ffsctl": "i iLpu",
    "proc_listpids": "i uupi",
    "proc_pidinfo": "i iiLpi",
    "proc_pidfdinfo": "i iiipi",
    "sysctlbyname": "i spppL",
    "gethostuuid": "i pp",
    "CFStringCreateWithCString": "p psu",
    "CFArrayCreate": "p pplp",
    "CFRelease": "v p",
    "dispatch_queue_create": "p sp",
    "dispatch_release": "v p",
    "FSEventStreamCreate": "p ppppLdu",
    "FSEventStreamSetDispatchQueue": "v pp",
    "FSEventStreamStart": "b p",
    "FSEventStreamStop": "v p",
    "FSEventStreamInvalidate": "v p",
    "FSEventStreamRelease": "v p",
}
"""The result type and the parameter types of each function."""
_EventCallback: Final = ctypes.CFUNCTYPE(None, *(_TYPES[letter] for letter in "ppLppp"))
_STATFS_SIZE: Final = 2168
_ACL: Final = "user.fake-acl"
_PREFIX: Final = "user.fake."
_PROCESSES: Final = "//proc"
"""A spelling that `process` leaves to this library, which stands for the kernel."""
BOOT_ID: Final = "0A1B2C3D-0000-4000-8000-00000000ABCD"
MODIFIED, RENAMED = 0x1000, 0x800

_linux: Final = SimpleNamespace(**vars(os), fcntl=fcntl.fcntl)
"""The functions of Linux, which `process` removes."""
_libc: Final = ctypes.CDLL(None, use_errno=True)


def _check(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), "")
    return result


def _copy_out(data: bytes, buffer: int | None, size: int) -> int:
    if buffer and len(data) > size:
        raise OSError(errno.ERANGE, "")
    if buffer:
        ctypes.memmove(buffer, data, len(data))
    return len(data)


def _snapshot(top: str) -> dict[str, tuple[int, ...]]:
    found = {}
    for parent, directories, files in os.walk(top):
        for name in (*directories, *files):
            with suppress(OSError):
                one = os.lstat(f"{parent}/{name}")
                found[f"{parent}/{name}"] = (one.st_ino, *[one.st_ctime_ns] * (name in files))
    return found


class FakeLibrary:
    """A library that works. A test replaces a method to make its function misbehave.

    Attributes:
        objects: The native objects that were created and not yet released, by address.
        mounts: The mount points besides ``/``.
        full_syncs: The number of ``F_FULLFSYNC`` commands.
        pids: The processes that the system lists.
    """

    def __init__(self, machine: str = _linux.uname().machine) -> None:
        self.machine, self.file_system, self.is_local = machine, "apfs", True
        self.blocks = 0
        self.objects: dict[int, Any] = {}
        self.mounts: list[str] = []
        self.full_syncs = 0
        self.pids = [os.getpid(), os.getppid()]
        self._addresses = itertools.count(1 << 40, 16)  # too large for a C int
        self._pointers: list[object] = []

    def __getitem__(self, symbol: str) -> Any:
        name, _, suffix = symbol.partition("$")
        is_intel = self.machine == "x86_64"
        if name not in _SIGNATURES or (suffix and not is_intel):
            raise AttributeError(symbol)
        result, parameters = _SIGNATURES[name].split()
        is_old_layout = is_intel and "stat" in name and suffix != "INODE64"

        def call(*arguments: object) -> object:
            try:
                return 0 if is_old_layout else getattr(self, name)(*arguments) or 0
            except OSError as error:
                ctypes.set_errno(error.errno)
                return None if result == "p" else 0 if name.startswith("proc_") else -1

        types = (_TYPES[letter] for letter in result + parameters)
        self._pointers.append(ctypes.CFUNCTYPE(*types, use_errno=True)(call))
        return ctypes.cast(self._pointers[-1], ctypes.CFUNCTYPE(ctypes.c_int, use_errno=True))

    def _new(self, value: object) -> int:
        address = next(self._addresses)
        self.objects[address] = value
        return address

    def _release(self, address: int) -> None:
        del self.objects[address]

    acl_free = CFRelease = dispatch_release = FSEventStreamRelease = _release

    def fcntl(self, file: Any, command: int, argument: Any = 0) -> Any:
        """Replace `fcntl.fcntl`."""
        match command:
            case 42:  # F_PREALLOCATE
                flags, mode, offset, length, _ = struct.unpack("Iiqqq", argument)
                assert (flags, mode, offset) == (0xC, 3, 0)
                end = ctypes.c_int64(os.fstat(file).st_size)
                _check(_libc.fallocate(file, 1, end, ctypes.c_int64(length)))
                return argument
            case 50:  # F_GETPATH
                assert len(argument) >= 1024
                return os.fsencode(_linux.readlink(f"/proc/self/fd/{file}")).ljust(1024, b"\0")
            case 51:  # F_FULLFSYNC
                self.full_syncs += 1
                return os.fsync(file) or 0
        return _linux.fcntl(file, command, argument)

    def renameatx_np(self, old_at: int, old: bytes, new_at: int, new: bytes, flags: int) -> int:
        old_at, new_at = (-100 if one == -2 else one for one in (old_at, new_at))
        return _check(_libc.renameat2(old_at, old, new_at, new, {0: 0, 2: 2, 4: 1}[flags]))

    # Volumes

    def _describe(self, target: int | bytes, mount_point: str = "/") -> bytes:
        found, data = os.statvfs(target), bytearray(_STATFS_SIZE)
        counts = (found.f_blocks, found.f_bfree, found.f_bavail)
        struct.pack_into("I4xQQQ", data, 0, found.f_frsize, *(self.blocks or n for n in counts))
        names = self.file_system.encode(), os.fsencode(mount_point)
        struct.pack_into("I4x16s1024s", data, 64, 0x1000 * self.is_local, *names)
        return bytes(data)

    def statfs(self, target: int | bytes, buffer: int) -> None:
        _copy_out(self._describe(target), buffer, _STATFS_SIZE)

    fstatfs = statfs

    def getfsstat(self, buffer: int | None, size: int, flags: int) -> int:
        assert flags == 2
        data = b"".join(self._describe(b"/", path) for path in ("/", *self.mounts))
        return _copy_out(data, buffer, size) // _STATFS_SIZE

    # Extended attributes and access control lists

    def getxattr(self, target: Any, name: bytes, buffer: int, size: int, *options: int) -> int:
        assert options == (0, 0)
        return _copy_out(_linux.getxattr(target, _PREFIX + name.decode()), buffer, size)

    def setxattr(self, target: Any, name: bytes, value: int, size: int, *options: int) -> None:
        assert options == (0, 0)
        _linux.setxattr(target, _PREFIX + name.decode(), ctypes.string_at(value, size))

    def removexattr(self, target: Any, name: bytes, _options: int) -> None:
        _linux.removexattr(target, _PREFIX + name.decode())

    def listxattr(self, target: Any, buffer: int, size: int, _options: int) -> int:
        names = [one for one in _linux.listxattr(target) if one.startswith(_PREFIX)]
        text = "".join(f"{name.removeprefix(_PREFIX)}\0" for name in names)
        return _copy_out(text.encode(), buffer, size)

    fgetxattr, fsetxattr, fremovexattr, flistxattr = getxattr, setxattr, removexattr, listxattr

    def acl_get_fd_np(self, file: int, kind: int) -> int:
        assert kind == 0x100
        if _ACL not in _linux.listxattr(file):
            raise OSError(errno.ENOENT, "")
        return self._new(_linux.getxattr(file, _ACL))

    def acl_set_fd_np(self, file: int, acl: int, kind: int) -> None:
        assert kind == 0x100
        _linux.setxattr(file, _ACL, self.objects[acl])

    def acl_size(self, acl: int) -> int:
        return len(self.objects[acl])

    def acl_copy_ext(self, buffer: int, acl: int, size: int) -> int:
        return _copy_out(self.objects[acl], buffer, size)

    def acl_copy_int(self, buffer: int) -> int:
        header = ctypes.string_at(buffer, 44)
        if header[:4] != bytes.fromhex("012cc16d"):
            raise OSError(errno.EINVAL, "")
        return self._new(ctypes.string_at(buffer, 44 + 24 * int.from_bytes(header[36:40])))

    # Open files

    def ffsctl(self, file: int, request: int, data: int, options: int) -> None:
        read_and_write, set_signal, set_lease = 0xC0000000, 10, 1024
        assert (request, options) == (read_and_write | 4 << 16 | ord("A") << 8 | 21, 0)
        assert ctypes.string_at(data, 4) == bytes(4)
        try:  # Linux grants a write lease only to the only descriptor
            _linux.fcntl(file, set_signal, signal.SIGURG)
            _linux.fcntl(file, set_lease, fcntl.F_WRLCK)
        except BlockingIOError:
            raise OSError(errno.EBUSY, "") from None
        _linux.fcntl(file, set_lease, fcntl.F_UNLCK)

    def proc_listpids(self, kind: int, _filter: int, buffer: int, size: int) -> int:
        assert kind == 1
        return _copy_out(struct.pack(f"{len(self.pids)}i", *self.pids)[:size], buffer, size)

    def proc_pidinfo(self, pid: int, flavor: int, _argument: int, buffer: int, size: int) -> int:
        assert flavor == 1
        numbers = sorted(int(one.name) for one in Path(f"{_PROCESSES}/{pid}/fd").iterdir())
        return _copy_out(b"".join(struct.pack("iI", n, 1) for n in numbers)[:size], buffer, size)

    def proc_pidfdinfo(self, pid: int, file: int, flavor: int, buffer: int, size: int) -> int:
        assert flavor == 1
        link, data = f"{_PROCESSES}/{pid}/fd/{file}", bytearray(176)
        found, access = _linux.stat(link), _linux.lstat(link).st_mode
        flags = bool(access & 0o400) | bool(access & 0o200) << 1
        struct.pack_into("I", data, 0, flags)
        struct.pack_into("IHHQ", data, 24, found.st_dev, found.st_mode, 1, found.st_ino)
        return _copy_out(bytes(data), buffer, size)

    # Identifiers

    def sysctlbyname(self, name: bytes, buffer: int, size: int, *new: object) -> None:
        assert (name, new) == (b"kern.bootsessionuuid", (None, 0))
        length = ctypes.c_size_t.from_address(size)
        length.value = _copy_out(f"{BOOT_ID}\0".encode(), buffer, length.value)

    def gethostuuid(self, buffer: int, timeout: int) -> None:
        assert any(ctypes.string_at(timeout, 16))  # zero would wait forever
        _copy_out(bytes(range(16)), buffer, 16)

    # FSEvents

    def _create_string(self, _allocator: None, text: bytes, encoding: int) -> int:
        assert encoding == 0x08000100
        return self._new(text.decode())

    def _create_array(self, _allocator: None, values: int, count: int, _callbacks: None) -> int:
        return self._new([*(ctypes.c_void_p * count).from_address(values)])

    def dispatch_queue_create(self, label: bytes, _attributes: None) -> int:
        return self._new(label)

    def _create_stream(self, _: None, callback: int, __: None, paths: int, *options: Any) -> int:
        since, latency, flags = options
        assert since == 2**64 - 1
        assert 0 <= latency < 1
        assert flags & 0x11 == 0x10  # events for files, with paths as C strings
        [top] = (self.objects[one] for one in self.objects[paths])
        stream = SimpleNamespace(top=top, callback=_EventCallback(callback), queue=None)
        return self._new(stream)

    def _set_queue(self, stream: int, queue: int) -> None:
        self.objects[stream].queue = self.objects[queue]

    def _start_stream(self, address: int) -> bool:
        stream = self.objects[address]
        stream.is_stopped = threading.Event()
        poll = partial(self._poll, address, _snapshot(stream.top))
        stream.thread = threading.Thread(target=poll, daemon=True)
        stream.thread.start()
        return stream.queue is not None

    def _stop_stream(self, address: int) -> None:
        self.objects[address].is_stopped.set()
        self.objects[address].thread.join()

    def _invalidate_stream(self, address: int) -> None:
        self.objects[address].queue = None

    CFStringCreateWithCString, CFArrayCreate = _create_string, _create_array
    FSEventStreamCreate, FSEventStreamSetDispatchQueue = _create_stream, _set_queue
    FSEventStreamStart, FSEventStreamStop = _start_stream, _stop_stream
    FSEventStreamInvalidate = _invalidate_stream

    def _poll(self, address: int, before: dict[str, tuple[int, ...]]) -> None:
        stream = self.objects[address]
        while not stream.is_stopped.wait(0.02):
            now = _snapshot(stream.top)
            changed = {path for path, _ in before.items() ^ now.items()}
            self._deliver(address, {one: MODIFIED if one in now else RENAMED for one in changed})
            before = now

    def send_events(self, events: dict[str, int]) -> None:
        """Deliver paths with their flags to all streams."""
        for address, value in [*self.objects.items()]:
            if isinstance(value, SimpleNamespace):
                self._deliver(address, events)

    def _deliver(self, address: int, events: dict[str, int]) -> None:
        if count := len(events):
            paths = (ctypes.c_char_p * count)(*map(os.fsencode, events))
            flags, ids = (ctypes.c_uint32 * count)(*events.values()), (ctypes.c_uint64 * count)()
            self.objects[address].callback(address, None, count, paths, flags, ids)


def failing_with(number: int) -> Callable[..., int]:
    """Return a function that always fails with an error number."""

    def fail(*_: object) -> int:
        raise OSError(number, os.strerror(number))

    return fail
