"""Tests for node settings from flags, environment variables and the config file."""

import re
from collections.abc import Mapping
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import settings as examples
from hypothesis import strategies as st

from aeorsync.config.settings import (
    SETTINGS,
    AuthMode,
    Exit,
    Profile,
    Profiles,
    Settings,
    is_loopback,
    load,
    misspelled_variable_warnings,
    resolve_target,
)
from aeorsync.config.switches import is_debug_enabled
from aeorsync.config.values import has_forbidden_character
from aeorsync.core.replication.failure_detector import DetectorSettings
from aeorsync.errors import StartupError
from tests.support.messages import assert_mentions


def load_settings(environment: Mapping[str, str] | None = None, /, **flags: str) -> Settings:
    return load(flags, environment or {})


def load_error(environment: Mapping[str, str] | None = None, /, **flags: str) -> str:
    with pytest.raises(StartupError) as caught:
        load_settings(environment, **flags)
    assert caught.value.exit_code == Exit.CONFIG
    return caught.value.message


def load_error_or_none(**flags: str) -> str | None:
    """Return why the flags are refused; None if they are not."""
    try:
        load_settings(**flags)
    except StartupError as error:
        return error.message
    return None


def write_config(folder: Path, text: str) -> str:
    file = folder / "node.toml"
    file.write_text(text)
    return str(file)


def test_unset_settings_have_the_documented_defaults() -> None:
    assert load_settings() == Settings(
        data=Path("data.aeorsync"),
        auth=AuthMode.SELF,
        identity_file=None,
        host="0.0.0.0",  # noqa: S104  # the documented default
        port=6830,
        advertise_url=None,
        peers=(),
        join=None,
        join_token=None,
        tls_cert=None,
        tls_key=None,
        cluster_ca=None,
        jwt_expiry=604_800,
        log_format="pretty",
        sync_interval=30,
        replace_after=600,
        tombstone_retention=30 * 24 * 3600,
    )


def test_a_flag_wins_over_the_environment_and_that_over_the_file(tmp_path: Path) -> None:
    file = write_config(tmp_path, "[server]\nport = 1001\n")
    environment = {"AEORSYNC_CONFIG": file}
    assert load_settings(environment).port == 1001
    assert load_settings(environment | {"AEORSYNC_PORT": "1002"}).port == 1002
    assert load_settings(environment | {"AEORSYNC_PORT": "1002"}, port="1003").port == 1003
    assert load_settings({"AEORSYNC_CONFIG": "/nowhere"}, config=file).port == 1001
    assert load_settings({"AEORSYNC_REPLACE_AFTER": "60"}).replace_after == 60


def test_an_empty_variable_is_not_set_and_an_empty_flag_unsets() -> None:
    assert load_settings({"AEORSYNC_PORT": "", "AEORSYNC_DATA": ""}) == load_settings()
    assert load_settings({"AEORSYNC_PEERS": "http://a:1"}, peers="").peers == ()
    assert (
        load_settings({"AEORSYNC_ADVERTISE_URL": "http://a:1"}, advertise_url="").advertise_url
        is None
    )


FULL = """
[server]
host = "127.0.0.1"
port = 0
log_format = "json"
advertise_url = "https://a.example/"
tls = { cert = "cert.pem", key = "key.pem" }
cors.origins = ["https://a.example"]
[auth]
mode = "disabled"
jwt_expiry_seconds = 60
[storage]
database = "nodeA.aeorsync"
[cluster]
peers = ["http://b:1", "http://c:1/"]
join = "http://b:1"
sync_interval_seconds = 3600
replace_after_seconds = 3600
"""


def test_every_key_of_a_full_file_is_taken(tmp_path: Path) -> None:
    assert load_settings(
        {"AEORSYNC_JOIN_TOKEN": "secret"}, config=write_config(tmp_path, FULL)
    ) == Settings(
        data=Path("nodeA.aeorsync"),
        auth=AuthMode.DISABLED,
        identity_file=None,
        host="127.0.0.1",
        port=0,
        advertise_url="https://a.example",
        peers=("http://b:1", "http://c:1"),
        join="http://b:1",
        join_token="secret",
        tls_cert=Path("cert.pem"),
        tls_key=Path("key.pem"),
        cluster_ca=None,
        cors_origins=("https://a.example",),
        jwt_expiry=60,
        log_format="json",
        sync_interval=3600,
        replace_after=3600,
        tombstone_retention=30 * 24 * 3600,
    )


