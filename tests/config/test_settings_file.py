"""The page edits aeorsync.toml without losing anything that the user wrote."""

import tomllib
from pathlib import Path

import pytest

from aeorsync.config import settings_file
from aeorsync.device.folder.scan import patterns
from aeorsync.device.service.selection import exclusion_pattern
from aeorsync.errors import StartupError

TEXT = """\
# My folders

[[sync]]
local = '/home/ada/notes'   # on the small disk
remote = "https://nas:6830/notes"
exclude = [
    "*.iso",  # too large
    # "drafts/",
]

# Work
[[sync]]
local = "/home/ada/work"
remote = "https://nas:6830/work"
"""
NOTES, WORK = Path("/home/ada/notes"), Path("/home/ada/work")


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file, which is reached through a symlink, as with a repository of dotfiles."""
    (tmp_path / "real.toml").write_text(TEXT)
    (tmp_path / "aeorsync.toml").symlink_to("real.toml")
    monkeypatch.setenv("AEORSYNC_CONFIG", str(tmp_path / "aeorsync.toml"))
    return tmp_path / "real.toml"


@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_comments_line_endings_and_the_users_patterns_are_preserved(file: Path, end: str) -> None:
    original = TEXT.replace("\n", end).encode()
    file.write_bytes(original)
    settings_file.set_exclusion(NOTES, "/Photos/", is_excluded=True)
    assert tomllib.loads(file.read_text())["sync"][0]["exclude"] == ["*.iso", "/Photos/"]
    assert set(original.splitlines(keepends=True)) < {*file.read_bytes().splitlines(keepends=True)}
    settings_file.set_exclusion(NOTES, "/Photos/", is_excluded=False)
    assert file.read_bytes() == original


def test_the_bandwidth_limit_is_a_top_level_setting(file: Path) -> None:
    settings_file.set_bandwidth_limit(500)
    assert tomllib.loads(file.read_text()) == {**tomllib.loads(TEXT), "bandwidth_limit": 500}
    settings_file.set_bandwidth_limit(0)
    assert file.read_text().split() == TEXT.split()


def test_a_concurrent_edit_by_hand_is_not_overwritten(file: Path) -> None:
    def change(document: settings_file.Document) -> None:
        file.write_text(f"{TEXT}direction = 'pull'\n")
        document["sync"][0]["profile"] = "home"

    settings_file.edit(change)
    notes, work = tomllib.loads(file.read_text())["sync"]
    assert (notes["profile"], work["direction"]) == ("home", "pull")


def test_a_file_with_an_error_is_not_changed(file: Path) -> None:
    file.write_text(f"{TEXT}exclude = [")
    with pytest.raises(StartupError, match="not TOML"):
        settings_file.set_exclusion(WORK, "/a/", is_excluded=True)
    assert file.read_text() == f"{TEXT}exclude = ["


def test_a_name_with_glob_characters_excludes_only_that_subfolder() -> None:
    names = ["a", "ab", "[a]", "*", "**", "a?", "\\a", "!a", "#a", "a ", " a", "[", "a]", "é"]
    for name in names:
        compiled = patterns.parse([exclusion_pattern(name)], pytest.fail)
        assert [x for x in names if compiled.verdict("", x, is_folder=True)] == [name]
        assert not compiled.verdict("other/", name, is_folder=True)
