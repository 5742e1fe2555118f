"""``accept`` and ``invite`` report success only after the installed service has synced."""

import re
import signal
import subprocess
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.machines import (
    CRONTAB,
    SYSTEMCTL,
    Machine,
    Make,
    invited,
    machine,
    nas,
)
from tests.support.commands.processes import COMMAND
from tests.support.loopback.certificates import CertificateAuthority
from tests.support.loopback.forward_proxy import ForwardProxy
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess, wait_until

__all__ = ["machine", "nas"]

MANAGERS = {"systemd": {"systemctl": SYSTEMCTL}, "cron": {"crontab": CRONTAB}}


def flat(text: str) -> str:
    return " ".join(text.split())


def assert_keeps_syncing(laptop: Machine, node: NodeProcess) -> None:
    name = f"after-{laptop.home.parent.name}"
    (laptop.home / "notes" / name).write_text("x")
    wait_until(lambda: node.read(f"/notes/{name}") == b"x")


@pytest.mark.parametrize("manager", MANAGERS)
def test_accept_after_a_reinstall_fails_with_advice_that_works(
    machine: Make, tmp_path: Path, manager: str
) -> None:
    laptop = machine("laptop", **MANAGERS[manager])
    with NodeProcess(tmp_path / "old", "--tls", "auto") as old:
        old.put("/notes/old.txt", b"old")
        laptop.run("accept", old.url, invited(old), "~/notes")
    with NodeProcess(tmp_path / "new", "--tls", "auto", port=old.port) as new:
        new.put("/notes/new.txt", b"new")
        logins = laptop.home / ".config/aeorsync/profiles.json"
        before = logins.read_text()
        said = laptop.run("accept", new.url, invited(new), "~/notes", code=Exit.FOLDER_GONE)
        assert_mentions(said, "new code", "--yes")
        assert (new.read("/notes/old.txt"), logins.read_text()) == (None, before)
        assert "stays in sync" in laptop.run("accept", new.url, invited(new), "~/notes", "--yes")
        assert new.read("/notes/old.txt") == b"old"
        assert (laptop.home / "notes/new.txt").read_text() == "new"
        assert_keeps_syncing(laptop, new)
        wait_until(lambda: status(laptop).returncode == Exit.OK)


def test_each_folder_gets_its_own_new_login_after_a_reinstall(
    machine: Make, tmp_path: Path
) -> None:
    laptop, port = machine("laptop"), 0
    for data in ("old", "new"):
        with NodeProcess(tmp_path / data, "--tls", "auto", port=port) as node:
            port = node.port
            if data == "old":
                laptop.log_in(node)
            for name in ("a", "b"):
                node.put(f"/{name}/{data}", b"x")
                code = node.post("/invitations", path=f"/{name}")["code"]
                if data == "old":  # both use the default login
                    listed = f'[[sync]]\nlocal = "~/{name}"\nremote = "{node.url}/{name}"\n'
                    with (laptop.home / ".config/aeorsync/aeorsync.toml").open("a") as file:
                        file.write(listed)
                said = laptop.run("accept", node.url, code, f"~/{name}", "--yes", "--no-service")
                assert "nothing keeps syncing" in flat(said)
                assert node.read(f"/{name}/old") == b"x"
            laptop.run("sync", "--all")


@pytest.mark.parametrize("manager", MANAGERS)
def test_service_inherits_proxy_and_ca_variables_and_keeps_the_password_secret(
    machine: Make, tmp_path: Path, manager: str
) -> None:
    laptop = machine("laptop", **MANAGERS[manager])
    company = CertificateAuthority(laptop.home, "company")
    flags, authority = company.issue("nas.invalid"), company.file
    with (
        NodeProcess(tmp_path / "node", *flags) as node,
        ForwardProxy({"nas.invalid": "127.0.0.1"}) as proxy,
    ):
        address = f"http://ada:s3cret@{proxy.address}"
        laptop.environment |= {"https_proxy": address, "SSL_CERT_FILE": authority.name}
        laptop.run("login", f"https://nas.invalid:{node.port}", "--key", node.key or "")
        laptop.with_notes()
        laptop.ask("invite", "~/notes")
        files = [one for one in laptop.home.rglob("*") if one.is_file() and not one.is_symlink()]
        [secret] = [one for one in files if b"s3cret" in one.read_bytes()]
        assert secret.stat().st_mode & 0o777 == 0o600
        assert f"SSL_CERT_FILE={authority}\n" in secret.read_text()
        if manager == "cron":  # as after a boot
            laptop.end()
            wait_until(lambda: b"has exited" in status(laptop).stdout)
            line = (laptop.home / "crontab").read_text().removeprefix("@reboot ").strip()
            home = {"HOME": str(laptop.home)}
            subprocess.run(["/bin/sh", "-c", f"{line} &"], env=home, check=True)
        (laptop.home / "notes/one.txt").write_text("changed")
        wait_until(lambda: laptop.run("cat", "/notes/one.txt") == "changed")


def status(laptop: Machine) -> subprocess.CompletedProcess[bytes]:
    words = [*COMMAND, "sync", "status", "--json"]
    return subprocess.run(words, env=laptop.environment, capture_output=True, check=False)


def test_accept_reports_the_reason_of_a_service_that_cannot_sync(
    machine: Make, nas: NodeProcess
) -> None:
    broken = SYSTEMCTL.replace("command=", 'export AEORSYNC_CLUSTER_CA="$HOME/ca.pem"\ncommand=')
    laptop = machine("laptop", systemctl=broken)
    CertificateAuthority(laptop.home, "ca")
    said = flat(laptop.run("accept", nas.url, invited(nas), code=Exit.NODE_UNREACHABLE))
    assert re.search("has not synced .*impersonating", said)
    assert "stays in sync" not in said