def test_peers_may_be_a_comma_separated_string_and_are_deduplicated(tmp_path: Path) -> None:
    file = write_config(tmp_path, '[cluster]\npeers = "http://b:1, http://a:1,http://b:1/,,"\n')
    assert load_settings(config=file).peers == ("http://b:1", "http://a:1")


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("[server]\nprot = 1\n", ["'server.prot'", "did you mean 'server.port'"]),
        ("[sever]\nport = 1\n", ["'sever'", "did you mean 'server"]),
        ("port = 1\n", ["'port'", "did you mean 'server.port'"]),
        ("[server.tls]\ncret = 'x'\n", ["'server.tls.cret'", "did you mean 'server.tls.cert'"]),
        ("[cluster]\njoin_token = 'x'\n", ["'cluster.join_token'"]),
        ("[zzzzzzzz]\n", ["'zzzzzzzz'", "known are", "server.port"]),
        ("[server]\nport = '6830'\n", ["server.port", "must be a whole number"]),
        ("[server]\nport = true\n", ["server.port", "must be a whole number"]),
        ("[server]\nport = 1.5\n", ["server.port", "must be a whole number"]),
        ("[server]\nhost = 1\n", ["server.host", "must be a string"]),
        ("server = 1\n", ["'server'"]),
        ("[server.port]\nx = 1\n", ["server.port", "must be a whole number"]),
        ("[auth]\nmode = false\n", ["auth.mode", "must be a string"]),
        ("[cluster]\npeers = [1]\n", ["cluster.peers", "list of strings"]),
        ("[cluster]\npeers = ['http://a,http://b']\n", ["cluster.peers", "a list of strings"]),
        ("[cluster]\npeers = 1\n", ["cluster.peers", "list of strings"]),
        ("[server]\nport = 65536\n", ["server.port", "0 to 65535"]),
        ("[server\n", ["not TOML"]),
        ("x = " + "[" * 5000, ["not TOML"]),
        ("x = " + "9" * 5000, ["not TOML"]),
        ("#" * (1 << 20) + "\n", ["larger than"]),
    ],
    ids=lambda one: one[:40] if isinstance(one, str) else "",
)
def test_invalid_config_file_error_names_the_file_and_the_key(
    tmp_path: Path, text: str, words: list[str]
) -> None:
    message = load_error(config=write_config(tmp_path, text))
    for word in ["node.toml", *words]:
        assert word in message


