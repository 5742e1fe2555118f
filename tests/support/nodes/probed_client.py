"""Runs ``aeorsync sync`` or ``aeorsync mount`` with a socket that reports its `Activity`."""

import asyncio
import json
import os
import runpy
import socket
import subprocess
import traceback
from collections.abc import Coroutine
from contextlib import closing
from typing import Any

from aeorsync.runtime import machine
from aeorsync.system import processes
from tests.support.nodes.idle import Activity

MODULE = "tests.support.nodes.probed_client"
SAME_MACHINE_VARIABLE = "TEST_SAME_MACHINE"
"""Unless this is set, the client takes its nodes for those of another machine."""
_TIMEOUT_S = 30


def read_activity(process: subprocess.Popen[bytes] | None) -> Activity:
    """Return the activity of a process that runs this module."""
    assert process is not None, "the client was not started"
    assert process.poll() is None, f"the client has exited with code {process.returncode}"
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(_TIMEOUT_S)
        try:
            probe.connect(_address(process.pid))
            with probe.makefile("rb") as stream:
                response = json.loads(stream.read() or "null")
        except ConnectionError, TimeoutError:
            response = None
    assert not isinstance(response, str), response
    return Activity(*response) if response else Activity(["the process does not respond"])


def _address(pid: int) -> str:
    return f"\0aeorsync-test-client-{pid}"


async def _respond(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer):
        try:
            # Imported here, so that a benchmark's client loads only what a user's client does.
            from tests.support.nodes.client_activity import process_activity  # noqa: PLC0415

            activity = await process_activity()
            response: object = activity.busy, activity.progress
        except Exception:  # noqa: BLE001  # fails the test
            response = traceback.format_exc()
        writer.write(json.dumps(response).encode())


async def _with_probe(work: Coroutine[Any, Any, object]) -> object:
    with closing(await asyncio.start_unix_server(_respond, _address(os.getpid()))):
        return await work


def main() -> None:
    """Run the command, and serve the socket from its event loop."""
    if SAME_MACHINE_VARIABLE not in os.environ:
        machine.machine_name = lambda: "a laptop"
    run = processes.run
    processes.run = lambda work: run(_with_probe(work))
    runpy.run_module("aeorsync", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
