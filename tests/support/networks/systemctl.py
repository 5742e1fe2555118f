"""Replaces systemctl on a machine of the test bed.

Supports ``start``, ``stop``, ``restart``, ``kill``, ``is-active``, ``enable`` and ``disable`` for
the units in ``~/.config/systemd/user``. It applies ``ExecStart``, ``Environment``, the restart
rules, and the restrictions that `tests.support.processes.systemd_sandbox` knows, such as the
socket families. The output of a unit goes to ``~/.logs/NAME``.

Of the system's units, it knows only those in `_SYSTEM_UNITS`, and it can start ``wg-quick@``.
"""

import fcntl
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

_SANDBOX = Path(__file__).parents[1] / "processes/systemd_sandbox.py"
_SYSTEM_UNITS = {
    # pytest's folders are below /tmp, where sshd would not accept a key file.
    "ssh": "{sshd} -D -e -o StrictModes=no",
    "caddy": "caddy run --config /etc/caddy/Caddyfile",
}


def read_unit(name: str, *, is_user: bool) -> tuple[list[str], dict[str, str]]:
    """Return the command and the directives of a unit."""
    if not is_user:
        return _SYSTEM_UNITS[name].format(sshd=shutil.which("sshd")).split(), {}
    file = Path.home() / f".config/systemd/user/{name}.service"
    parts = [file, *sorted(Path(f"{file}.d").glob("*.conf"))]
    text = "\n".join(part.read_text() for part in parts)
    text = text.replace("\\\n", " ").replace("%h", str(Path.home()))
    directives = dict(re.findall(r"^(\w+)=(.*)", text, re.MULTILINE))
    variables = re.findall(r"^Environment=(.*)", text, re.MULTILINE)
    command = ["/usr/bin/env", *variables, *shlex.split(directives["ExecStart"])]
    if "RestrictAddressFamilies" in directives:
        sandbox = [sys.executable, "-I", str(_SANDBOX), str(file), str(Path.home())]
        command = [*sandbox, "/usr/bin/env", "--unset=AEORSYNC_DATA", *command]
    return command, directives


def supervise(command: list[str], directives: dict[str, str]) -> None:
    """Run a command, and restart it as the directives say, until SIGTERM arrives."""
    stops = []
    signal.signal(signal.SIGTERM, lambda *_: stops.append(True))
    final_codes = directives.get("RestartPreventExitStatus", "").split()
    if directives.get("Restart") == "on-failure":
        final_codes.append("0")
    # systemd sets these two variables. A node that sees them writes its root key to a file.
    os.environ["JOURNAL_STREAM"] = f"{os.fstat(1).st_dev}:{os.fstat(1).st_ino}"
    while not stops:
        code = subprocess.call(["sh", "-c", 'SYSTEMD_EXEC_PID=$$ exec "$@"', "unit", *command])
        os.write(1, f"unit exited with code {code}\n".encode())
        if stops or "Restart" not in directives or str(code) in final_codes:
            return
        time.sleep(float(directives.get("RestartSec", "0.1").removesuffix("s")))


def start(name: str, *, is_user: bool) -> None:
    """Start a supervisor, which locks the unit's pid file while it runs."""
    command, directives = read_unit(name, is_user=is_user)
    with Path(f"/run/{name}.unit").open("a") as pid_file:
        try:
            fcntl.flock(pid_file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return
        if pid := os.fork():
            os.setpgid(pid, pid)
            pid_file.truncate(0)
            pid_file.write(str(pid))
            return
        os.setpgid(0, 0)
        os.chdir(Path.home())
        with Path(os.devnull).open() as nothing, Path(f".logs/{name}").open("a") as log:
            for number, file in enumerate((nothing, log, log)):
                os.dup2(file.fileno(), number)
        supervise(command, directives)
        os._exit(0)


def stop(name: str, signal_number: int) -> None:
    """Send a signal to the processes of a unit, and wait until its supervisor has exited."""
    with suppress(FileNotFoundError), Path(f"/run/{name}.unit").open() as pid_file:
        try:
            fcntl.flock(pid_file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.killpg(int(pid_file.read()), signal_number)
            fcntl.flock(pid_file, fcntl.LOCK_EX)


def is_active(name: str) -> bool:
    """Return whether the supervisor of a unit is running."""
    with Path(f"/run/{name}.unit").open("a") as pid_file:
        try:
            fcntl.flock(pid_file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def set_enabled(name: str, *, is_enabled: bool) -> None:
    """Record whether a user's unit starts at boot, where systemd does."""
    mark = Path.home() / f".config/systemd/user/default.target.wants/{name}.service"
    mark.parent.mkdir(parents=True, exist_ok=True)
    if is_enabled:
        mark.touch()
    else:
        mark.unlink(missing_ok=True)


def main(arguments: list[str]) -> None:
    action, *units = (word for word in arguments if not word.startswith("-"))
    for name in (Path(unit).name.removesuffix(".service") for unit in units):
        if name.startswith("wg-quick@"):
            subprocess.run(["wg-quick", "up", name.partition("@")[2]], check=True)
            continue
        if action in {"enable", "disable"} and "--user" in arguments:
            set_enabled(name, is_enabled=action == "enable")
        if action == "is-active":
            os.write(1, b"active\n" if is_active(name) else b"inactive\n")
        is_now = "--now" in arguments
        if action in {"stop", "restart", "kill"} or (action == "disable" and is_now):
            stop(name, signal.SIGKILL if action == "kill" else signal.SIGTERM)
        if action in {"start", "restart"} or (action == "enable" and is_now):
            start(name, is_user="--user" in arguments)


if __name__ == "__main__":
    main(sys.argv[1:])