def test_config_with_a_bom_and_crlf_is_read(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_bytes("# caf\u00e9\r\n[server]\r\nport = 1001\r\n".encode("utf-8-sig"))
    assert load({"config": str(file)}, {}).port == 1001
    assert load({}, {"AEORSYNC_PORT": "1001\r"}).port == 1001
    file.write_bytes("[server]\nhost = 'caf\u00e9'\n".encode("latin-1"))
    assert_mentions(load_error(config=str(file)), f"{file}: line 2", "UTF-8")


def test_a_file_that_cannot_be_read_is_refused(tmp_path: Path) -> None:
    assert "No such file" in load_error(config=str(tmp_path / "missing.toml"))
    assert "cannot read" in load_error(config=str(tmp_path))
    assert "--config" in load_error(config="a\0b")


@examples(max_examples=25)
@given(st.text() | st.sampled_from(["[server]", "port = ", "[[", "'", "\0"]).map(lambda t: t * 3))
def test_no_file_raises_anything_but_a_startup_error(
    tmp_path_factory: pytest.TempPathFactory, text: str
) -> None:
    file = tmp_path_factory.getbasetemp() / "garbage.toml"
    file.write_bytes(text.encode("utf-8", "surrogatepass"))
    load_error_or_none(config=str(file))


@given(
    name=st.sampled_from([s.name for s in SETTINGS if s.name != "host"]), text=st.text(max_size=40)
)
def test_no_value_raises_anything_but_a_startup_error_that_says_where(
    name: str, text: str
) -> None:
    setting = next(s for s in SETTINGS if s.name == name)
    message = load_error_or_none(host="127.0.0.1", **{name: text})
    # Settings that depend on another setting or name a file may fail for other reasons.
    if message is not None and name not in {"config", "join", "tls_cert", "tls_key"}:
        assert message.startswith(setting.flag)


@pytest.mark.parametrize(
    ("text", "mode", "file"),
    [
        ("self", AuthMode.SELF, None),
        ("./", AuthMode.SELF, None),
        ("disabled", AuthMode.DISABLED, None),
        ("false", AuthMode.DISABLED, None),
        ("False", AuthMode.DISABLED, None),
        ("null", AuthMode.DISABLED, None),
        ("no", AuthMode.DISABLED, None),
        ("0", AuthMode.DISABLED, None),
        ("file:///etc/Aeor/id", AuthMode.FILE, Path("/etc/Aeor/id")),
        ("file://id", AuthMode.FILE, Path("id")),
    ],
)
def test_auth_modes(text: str, mode: AuthMode, file: Path | None) -> None:
    settings = load_settings(auth=text, host="127.0.0.1")
    assert (settings.auth, settings.identity_file) == (mode, file)


INVALID_VALUES = {
    "auth": ("not", ["", "selff", "true", "1", "off", "file://", "file:/x", "/x"]),
    "host": (
        "address",
        ["", "127.0.0.1:6830", "a b", "http://a", "::1:zz", "a/b", "a\nb", "::1%a\n"],
    ),
    "data": ("name of a file", ["", "a\nb", "a\0b", "\x1b[2J"]),
    "name": ("not a name", ["a\x1b[2J"]),
    "log_format": ("pretty or json", ["xml"]),
    "tombstone_retention": (
        "like 30d, 12h",
        ["", "0s", "3651d", "10", "d", "1w", "-1d", "1.5h", "1h30m", "٣d"],
    ),
    "cors_origins": (
        "not",
        ["app.example", "https://app.example/", "https://app.example/x", "null"],
    ),
    "trusted_proxies": ("network", ["localhost", "10.0.0.1/8", "1.2.3.4:80", "*"]),
}
"""For each setting, the expected error text and some invalid values."""


@pytest.mark.parametrize("name", INVALID_VALUES)
def test_an_invalid_value_is_rejected_with_its_flag(name: str) -> None:
    flag = next(setting.flag for setting in SETTINGS if setting.name == name)
    reason, texts = INVALID_VALUES[name]
    for text in texts:
        message = load_error(**{"host": "127.0.0.1", name: text})
        assert (message.startswith(flag), reason in message, message.isprintable()) == (True,) * 3


def test_the_error_for_an_unknown_auth_mode_lists_the_valid_ones() -> None:
    message = load_error({"AEORSYNC_AUTH": "nope"})
    assert message.startswith("AEORSYNC_AUTH: 'nope'")
    for word in ["self", "./", "disabled", "false", "null", "no", "0", "file://"]:
        assert word in message


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1", "127.9.9.9", "::1", "[::1]"])
def test_auth_may_be_disabled_on_loopback_but_not_behind_a_proxy(host: str) -> None:
    settings = load_settings(auth="disabled", host=host)
    assert settings.auth is AuthMode.DISABLED
    assert is_loopback(settings.host)
    assert "auth is disabled" in load_error(auth="no", host=host, trusted_proxies="127.0.0.1")


@pytest.mark.parametrize(
    "host",
    ["0.0.0.0", "::", "10.0.0.1", "example.org", "127.1", "localhost.example", "128.0.0.1"],  # noqa: S104  # refused
)
def test_auth_cannot_be_disabled_on_a_non_loopback_host(host: str) -> None:
    assert "auth is disabled" in load_error(auth="no", host=host)


@pytest.mark.parametrize(
    ("name", "low", "high"),
    [
        ("port", 0, 65_535),
        ("jwt_expiry", 60, 2_419_200),
        ("sync_interval", 1, 3600),
        ("gc_interval", 0, 8760),
        ("scrub_interval", 0, 3650),
    ],
)
def test_a_number_is_taken_within_its_range_only(name: str, low: int, high: int) -> None:
    for good in (low, high):
        assert getattr(load_settings(**{name: str(good)}), name) == good
    for bad in (low - 1, high + 1, "", "abc", "1_0", " 7", "+7", "7.0", "\u0667", "9" * 5000):
        assert f"{low} to {high}" in load_error(**{name: str(bad)})


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("1s", 1), ("90m", 5400), ("12H", 43_200), (" 30d ", 2_592_000), ("3650d", 315_360_000)],
)
def test_a_time_is_a_number_with_a_unit(text: str, seconds: int) -> None:
    assert load_settings(tombstone_retention=text).tombstone_retention == seconds