def test_invite_adds_the_missing_proxy_to_a_service_that_cannot_reach_its_server(
    machine: Make, tmp_path: Path
) -> None:
    laptop = machine("laptop", systemctl=SYSTEMCTL)
    company = CertificateAuthority(laptop.home, "company")
    with (
        NodeProcess(tmp_path / "node", *company.issue("nas.invalid")) as node,
        ForwardProxy({"nas.invalid": "127.0.0.1"}) as proxy,
    ):
        laptop.environment |= {"https_proxy": proxy.address, "SSL_CERT_FILE": str(company.file)}
        laptop.run("login", f"https://nas.invalid:{node.port}", "--key", node.key or "")
        laptop.with_notes()
        laptop.ask("invite", "~/notes")
        # As an older version left it.
        (laptop.home / ".config/aeorsync/service.env").unlink()
        restart = ["bash", "-c", "systemctl --user restart aeorsync-sync"]
        subprocess.run(restart, env=laptop.environment, check=True)
        wait_until(lambda: b'"offline"' in status(laptop).stdout)
        (laptop.home / "notes/one.txt").write_text("changed")
        laptop.ask("invite", "~/notes")
        assert laptop.run("cat", "/notes/one.txt") == "changed"


def test_invite_shows_the_log_of_a_service_that_does_not_start_and_no_code(
    machine: Make, nas: NodeProcess
) -> None:
    systemctl = '#!/bin/bash\n[ "$2" != is-failed ] || echo failed\n'
    first = machine("nas", systemctl=systemctl, journalctl="#!/bin/bash\necho status=203/EXEC\n")
    first.log_in(nas)
    (first.home / "music").mkdir()
    said = first.run("invite", "~/music", code=Exit.FAILED)
    assert "status=203/EXEC" in said
    assert "aeorsync accept" not in said


def test_watcher_in_a_terminal_is_not_mistaken_for_the_service(
    machine: Make, nas: NodeProcess
) -> None:
    laptop = machine("laptop", systemctl=SYSTEMCTL)
    laptop.run("accept", nas.url, invited(nas), "--no-service")
    words = [*COMMAND, "sync", "--all", "--watch", "--quiet"]
    with subprocess.Popen(words, env=laptop.environment) as watcher:
        try:
            wait_until(lambda: b'"watching"' in status(laptop).stdout)
            said = flat(laptop.run("accept", nas.url, invited(nas), code=Exit.DATA_LOCKED))
        finally:
            watcher.terminate()
    kill, restart = re.findall("`(.*?)`", said)
    assert kill == f"kill {watcher.pid}"
    subprocess.run(["bash", "-c", restart], env=laptop.environment, check=True)
    assert_keeps_syncing(laptop, nas)


def test_ctrl_c_in_the_first_pass_leaves_a_service_that_continues(
    machine: Make, tmp_path: Path
) -> None:
    # The node is suspended when the service is enabled, so the first pass cannot end.
    once = '[ "$2" = enable ] && [ ! -e "$HOME/stopped" ]'
    suspend = f'{once} && kill -STOP "$NODE" && : > "$HOME/stopped"\n'
    suspending = SYSTEMCTL.replace('[ "$2" = restart ]', f'{suspend}[ "$2" = restart ]')
    laptop = machine("laptop", systemctl=suspending)
    with NodeProcess(tmp_path / "node") as node:
        node.put("/notes/a.txt", b"a")
        words = [*COMMAND, "accept", node.url, invited(node)]
        environment = {**laptop.environment, "NODE": str(node.process.pid)}
        with subprocess.Popen(words, env=environment, stderr=subprocess.PIPE, text=True) as accept:
            try:
                wait_until((laptop.home / "stopped").exists)
                accept.send_signal(signal.SIGINT)
                said = accept.communicate(timeout=120)[1]
            finally:
                node.process.send_signal(signal.SIGCONT)
        assert accept.returncode == Exit.INTERRUPTED
        assert "service continues" in flat(said)
        wait_until((laptop.home / "notes/a.txt").exists)


def test_on_wsl_accept_says_that_the_service_ends_with_the_last_terminal(
    machine: Make, nas: NodeProcess
) -> None:
    laptop = machine("laptop", systemctl=SYSTEMCTL, loginctl="#!/bin/bash\n")
    said = flat(laptop.run("accept", nas.url, invited(nas), WSL_DISTRO_NAME="Debian"))
    assert "when its last terminal closes" in said
    assert "wsl.exe -d Debian --exec sleep infinity" in said
    assert "after a restart" not in said


def test_accept_does_not_promise_retries_for_a_folder_that_the_service_refuses(
    machine: Make, nas: NodeProcess
) -> None:
    laptop = machine("laptop", systemctl=SYSTEMCTL)
    nas.put("/notes/inner/b.txt", b"b")
    inner, listed = laptop.home / "notes/inner", laptop.home / ".config/aeorsync/aeorsync.toml"
    laptop.run("accept", nas.url, invited(nas), "~/other", "--no-service")
    listed.unlink()
    laptop.run("sync", str(inner), f"{nas.url}/notes/inner")
    said = laptop.run("accept", nas.url, invited(nas), "~/notes", "--yes", code=Exit.CONFIG)
    assert "retries" not in said
    laptop.run("sync", "forget", str(inner))
    restart = re.findall("`(.*?)`", flat(said))[-1]
    subprocess.run(["bash", "-c", restart], env=laptop.environment, check=True)
    assert_keeps_syncing(laptop, nas)
