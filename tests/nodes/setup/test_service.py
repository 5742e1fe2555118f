"""The bundled systemd units permit everything that the programs need."""

import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.config.settings import SETTINGS
from tests.support.loopback.certificates import CertificateAuthority
from tests.support.loopback.name_server import NameServer
from tests.support.loopback.ports import REFUSING_URL, free_port
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.processes import systemd_sandbox
from tests.support.storage.buckets import S3Server
from tests.support.storage.postgres import running_postgres

UNITS = Path(__file__).parents[3] / "systemd"
NODE, FOLDERS = UNITS / "aeorsync.service", UNITS / "aeorsync-sync.service"


class Service(NodeProcess):
    """A node as the service manager would start it."""

    unit = NODE
    program = ("-m", "aeorsync")

    def launch(self) -> None:
        state = self.data.parent
        state.mkdir(exist_ok=True)
        start = ["start", "--host", "127.0.0.1", "--port", str(self.port), *self.flags]
        with self.log_file.open("ab") as log:
            self.process = subprocess.Popen(
                [*under(self.unit, state, self.program), *start],
                stdout=subprocess.PIPE,
                stderr=log,
                env={**os.environ, **self.environment},
            )


def under(unit: Path, state: Path, program: tuple[str, ...] = Service.program) -> list[str]:
    """Return the prefix that runs an aeorsync command under the restrictions of a unit."""
    rules = [
        sys.executable,
        "-m",
        "tests.support.processes.systemd_sandbox",
        str(unit),
        str(state),
    ]
    return ["unshare", "--mount", *rules, sys.executable, *program]


@pytest.fixture(autouse=True)
def _can_restrict() -> None:
    if os.geteuid():
        pytest.skip("needs root")


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Service]:
    with Service(tmp_path / "state/data.aeorsync", "--tls", "auto") as process:
        yield process


def finds(node: NodeProcess, word: str) -> bool:
    return bool(node.request_json("GET", "/search", params={"q": word})["items"])


def test_every_rule_of_the_units_is_known_to_the_tests() -> None:
    units = [NODE, FOLDERS, *FOLDERS.resolve().parent.glob("*.service")]
    assert set().union(*map(systemd_sandbox.unknown_directives, units)) == set()


def test_a_service_has_https_search_and_peers(node: Service, tmp_path: Path) -> None:
    node.put("/a.txt", b"ripe banana")
    wait_until(lambda: finds(node, "banana"))
    assert "cannot be listed" not in node.log
    joining = {"AEORSYNC_JOIN": node.url, "AEORSYNC_JOIN_TOKEN": node.key or ""}
    joining["AEORSYNC_FINGERPRINT"] = node.fingerprint or ""
    with Service(tmp_path / "other/data.aeorsync", "--tls", "auto", **joining) as other:
        with other.client(node.key) as client:
            wait_until(lambda: client.get("/files/a.txt").text == "ripe banana")
        assert other.stop() == 0


