"""The user learns which ignore rules of other sync tools are taken over, and which are not."""

from pathlib import Path

import pytest

from aeorsync.cli.devices.ignore_rules import offer_ignore_rules
from aeorsync.config.values import CommandError


def test_own_rules_stay_last_and_untranslatable_lines_are_named(tmp_path: Path, capsys) -> None:
    (tmp_path / ".stignore").write_text("#include more\n*.{a,b}\n")
    (tmp_path / "more").write_text("/tax")
    (tmp_path / ".aeorsyncignore").write_text("own")
    for _ in range(2):
        offer_ignore_rules(tmp_path, assume_yes=True)
    assert (tmp_path / ".aeorsyncignore").read_text() == "# From .stignore\n/tax\nown"
    assert "has no effect: *.{a,b}" in capsys.readouterr().err


def test_without_a_terminal_nothing_is_written_and_the_user_is_told(tmp_path, capsys) -> None:
    (tmp_path / ".stignore").write_text("tax")
    offer_ignore_rules(tmp_path, assume_yes=False)
    assert "no terminal" in capsys.readouterr().err
    assert not (tmp_path / ".aeorsyncignore").exists()


@pytest.mark.parametrize("content", [b"a\n#include missing", b"B\xfccher"])
def test_unreadable_rules_stop_the_first_upload(tmp_path: Path, content: bytes) -> None:
    (tmp_path / ".stignore").write_bytes(content)
    with pytest.raises(CommandError, match="Nothing was uploaded"):
        offer_ignore_rules(tmp_path, assume_yes=True)
    assert not (tmp_path / ".aeorsyncignore").exists()


def test_a_file_outside_the_folder_is_not_copied_into_the_rules(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("password")
    (tmp_path / "d").mkdir()
    (tmp_path / "d/.stignore").write_text("#include ../secret")
    with pytest.raises(CommandError, match="out of the folder"):
        offer_ignore_rules(tmp_path / "d", assume_yes=True)