@pytest.mark.parametrize(
    ("text", "url"),
    [
        ("http://a:6830", "http://a:6830"),
        ("https://a.example/", "https://a.example"),
        ("http://a:1/prefix//", "http://a:1/prefix"),
        ("HTTP://A.Example:1", "http://a.example:1"),
        (" http://a:1 ", "http://a:1"),
        ("http://[::1]:6830/", "http://[::1]:6830"),
    ],
)
def test_a_url_has_one_normal_form(text: str, url: str) -> None:
    assert load_settings(advertise_url=text).advertise_url == url
    assert load_settings(peers=text).peers == (url,)
    assert load_settings(join=text, join_token="t").join == url


@pytest.mark.parametrize(
    "text",
    [
        *("a:6830", "localhost", "ftp://a", "file:///x", "http://", "http:///x", "http://:80"),
        *("http://a:99999", "http://a:x", "http://[::1", "http://a b", "http://a/b c"),
        *("http://a\n.example", "http://a?x=1", "http://a#x", "http://a<b", "http://İ"),
    ],
)
def test_invalid_node_url_is_rejected(text: str) -> None:
    for name in ("advertise_url", "peers", "join"):
        assert f"--{name.replace('_', '-')}" in load_error(**{name: text})


@pytest.mark.parametrize(
    "text", ["http://me:hunter2@a", "ftp://me:hunter2@a", "http://me:hunter2@a:x"]
)
def test_a_password_in_a_url_is_refused_and_not_repeated(text: str) -> None:
    message = load_error(peers=text)
    assert "password" in message
    assert "hunter2" not in message


def test_joining_needs_a_token_which_is_never_shown() -> None:
    assert "AEORSYNC_JOIN_TOKEN" in load_error(join="http://a:1")
    assert "AEORSYNC_JOIN_TOKEN" in load_error(join="http://a:1", join_token="  ")
    assert load_settings({"AEORSYNC_JOIN_TOKEN": " t\n"}, join="http://a:1").join_token == "t"
    assert "hunter2" not in repr(load_settings(join="http://a:1", join_token="hunter2"))


@pytest.mark.parametrize(
    "text",
    ["cluster.token = 4711", "cluster.admin_token = ['4711']", "storage.postgres.pw = 4711"],
)
def test_a_secret_of_the_wrong_type_is_not_repeated(tmp_path: Path, text: str) -> None:
    assert load_error(config=write_config(tmp_path, text)).endswith("must be a string")


def test_secret_can_be_read_from_a_file(tmp_path: Path) -> None:
    file = tmp_path / "secret"
    joining = {"AEORSYNC_JOIN_TOKEN_FILE": str(file)}
    assert "AEORSYNC_JOIN_TOKEN_FILE" in load_error(joining, join="http://a:1")
    file.write_text("aeor_k_filed\r\n")
    assert load_settings(joining, join="http://a:1").join_token == "aeor_k_filed"
    assert load_settings(joining, join="http://a:1", join_token="given").join_token == "given"
    assert resolve_target(None, None, {"AEORSYNC_KEY_FILE": str(file)}).key == "aeor_k_filed"
    assert list(misspelled_variable_warnings(joining)) == []


def test_a_node_joins_with_the_key_of_the_login(tmp_path: Path) -> None:
    home = {"XDG_CONFIG_HOME": str(tmp_path)}
    Profiles.for_current_user(home).save(Profile("default", "http://a:1", "aeor_k_stored"))
    assert load_settings(home, join="http://a:1/").join_token == "aeor_k_stored"
    assert load_settings(home, join="http://a:1", join_token="given").join_token == "given"
    assert "aeorsync login http://b:1" in load_error(home, join="http://b:1")


