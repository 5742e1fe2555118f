"""The settings of single sign-on are complete and encrypted, or the error names the setting."""

import pytest

from aeorsync.config.settings import load
from aeorsync.core.auth.sso_settings import GroupFolder
from aeorsync.errors import StartupError

REQUIRED = {"ISSUER": "https://id.example/", "CLIENT_ID": "us", "URL": "https://files.example"}


def load_with(flags=None, **changes):
    variables = {f"AEORSYNC_OIDC_{name}": text for name, text in (REQUIRED | changes).items()}
    return load(flags or {}, variables).sso


def test_groups_are_read_from_the_file(tmp_path):
    config = tmp_path / "aeorsync.toml"
    config.write_text('[auth.oidc]\ngroups = ["/a b=edit:/Our files", "all=view:/Our files"]\n')
    settings = load_with({"config": str(config)})
    assert settings.groups == (
        GroupFolder("/a b", "edit", "/Our files"),
        GroupFolder("all", "view", "/Our files"),
    )
    assert settings.redirect_uri == "https://files.example/console/"


def test_the_id_of_an_account_never_changes_and_depends_on_the_issuer():
    assert str(load_with().account_id("1")) == "03d8ee86-2377-4db8-9266-ca47bb10cca7"
    assert load_with(ISSUER="https://other.example").account_id("1") != load_with().account_id("1")


@pytest.mark.parametrize(
    ("name", "text"),
    [
        *((name, "") for name in REQUIRED),
        ("ISSUER", "http://id.example"),
        ("URL", "http://files.example"),
        ("URL", "https://files.example/console"),
        ("GROUPS", "family"),
        ("GROUPS", "admins=own:/"),
        ("GROUPS", "family=view:/a/../../b"),
    ],
)
def test_a_missing_or_invalid_setting_is_named(name, text):
    with pytest.raises(StartupError, match=f"AEORSYNC_OIDC_{name}"):
        load_with(**{name: text})


def test_the_admitted_accounts_are_a_list():
    assert load_with(ADMIT="family, @home.example").admit == ("family", "@home.example")


def test_single_sign_on_needs_the_console():
    with pytest.raises(StartupError, match="--console off"):
        load_with({"console": "off"})
