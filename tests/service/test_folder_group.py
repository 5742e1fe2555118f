"""When a change of `aeorsync.toml` counts as complete and valid."""

from pathlib import Path

import pytest

from aeorsync.config.folders import SyncSettings
from aeorsync.device.service.folder_group import SettingsFile
from aeorsync.errors import AeorError

TABLE = '[[sync]]\nlocal = "~/docs"\nremote = "http://node/docs"\n'


def settle(file: SettingsFile) -> SyncSettings | None:
    assert file.poll() is None
    return file.poll()


def test_half_of_a_file_is_not_applied_even_if_it_is_valid(tmp_path: Path) -> None:
    file = SettingsFile(tmp_path / "aeorsync.toml")
    with file.path.open("w") as writer:
        writer.write(TABLE)
        writer.flush()
        assert settle(file) is None
        writer.write('exclude = ["secret"]\n')
    settings = settle(file)
    assert settings is not None
    assert settings.folders[0].exclude == ("secret",)
    assert file.poll() is None


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (None, "cannot read"),
        (TABLE + "exclude = [", "not TOML"),
        (TABLE + 'exclude = ["[a"]', "not a valid pattern"),
        (TABLE + "bandwidth_limit = 5", "first line"),
        ('bandwidth_limit = "5M"\n' + TABLE, "kilobytes per second"),
        ("bandwidth_limit = -1\n" + TABLE, "kilobytes per second"),
    ],
)
def test_a_missing_or_invalid_file_is_reported_once(
    tmp_path: Path, text: str | None, message: str
) -> None:
    file = SettingsFile(tmp_path / "aeorsync.toml")
    if text is not None:
        file.path.write_text(text)
    with pytest.raises(AeorError, match=message):
        settle(file)
    assert file.poll() is None