def test_a_certificate_needs_its_key() -> None:
    assert "--tls-cert and --tls-key" in load_error(tls_cert="a.pem")
    assert "--tls-cert and --tls-key" in load_error(tls_key="a.pem")
    assert load_settings(tls_cert="a.pem", tls_key="b.pem").tls_key == Path("b.pem")


def test_a_tilde_is_the_home_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/home/me")
    assert load_settings(data="~/x").data == Path("/home/me/x")
    assert "/home/me/x.toml" in load_error({"AEORSYNC_CONFIG": "~/x.toml"})
    assert "--database" in load_error(data="~nobody-of-that-name/x")


def test_tombstone_retention_comes_from_a_variable_or_the_file(tmp_path: Path) -> None:
    assert load_settings({"AEORSYNC_TOMBSTONE_RETENTION": "2h"}).tombstone_retention == 7200
    file = write_config(tmp_path, '[storage]\ntombstone_retention = "3h"')
    assert load_settings(config=file).tombstone_retention == 10_800


def test_the_former_name_of_tombstone_retention_is_refused(tmp_path: Path) -> None:
    assert "AEORSYNC_TOMBSTONE_RETENTION" in load_error({"AEORSYNC_GRAVE_RETENTION": "365d"})
    file = write_config(tmp_path, '[storage]\ngrave_retention = "365d"')
    assert "rename it to storage.tombstone_retention" in load_error(config=file)


def test_the_numbers_of_the_failure_detector_come_from_a_variable_or_a_table(
    tmp_path: Path,
) -> None:
    file = write_config(
        tmp_path, "[cluster.failure_detector]\nphi_threshold = 12\nsuspicion_s = 8\n"
    )
    assert load_settings(config=file).failure_detector == DetectorSettings(
        phi_threshold=12, suspicion_s=8
    )
    variable = {"AEORSYNC_FAILURE_DETECTOR": "samples=20, heartbeat_s = 2"}
    wanted = DetectorSettings(samples=20, heartbeat_s=2)
    assert load_settings(variable, config=file).failure_detector == wanted
    assert load_settings().failure_detector == DetectorSettings()


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("phi_treshold=12", "did you mean 'phi_threshold'?"),
        ("phi_threshold", "1 to 300"),
        ("suspicion_s=1", "2 to 3600"),
        ("12", "there is no number '12'"),
    ],
)
def test_invalid_failure_detector_setting_is_rejected_by_name(text: str, reason: str) -> None:
    message = load_error({"AEORSYNC_FAILURE_DETECTOR": text})
    assert message.startswith("AEORSYNC_FAILURE_DETECTOR")
    assert reason in message


def test_debug_variable_enables_debugging() -> None:
    assert is_debug_enabled({"AEORSYNC_DEBUG": "1"})
    assert not is_debug_enabled({"AEORSYNC_DEBUG": "0"})
    assert not is_debug_enabled({})


def test_cors_origins_are_normalized_and_deduplicated() -> None:
    origins = "https://App.example, http://localhost:3000,https://app.example"
    settings = load_settings({"AEORSYNC_CORS_ORIGINS": origins})
    assert settings.cors_origins == ("https://app.example", "http://localhost:3000")
    assert load_settings(cors_origins="*").cors_origins == ("*",)


def test_proxies_are_addresses_or_networks() -> None:
    settings = load_settings(trusted_proxies="127.0.0.1, ::1,10.0.0.0/8, 127.0.0.1/32")
    assert settings.trusted_proxies == ("127.0.0.1/32", "::1/128", "10.0.0.0/8")


def test_a_misspelled_variable_gets_a_warning_and_unrelated_ones_do_not() -> None:
    told = list(
        misspelled_variable_warnings(
            {"AEORSYNC_DATABASE": "x", "AEORSYNC_PORT": "1", "AEORSYNC_HOME": "y"}
        )
    )
    [warning] = told
    assert re.findall(r"AEORSYNC_\w+", warning) == ["AEORSYNC_DATABASE", "AEORSYNC_DATA"]


def test_only_control_characters_line_breaks_and_surrogates_are_forbidden_in_names() -> None:
    forbidden = {code for code in range(0x10000) if has_forbidden_character(f"a{chr(code)}")}
    assert forbidden == {*range(0x20), *range(0x7F, 0xA0), 0x2028, 0x2029, *range(0xD800, 0xE000)}
