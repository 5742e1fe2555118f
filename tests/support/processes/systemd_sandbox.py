"""Runs a program under the restrictions of a systemd unit, without systemd.

    python -m tests.support.processes.systemd_sandbox UNIT STATE PROGRAM ARGUMENT...

The restrictions are read from the unit file, so changes to that file apply here too. The program
has no capabilities, can write only to STATE, and can use only the permitted system calls and
socket families. `unknown_directives` lists the directives that this module does not know.

Directives that hide things from the program, such as ``PrivateDevices=``, are not applied. Neither
is the separate user, who could not read the files that tests create.
"""

import ctypes
import errno
import os
import resource
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

_ALLOW, _ERRNO = 0x7FFF0000, 0x00050000
_EQUAL, _MASKED = 4, 7
_WRITE, _EXEC = 2, 4
_NAMESPACES = 0x7E020080
_NO_NEW_PRIVILEGES, _DROP_CAPABILITY, _CAPABILITIES = 38, 24, 64
_FAMILIES = {"AF_UNIX": 1, "AF_INET": 2, "AF_INET6": 10, "AF_NETLINK": 16, "AF_PACKET": 17}
_MAX_FAMILIES = 64
_BY_ARGUMENT = {"clone", "clone3", "mmap", "mprotect", "setns", "socket", "unshare"}
_APPLIED_DIRECTIVES = {
    "CapabilityBoundingSet", "DynamicUser", "Environment", "LimitNOFILE", "MemoryDenyWriteExecute",
    "NoNewPrivileges", "ProtectSystem", "RestrictAddressFamilies", "RestrictNamespaces",
    "StateDirectory", "SystemCallErrorNumber", "SystemCallFilter", "UMask",
}  # fmt: skip
_IGNORED_DIRECTIVES = {
    "AmbientCapabilities", "EnvironmentFile", "ExecReload", "ExecStart", "KillSignal",
    "LockPersonality", "PrivateDevices", "PrivateTmp", "PrivateUsers", "ProtectClock",
    "ProtectControlGroups", "ProtectHome", "ProtectHostname", "ProtectKernelLogs",
    "ProtectKernelModules", "ProtectKernelTunables", "ProtectProc", "RemoveIPC", "Restart",
    "RestartPreventExitStatus", "RestartSec", "RestrictRealtime", "RestrictSUIDSGID",
    "StateDirectoryMode", "SuccessExitStatus", "SystemCallArchitectures", "TimeoutStopSec", "Type",
    "WorkingDirectory",
}  # fmt: skip


class _Condition(ctypes.Structure):
    _fields_ = [  # ctypes requires this attribute
        ("argument", ctypes.c_uint),
        ("how", ctypes.c_int),
        ("a", ctypes.c_uint64),
        ("b", ctypes.c_uint64),
    ]


def read_directives(unit: Path) -> dict[str, list[str]]:
    """Return the values of each directive in a unit's ``[Service]`` section, in order."""
    rules: dict[str, list[str]] = {}
    for line in unit.read_text().partition("[Service]")[2].partition("\n[")[0].splitlines():
        name, is_rule, value = line.partition("=")
        if is_rule and not name.startswith("#"):
            rules.setdefault(name, []).append(value)
    return rules


def unknown_directives(unit: Path) -> set[str]:
    """Return the directives of a unit that this module does not know."""
    return read_directives(unit).keys() - _APPLIED_DIRECTIVES - _IGNORED_DIRECTIVES


def allowed_system_calls(filters: Iterable[str]) -> set[str]:
    """Return the names of the system calls that ``SystemCallFilter=`` lines allow."""
    allowed: set[str] = set()
    for line in filters:
        names = {call for word in line.lstrip("~").split() for call in _expand_call_group(word)}
        allowed = allowed - names if line.startswith("~") else allowed | names
    return allowed


def _expand_call_group(word: str) -> Iterator[str]:
    if not word.startswith("@"):
        yield word
        return
    command = ["systemd-analyze", "syscall-filter", word]
    for line in subprocess.run(command, check=True, capture_output=True, text=True).stdout.split(
        "\n"
    ):
        name = line.strip()
        if name and not name.startswith("#") and name != word:
            yield from _expand_call_group(name)


def _install_seccomp_filter(rules: dict[str, list[str]]) -> None:
    """Install a seccomp filter like the one that systemd builds from the directives."""
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    refuse, filters = _ERRNO | errno.EPERM, rules.get("SystemCallFilter")
    usual = refuse if filters else _ALLOW
    context = ctypes.c_void_p(library.seccomp_init(usual))

    def rule(name: str, action: int, *conditions: tuple[int, int, int, int]) -> None:
        number = library.seccomp_syscall_resolve_name(name.encode())
        if number >= 0 and action != usual:  # negative: no such call on this machine
            some = (_Condition * len(conditions))(*conditions)
            add = library.seccomp_rule_add_array
            assert add(context, ctypes.c_uint32(action), number, len(conditions), some) == 0, name

    for name in allowed_system_calls([*filters, "@default"]) - _BY_ARGUMENT if filters else ():
        rule(name, _ALLOW)
    families = {_FAMILIES[one] for one in rules["RestrictAddressFamilies"][0].split()}
    for family in range(_MAX_FAMILIES):
        action = _ALLOW if family in families else _ERRNO | errno.EAFNOSUPPORT
        rule("socket", action, (0, _EQUAL, family, 0))
    for protection in (0, _WRITE, _EXEC, _WRITE | _EXEC):
        action = refuse if protection == _WRITE | _EXEC else _ALLOW
        rule("mmap", action, (2, _MASKED, _WRITE | _EXEC, protection))
    rule("mprotect", _ALLOW, (2, _MASKED, _EXEC, 0))
    rule("mprotect", refuse, (2, _MASKED, _EXEC, _EXEC))
    rule("clone", _ALLOW, (0, _MASKED, _NAMESPACES, 0))
    if "RestrictNamespaces" in rules:
        rule("clone3", _ERRNO | errno.ENOSYS)
    assert library.seccomp_load(context) == 0


def _remount_read_only(state: Path) -> None:
    """Make all mounts read-only except for one folder. Requires a mount namespace."""
    subprocess.run(["mount", "--bind", state, state], check=True)
    for line in Path("/proc/self/mounts").read_text().splitlines():
        place = line.split()[1].encode().decode("unicode_escape")
        if not place.startswith(("/proc", "/sys", "/dev")) and place != str(state):
            command = ["mount", "-o", "remount,bind,ro", place]
            subprocess.run(command, check=False, capture_output=True)


def main(unit: Path, state: Path, program: list[str]) -> None:
    """Apply the unit's restrictions, and execute the program."""
    rules = read_directives(unit)
    if "LimitNOFILE" in rules:
        files = min(int(rules["LimitNOFILE"][0]), resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    os.umask(int(rules.get("UMask", ["022"])[0], 8))
    given = dict(one.split("=", 1) for one in rules.get("Environment", []))
    given["AEORSYNC_DATA"] = str(state / "data.aeorsync")
    if "DynamicUser" in rules:
        _remount_read_only(state)
        given["HOME"] = "/"
    library = ctypes.CDLL(None)
    if "CapabilityBoundingSet" in rules:
        for number in range(_CAPABILITIES):
            library.prctl(_DROP_CAPABILITY, number, 0, 0, 0)
    assert library.prctl(_NO_NEW_PRIVILEGES, 1, 0, 0, 0) == 0
    _install_seccomp_filter(rules)
    os.execve(program[0], program, {**os.environ, **given})  # noqa: S606  # no shell is wanted


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:])
