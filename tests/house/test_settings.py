"""Each setting has unique names, and is known to the tests of all settings."""

import re

import pytest
import yaml

from aeorsync.config.settings import SETTINGS, Exit, Setting, Settings
from aeorsync.config.switches import DEBUG_VARIABLE
from tests.support.checkout import ROOT

SETTINGS_PAGE = ROOT / "docs/reference/settings.md"


@pytest.mark.parametrize("setting", SETTINGS, ids=lambda setting: setting.name)
def test_every_setting_has_a_flag_or_a_toml_key(setting: Setting) -> None:
    assert setting.flags or setting.toml
    assert all(flag.startswith("-") for flag in setting.flags)


def test_the_docs_list_every_exit_code_and_the_debug_variable() -> None:
    assert DEBUG_VARIABLE in SETTINGS_PAGE.read_text()
    text = (ROOT / "docs/reference/exit-codes.md").read_text()
    rows = set(re.findall(r"^\|\s*`?(\d+)\b", text, re.MULTILINE))
    missing = [code.name for code in Exit if str(code.value) not in rows]
    assert missing == []


def test_every_setting_but_the_file_itself_is_a_field() -> None:
    # These make one field, `shared`.
    place = {"store", "postgres", "s3", "s3_credentials", "own_url"}
    names = {setting.name for setting in SETTINGS} - {"config"} - place | {"shared"}
    names = {"sso" if name.startswith("oidc_") else name for name in names}
    # `merge` is a one-time flag and never appears in a config file.
    assert names == set(Settings.__struct_fields__) - {"identity_file", "merge"}


def test_no_two_settings_share_a_flag_a_variable_or_a_key() -> None:
    for names in (
        [flag for setting in SETTINGS for flag in setting.flags],
        [setting.env for setting in SETTINGS],
        [setting.toml for setting in SETTINGS if setting.toml],
    ):
        assert len(names) == len(set(names))


@pytest.mark.parametrize("file", ["compose.yaml", "docker/compose.yaml"])
def test_each_variable_in_a_compose_file_is_a_setting(file: str) -> None:
    known = {setting.env for setting in SETTINGS}
    for service in yaml.safe_load((ROOT / file).read_text())["services"].values():
        assert set(service["environment"]) <= known
        assert set(re.findall(r"AEORSYNC_\w+", service["healthcheck"]["test"])) <= known


def names_missing_from(test_file: str, settings) -> list[str]:
    source = (ROOT / test_file).read_text()
    return [setting.name for setting in settings if f'"{setting.name}"' not in source]


def test_the_tests_that_try_every_setting_have_a_value_for_each() -> None:
    with_flags = [setting for setting in SETTINGS if setting.flags]
    assert names_missing_from("tests/cli/test_main.py", with_flags) == []
    assert names_missing_from("tests/nodes/setup/test_service.py", SETTINGS) == []
