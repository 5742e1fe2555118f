"""Sets up what runs a command of aeorsync from now on, also after a restart of this machine.

    systemd    a unit of this user; runs without a login once lingering is allowed
    launchd    a LaunchAgent: from login on
    cron       a line ``@reboot``, and a process of its own until then

The first that works is used. Each step may be repeated.
"""

import os
import plistlib
import re
import shlex
import shutil
import subprocess
import sys
from enum import Enum
from getpass import getuser
from importlib.resources import files
from pathlib import Path
from typing import Final
from xml.parsers.expat import ExpatError

import msgspec
from rich.text import Text

from aeorsync.cli.output.text import say
from aeorsync.config import services
from aeorsync.config.xdg import home
from aeorsync.runtime.disk import durable
from aeorsync.runtime.redact import printable

_DEADLINE_S: Final = 60
_NO_CRONTAB: Final = re.compile("no crontab|no such file", re.IGNORECASE)
_WORD: Final = r"""(?:"(?:[^"\\]|\\.)*"|\S+)"""
_PLACES: Final = rf'/usr/bin/env (?:(?="?(?:AEORSYNC_CONFIG|XDG_\w+_HOME)=){_WORD} )+'
_PROGRAM: Final = re.compile(rf'^(?:{_PLACES})?(?:{_WORD} -m |\S*/|"[^"]*/)aeorsync"? ')
_ADDRESS: Final = re.compile(r" --tls auto| --port \d+")


class Stays(Enum):
    """What runs a command after a restart; the value is its word for programs."""

    SYSTEMD = "systemd"
    LAUNCHD = "launchd"
    CRON = "cron"
    NO = "no"


class Service(msgspec.Struct, frozen=True):
    """A command that is to go on running."""

    name: str  # that of its unit, which `aeorsync.cli.devices` has as a file
    arguments: tuple[str, ...]  # what follows ``aeorsync``


KEEPER: Final = Service("aeorsync-sync", ("sync", "--all", "--watch"))
"""Keeps all folders of ``aeorsync.toml``."""


def install(service: Service) -> Stays:
    """Have a service run from now on, or begin anew; returns what runs it."""
    command = command_of(service)
    for way, begin in ((Stays.SYSTEMD, _systemd), (Stays.LAUNCHD, _launchd), (Stays.CRON, _cron)):
        if begin(service, command):
            return way
    return Stays.NO


def limits(stays: Stays) -> str | None:
    """Return when a service does not run, for people; None if it always does.

    The services of a user need somebody who is logged in, unless systemd may let them linger.
    """
    if stays is Stays.SYSTEMD and not _runs("loginctl", "enable-linger"):
        return f"Runs while you are logged in. For always: sudo loginctl enable-linger {getuser()}"
    return "Runs while you are logged in." if stays is Stays.LAUNCHD else None


def command_of(service: Service) -> list[str]:
    """Return the command with absolute paths, as a service needs it."""
    called = Path(sys.argv[0])
    is_program = called.name == "aeorsync" and called.is_file()
    program = [str(called.absolute())] if is_program else [sys.executable, "-m", "aeorsync"]
    told = services.places()
    return [*(["/usr/bin/env", *told] if told else []), *program, *service.arguments]


def _systemd(service: Service, command: list[str]) -> bool:
    file = home("XDG_CONFIG_HOME").parent / "systemd/user" / f"{service.name}.service"
    if not _runs("systemctl", "--user", "daemon-reload"):
        return False
    _write_unit(file, _line(command))
    return all(
        _runs("systemctl", "--user", *words)
        for words in (("daemon-reload",), ("enable", str(file)), ("restart", service.name))
    )


def _write_unit(file: Path, command: str) -> None:
    """Have a unit run a command, unless somebody has written another one there.

    All else in it stays, and so does its mode: it may hold a passphrase.
    """
    is_new = not file.exists()
    source = files("aeorsync.cli.devices") / file.name if is_new else file
    unit = source.read_bytes().decode("utf-8", "surrogateescape")
    found = re.search(r"^ExecStart=([^\r\n]*)", unit, re.MULTILINE)
    if found is None or not (is_new or _choices(found[1]) == _choices(command)):
        _say_kept(file, command)
    elif is_new or found[1] != command:
        unit = unit[: found.start(1)] + command + unit[found.end(1) :]
        _write(file, unit.encode("utf-8", "surrogateescape"))