def test_a_service_backs_up_an_access_change_and_reports_a_forbidden_destination(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def run(*words: str | Path) -> str:
        return subprocess.check_output([sys.executable, "-m", "aeorsync", *words], text=True)

    def status() -> dict:
        return node.get("/sync/status")["backup"]

    without_pauses = (
        "import runpy, aeorsync.node.server.automatic_backup as backup;"
        "backup._MIN_PAUSE_S = backup._MAX_PAUSE_S = 0.2;"
        "runpy.run_module('aeorsync', run_name='__main__')"
    )
    monkeypatch.setattr(Service, "program", ("-c", without_pauses))
    state = tmp_path / "state"
    with Service(state / "data.aeorsync", TMPDIR=str(state)) as node:  # for PrivateTmp=
        assert "last backup: none" in run("status", *node.client_flags)
        assert "aeorsync_backup_warning 1.0" in node.request("GET", "/metrics").text
        key = node.post("/auth/keys", label="lost laptop")
        run("backup", "init", state / "usb", "-D", node.data, "--same-disk")
        began_ms = time.time() * 1000
        node.post("/auth/keys", label="phone")
        wait_until(lambda: status()["last_success_at"] > began_ms)
        assert "backup fully checked: 2" in run("status", *node.client_flags)
        began_ms = time.time() * 1000
        node.request("DELETE", f"/auth/keys/{key['key_id']}")
        wait_until(lambda: status()["last_success_at"] > began_ms)
        assert "aeorsync_backup_warning 0.0" in node.request("GET", "/metrics").text
        run("backup", "init", tmp_path / "forbidden", "-D", node.data, "--same-disk")
        node.post("/auth/keys", label="tablet")
        wait_until(lambda: status()["warning"])
        assert "ReadWritePaths=" in run("status", *node.client_flags)


def test_the_manual_restores_a_service(tmp_path: Path) -> None:
    page = (UNITS.parent / "docs/reference/running.md").read_text()
    [recipe] = re.findall(r"`/opt/aeorsync/bin/aeorsync (backup restore .*?)`", page)
    recipe = recipe.replace("/mnt/backup/aeorsync", str(tmp_path / "usb"))
    recipe = recipe.replace("/var/lib/aeorsync", str(tmp_path / "state"))
    program = [sys.executable, "-m", "aeorsync"]
    with Service(tmp_path / "state/data.aeorsync") as node:
        node.put("/tax.pdf", b"tax")
        assert node.stop() == 0
        init = ["backup", "init", str(tmp_path / "usb"), "-D", str(node.data), "--same-disk"]
        subprocess.run([*program, *init], check=True)
        node.data.rename(tmp_path / "lost")
        subprocess.run([*program, *recipe.split(), "--yes"], check=True)
        node.start()
        assert node.read("/tax.pdf") == b"tax"


def test_service_accepts_every_setting(tmp_path: Path) -> None:
    authority = CertificateAuthority(tmp_path, "authority")
    cert, key = authority.issue("127.0.0.1")[1::2]
    (tmp_path / "bucket.json").write_text(
        '{"access_key_id": "test", "secret_access_key": "secret"}'
    )
    (tmp_path / "aeorsync.toml").write_text('[server]\nname = "nas"\n')
    with (
        NameServer() as names,
        running_postgres() as database,
        S3Server(tmp_path / "s3") as bucket,
    ):
        alone = {
            "tls": "auto", "cluster_port": str(free_port()), "cluster_token": "t" * 20,
            "admin_token": "a" * 20, "name": "attic", "zone": "home", "topology": "explicit",
            "peers_srv": names.service, "peers_srv_interval": "1",
            "peers": REFUSING_URL, "console": "off", "search": "auto",
            "share": "off", "share_url": "https://files.example",
            "cors_origins": "https://app.example", "replica_only": "off",
            "reject_local_writes": "off", "jwt_expiry": "60", "sync_interval": "1",
            "failure_detector": "", "replace_after": "10", "auto_sync": "on",
            "consistency": "eventual", "ack_timeout": "1", "compression": "gzip",
            "bandwidth_limit": "1000", "gc_interval": "1", "tombstone_retention": "1d",
            "upload_limit": "1000", "scrub_interval": "7",
            "keep_versions": "1d", "announce": "off", "thumbnails": "auto",
            "public_port": str(free_port()), "acme_directory": "https://acme.example/dir",
            "advertise_url": "https://nas.example", "config": str(tmp_path / "aeorsync.toml"),
        }  # fmt: skip
        shared = {
            "store": "shared", "postgres": database.conninfo, "s3": bucket.url,
            "s3_credentials": str(tmp_path / "bucket.json"), "own_url": REFUSING_URL,
            "auth": f"file://{tmp_path / 'shared/identity'}", "tls_cert": cert, "tls_key": key,
            "trusted_proxies": "127.0.0.1", "cluster_ca": cert,
            "oidc_issuer": REFUSING_URL, "oidc_client_id": "nas", "oidc_groups": "all=view:/",
            "oidc_admit": "all", "oidc_own_folders": "on",
            "oidc_url": "https://nas.example", "oidc_client_secret_file": str(tmp_path / "oidc"),
        }  # fmt: skip
        others = {"data", "host", "port", "log_format", "join", "join_token", "fingerprint"}
        assert {one.name for one in SETTINGS} == alone.keys() | shared.keys() | others
        for place, settings in (("alone", alone), ("shared", shared)):
            given = {f"AEORSYNC_{name.upper()}": value for name, value in settings.items()}
            with Service(tmp_path / place / "data.aeorsync", **given) as node:
                assert node.key
                wait_until(lambda: names.query_count > 0)
                assert node.stop() == 0


def test_older_unit_without_netlink_causes_a_warning_but_the_node_works(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    unit = tmp_path / "old.service"
    unit.write_text(NODE.read_text().replace(" AF_NETLINK", ""))
    monkeypatch.setattr(Service, "unit", unit)
    with Service(tmp_path / "state/data.aeorsync", "--tls", "auto") as node:
        assert "a systemd unit needs AF_NETLINK" in node.log
        node.put("/a.txt", b"ripe banana")
        wait_until(lambda: finds(node, "banana"))


def test_folders_sync_under_the_restrictions_of_their_unit(tmp_path: Path) -> None:
    notes = tmp_path / "notes"
    notes.mkdir()
    (notes / "a.txt").write_text("1")
    config = tmp_path / "aeorsync.toml"
    with NodeProcess(tmp_path / "data") as node:
        config.write_text(f'[[sync]]\nlocal = "{notes}"\nremote = "{node.url}/notes"\n')
        environment = {**os.environ, "HOME": str(tmp_path), "AEORSYNC_KEY": node.key or ""}
        command = [*under(FOLDERS, tmp_path), "sync", "--all", "--watch", "--config", str(config)]
        with (tmp_path / "log").open("wb") as log:
            keeper = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
        try:
            wait_until(lambda: node.read("/notes/a.txt") == b"1")
            (notes / "a.txt").write_text("22")
            wait_until(lambda: node.read("/notes/a.txt") == b"22")
        finally:
            keeper.terminate()
            assert keeper.wait() == 0
