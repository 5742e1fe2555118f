"""No command silently drops the value of a repeated option."""

import pytest

from tests.support.commands.catalog import COMMANDS


def test_a_repeated_setting_is_overridden_with_a_warning_that_omits_its_values(capsys):
    context = COMMANDS["ls"].make_context("ls", ["--key", "secret1", "--key=secret2"])
    assert context.params["key"] == "secret2"
    warning = capsys.readouterr().err
    assert "--key" in warning
    assert "secret" not in warning


def test_lists_and_equal_values_get_no_warning(capsys):
    words = ["bo", "--read", "a", "--read", "b", "--name", "c", "--name", "c", "--json", "--json"]
    COMMANDS["users set"].make_context("set", words)
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    ("command", "option"),
    [("devices revoke", "--folder"), ("invite", "--person"), ("snapshots restore", "--path")],
)
def test_a_second_target_is_refused(command, option):
    with pytest.raises(Exception, match=f"{option} takes one value"):
        COMMANDS[command].make_context(command, ["x", option, "a", option, "b"])
