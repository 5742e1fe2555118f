"""``aeorsync mount --service`` keeps a directory mounted, also after a reboot."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.config.values import Exit
from aeorsync.device.service.mounts import MountPoint
from aeorsync.system import fuse
from tests.mount.places import read_or_none
from tests.support.commands.machines import CRONTAB, SYSTEMCTL, Machine, Make, machine
from tests.support.folders.mounted import skip_without_fuse
from tests.support.nodes.processes import NodeProcess, wait_until

__all__ = ["machine"]

MANAGERS = {"systemd": {"systemctl": SYSTEMCTL}, "cron": {"crontab": CRONTAB}}


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "data", "--tls", "auto") as started:
        started.put("/my films/a.mkv", b"film")
        yield started


@pytest.fixture
def server(request, machine: Make, node: NodeProcess) -> Iterator[Machine]:
    """Yield a computer that is logged in. Without a user's systemd, it has cron."""
    skip_without_fuse()
    made = machine("server", **MANAGERS[getattr(request, "param", "cron")])
    (made.home / "bin/fusermount3").symlink_to(shutil.which("fusermount3") or "")
    made.log_in(node)
    yield made
    shut_down(made)
    fuse.clear_stale_mount(made.home / "my films")


def mount(server: Machine, url: str, *flags: str, code: int = Exit.OK) -> str:
    return server.run("mount", url, "my films", "--service", *flags, code=code)


def shut_down(server: Machine) -> None:
    server.end()
    point = MountPoint.at(server.home / ".local/state/aeorsync", server.home / "my films")
    wait_until(lambda: not point.is_claimed)


def boot(server: Machine) -> None:
    """Start what the service manager starts at boot, without the variables of a login."""
    bare = {name: server.environment[name] for name in ("HOME", "PATH")}
    if (crontab := server.home / "crontab").exists():
        [line] = crontab.read_text().replace("\\%", "%").splitlines()
        command = line.removeprefix("@reboot ")
    else:
        [unit] = (server.home / ".config/systemd/user").iterdir()
        command = f"systemctl --user restart {unit.stem}"
    subprocess.run(["/bin/sh", "-c", f"{command} &"], env=bare, check=True)


@pytest.mark.parametrize("server", MANAGERS, indirect=True)
def test_a_mount_returns_after_a_reboot_although_its_node_starts_later(
    server: Machine, node: NodeProcess
) -> None:
    top = server.home / "my films"
    node.put("/films/a.mkv", b"film")
    mount(server, f"{node.url}/films")
    assert (top / "a.mkv").read_bytes() == b"film"
    shut_down(server)
    node.stop()
    boot(server)
    wait_until((top / "a.mkv").exists)
    (top / "early.txt").write_text("early")
    node.start()
    wait_until(lambda: read_or_none(top / "a.mkv") == b"film")
    wait_until(lambda: node.read("/films/early.txt") == b"early")


@pytest.mark.parametrize("server", ["systemd"], indirect=True)
def test_the_unit_of_a_mount_outlasts_the_login_and_may_run_fusermount(
    server: Machine, node: NodeProcess
) -> None:
    loginctl = server.home / "bin/loginctl"
    loginctl.write_text('#!/bin/bash\necho "$*" >> "$HOME/asked"\n')
    loginctl.chmod(0o755)
    node.put("/films/a.mkv", b"film")
    mount(server, f"{node.url}/films")
    [unit] = (server.home / ".config/systemd/user").iterdir()
    asked = (server.home / "asked").read_text().splitlines()
    assert {f"--user enable {unit}", "enable-linger"} <= set(asked)
    for sandbox in ("NoNewPrivileges", "Restrict", "SystemCall", "Private", "Protect"):
        assert sandbox not in unit.read_text()


def test_the_service_commands_take_the_directory_of_a_mount(
    server: Machine, node: NodeProcess
) -> None:
    top = server.home / "my films"
    mount(server, f"{node.url}/my films")
    shown = server.ask("service", "status")["items"][-1]
    assert (shown["name"], shown["state"]) == (str(top), "running")
    assert "mounted" in Path(shown["log"]).read_text()
    server.run("service", "stop", "my films")
    assert not top.is_mount()
    assert "service remove" in server.run("mount", "forget", "my films", code=Exit.DATA_LOCKED)
    server.run("service", "start", "my films")
    assert (top / "a.mkv").exists()
    server.run("service", "remove", "my films")
    assert not top.is_mount()
    assert not (server.home / "crontab").read_text().strip()
    server.run("service", "start", "my films", code=Exit.USAGE)


def test_new_options_replace_the_service_and_a_failed_attempt_keeps_it(
    server: Machine, node: NodeProcess
) -> None:
    mount(server, f"{node.url}/my films")
    mount(server, f"{node.url}/my films", "--cache-size", "1G")
    node.stop()
    mount(server, f"{node.url}/other", code=Exit.NODE_UNREACHABLE)
    node.start()
    [line] = (server.home / "crontab").read_text().splitlines()
    assert "--cache-size 1G" in line
    assert (server.home / "my films/a.mkv").exists()