def _say_kept(file: Path, command: str) -> None:
    text = f"{file} stays as it was changed by hand. Else it would run: {command}"
    say(Text(printable(text), "yellow"), err=True)


def _write(file: Path, data: bytes) -> None:
    mode = file.stat().st_mode & 0o777 if file.exists() else 0o644
    durable.make_folders(file.parent, mode=0o700)
    durable.write_once(file.resolve(), data, mode=mode)


def _choices(command: str) -> str:
    """Return a command of a unit without what differs from one `install` to the next."""
    return _ADDRESS.sub("", _PROGRAM.sub("", command))


def _line(command: list[str]) -> str:
    return " ".join(map(_in_unit, command))


def _in_unit(word: str) -> str:
    """Return a word of a command as systemd reads it."""
    plain = word.replace("%", "%%").replace("$", "$$")
    if re.fullmatch(r"[\w@%+=:,./$-]+", plain):
        return plain
    return '"' + plain.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _launchd(service: Service, command: list[str]) -> bool:
    if sys.platform != "darwin":
        return False
    file = Path(f"~/Library/LaunchAgents/{service.name}.plist").expanduser()
    agent = {
        "Label": service.name,
        "ProgramArguments": command,
        "RunAtLoad": True,
        "KeepAlive": {"SuccessfulExit": False},
    }
    if file.exists():
        _change_agent(file, command)
    else:
        _write(file, plistlib.dumps(agent))
    domain = f"gui/{os.getuid()}"
    _runs("launchctl", "bootout", f"{domain}/{service.name}")  # it may run already
    return _runs("launchctl", "bootstrap", domain, str(file))


def _change_agent(file: Path, command: list[str]) -> None:
    """Do for a LaunchAgent what `_write_unit` does for a unit."""
    try:
        agent = plistlib.loads(file.read_bytes())
        is_ours = _choices(_line(agent["ProgramArguments"])) == _choices(_line(command))
    except (ExpatError, ValueError, LookupError, TypeError, AttributeError):
        agent, is_ours = {}, False
    if not is_ours:
        _say_kept(file, shlex.join(command))
    elif agent["ProgramArguments"] != command:
        _write(file, plistlib.dumps(agent | {"ProgramArguments": command}))


def _cron(_: Service, command: list[str]) -> bool:
    if shutil.which("crontab") is None:
        return False
    # In a crontab, a percent sign ends the command.
    line = f"@reboot {shlex.join(command)} > /dev/null 2>&1".replace("%", "\\%")
    listed = _run("crontab", "-l")
    # The table is written as a whole: one that could not be read would be lost.
    if listed is None or (listed.returncode and not _NO_CRONTAB.search(listed.stderr)):
        return False
    before = listed.stdout
    if line not in before.splitlines():
        text = f"{before.rstrip()}\n{line}\n".lstrip()
        done = _run("crontab", "-", given=text)
        if done is None or done.returncode:
            return False
    # Folders that another process keeps stay with that one.
    subprocess.Popen(  # noqa: S603  # this very program
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    return True


def _runs(*words: str) -> bool:
    done = _run(*words)
    return done is not None and not done.returncode


def _run(*words: str, given: str = "") -> "subprocess.CompletedProcess[str] | None":
    """Run a program of the system; None if it is not there, or does not end."""
    program = shutil.which(words[0])
    if program is None:
        return None
    try:
        return subprocess.run(  # noqa: S603  # found by PATH, as anybody would
            [program, *words[1:]],
            input=given,
            capture_output=True,
            errors="surrogateescape",
            env=services.with_bus(),
            timeout=_DEADLINE_S,
            check=False,
        )
    except (OSError, subprocess.SubprocessError):
        return None
