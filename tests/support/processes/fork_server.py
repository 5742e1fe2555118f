"""A fork server that has imported the package, and forks a process for each command.

    request    JSON: module, script, words, folder, environment, umask; with stdin, stdout and
               stderr, and the caller's network namespace
    response   the process id, in decimal

The caller must be a subreaper. The process is forked twice, so it becomes the caller's child and
can be awaited like any other. See `tests.support.processes.forking`.
"""

import atexit
import contextlib
import ctypes
import gc
import importlib
import json
import os
import pkgutil
import runpy
import signal
import socket
import sys
import threading
import time
from pathlib import Path
from typing import Any, Final

import aeorsync
from aeorsync.remote.trust import system_trust
from tests.support import fast_passwords
from tests.support.folders import slices
from tests.support.networks.namespaces import THREAD_NAMESPACE, enter_namespace
from tests.support.processes import patches

_REQUEST_BYTES: Final = 1 << 20
_OTHER_SYSTEMS = tuple(f"aeorsync.system.{name}" for name in ("conformance", "macos.", "windows."))
_TRAY: Final = "aeorsync.device.desktop.tray"
"""It imports Qt, which would slow down every fork. Few commands need it."""
_LAZY_IMPORTS: Final = (
    "anyio._backends._asyncio",
    "encodings.ascii",
    "encodings.idna",
    "importlib.readers",
    "pydantic.plugin._loader",
    "typer._adapters",
    "uvicorn.lifespan.off",
    "uvicorn.loops.uvloop",
    "uvicorn.protocols.http.httptools_impl",
    "zoneinfo",
)
"""Modules that dependencies import lazily."""
CA_VARIABLES: Final = ("SSL_CERT_FILE", "SSL_CERT_DIR")
_COLLAPSE: Final = 25
"""MADV_COLLAPSE of madvise(2)."""


def preload_modules() -> None:
    """Import all modules that run on this system, except the tray."""
    for module in pkgutil.walk_packages(aeorsync.__path__, "aeorsync."):
        is_skipped = module.name.startswith((*_OTHER_SYSTEMS, _TRAY))
        if not (is_skipped or module.name.endswith("__main__")):
            # The libraries of the desktop app are installed only for its own tests.
            with contextlib.suppress(ModuleNotFoundError):
                importlib.import_module(module.name)
    for name in _LAZY_IMPORTS:
        importlib.import_module(name)
    system_trust()  # takes a third of a node's startup time
    fast_passwords.apply()
    gc.collect()
    gc.freeze()
    request_huge_pages()


def request_huge_pages() -> None:
    """Request huge pages if available, because a fork copies one entry per page."""
    advise = ctypes.CDLL(None).madvise
    for line in Path("/proc/self/maps").read_text().splitlines():
        span, rights, _, _, _, *name = line.split()
        if rights == "rw-p" and name in ([], ["[heap]"]):
            start, end = (int(address, 16) for address in span.split("-"))
            advise(ctypes.c_void_p(start), ctypes.c_size_t(end - start), _COLLAPSE)


def next_request(channel: socket.socket) -> dict[str, Any]:
    """Serve requests. Each forked process returns with its own request."""
    while True:
        text, files, _, _ = socket.recv_fds(channel, _REQUEST_BYTES, 4)
        if not text:
            os._exit(0)  # the caller has exited
        pid_reader, pid_writer = os.pipe()
        child = os.fork()
        if child:
            os.close(pid_writer)
            # The process becomes the caller's child only after the intermediate one has exited.
            os.waitpid(child, 0)
            channel.send(os.read(pid_reader, 32))
            for file in (pid_reader, *files):
                os.close(file)
            continue
        os.close(pid_reader)
        process = os.fork()
        if process:
            os.write(pid_writer, str(process).encode())
            os._exit(0)
        os.close(pid_writer)
        channel.close()
        network = files.pop()
        if not os.path.samestat(os.fstat(network), THREAD_NAMESPACE.stat()):
            enter_namespace(network)
        os.close(network)
        for number, file in enumerate(files):
            os.dup2(file, number)
            os.close(file)
        request: dict[str, Any] = json.loads(text)
        return request


def apply_request(request: dict[str, Any]) -> None:
    """Apply the request's working directory, umask, environment, streams and arguments."""
    os.chdir(request["folder"])
    if request["umask"] >= 0:
        os.umask(request["umask"])
    if any(os.environ.get(name) != request["environment"].get(name) for name in CA_VARIABLES):
        system_trust.cache_clear()
    os.environ.clear()
    os.environ.update(request["environment"])
    time.tzset()
    encoding = sys.stdout.encoding
    sys.stdin = open(0, encoding=encoding)  # noqa: SIM115
    sys.stdout = open(1, "w", encoding=encoding)  # noqa: SIM115
    sys.stderr = open(  # noqa: SIM115
        2, "w", buffering=1, encoding=encoding, errors="backslashreplace"
    )
    sys.argv = [request["script"], *request["words"]]


def exit_quickly(code: int) -> None:
    """Exit like the interpreter, but skip the slow teardown of all modules."""
    threading._shutdown()
    atexit._run_exitfuncs()
    with contextlib.suppress(OSError):
        for stream in (sys.stdout, sys.stderr):
            if not stream.closed:
                stream.flush()
        os._exit(code & 0xFF)


def main() -> None:
    """Load everything, then serve; in each forked process, run the command."""
    channel = socket.socket(fileno=int(sys.argv[1]))
    on_interrupt = signal.signal(signal.SIGINT, signal.SIG_IGN)
    preload_modules()
    request = next_request(channel)
    signal.signal(signal.SIGINT, on_interrupt)
    apply_request(request)
    slices.apply()
    patches.apply()
    try:
        if request["module"]:
            runpy.run_module(request["module"], run_name="__main__", alter_sys=True)
        else:
            runpy.run_path(request["script"], run_name="__main__")
    except SystemExit as stop:
        if isinstance(stop.code, int | None):
            exit_quickly(stop.code or 0)
        raise
    exit_quickly(0)


if __name__ == "__main__":
    main()
