"""The ignore files of other sync tools are taken over with their meaning."""

from pathlib import Path

import pytest

from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.setup.other_ignore_files import find_other_ignore_files


def take_over_rules(folder: Path) -> None:
    (file,) = find_other_ignore_files(folder)
    file.take_over(file.translate())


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
        (".stignore", "(?d)\n*.raw", "d/a.raw", "a d/b"),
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
    take_over_rules(tmp_path)
    with SafeRoot(tmp_path, "0123abcd") as root:
        rules, paths = PathFilter(root, Ignore.parse()), f"{excluded} {synced}".split()
        assert [path for path in paths if rules.includes(path, is_folder=False)] == synced.split()


@pytest.mark.parametrize("text", ["tax\n!*.jpg\n*", "!/a/**.jpg\n*", "!Documents\n*"])
def test_an_exception_does_not_upload_the_names_of_unrelated_directories(tmp_path, text) -> None:
    (tmp_path / ".stignore").write_text(text)
    take_over_rules(tmp_path)
    with SafeRoot(tmp_path, "0123abcd") as root:
        assert PathFilter(root, Ignore.parse()).ignores("tax", is_folder=True)
