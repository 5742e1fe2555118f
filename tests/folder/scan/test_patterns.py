"""Ignore patterns match as in git, checked against git on generated trees and patterns."""

import subprocess
from pathlib import Path
from random import Random

import pytest

from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME, Ignore, PathFilter

SOME_NAMES = r"a b ab A B1 x.txt keep.log a.log logs sub [a] #x !y b- a] 1 a\b a* ? .a z"
SOME_PIECES = r"""
    a b ab A * ** *** ? / / **/ /** /**/ *.txt *.log keep logs sub # ! - . 1 x.txt
    [a-b] [!a] [^a] []a] [a [[:upper:]] [[:digit:]]* [![:lower:]] [[:foo:]] [z-a]
    [a\]b] [+-9] [a-] []-a] [a/b] [\a-b] [--b] [] [!] [[] [a-[:alpha:]] \a \* \
"""
NAMES = [*SOME_NAMES.split(), "a b", "a ", "caf\u00e9.txt"]
PIECES = [*SOME_PIECES.split(), " ", "\\ ", "caf\u00e9"]
USUAL = {
    "only texts": ["*", "!*/", "!*.txt"],
    "all but one": ["logs/**", "!logs/keep.log"],
    "below what is out": ["logs/", "!logs/keep.log"],
    "capitals": ["[[:upper:]]*"],
}
ENCODINGS = ["utf-8", "utf-8-sig"]


def tree(random: Random, depth: int = 0, above: str = "") -> dict[str, bool]:
    """Paths, and whether they are folders."""
    found: dict[str, bool] = {}
    for name in random.sample(NAMES, random.randint(2, 5)):
        found[above + name] = is_folder = depth < 3 and random.random() < 0.5
        if is_folder:
            found |= tree(random, depth + 1, f"{above}{name}/")
    return found


def patterns(random: Random) -> list[str]:
    def one() -> str:
        if random.random() < 0.4:
            start, end = random.choice(["", "!", "/", "!/"]), random.choice(["", "/", "/**", "/*"])
            return start + random.choice([*NAMES, "*", "*.*"]) + end
        length = random.randint(1, 5)
        return random.choice(["", "", "", "!"]) + "".join(random.choices(PIECES, k=length))

    return [one() for _ in range(random.randint(1, 5))]


def compare(folder: Path, paths: dict[str, bool], lists: dict[str, list[str]], form: str) -> None:
    """Create a folder, and check that git and aeorsync ignore the same paths in it."""
    folder.mkdir()
    subprocess.run(["git", "init", "-q", "--template=", folder], check=True)
    for path, is_folder in paths.items():
        (folder / path).mkdir() if is_folder else (folder / path).touch()
    for below, lines in lists.items():
        for name in (".gitignore", IGNORE_FILE_NAME):
            text = "\r\n".join([*lines, ""])
            (folder / below / name).write_bytes(text.encode(form))
    command = ["git", "-C", folder, "check-ignore", "--no-index", "-z", "--stdin"]
    asked = "\0".join(paths).encode()
    told = subprocess.run(command, input=asked, capture_output=True, check=False).stdout
    root = SafeRoot(folder, "0123abcd")
    selection = PathFilter(root, Ignore.parse())
    ours = {path for path, kind in paths.items() if not selection.includes(path, is_folder=kind)}
    root.close()
    assert ours == set(told.decode().split("\0")) - {""}, lists


@pytest.mark.parametrize("lines", USUAL.values(), ids=USUAL)
@pytest.mark.starts_process
def test_common_patterns_match_as_in_git(tmp_path: Path, lines: list[str]) -> None:
    names = ("top.txt", "Top", "logs/keep.log", "logs/x.log", "logs/a/keep.log", "logs/a/b.txt")
    paths = dict.fromkeys(names, False) | {"logs": True, "logs/a": True}
    compare(tmp_path / "t", dict(sorted(paths.items())), {"": lines}, "utf-8")


@pytest.mark.parametrize("seed", range(30))
@pytest.mark.starts_process
def test_generated_patterns_match_as_in_git(tmp_path: Path, seed: int) -> None:
    chance = Random(seed)
    paths = tree(chance)
    folders = [path for path, is_folder in paths.items() if is_folder]
    below = chance.sample(folders, min(len(folders), chance.randint(0, 2)))
    lists = {path: patterns(chance) for path in ("", *below)}
    compare(tmp_path / "t", paths, lists, chance.choice(ENCODINGS))


FORMS = ["B\u00fcro", "Bu\u0308ro"]


@pytest.mark.parametrize("stored", FORMS, ids=["composed name", "decomposed name"])
@pytest.mark.parametrize("typed", FORMS, ids=["composed pattern", "decomposed pattern"])
def test_patterns_match_names_in_both_unicode_forms(
    root: SafeRoot, typed: str, stored: str
) -> None:
    def takes(rules: Ignore, path: str) -> bool:
        return PathFilter(root, rules).includes(path, is_folder=False)

    assert not takes(Ignore.parse(exclude=[f"/{typed}/*.txt"]), f"{stored}/pay.txt")
    assert takes(Ignore.parse(include=[typed]), f"{stored}/pay.txt")
    assert not takes(Ignore.parse(exclude=[f"B[{typed[1:-2]}]ro"]), stored)
    (root.path / IGNORE_FILE_NAME).write_text(f"{typed}*\n!{typed}.md\n")
    assert not takes(Ignore.parse(), f"{stored}.txt")
    assert takes(Ignore.parse(), f"{stored}.md")
    assert takes(Ignore.parse(), "Buro.txt")


def test_a_decomposed_name_still_matches_what_git_matches(root: SafeRoot) -> None:
    assert PathFilter(root, Ignore.parse(exclude=["Bu*"])).ignores("Bu\u0308ro", is_folder=False)
