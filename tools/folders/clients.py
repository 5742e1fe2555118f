"""Starts and stops real `aeorsync sync --watch` processes, as a user would."""

import json
import os
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, Self

import msgspec

from aeorsync.device.folder.ledger.registry import FolderRegistry, StatusRecord
from tests.support.nodes import probed_client
from tests.support.nodes.idle import Activity, await_idle
from tests.support.nodes.processes import wait_until


class FolderProcess:
    """The process that syncs one folder. Its output is kept across restarts."""

    def __init__(self, work: Path, name: str, url: str, key: str, *flags: str) -> None:
        """Name it; `start` starts it.

        Args:
            work: Where the folder, its state and its log lie.
            name: Of the folder.
            url: Where it is kept equal to.
            key: API key.
            flags: For every start.
        """
        self.name = name
        self.root = work / name
        self.root.mkdir(parents=True, exist_ok=True)
        self.state = work / f"{name}.state"
        self.log_file = work / f"{name}.log"
        self.errors_file = work / f"{name}.errors"
        self.url = url
        self.flags = flags
        self.environment = {
            **os.environ,
            "AEORSYNC_KEY": key,
            "XDG_STATE_HOME": str(self.state),
            "XDG_CONFIG_HOME": str(work / f"{name}.config"),
            "NO_COLOR": "1",
        }
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def is_running(self) -> bool:
        """Whether its process runs."""
        return self.process is not None and self.process.poll() is None

    def command(self, *more: str) -> list[str]:
        """What a user types."""
        start = [sys.executable, "-m", "aeorsync", "sync", str(self.root), self.url]
        return [*start, *self.flags, *more]

    def start(self) -> None:
        """Keep the folder from now on."""
        command = self.command("--watch", "--json")
        if command[1:3] == ["-m", "aeorsync"]:
            command[2] = probed_client.MODULE
        with self.log_file.open("ab") as log, self.errors_file.open("ab") as errors:
            self.process = subprocess.Popen(
                command, stdout=log, stderr=errors, env=self.environment
            )

    def activity(self) -> Activity:
        """Return the outstanding work of the watching process, for `await_idle`."""
        return probed_client.read_activity(self.process)

    def __str__(self) -> str:
        return f"folder {self.name}"

    def once(self, *more: str, timeout: float = 120) -> subprocess.CompletedProcess[str]:
        """Make one pass; return what came of it."""
        return self.aeorsync("sync", str(self.root), self.url, *self.flags, *more, timeout=timeout)

    def aeorsync(self, *words: str, timeout: float = 60) -> subprocess.CompletedProcess[str]:
        """Run any command as the one who keeps this folder."""
        return subprocess.run(
            [sys.executable, "-m", "aeorsync", *words],
            capture_output=True,
            text=True,
            env=self.environment,
            timeout=timeout,
            check=False,
        )

    def status(self) -> dict[str, Any]:
        """What `aeorsync sync status` says of it."""
        done = self.aeorsync("sync", "status", str(self.root), "--json")
        known: list[dict[str, Any]] = json.loads(done.stdout or "{}").get("folders", [])
        return known[0] if known else {"state": "new", "problems": [], "is_running": False}

    def note(self) -> dict[str, Any]:
        """The same from its note, for who asks often: the command costs a process each time."""
        found = FolderRegistry(self.state / "aeorsync").containing(self.root.resolve())
        note = found[0][1] if found else StatusRecord(local="", url="", path="")
        return dict(msgspec.to_builtins(note))

    def await_state(self, state: str) -> None:
        """Wait for a state, which a pass may leave at any moment. See `await_in_sync`."""
        wait_until(lambda: self.note()["state"] == state)

    def await_in_sync(self) -> None:
        """Wait until the folder is in sync and its last pass has ended.

        The state alone proves nothing: it may be that of the pass before the test's last change.
        """
        self.await_state("in-sync")
        await_idle(self)
        assert self.note()["state"] == "in-sync", self.tail()

    def events(self) -> Iterator[dict[str, Any]]:
        """What it told so far."""
        for line in self.log_file.read_text(errors="replace").splitlines():
            if line.startswith("{") and line.endswith("}"):
                yield json.loads(line)

    def tail(self, lines: int = 15) -> str:
        """The last it told, for a report."""
        told = self.log_file.read_text(errors="replace").splitlines()
        errors = self.errors_file.read_text(errors="replace").splitlines()
        useful = [line for line in told if '"progress"' not in line]
        return "\n".join(line[:300] for line in [*useful[-lines:], *errors[-lines:]])

    def knows(self, path: str, content: str) -> bool:
        """Whether it has written down that a content is at a path, or was there."""
        folder, _, name = path.rpartition("/")
        link = content.removeprefix("link:")
        wanted = bytes.fromhex(content) if link == content else link.encode()
        found = next(self.state.rglob("ledger.sqlite3"), None)
        if found is None:
            return False
        with closing(sqlite3.connect(f"file:{found}?mode=ro", uri=True, timeout=20)) as ledger:
            for table in ("entries", "copies"):
                query = (
                    f"SELECT {table}.content FROM {table} JOIN folders ON id = folder"  # noqa: S608
                    " WHERE folders.path = ? AND name = ?"
                )
                if (wanted,) in ledger.execute(query, (folder, name)).fetchall():
                    return True
        return False

    def kill(self) -> None:
        """End it as ``kill -9`` does."""
        self._send(signal.SIGKILL)

    def stop(self) -> int:
        """End it as a service manager does; returns its exit code."""
        return self._send(signal.SIGTERM)

    def interrupt(self) -> int:
        """End it as Ctrl-C does; returns its exit code."""
        return self._send(signal.SIGINT)

    def freeze(self) -> None:
        """Let it stand still, as a laptop that sleeps."""
        if self.process is not None and self.is_running:
            self.process.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        """Let it go on."""
        if self.process is not None and self.is_running:
            self.process.send_signal(signal.SIGCONT)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self.is_running:
            self.thaw()
            self.kill()

    def _send(self, number: signal.Signals) -> int:
        if self.process is None:
            return 0
        if self.process.poll() is None:
            self.process.send_signal(number)
        return self.process.wait(timeout=60)
