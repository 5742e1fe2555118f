"""`aeorsync start` with a mock server: settings, exit codes and errors."""

import re
import runpy
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
import typer
from typer.testing import CliRunner

from aeorsync import __version__
from aeorsync.cli.main import app
from aeorsync.config.settings import SETTINGS, AuthMode, Exit, Settings
from aeorsync.core.addresses import SrvService
from aeorsync.core.replication.topology import Topology
from aeorsync.errors import NotFoundError, StartupError
from aeorsync.wire.compression import Encoding
from tests.support.commands.in_process import Call
from tests.support.messages import assert_mentions


@pytest.fixture
def serve(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Replace the function that runs a node with a mock."""
    server = Mock(**{"run.return_value": Exit.OK}, Ready=object)
    monkeypatch.setitem(sys.modules, "aeorsync.node.server.node", server)
    return server.run


def test_start_hands_the_settings_to_the_server(
    aeorsync: Call, serve: Mock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AEORSYNC_SYNC_INTERVAL", "5")
    flags = [
        "-D",
        "nodeA",
        "--auth=no",
        "--host=127.0.0.1",
        "-p0",
        "--peers=http://b:1,http://c:1",
    ]
    aeorsync("start", *flags)
    settings = serve.call_args.args[0]
    assert (settings.data, settings.auth, settings.port) == (Path("nodeA"), AuthMode.DISABLED, 0)
    assert (settings.peers, settings.sync_interval) == (("http://b:1", "http://c:1"), 5)


FLAGS = {
    "data": ("d", Path("d")),
    "auth": ("file:///id", AuthMode.FILE),
    "host": ("::1", "::1"),
    "port": ("1", 1),
    "cluster_port": ("2", 2),
    "cluster_token": ("u", "u"),
    "admin_token": ("v", "v"),
    "advertise_url": ("http://a:1", "http://a:1"),
    "announce": ("off", False),
    "name": ("nas", "nas"),
    "zone": ("attic", "attic"),
    "topology": ("explicit", Topology.EXPLICIT),
    "peers_srv": ("_a._tcp.b@127.0.0.1:5", SrvService("_a._tcp.b", "127.0.0.1", 5)),
    "peers_srv_interval": ("7", 7),
    "peers": ("http://b:1", ("http://b:1",)),
    "join": ("http://c:1", "http://c:1"),
    "join_token": ("t", "t"),
    "tls_cert": ("cert", Path("cert")),
    "tls_key": ("key", Path("key")),
    "fingerprint": ("0a" * 32, "0a" * 32),
    "cors_origins": ("http://d:1", ("http://d:1",)),
    "console": ("off", False),
    "share": ("off", False),
    "share_url": ("https://files.example", "https://files.example"),
    "trusted_proxies": ("::1", ("::1/128",)),
    "cluster_ca": ("ca", Path("ca")),
    "replica_only": ("on", True),
    "reject_local_writes": ("off", False),
    "jwt_expiry": ("61", 61),
    "log_format": ("json", "json"),
    "sync_interval": ("2", 2),
    "replace_after": ("60", 60),
    "auto_sync": ("off", False),
    "consistency": ("quorum", "quorum"),
    "ack_timeout": ("7", 7),
    "compression": ("gzip", Encoding.GZIP),
    "bandwidth_limit": ("9", 9),
    "upload_limit": ("8", 8),
    "gc_interval": ("3", 3),
    "scrub_interval": ("90", 90),
    "tombstone_retention": ("3h", 10_800),
    "keep_versions": ("0", 0),
    "search": ("off", False),
    "thumbnails": ("off", False),
    "public_port": ("8443", 8443),
    "acme_directory": ("https://acme.example/dir", "https://acme.example/dir"),
}
"""The command-line text of each setting, and its parsed value."""


def test_every_flag_in_the_settings_table_is_accepted(
    aeorsync: Call, serve: Mock, tmp_path: Path
) -> None:
    (tmp_path / "node.toml").write_text("")
    texts = {"store": "embedded", "postgres": "", "s3": "", "own_url": "", "tls": "off"}
    texts |= {"config": "node.toml"} | {name: text for name, (text, _) in FLAGS.items()}
    meant = {name: value for name, (_, value) in FLAGS.items()}
    for which in range(max(len(setting.flags) for setting in SETTINGS)):
        flags = {
            one.flags[which % len(one.flags)]: texts[one.name] for one in SETTINGS if one.flags
        }
        aeorsync("start", *(word for pair in flags.items() for word in pair))
        assert serve.call_args.args[0] == Settings(identity_file=Path("/id"), **meant)


def test_the_exit_code_of_the_server_is_that_of_the_process(aeorsync: Call, serve: Mock) -> None:
    serve.return_value = Exit.PORT_IN_USE
    aeorsync("start", code=Exit.PORT_IN_USE)


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (StartupError("the folder is in use by process 7", Exit.DATA_LOCKED), Exit.DATA_LOCKED),
        (NotFoundError("the folder is in use by process 7"), Exit.FAILED),
    ],
)
def test_a_known_error_prints_one_line_and_sets_its_exit_code(
    aeorsync: Call, serve: Mock, error: Exception, code: int
) -> None:
    serve.side_effect = error
    output = aeorsync("start", code=code)
    assert output.err == "error: the folder is in use by process 7\n"
    assert output.out == ""


def test_errors_escape_control_characters_and_mask_keys(aeorsync: Call, serve: Mock) -> None:
    serve.side_effect = StartupError("[red]a\x1b[2J\nb[/red] aeor_k_0123", Exit.FAILED)
    assert (
        aeorsync("start", code=Exit.FAILED).err == "error: [red]a\\x1b[2J\\nb[/red] aeor_k_***\n"
    )


def test_an_invalid_setting_prints_a_one_line_error(aeorsync: Call) -> None:
    [line] = aeorsync("start", "--port", "x", code=Exit.CONFIG).err.splitlines()
    assert_mentions(line, "error: --port: 'x'", "0 to 65535")


def test_an_unexpected_error_is_reported_as_a_bug_without_a_traceback(
    aeorsync: Call, serve: Mock
) -> None:
    serve.side_effect = ValueError("oh")
    logged, printed = aeorsync("start", code=Exit.FAILED).err.splitlines()
    assert "unexpected error" in logged
    assert_mentions(printed, "error: ValueError: oh", "bug", "AEORSYNC_DEBUG=1")


def test_a_permission_error_is_not_reported_as_a_bug(aeorsync: Call, serve: Mock) -> None:
    serve.side_effect = PermissionError(13, "Permission denied", "/unit")
    assert aeorsync("start", code=Exit.FAILED).err == "error: /unit: Permission denied\n"


def test_a_bug_shows_its_traceback_in_debug_mode(
    aeorsync: Call, serve: Mock, monkeypatch: pytest.MonkeyPatch
) -> None:
    serve.side_effect = ValueError("oh")
    monkeypatch.setenv("AEORSYNC_DEBUG", "1")
    output = aeorsync("start", code=Exit.FAILED).err
    assert "Traceback (most recent call last)" in output
    assert output.endswith("error: ValueError: oh (this is a bug)\n")


def test_the_help_fits_one_screen_and_help_all_lists_every_command() -> None:
    lines = CliRunner().invoke(app, ["--help"]).output.splitlines()
    assert (lines[0], len(lines) <= 24, max(map(len, lines)) <= 80) == ("Start here:", True, True)
    assert {"backup", "status", "users", "cluster", "notify"} <= {
        line.split()[0] for line in lines
    }
    listed = CliRunner().invoke(app, ["help", "all"]).output.split()
    commands = typer.main.get_group(app).commands
    assert [name for name in commands if not commands[name].hidden and name not in listed] == []


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("help all", ["trigger"]),
        ("cluster --help", ["pull", "peer", "push"]),
        ("start --help", ["--cluster-port", "--cluster-token", "--admin-token"]),
    ],
)
def test_what_exists_for_other_systems_is_the_last_group_of_the_help(
    arguments: str, expected: list[str]
) -> None:
    output = CliRunner().invoke(app, arguments.split()).output
    before, _, after = output.partition("\nFor compatibility with other systems:\n")
    group, _, epilog = after.partition("\n\n")
    row_name = re.compile(r"^  (\S+)", re.MULTILINE)
    assert row_name.findall(group) == expected
    assert set(row_name.findall(before)).isdisjoint(expected)
    assert set(row_name.findall(epilog)) <= {"aeorsync"}  # only examples follow
    help_all = " ".join(CliRunner().invoke(app, ["help", "all"]).output.split())
    assert_mentions(help_all.partition("other systems:")[2], *expected)


def test_the_help_names_every_flag_and_variable_and_gives_examples() -> None:
    result = CliRunner().invoke(app, ["start", "--help"])
    assert result.exit_code == 0
    for setting in SETTINGS:
        for name in (*setting.flags, setting.env):
            assert (name in result.output) is bool(setting.flags)
    assert "aeorsync start -D nodeA.aeorsync" in result.output


def test_python_m_runs_the_same_command(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", ["aeorsync", "--version"])
    with pytest.raises(SystemExit) as stop:
        runpy.run_module("aeorsync", run_name="__main__")
    assert stop.value.code == 0
    assert capsys.readouterr().out == f"aeorsync {__version__}\n"
