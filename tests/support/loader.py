"""The process that has loaded the package: forks one that runs a command whenever it is asked to.

    request   JSON: module, script, words, folder, environment; with stdin, stdout and stderr, and
              the network namespace of who asks
    answer    the process id, in decimal

Who asks must be the subreaper: the process is forked twice, so it becomes a child of theirs, and
they wait for it as for any other. See `tests.support.processes`.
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
from tests.support.hosts_apart import NETWORK, enter

_REQUEST_BYTES: Final = 1 << 20
_LATE: Final = (
    "anyio._backends._asyncio",
    "encodings.ascii",
    "encodings.idna",
    "importlib.readers",
    "typer._adapters",
    "uvicorn.lifespan.off",
    "uvicorn.loops.uvloop",
    "uvicorn.protocols.http.httptools_impl",
    "zoneinfo",
)
"""What others load when they are used for the first time."""
_AUTHORITIES: Final = ("SSL_CERT_FILE", "SSL_CERT_DIR")
_COLLAPSE: Final = 25
"""MADV_COLLAPSE of madvise(2)."""


def load() -> None:
    """Import all there is to import."""
    for module in pkgutil.walk_packages(aeorsync.__path__, "aeorsync."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
    for name in _LATE:
        importlib.import_module(name)
    system_trust()  # which takes a node as long as a third of its start
    gc.collect()
    gc.freeze()
    gather_pages()


def gather_pages() -> None:
    """Ask for huge pages, where the system has them: a fork copies one entry for each page."""
    advise = ctypes.CDLL(None).madvise
    for line in Path("/proc/self/maps").read_text().splitlines():
        span, rights, _, _, _, *name = line.split()
        if rights == "rw-p" and name in ([], ["[heap]"]):
            start, end = (int(address, 16) for address in span.split("-"))
            advise(ctypes.c_void_p(start), ctypes.c_size_t(end - start), _COLLAPSE)


def next_request(asked: socket.socket) -> dict[str, Any]:
    """Wait for requests; return, in a process of its own, what that one has to do."""
    while True:
        text, files, _, _ = socket.recv_fds(asked, _REQUEST_BYTES, 4)
        if not text:
            os._exit(0)  # nobody is left who could ask
        told, telling = os.pipe()
        child = os.fork()
        if child:
            os.close(telling)
            # It is a child of who asks no sooner than the one between has ended.
            os.waitpid(child, 0)
            asked.send(os.read(told, 32))
            for file in (told, *files):
                os.close(file)
            continue
        os.close(told)
        process = os.fork()
        if process:
            os.write(telling, str(process).encode())
            os._exit(0)
        os.close(telling)
        asked.close()
        network = files.pop()
        if not os.path.samestat(os.fstat(network), NETWORK.stat()):
            enter(network)
        os.close(network)
        for number, file in enumerate(files):
            os.dup2(file, number)
            os.close(file)
        request: dict[str, Any] = json.loads(text)
        return request


def become(request: dict[str, Any]) -> None:
    """Be what a process of its own would be: its folder, environment, streams and arguments."""
    os.chdir(request["folder"])
    if any(os.environ.get(name) != request["environment"].get(name) for name in _AUTHORITIES):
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


def end(code: int) -> None:
    """End as the interpreter does, which would also take apart all that was loaded, one by one."""
    threading._shutdown()
    atexit._run_exitfuncs()
    with contextlib.suppress(OSError):
        for stream in (sys.stdout, sys.stderr):
            if not stream.closed:
                stream.flush()
        os._exit(code & 0xFF)


def main() -> None:
    """Load everything, then serve; in each forked process, run the command."""
    asked = socket.socket(fileno=int(sys.argv[1]))
    on_interrupt = signal.signal(signal.SIGINT, signal.SIG_IGN)
    load()
    request = next_request(asked)
    signal.signal(signal.SIGINT, on_interrupt)
    become(request)
    try:
        if request["module"]:
            runpy.run_module(request["module"], run_name="__main__", alter_sys=True)
        else:
            runpy.run_path(request["script"], run_name="__main__")
    except SystemExit as stop:
        if isinstance(stop.code, int | None):
            end(stop.code or 0)
        raise
    end(0)


if __name__ == "__main__":
    main()
