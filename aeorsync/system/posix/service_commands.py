"""Builds and compares the command lines of Unix services, and runs their managers' programs."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from aeorsync.core.text import on_one_line
from aeorsync.runtime import durable, presence
from aeorsync.system.interface.services import ServiceDefinition, ServiceError

_COMMAND_TIMEOUT_S: Final = 60
_WORD_PATTERN: Final = r"""(?:"(?:[^"\\]|\\.)*"|\S+)"""
_EXEC_PREFIX: Final = ("/bin/sh", "-c", 'exec "$0" "$@"')
_ENV_PREFIX_PATTERN: Final = (
    rf'/usr/bin/env (?:(?="?(?:AEORSYNC_(?:CONFIG|ENV_FILE)|XDG_\w+_HOME)=){_WORD_PATTERN} )*'
    r'(?:/bin/sh -c "exec \\"\$\$0\\" \\"\$\$@\\"" )?'
)
_PROGRAM_PATTERN: Final = re.compile(
    rf'^(?:{_ENV_PREFIX_PATTERN})?(?:{_WORD_PATTERN} -m |\S*/|"(?:[^"\\]|\\.)*/)aeorsync"? '
)
_ADDRESS_FLAGS_PATTERN: Final = re.compile(r" --tls auto| --port \d+")


def program_command() -> list[str]:
    """Return the words that run this installation of aeorsync from any directory."""
    called = Path(sys.argv[0])
    is_program = called.name == "aeorsync" and called.is_file()
    return [str(called.absolute())] if is_program else [sys.executable, "-m", "aeorsync"]


def supervise(definition_file: Path) -> int:  # noqa: ARG001
    raise ServiceError("This program is only needed on Windows")


def service_command(service: ServiceDefinition) -> list[str]:
    """Return the command of a service, with its variables and absolute paths."""
    command = [*program_command(), *service.arguments]
    return env_command(service.variables, command) if service.variables else command


def env_command(variables: Sequence[str], command: Sequence[str]) -> list[str]:
    """Return a command that sets ``NAME=value`` variables and then becomes the given one."""
    # env would take such a program for a variable, and run its first argument.
    prefix = _EXEC_PREFIX if "=" in command[0] else ()
    return ["/usr/bin/env", *variables, *prefix, *command]


def describe_edited_file(file: Path, command: str) -> str:
    """Return the warning about a definition that keeps the user's own command."""
    return f"{file} was edited by hand and is left unchanged. The default command is: {command}"


def delete_definition(file: Path) -> None:
    """Delete the file that defines a service, or raise `ServiceError`."""
    try:
        file.unlink(missing_ok=True)
    except OSError as error:
        raise ServiceError(f"cannot delete {file}: {error.strerror}") from error


def write_keeping_mode(file: Path, data: bytes) -> None:
    """Replace a file, which keeps its mode and the symlinks that lead to it."""
    mode = file.stat().st_mode & 0o777 if presence.exists(file) else 0o644
    durable.make_private_parent(file)
    durable.write_atomically(file.resolve(), data, mode=mode)


def normalize_command(command: str) -> str:
    """Return a command of a unit without what differs from one `install` to the next."""
    return _ADDRESS_FLAGS_PATTERN.sub("", _PROGRAM_PATTERN.sub("", command))


def unit_command_line(command: list[str]) -> str:
    """Return a command as a systemd unit spells it."""
    return " ".join(map(_quote_for_systemd, command))


def _quote_for_systemd(word: str) -> str:
    """Quote a word of a command for a systemd unit."""
    plain = word.replace("%", "%%").replace("$", "$$")
    if re.fullmatch(r"[\w@%+=:,./$-]+", plain):
        return plain
    return '"' + plain.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'


def command_succeeds(*words: str) -> bool:
    """Run a system program, and return whether it succeeded."""
    done = run_program(*words)
    return done is not None and not done.returncode


def require_success(*words: str, given: str = "") -> None:
    """Run a system program, and raise `ServiceError` with its message if it fails."""
    done = run_program(*words, given=given)
    if done is None:
        raise ServiceError(f"{words[0]} is missing or does not respond")
    if done.returncode:
        message = on_one_line(done.stderr) or f"exit code {done.returncode}"
        raise ServiceError(f"{words[0]} failed: {message}")


def run_program(*words: str, given: str = "") -> subprocess.CompletedProcess[str] | None:
    """Run a system program. Returns None if it is missing or times out."""
    program = shutil.which(words[0])
    if program is None:
        return None
    try:
        return subprocess.run(  # noqa: S603  # looked up in PATH, as a shell would
            [program, *words[1:]],
            input=given,
            capture_output=True,
            errors="surrogateescape",
            env=_with_user_bus(),
            timeout=_COMMAND_TIMEOUT_S,
            check=False,
        )
    except OSError, subprocess.SubprocessError:
        return None


def _with_user_bus() -> dict[str, str]:
    """Return an environment for ``systemctl --user``, adding what ``su`` and cron omit."""
    bus = Path("/run/user", str(os.getuid()))
    found = {"XDG_RUNTIME_DIR": str(bus)} if bus.is_dir() else {}
    return {**found, **os.environ}
