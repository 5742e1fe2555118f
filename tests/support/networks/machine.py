"""A host with its own network stack, host name, processes, home folder, /etc and /run."""

import json
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.networks import programs
from tests.support.networks.namespaces import THREAD_NAMESPACE, enter_namespace
from tests.support.networks.window import Window
from tests.support.nodes.processes import wait_until

_BOOT: Final = r"""
mount -t tmpfs -o mode=755 none /run
mount -t tmpfs none /var/log
mount -t sysfs none /sys
mkdir /run/etc /run/etc-work /run/sshd
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc-work none /etc
rm -f /etc/hosts /etc/resolv.conf /etc/machine-id
echo 'nameserver 127.0.0.1' > /etc/resolv.conf
tr -d - < /proc/sys/kernel/random/uuid > /etc/machine-id
# ssh takes the home folder from this file, and ignores HOME.
sed -i "s|^root:.*|root:x:0:0::$HOME:/bin/sh|" /etc/passwd
echo "$1" > /proc/sys/kernel/hostname
ip link set lo up
echo ready
exec env --ignore-signal=CHLD cat
"""
"""Process 1 of a machine. It exits when its input closes, and the kernel then kills all others."""

_SYSTEMCTL: Final = [sys.executable, "-IS", str(Path(__file__).with_name("systemctl.py"))]
_ACTIONS: Final = "*start*|*stop*|*kill*|*is-active*|*' enable '*|*' disable '*|*--now*"
"""The calls that need Python. The others do nothing, and ``accept`` polls with one of them."""
_SUBSTITUTES: Final = {
    "systemctl": f'case "$*" in {_ACTIONS}) exec {shlex.join(_SYSTEMCTL)} "$@";; esac',
    "journalctl": "exit 0",
    "loginctl": "exit 0",
    "crontab": "exit 1",
    "sudo": 'exec "$@"',
}
"""Scripts that replace the programs which would otherwise change the real machine."""

PLAIN_AEORSYNC: Final = re.compile(r"aeorsync(\s+((~/)?[\w./:@,-]+|'[\w .:+-]+'))+")
"""A command that needs no shell, apart from quotes and the expansion of the home folder."""


