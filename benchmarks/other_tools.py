"""Other sync tools for the comparison. Each tool uses its own network protocol.

| program | setup |
| --- | --- |
| rsync | a daemon on loopback |
| rsync-fsync | the same, with durable writes, which aeorsync always makes |
| unison | a server on a socket |
| rclone | its WebDAV server, with eight concurrent transfers |
| rclone-local | folder to folder without a network, with eight concurrent transfers |
| syncthing1, syncthing2 | two daemons with fixed addresses, without discovery or relays |

A tool that is not installed is skipped and reported. All tools listen on loopback only.
"""

import contextlib
import http.client
import json
import os
import socket
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Any, Self
from xml.etree import ElementTree as ET

from benchmarks.measuring import WrongError
from benchmarks.our_tools import until
from benchmarks.programs import SYNCTHINGS, executable
from tests.support.loopback.ports import free_port

QUIET = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
RCLONE = executable("rclone")


class Peer:
    """A third-party tool that syncs ``source`` to ``target`` on demand."""

    def __init__(self, work: Path, source: Path, target: Path) -> None:
        self.work, self.source, self.target = work, source, target
        self._stack = contextlib.ExitStack()

    def start(self) -> None:
        """Start what serves the target."""

    def sync(self) -> None:
        """Make the target like the source; return when it is."""
        raise NotImplementedError

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self._stack.close()
            raise
        return self

    def __exit__(
        self,
        _kind: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        self._stack.close()

    def serve(self, *command: object, **environment: str) -> int:
        """Run a server until the end, and return its process id."""
        process = subprocess.Popen(
            [str(word) for word in command], env=os.environ | environment, **QUIET
        )

        def end() -> None:
            process.terminate()
            try:
                process.wait(15)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

        self._stack.callback(end)
        return process.pid


class Rsync(Peer):
    more: tuple[str, ...] = ()

    def start(self) -> None:
        self.port = free_port()
        config = self.work / "rsyncd.conf"
        lines = ["use chroot = no", "address = 127.0.0.1", f"port = {self.port}"]
        lines += ["[target]", f"path = {self.target}", "read only = no"]
        if os.getuid() == 0:
            lines += ["uid = 0", "gid = 0"]
        config.write_text("\n".join(lines) + "\n")
        self.serve("rsync", "--daemon", "--no-detach", f"--config={config}")
        wait_for(self.port)

    def sync(self) -> None:
        url = f"rsync://127.0.0.1:{self.port}/target/"
        command = ["rsync", "-a", "--delete", *self.more, f"{self.source}/", url]
        subprocess.run(command, check=True, **QUIET)


class DurableRsync(Rsync):
    more = ("--fsync",)


class Unison(Peer):
    def start(self) -> None:
        self.port = free_port()
        self.home = self.work / "unison"
        self.home.mkdir()
        self.serve("unison", "-socket", self.port, UNISON=str(self.home / "server"))
        wait_for(self.port)

    def sync(self) -> None:
        target = f"socket://127.0.0.1:{self.port}/{self.target}"
        subprocess.run(
            ["unison", "-ui", "text", "-batch", "-auto", "-times", str(self.source), target],
            env=os.environ | {"UNISON": str(self.home / "client")},
            check=True,
            **QUIET,
        )


class Rclone(Peer):
    def start(self) -> None:
        self.port = free_port()
        self.serve(RCLONE, "serve", "webdav", "--addr", f"127.0.0.1:{self.port}", self.target)
        wait_for(self.port)

    def sync(self) -> None:
        url = f"http://127.0.0.1:{self.port}"
        more = ["--webdav-url", url, "--transfers", "8", "--checkers", "8"]
        subprocess.run([RCLONE, "sync", self.source, ":webdav:", *more], check=True, **QUIET)


class RcloneLocal(Peer):
    def sync(self) -> None:
        more = ["--transfers", "8", "--checkers", "8"]
        subprocess.run([RCLONE, "sync", self.source, self.target, *more], check=True, **QUIET)


class Syncthing(Peer):
    def __init__(self, program: str, work: Path, source: Path, target: Path) -> None:
        super().__init__(work, source, target)
        self._program = program

    def start(self) -> None:
        self.sides = [
            SyncthingDaemon(self._program, self, self.work / f"syncthing-{root.name}", root)
            for root in (self.source, self.target)
        ]
        for side, other in (self.sides, self.sides[::-1]):
            side.meet(other)
        wait_until(self.sides[0].count_connections)

    def sync(self) -> None:
        self.sides[0].ask("POST", "/rest/db/scan?folder=work")
        until(self._is_equal, 0.02)

    def watch(self) -> None:
        """Watch the source. This is off at first, or a transfer would start before its timer."""
        self.sides[0].watch(delay_s=1)

    def tell(self, path: str) -> None:
        """Have it look at one path now; it answers when it has looked."""
        self.sides[0].ask("POST", f"/rest/db/scan?folder=work&sub={path}")

    def _is_equal(self) -> bool:
        one, other = (side.ask("GET", "/rest/db/status?folder=work") for side in self.sides)
        same = all(one[f"global{what}"] == other[f"global{what}"] for what in ("Files", "Bytes"))
        is_idle = one["state"] == other["state"] == "idle"
        return same and is_idle and other["needTotalItems"] == 0 and other["sequence"] > 0


class SyncthingDaemon:
    """One Syncthing device, which other devices reach at ``host``.

    ``program`` is one of `SYNCTHINGS`. Only commands and options that both have are used.
    """

    def __init__(
        self, program: str, peer: Peer, home: Path, root: Path, host: str = "127.0.0.1"
    ) -> None:
        self._root = root
        self._host = host
        self._gui, self._port = free_port(), free_port()
        self._key = "bench"
        syncthing = executable(program)
        quiet = {"STNOUPGRADE": "1", "STNODEFAULTFOLDER": "1"}
        command = [syncthing, "generate", f"--home={home}"]
        subprocess.run(command, env=os.environ | quiet, check=True, **QUIET)
        config = ET.parse(home / "config.xml")  # noqa: S314 - Syncthing has just written it
        (self.device,) = (device.attrib["id"] for device in config.findall("device"))
        self._set_options(config)
        config.write(home / "config.xml")
        (root / ".stfolder").mkdir(exist_ok=True)
        flags = [f"--gui-address=127.0.0.1:{self._gui}", f"--gui-apikey={self._key}"]
        self._pid = peer.serve(
            syncthing, "serve", f"--home={home}", "--no-browser", "--no-restart", *flags, **quiet
        )
        wait_for(self._gui)

    def _set_options(self, config: ET.ElementTree) -> None:
        """Set the options before the first start, so that the daemon never calls another host."""
        options = {
            "listenAddress": self.address,
            "globalAnnounceEnabled": "false",
            "localAnnounceEnabled": "false",
            "relaysEnabled": "false",
            "natEnabled": "false",
            "crashReportingEnabled": "false",
            "urAccepted": "-1",
            "autoUpgradeIntervalH": "0",
            "reconnectionIntervalS": "1",
        }
        for name, value in options.items():
            (element,) = config.findall(f"options/{name}")
            element.text = value

    def worker_pid(self) -> int:
        """Return the id of the process that does the work, which a monitor process has started."""
        threads = Path(f"/proc/{self._pid}/task").iterdir()
        children = [pid for one in threads for pid in (one / "children").read_text().split()]
        return int(children[0]) if children else self._pid

    @property
    def address(self) -> str:
        return f"tcp://{self._host}:{self._port}"

    def count_connections(self) -> int:
        connections = self.ask("GET", "/rest/system/connections")["connections"]
        return sum(connection["connected"] for connection in connections.values())

    def meet(self, *others: SyncthingDaemon) -> None:
        """Add other devices, and share the folder with them."""
        for other in others:
            device = {
                "deviceID": other.device,
                "addresses": [other.address],
                "compression": "metadata",
            }
            self.ask("PUT", f"/rest/config/devices/{other.device}", device)
        folder = {
            "id": "work",
            "path": str(self._root),
            "type": "sendreceive",
            "devices": [{"deviceID": side.device} for side in (self, *others)],
            "fsWatcherEnabled": False,
            "rescanIntervalS": 3600,
        }
        self.ask("PUT", "/rest/config/folders/work", folder)

    def watch(self, delay_s: int) -> None:
        """Watch the folder. A PATCH resets the delay to its default unless it includes it."""
        watcher = {"fsWatcherEnabled": True, "fsWatcherDelayS": delay_s}
        self.ask("PATCH", "/rest/config/folders/work", watcher)

    def ask(self, method: str, path: str, body: object = None) -> Any:  # JSON
        connection = http.client.HTTPConnection("127.0.0.1", self._gui, timeout=600)
        sent = None if body is None else json.dumps(body)
        connection.request(method, path, sent, {"X-API-Key": self._key})
        answer = connection.getresponse()
        text = answer.read()
        connection.close()
        if answer.status >= 300:
            raise WrongError(f"syncthing answered {answer.status} to {method} {path}: {text!r}")
        return json.loads(text) if text.strip().startswith((b"{", b"[")) else None


TOOLS: dict[str, Callable[[Path, Path, Path], Peer]] = {
    "rsync": Rsync,
    "rsync-fsync": DurableRsync,
    "unison": Unison,
    "rclone": Rclone,
    "rclone-local": RcloneLocal,
    **{program: partial(Syncthing, program) for program in SYNCTHINGS},
}


def wait_for(port: int) -> None:
    def answers() -> bool:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 0.5):
            return True
        return False

    wait_until(answers)


def wait_until(condition: Callable[[], object], seconds: float = 600) -> None:
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            raise WrongError("what was waited for never came")
        time.sleep(0.02)
