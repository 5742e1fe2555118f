"""The ignore files of other sync tools are taken over with their meaning."""

from pathlib import Path

import pytest

from aeorsync.config.values import CommandError
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.setup.other_ignore_files import offer_ignore_rules


@pytest.mark.parametrize(
    ("name", "text", "excluded", "synced"),
    [
        (".stignore", "// a\n!keep.raw\n(?d)(?i)*.raw", "a.RAW d/b.raw", "a keep.raw"),
        (".stignore", "\ufeff/top\r\na/b\r\n**.iso", "top x/a/b/c x/y.iso", "x/top"),
        (".stignore", "#include .stignore\n!/keep\n*", "other/a", "keep/d/a"),
        (".stignore", "!/a/b/keep\n*", "x a/x a/b/x a/c/x", "a/b/keep/d/x"),
        (".stignore", "*.key\n!/a/keep\n/a", "a/x a/c/x a/keep/x.key", "x a/keep/x"),
        (".stignore", "/a\n!/a/keep", "a/x a/keep/x", "x"),
        (".stignore", "!/a/keep/**\n*", "x a/x a/c/x", "a/keep/x a/keep/d/x"),
        (".stignore", "*.key\n!keep/**\n*", "x a/x keep/x.key", "keep/x keep/d/x"),
        (".stignore", "!*.jpg\n*", "x a/x a/b/x", "x.jpg a/x.jpg a/b/x.jpg"),
        (".stignore", "tax\n!(?i)*.jpg\n**", "a/x a/tax/x.jpg", "a/b/x.JPG"),
        (".stignore", "!/a/**.jpg\n/*", "x.jpg b/x.jpg a/b/x", "a/x.jpg a/b/c/x.jpg"),
        (".stignore", "!*.jpg\nraw/", "raw/x raw/a/x", "x raw/a/x.jpg"),
        ("d/.stignore", "tax", "d/tax/a", "tax/a"),
        ("rules.dropboxignore", "# a\n*.log\n!b.log", "d/a.log", "b.log"),
        (".sync-exclude.lst", "]*.aux\nbuild/", "a.aux d/build/a", "build"),
        (".sync/IgnoreList", "a\\b", "a/b", "x/a/b"),
        ("seafile-ignore.txt", "a/*.html\nb", "a/x/y.html b", "x/b y.html"),
    ],
)
def test_the_same_files_are_excluded(tmp_path: Path, name, text, excluded, synced) -> None:
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_bytes(text.encode())
    offer_ignore_rules(tmp_path, assume_yes=True)
    with SafeRoot(tmp_path, "0123abcd") as root:
        rules, paths = PathFilter(root, Ignore.parse()), f"{excluded} {synced}".split()
        assert [path for path in paths if rules.includes(path, is_folder=False)] == synced.split()


@pytest.mark.parametrize("text", ["tax\n!*.jpg\n*", "!/a/**.jpg\n*", "!Documents\n*"])
def test_an_exception_does_not_upload_the_names_of_unrelated_directories(tmp_path, text) -> None:
    (tmp_path / ".stignore").write_text(text)
    offer_ignore_rules(tmp_path, assume_yes=True)
    with SafeRoot(tmp_path, "0123abcd") as root:
        assert PathFilter(root, Ignore.parse()).ignores("tax", is_folder=True)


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
