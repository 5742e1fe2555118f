"""Runs ``aeorsync mount`` as a real process.

    with MountProcess(tmp_path, f"{node.url}/docs", node.key) as mount:
        (mount.path / "plan.txt").write_text("new")
        mount.await_in_sync()
        assert mount.stop() == 0

Leaving the block kills the process, and removes its mount.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any, Self

import pytest

from aeorsync.cli.mount.status import _mount_to_dict, read_mount_status
from aeorsync.device.folder.on_demand.status import find_unsent
from aeorsync.device.service.mounts import MountState, mount_states
from aeorsync.system import fuse
from aeorsync.system.interface.fuse import MountError
from tests.support.nodes import probed_client
from tests.support.nodes.idle import Activity, await_idle
from tests.support.nodes.processes import NodeProcess, wait_until

TIMEOUT_S = 120


def skip_without_fuse() -> None:
    """Skip the calling test if this user cannot mount."""
    try:
        fuse.require_support()
    except MountError as error:
        pytest.skip(f"needs FUSE: {error}")


class MountFailedError(Exception):
    """The process exited before it had mounted."""

    def __init__(self, code: int, output: str) -> None:
        super().__init__(f"exit code {code}: {output}")
        self.code = code
        self.output = output


class MountProcess:
    """A mount at ``base/mount`` with its own state directory. It can be started repeatedly.

    Attributes:
        path: The mount point.
        url: The server and path for the next start.
        flags: The options for the next start. ``--json`` is always added.
        environment: The variables of the mount and of the commands that `run` starts.
    """

    module = probed_client.MODULE

    def __init__(
        self, base: Path, url: str, key: str | None, *flags: str, **environment: str
    ) -> None:
        """Prepare the mount. Entering a ``with`` block starts it."""
        skip_without_fuse()
        base.mkdir(parents=True, exist_ok=True)
        self.path = base.resolve() / "mount"
        self.url = url
        self.flags = flags
        self.environment = {
            **os.environ,
            "XDG_STATE_HOME": str(base / "state"),
            **({} if key is None else {"AEORSYNC_KEY": key}),
            **environment,
        }
        self.process: subprocess.Popen[bytes] | None = None
        self._output_file = base / "mount.log"

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def start(self) -> None:
        """Start the process and wait until it has mounted, or raise `MountFailedError`."""
        self.launch()
        try:
            self.await_mounted()
        except BaseException:
            self.close()
            raise

    def launch(self) -> None:
        """Start the process without waiting."""
        assert not self.is_running
        words = ["mount", self.url, str(self.path), "--json", *self.flags]
        with self._output_file.open("wb") as output:
            self.process = subprocess.Popen(
                [sys.executable, "-m", self.module, *words],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=self.environment,
            )

    def await_mounted(self) -> None:
        """Wait until a launched process has mounted, or raise `MountFailedError`."""
        wait_until(lambda: self.events("mounted") or not self.is_running, TIMEOUT_S)
        if not self.events("mounted"):
            raise MountFailedError(self.wait(), self.output)

    def activity(self) -> Activity:
        """Return the outstanding work of a writable mount, for `await_idle`."""
        assert self.is_running, self.output
        return probed_client.read_activity(self.process)

    def __str__(self) -> str:
        return f"mount {self.path}"

    @property
    def is_running(self) -> bool:
        """Whether the process is alive."""
        return self.process is not None and self.process.poll() is None

    @property
    def output(self) -> str:
        """All that the process has printed since its last start."""
        return self._output_file.read_text()

    def events(self, name: str | None = None) -> list[dict[str, Any]]:
        """Return the events since the last start: all, or those with a name."""
        lines = self.output.split("\n")[:-1]
        found = [json.loads(line) for line in lines if line.startswith('{"event"')]
        return [event for event in found if name in {None, event["event"]}]

    @property
    def state(self) -> MountState:
        """The state directory of a writable mount, with its backing folder, cache and ledger."""
        states = mount_states(Path(self.environment["XDG_STATE_HOME"], "aeorsync"))
        return next(state for state in states if state.directory == self.path)

    def run(
        self, *words: str | Path, code: int | None = 0, cwd: Path | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run an ``aeorsync`` command as the mount's user; check its exit code unless None."""
        done = subprocess.run(
            [sys.executable, "-m", "aeorsync", *map(str, words)],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            env=self.environment,
            cwd=cwd,
            timeout=TIMEOUT_S,
            check=False,
        )
        assert code in {None, done.returncode}, (done.returncode, done.stdout, done.stderr)
        return done

    def status(self) -> dict[str, Any]:
        """Return this mount's object of ``mount status --json``."""
        done = self.run("mount", "status", self.path, "--json", code=None)
        status: dict[str, Any] = json.loads(done.stdout)["mounts"][0]
        return status

    def read_status(self) -> dict[str, Any]:
        """Return the same as `status` without starting a process."""
        state = self.state
        status = _mount_to_dict(state, read_mount_status(state))
        return dict(json.loads(json.dumps(status)))

    def idle_status(self) -> dict[str, Any]:
        """Wait until the mount is idle, and return its status."""
        await_idle(self, seconds=TIMEOUT_S)
        return self.read_status()

    def await_state(self, *states: str) -> dict[str, Any]:
        """Wait for a state in which the mount is never idle, and return the status."""
        found: dict[str, Any] = {}

        def has_state() -> bool:
            assert self.is_running, self.output
            found.update(self.read_status())
            return found["state"] in states

        try:
            wait_until(has_state, TIMEOUT_S)
        except TimeoutError as error:
            raise TimeoutError(f"not {states}: {found}\n{self.output[-4000:]}") from error
        return found

    def await_in_sync(self) -> dict[str, Any]:
        """Wait until the mount is idle, and check and return the status. Conflicts may remain."""
        status = self.idle_status()
        assert status["state"] in {"in-sync", "conflicts"}, (status, self.output[-4000:])
        assert not find_unsent(self.state.backing, self.state.record.ledger)
        return status

    def wait(self) -> int:
        """Wait until the process has exited, and return its exit code."""
        assert self.process is not None
        return self.process.wait(TIMEOUT_S)

    def stop(self, number: signal.Signals = signal.SIGTERM) -> int:
        """Stop the process with a signal, and return its exit code."""
        assert self.process is not None
        self.process.send_signal(number)
        return self.wait()

    def unmount(self) -> int:
        """Unmount as a user does, and return the exit code of the process."""
        subprocess.run(["fusermount3", "-u", str(self.path)], check=True)
        return self.wait()

    def kill(self) -> None:
        """Kill the process with SIGKILL. Its stale mount remains until `start` or `close`."""
        self.stop(signal.SIGKILL)

    def close(self) -> None:
        """Kill the process if it is running, and remove its mount."""
        if self.is_running:
            self.kill()
        fuse.clear_stale_mount(self.path)


def copy_data(node: NodeProcess, source: Path, target: Path) -> None:
    """Back up or restore a node while it is stopped."""
    node.stop()
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(source, target)
    node.start()
