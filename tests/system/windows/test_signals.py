"""Logoff, launchers and job objects, which only Windows has."""

import _winapi
import ctypes
import subprocess
import sys
import time
from ctypes import wintypes

import pytest

from aeorsync.system import processes
from aeorsync.system.windows import native

WM_CLOSE, WM_ENDSESSION = 0x10, 0x16
STOPS_IN_ORDER = """
import asyncio, os
from aeorsync.system import processes
from aeorsync.system.interface.processes import Signal
async def main():
    stop = asyncio.Event()
    processes.add_signal_handler(Signal.TERMINATE, stop.set)
    print(os.getpid(), flush=True)
    await asyncio.wait_for(stop.wait(), 60)
processes.run(main())
print("stopped in order")
"""


def can_create_windows() -> bool:
    user32 = ctypes.WinDLL("user32")
    window = user32.CreateWindowExW(0, "STATIC", "", 0, 0, 0, 0, 0, None, None, None, None)
    return bool(window and user32.DestroyWindow(window))


@pytest.mark.parametrize("message", [WM_ENDSESSION, WM_CLOSE], ids=["logoff", "taskkill"])
def test_logoff_and_taskkill_stop_a_process_in_order(message: int) -> None:
    if not can_create_windows():
        pytest.skip("needs a desktop, or Wine's null graphics driver")
    find = native.declare("user32", "FindWindowW", wintypes.HWND, *[wintypes.LPCWSTR] * 2)
    words = (wintypes.HWND, wintypes.UINT, wintypes.WPARAM, wintypes.LPARAM)
    send = native.declare("user32", "SendNotifyMessageW", wintypes.BOOL, *words)
    command = [sys.executable, "-c", STOPS_IN_ORDER]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
        title = f"aeorsync-{int(child.stdout.readline())}"
        while not (window := find("aeorsync", title)):
            assert child.poll() is None, "the process never had a window"
            time.sleep(0.01)
        assert send(window, message, 1, 0)
        assert child.stdout.readline() == "stopped in order\n"
        assert child.wait(60) == 0


def test_closing_the_console_stops_a_process_in_order() -> None:
    # Windows calls the handler in a new thread. A test cannot close a console window.
    close = """
import threading
from aeorsync.system.windows import signals
threading.Thread(target=signals._console_handler, args=[2], daemon=True).start()
""".replace("\n", "\n    ")
    source = STOPS_IN_ORDER.replace("print(os.getpid(), flush=True)", close)
    assert subprocess.check_output([sys.executable, "-c", source], text=True, timeout=60) == (
        "stopped in order\n"
    )


def test_ctrl_break_is_an_interrupt() -> None:
    press = """
from aeorsync.system.windows import signals
assert signals._console_handler(1)
""".replace("\n", "\n    ")
    source = STOPS_IN_ORDER.replace("TERMINATE", "INTERRUPT")
    source = source.replace("print(os.getpid(), flush=True)", press)
    assert subprocess.check_output([sys.executable, "-c", source], text=True, timeout=60) == (
        "stopped in order\n"
    )


def test_a_child_behind_a_launcher_is_stopped_in_order() -> None:
    launcher = "import subprocess, sys; sys.exit(subprocess.call(sys.argv[1:]))"
    command = [sys.executable, "-c", launcher, sys.executable, "-c", STOPS_IN_ORDER]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
        assert int(child.stdout.readline()) != child.pid
        processes.stop_child(child)
        assert child.stdout.readline() == "stopped in order\n"
        assert child.wait(60) == 0


def test_a_busy_worker_ends_when_its_parent_is_killed() -> None:
    source = """
import sys
from aeorsync.system import processes
worker, _ = processes.start_worker([sys.executable, "-c", "import time; time.sleep(120)"])
print(worker.pid, flush=True)
sys.stdin.read()
"""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", source], **pipes) as parent:
        worker = _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, int(parent.stdout.readline()))  # noqa: FBT003
        parent.kill()
    assert _winapi.WaitForSingleObject(worker, 30_000) == _winapi.WAIT_OBJECT_0
    _winapi.CloseHandle(worker)