class Machine:
    """A host that runs shell commands as root. `Internet.add_machine` creates one.

    Attributes:
        home: The home folder, which relative paths refer to.
        environment: The variables of its commands. Discovery is on, as it is for users.
    """

    def __init__(self, name: str, home: Path, switch: Machine | None = None) -> None:
        self.name = name
        self.home = home
        self._switch = switch
        self._interfaces: set[str] = set()
        self._windows: list[Window] = []
        self._interrupted: list[subprocess.Popen[str]] = []
        (home / ".logs").mkdir(parents=True, exist_ok=True)
        for program, script in _SUBSTITUTES.items():
            self.write(f".bin/{program}", f"#!/bin/sh\n{script}\n").chmod(0o755)
        self.environment = {
            "HOME": str(home),
            "PATH": f"{home}/.bin:{Path(sys.executable).parent}:{programs.SEARCH_PATH}",
            "LD_LIBRARY_PATH": programs.LIBRARY_PATH,
            "LC_ALL": "C.UTF-8",
            "COLUMNS": "200",
            "NO_COLOR": "1",
            "PYTHONUNBUFFERED": "1",
        }
        namespaces = "--net", "--uts", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"
        self._init = subprocess.Popen(
            [programs.require("unshare"), *namespaces, "sh", "-ec", _BOOT, "boot", name],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=self.environment,
            text=True,
        )
        assert self._init.stdout is not None
        if (line := self._init.stdout.readline()) != "ready\n":
            self._init.communicate()
            pytest.skip(f"needs root, to create namespaces: {line.strip()}")
        self._proc = Path(f"/proc/{self._init.pid}")

    @property
    def is_on(self) -> bool:
        """Whether `power_off` has not been called."""
        return self._init.returncode is None

    def power_off(self) -> None:
        """Kill all processes of the machine, and remove its namespaces."""
        if self.is_on:
            self._init.communicate(timeout=60)
            for window in self._windows:
                window.close()
            for process in self._interrupted:
                process.communicate()

    def unplug(self) -> None:
        """Remove the network cables, so that another machine can have the same name."""
        while self._interfaces:
            self._configure_switch(f"link delete {self.name}-{self._interfaces.pop()}")

    # Commands

    def run(self, command: str, *, code: int | None = 0) -> subprocess.CompletedProcess[str]:
        """Run a shell command, and check its exit code unless ``code`` is None."""
        is_forked = PLAIN_AEORSYNC.fullmatch(command)
        process = subprocess.Popen(
            self._forked(command) if is_forked else self._shell(command),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            cwd=programs.ROOT,
            env=None if is_forked else self.environment,
            text=True,
        )
        try:
            stdout, stderr = process.communicate()
        except BaseException:
            # The test timed out or was interrupted. `process` must stay to reap its child in the
            # machine, because the kernel cannot end a PID namespace that contains a zombie.
            self._interrupted.append(process)
            raise
        done = subprocess.CompletedProcess(process.args, process.returncode, stdout, stderr)
        output = f"{self.name}$ {command}\n{done.stdout}{done.stderr}"
        assert code in {None, done.returncode}, f"exit code {done.returncode}: {output}"
        return done

    def aeorsync(self, arguments: str, *, code: int = 0) -> Any:
        """Run ``aeorsync ARGUMENTS --json``, and return the parsed output."""
        return json.loads(self.run(f"aeorsync {arguments} --json", code=code).stdout or "null")

    def start(self, command: str, log: str) -> int:
        """Start a shell command in the background, and return its id for `kill`.

        The output is appended to the named log.
        """
        job = f"bash --norc -ec {shlex.quote(command)} >> .logs/{log} 2>&1"
        return int(self.run(f"set -m; {job} & echo $!").stdout)

    def open_window(self, command: str, replies: Mapping[str, str], folder: str = "") -> Window:
        """Start a `PLAIN_AEORSYNC` command in a terminal, by default in the home folder.

        ``replies`` has what the user types at each prompt, by a part of that prompt. If several
        match, the last one applies.
        """
        assert PLAIN_AEORSYNC.fullmatch(command), f"{command} needs a shell"
        log = self.path(f".logs/window-{len(self._windows):02}")
        columns = int(self.environment["COLUMNS"])
        self._windows.append(Window(self._forked(command, folder), log, replies, columns))
        return self._windows[-1]

    def kill(self, job: int) -> None:
        """Kill a command from `start` and its children, and wait until they have exited."""
        self.run(f"while kill -KILL -- -{job}; do sleep 0.01; done")

    def _forked(self, command: str, folder: str = "") -> list[str]:
        """Return the equivalent of `_shell` that `tests.support.processes.forking` can fork."""
        words = [re.sub("^~(?=/)", str(self.home), word) for word in shlex.split(command)[1:]]
        machine = str(self._proc), json.dumps({**self.environment, "PWD": str(self.path(folder))})
        return [sys.executable, "-m", "tests.support.networks.enter", *machine, *words]

    def _shell(self, command: str) -> list[str]:
        return [
            programs.require("nsenter"),
            *("--target", str(self._init.pid), "--net", "--uts", "--mount"),
            f"--pid={self._proc}/ns/pid_for_children",
            *("timeout", "--kill-after=5", "150", "bash", "--norc", "-ec", f"cd; {command}"),
        ]

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Create the sockets, threads and processes of the block in this machine's network.

        Only the network changes. Such processes see the real files, and the caller must end them.
        """
        with THREAD_NAMESPACE.open() as before, (self._proc / "ns/net").open() as network:
            enter_namespace(network.fileno())
            try:
                yield
            finally:
                enter_namespace(before.fileno())

    # Files

    def path(self, name: str) -> Path:
        """Return the path of a file in the home folder, or in this machine's own /etc."""
        if name.startswith("/etc/"):
            return self._proc / f"root{name}"
        assert not name.startswith("/"), f"{name} is shared with the real machine"
        return self.home / name.removeprefix("~/")

    def write(self, name: str, text: str) -> Path:
        """Write a file, creating its folders."""
        path = self.path(name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def read(self, name: str) -> str | None:
        """Return the text of a file, or None if it does not exist."""
        try:
            return self.path(name).read_text(errors="replace")
        except FileNotFoundError:
            return None

    def log(self, name: str) -> str:
        """Return the output of a background command, or of a unit such as ``aeorsync-sync``."""
        return self.read(f".logs/{name}") or ""

    def wait_until(self, condition: Callable[[], object], seconds: float = 60) -> None:
        """Wait until a condition is true. A timeout shows the end of this machine's logs."""
        try:
            wait_until(condition, seconds)
        except TimeoutError as error:
            error.add_note(self.log_tails())
            raise

    def log_tails(self) -> str:
        """Return the end of each log."""
        names = sorted(path.name for path in (self.home / ".logs").iterdir())
        return "".join(f"--- {self.name}: {name}\n{self.log(name)[-3000:]}\n" for name in names)

    # Network

    def connect(
        self, network: str, address: str, gateway: str | None = None, *, interface: str = "eth0"
    ) -> None:
        """Move an interface to a /24 network. Peers of open connections are not notified."""
        port = f"{self.name}-{interface}"
        if interface in self._interfaces:
            self.disconnect(interface)
        else:
            self._interfaces.add(interface)
            peer = f"peer name {interface} netns {self._init.pid}"
            self._configure_switch(f"link add {port} up type veth {peer}")
        self._configure_switch(f"link set {port} master {network}")
        self.ip(
            f"address add {address}/24 broadcast + dev {interface}",
            f"link set {interface} up",
            *([f"route add default via {gateway}"] if gateway else []),
        )

    def disconnect(self, interface: str = "eth0") -> None:
        """Take an interface down, and remove its addresses."""
        self.ip(f"link set {interface} down", f"address flush dev {interface}")

    def ip(self, *commands: str) -> None:
        """Run commands of ip(8). Process ids in them are those of the real machine."""
        enter = programs.require("nsenter"), f"--net={self._proc}/ns/net"
        command = [*enter, programs.require("ip"), "-batch", "-"]
        subprocess.run(command, input="\n".join(commands), text=True, check=True)

    def _configure_switch(self, command: str) -> None:
        assert self._switch is not None
        self._switch.ip(command)

    def http_status(self, url: str, key: str | None = None) -> int:
        """Return the status of a GET request, or 0 without a response. Trusts any certificate."""
        programs.require("curl")
        words = ["curl", "-sk", "-m", "3", "-o", "/dev/null", "-w", "%{http_code}", url]
        return int(self.run(shlex.join(words + ["-u", f":{key}"] * bool(key)), code=None).stdout)

    def reaches(self, url: str) -> bool:
        """Return whether a node responds at a base URL."""
        return self.http_status(f"{url}/system/health") == 200
