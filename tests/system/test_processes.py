"""Signals and child processes, with real processes on every system."""

import socket
import subprocess
import sys

import pytest

from aeorsync.system import processes
from aeorsync.system.interface.processes import Signal

PRELUDE = """
import asyncio, os, sys
from aeorsync.system import processes
from aeorsync.system.interface.processes import Signal
"""


def start(source: str, *arguments: object) -> subprocess.Popen[str]:
    command = [sys.executable, "-c", PRELUDE + source, *map(str, arguments)]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def test_a_second_stop_request_ends_a_process_that_has_reset_its_handler() -> None:
    source = """
def stop():
    processes.reset_signal_handler(Signal.TERMINATE)
    print("stopping", flush=True)
async def main():
    processes.add_signal_handler(Signal.TERMINATE, stop)
    print(os.getpid(), flush=True)
    await asyncio.to_thread(sys.stdin.read)
processes.run(main())
"""
    with start(source) as child:
        pid = int(child.stdout.readline())
        processes.send_signal(pid, Signal.TERMINATE)
        assert child.stdout.readline() == "stopping\n"
        processes.send_signal(pid, Signal.TERMINATE)
        assert child.wait(60) != 0


def test_a_signal_reaches_a_block_without_an_event_loop() -> None:
    source = """
import threading
stopped = threading.Event()
with processes.handle_signal(Signal.TERMINATE, stopped.set):
    print("ready", flush=True)
    sys.exit(7 if stopped.wait(60) else 1)
"""
    with start(source) as child:
        child.stdout.readline()
        processes.stop_child(child)
        assert child.wait(60) == 7


def test_stopping_a_child_without_a_handler_ends_it() -> None:
    with start("sys.stdin.read()") as child:
        processes.stop_child(child)
        assert child.wait(60) != 0


@pytest.mark.parametrize("pid", [0, -1, 1 << 40])
def test_a_number_that_is_no_process_id_is_not_alive(pid: int) -> None:
    assert not processes.is_alive(pid)


def test_a_signal_to_an_ended_process_is_an_error() -> None:
    with start("pass") as child:
        child.wait(60)
        with pytest.raises(ProcessLookupError):
            processes.send_signal(child.pid, Signal.RELOAD)


def test_a_detached_process_outlives_its_parent() -> None:
    inner = "import socket, sys; s = socket.create_connection(('127.0.0.1', int(sys.argv[1])))"
    inner += "; s.send(s.recv(1))"
    source = "processes.start_detached([sys.executable, '-c', *sys.argv[1:]])"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        with start(source, inner, listener.getsockname()[1]) as parent:
            assert parent.communicate(timeout=60)[0] == ""
        with listener.accept()[0] as connection:
            connection.send(b"!")
            assert connection.recv(1) == b"!"
