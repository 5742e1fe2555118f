"""Tests for how a command selects its node and key."""

from pathlib import Path

import pytest

from aeorsync.config import folders
from aeorsync.config.settings import (
    DEFAULT_URL,
    Exit,
    Profile,
    Profiles,
    TargetNode,
    resolve_target,
)
from aeorsync.config.xdg import app_directory as home_of
from aeorsync.errors import StartupError


def test_default_target_is_localhost_without_a_key() -> None:
    assert resolve_target(None, None, {}) == TargetNode(DEFAULT_URL, None)


def test_flags_win_over_the_environment() -> None:
    variables = {"AEORSYNC_URL": "http://env:1/", "AEORSYNC_KEY": " k\n"}
    assert resolve_target(None, None, variables) == TargetNode("http://env:1", "k")
    assert resolve_target("https://Flag:2", "f", variables) == TargetNode("https://flag:2", "f")
    assert resolve_target(None, "", variables).key is None


@pytest.mark.parametrize(
    ("url", "key", "origin"),
    [("node:6830", None, "--url"), (None, "a\nb", "--key"), (None, "schlüssel", "--key")],
)
def test_invalid_url_or_key_error_names_its_source(
    url: str | None, key: str | None, origin: str
) -> None:
    with pytest.raises(StartupError, match=origin) as refusal:
        resolve_target(url, key, {})
    assert refusal.value.exit_code == Exit.CONFIG


def test_a_key_is_never_shown() -> None:
    assert "secret" not in repr(resolve_target(None, "secret", {}))
    with pytest.raises(StartupError) as refusal:
        resolve_target(None, None, {"AEORSYNC_KEY": "the secret"})
    assert "secret" not in str(refusal.value)


def test_commands_trust_the_same_ca_file_as_nodes() -> None:
    assert resolve_target(None, None, {"AEORSYNC_CLUSTER_CA": "ca.pem"}).cluster_ca == Path(
        "ca.pem"
    )
    assert resolve_target(None, None, {"AEORSYNC_CLUSTER_CA": ""}).cluster_ca is None


def home_environment(tmp_path: Path, **variables: str) -> dict[str, str]:
    return {"XDG_CONFIG_HOME": str(tmp_path), **variables}


def store_profile(tmp_path: Path, name: str, url: str, key: str | None) -> None:
    Profiles.for_current_user(home_environment(tmp_path)).save(Profile(name, url, key))


def test_the_stored_login_is_the_default_target(tmp_path: Path) -> None:
    store_profile(tmp_path, "default", "http://a:1", "k1")
    store_profile(tmp_path, "work", "http://b:2", "k2")
    assert resolve_target(None, None, home_environment(tmp_path)) == TargetNode("http://a:1", "k1")
    assert resolve_target(
        None, None, home_environment(tmp_path, AEORSYNC_PROFILE="work")
    ) == TargetNode("http://b:2", "k2")
    assert resolve_target(None, None, home_environment(tmp_path), profile="work") == TargetNode(
        "http://b:2", "k2"
    )
    variables = home_environment(tmp_path, AEORSYNC_URL="http://c:3", AEORSYNC_KEY="k3")
    assert resolve_target(None, None, variables) == TargetNode("http://c:3", "k3")
    assert resolve_target(None, None, variables, profile="work") == TargetNode("http://b:2", "k2")
    assert resolve_target(None, "f", variables, profile="work") == TargetNode("http://b:2", "f")
    assert resolve_target("http://b:2", None, home_environment(tmp_path)) == TargetNode(
        "http://b:2", "k2"
    )


def test_a_stored_key_goes_to_no_other_server(tmp_path: Path) -> None:
    store_profile(tmp_path, "default", "http://a:1", "k1")
    assert resolve_target("http://evil:1", None, home_environment(tmp_path)).key is None
    assert (
        resolve_target(None, None, home_environment(tmp_path, AEORSYNC_URL="http://evil:1")).key
        is None
    )
    with pytest.raises(StartupError, match="is for http://a:1"):
        resolve_target("http://evil:1", None, home_environment(tmp_path), profile="default")


def test_unknown_profile_error_lists_the_known_profiles(
    tmp_path: Path,
) -> None:
    with pytest.raises(StartupError, match="aeorsync login"):
        resolve_target(None, None, home_environment(tmp_path), profile="work")
    store_profile(tmp_path, "home", "http://a:1", "k1")
    with pytest.raises(StartupError, match=r"AEORSYNC_PROFILE: .* known are home"):
        resolve_target(None, None, home_environment(tmp_path, AEORSYNC_PROFILE="work"))


def test_only_their_owner_can_read_stored_keys(tmp_path: Path) -> None:
    profiles = Profiles.for_current_user(home_environment(tmp_path / "new"))
    file = profiles.save(Profile("default", "http://a:1", "secret", Path("ca.pem")))
    assert file.stat().st_mode & 0o777 == 0o600
    assert file.parent.stat().st_mode & 0o077 == 0
    found = profiles.get("default")
    assert found is not None
    assert "secret" not in repr(found)
    assert found.cluster_ca == Path("ca.pem").absolute()
    file.chmod(0o640)
    with pytest.raises(StartupError, match="chmod 600"):
        profiles.all()


def test_a_malformed_profiles_file_is_rejected_without_quoting_it(tmp_path: Path) -> None:
    store_profile(tmp_path, "default", "http://a:1", "k")
    file = tmp_path / "aeorsync" / "profiles.json"
    file.write_text('{"profiles": {"default": {"url": 7, "key": "secret"')
    with pytest.raises(StartupError, match=r"line 1 .*; fix it") as refusal:
        resolve_target(None, None, home_environment(tmp_path))
    assert "secret" not in str(refusal.value)


def test_removed_key_is_also_removed_from_a_symlinked_profiles_file(tmp_path: Path) -> None:
    store_profile(tmp_path, "default", "http://a:1", "secret")
    link = tmp_path / "aeorsync/profiles.json"
    link.symlink_to(link.rename(tmp_path / "dotfile"))
    Profiles.for_current_user(home_environment(tmp_path)).remove("default")
    assert "secret" not in (tmp_path / "dotfile").read_text()


def test_profiles_are_removed_individually_and_names_are_validated(tmp_path: Path) -> None:
    store_profile(tmp_path, "a", "http://a:1", "k")
    store_profile(tmp_path, "b", "http://b:1", None)
    profiles = Profiles.for_current_user(home_environment(tmp_path))
    assert profiles.remove("a")
    assert not profiles.remove("a")
    assert [one.name for one in profiles.all()] == ["b"]
    for name in ("", "a/b", "a b", "x" * 65):
        with pytest.raises(StartupError, match="not a name"):
            profiles.save(Profile(name, "http://a:1", "k"))


def test_a_user_without_a_home_folder_has_no_profiles() -> None:
    assert Profiles.for_current_user({}).all() == []
    assert Profiles.for_current_user({"HOME": "/h", "XDG_CONFIG_HOME": "rel"}).file == Path(
        "/h/.config/aeorsync/profiles.json"
    )
    with pytest.raises(StartupError, match="XDG_CONFIG_HOME"):
        Profiles.for_current_user({}).save(Profile("a", "http://a:1", "k"))


def test_relative_xdg_directories_are_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/h")
    given = {"XDG_CONFIG_HOME": "rel", "XDG_STATE_HOME": "rel"}
    assert folders.find_config_file(None, given) == Path("/h/.config/aeorsync/aeorsync.toml")
    assert home_of("XDG_STATE_HOME", given) == Path("/h/.local/state/aeorsync")
