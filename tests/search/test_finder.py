"""The finder returns the files that match a search query."""

import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.globs import Glob
from aeorsync.core.paths import TreePath, from_key, parse, to_key
from aeorsync.node.search import finder
from aeorsync.node.search.finder import FoundIn, SearchCursor, path_hints
from aeorsync.node.search.index import HEAD_CHARS
from aeorsync.node.search.words import name_tokens
from tests.support.storage.repositories import put
from tests.support.storage.search import IndexedRepository

NAMES = st.text("aB1 ._-e\u0301é\u200d会ß<\u0338", min_size=1, max_size=6)


@pytest.fixture
def full(kept: IndexedRepository) -> IndexedRepository:
    for path, text in {
        "/docs/annual report.txt": "profit and loss of the year",
        "/docs/old/report-2024.md": "last year",
        "/docs/notes.txt": "the report, the report, and once more the report",
        "/docs/transport.txt": "trains",
        "/home/diary.txt": "I read a report",
        "/home/会议.txt": "明天的会议改到下午",
    }.items():
        put(kept.repository, path, text.encode())
    kept.update_index()
    return kept


def test_name_and_content_matches_are_ranked_best_first(full: IndexedRepository) -> None:
    names = ["/docs/old/report-2024.md", "/docs/annual report.txt"]
    texts = ["/docs/notes.txt", "/home/diary.txt"]
    assert full.find("report") == names + texts
    assert full.find("report", looks="name") == names
    assert full.find("report", looks="content") == texts
    assert full.find("port", looks="name") == ["/docs/transport.txt", *names]


def test_all_words_have_to_occur(full: IndexedRepository) -> None:
    assert full.find("profit loss") == ["/docs/annual report.txt"]
    assert full.find("profit trains") == []
    assert full.find('"profit loss"') == []
    assert full.find('"profit and loss"') == ["/docs/annual report.txt"]
    assert full.find("tra*", looks="content") == ["/docs/transport.txt"]
    assert full.find("tra", looks="content") == []


def test_words_of_scripts_without_spaces_are_found_in_names_and_texts(
    full: IndexedRepository,
) -> None:
    assert full.find("会") == full.find("下午") == ["/home/会议.txt"]


def test_folder_can_be_found_and_used_as_the_search_scope(full: IndexedRepository) -> None:
    assert full.find("old") == ["/docs/old"]
    assert full.find("report", folder=to_key(parse("/docs/old"))) == ["/docs/old/report-2024.md"]
    assert full.find("report", folder=to_key(parse("/home"))) == ["/home/diary.txt"]
    assert full.find("report", folder=to_key(parse("/none"))) == []


def test_file_matching_by_name_and_content_is_returned_once(kept: IndexedRepository) -> None:
    kept.write_and_index({"/plan.txt": b"the plan"})
    assert kept.find("plan") == ["/plan.txt"]


@pytest.mark.parametrize("size", [1, 7, 100])
def test_pagination_returns_every_match_once(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    monkeypatch.setattr(finder, "ROUND_SIZE", 5)
    names = [f"/a/file {number}.txt" for number in range(17)]
    texts = [f"/b/{number}.txt" for number in range(12)]
    kept.write_and_index(
        dict.fromkeys(names, b"x") | {path: f"a file, {path}".encode() for path in texts}
    )
    found, place = [], SearchCursor()
    while place is not None:
        page, place = kept.page("file", place=place, limit=size)
        assert len(page) == size or place is None
        found += [one.key.decode() for one in page]
    assert len(found) == len(set(found)) == len(names) + len(texts)


def test_hidden_files_are_filtered_before_pagination(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(finder, "ROUND_SIZE", 3)
    for number in range(30):
        put(kept.repository, f"/hidden/file {number}", f"a file, {number}".encode())
        if number % 10 == 0:
            put(kept.repository, f"/open/file {number}", b"x")
    kept.update_index()

    def allows(key: bytes, _found_in: str) -> bool:
        return key.startswith(b"open\0")

    page, place = kept.page("file", allows=allows, limit=3)
    assert len(page) == 3
    assert kept.page("file", allows=allows, place=place or SearchCursor())[0] == []


@pytest.mark.parametrize(
    ("glob", "found"),
    [
        ("/files/open/**", ["/files/open/file", "/files", "/files/open/other.md"]),
        ("/files/open/other.md", ["/files", "/files/open/other.md"]),
        ("**/open/**", ["/files/open/file", "/files/open/other.md"]),
        ("/*/open/{file,none}", ["/files/open/file"]),
        ("**/*.{md,ps}", ["/files/open/other.md"]),
        ("/none/**", []),
    ],
)
def test_paths_hidden_by_rules_are_not_examined(
    kept: IndexedRepository, glob: str, found: list[str]
) -> None:
    for number in range(10):
        put(kept.repository, f"/hidden/file {number}", f"a file, {number}".encode())
    kept.write_and_index(
        {"/files/open/file": b"a file", "/files/open/other.md": b"a file as well"}
    )
    rules = [(glob, "-r--l---")]
    access = Access.from_rule_lists([rules])
    seen = set()

    def allows(key: bytes, found_in: FoundIn) -> bool:
        seen.add((key, found_in))
        path = from_key(key)
        return access.may(path, Op.READ) or (found_in == "name" and access.may_list(path))

    assert kept.find("file", rules=rules, allows=allows) == found
    assert not any(key.startswith(b"hidden") and found_in == "name" for key, found_in in seen)


@pytest.mark.parametrize("patience", [-1, 1, 150, 1000])
@pytest.mark.parametrize("long", [-1, 1000])
def test_all_query_strategies_return_the_same_texts(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch, patience: int, long: int
) -> None:
    monkeypatch.setattr(finder, "_MAX_MISSES", patience)
    monkeypatch.setattr(finder, "_LONG", long)
    filling = "x " * (HEAD_CHARS // 2 - 3)
    texts = {
        "beginning": f"annual {filling}",
        "cut": f"{filling}annually",
        "end": f"{filling}{filling}annual",
        "none": "year",
        "phrase": "an annual report",
    }
    kept.write_and_index({f"/{name}.txt": text.encode() for name, text in texts.items()})
    assert set(kept.find("annual")) == {"/beginning.txt", "/end.txt", "/phrase.txt"}
    assert set(kept.find("annual*")) == {f"/{name}.txt" for name in texts if name != "none"}
    assert kept.find('"annual report"') == ["/phrase.txt"]
    rules = [("/{end,phrase}.txt", "-r--l---")]
    access = Access.from_rule_lists([rules])
    found = kept.find(
        "annual", rules=rules, allows=lambda key, _: access.may(from_key(key), Op.READ)
    )
    assert set(found) == {"/end.txt", "/phrase.txt"}


def test_result_order_reveals_nothing_about_identical_files_elsewhere(
    kept: IndexedRepository,
) -> None:
    """Text indexed earlier for a hidden file is ordered by the age of the visible file."""
    kept.write_and_index({"/hidden/z": b"word, early"})
    kept.write_and_index({"/open/a": b"word, late", "/open/b": b"word, early"})
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(finder, "ROUND_SIZE", 1)
        found = kept.find("word", allows=lambda key, _: key.startswith(b"open"))
    assert found == ["/open/b", "/open/a"]


def matches_hint(hint: str, path: str) -> bool:
    """Return whether a path matches an index hint."""
    tokens = {*name_tokens(to_key(TreePath(path))).split(" ")}
    return any({*re.findall('"([^"]*)"', one)} <= tokens for one in hint.split(" OR "))


@st.composite
def matches(draw: st.DrawFn) -> tuple[str, str]:
    """A path, and a glob that matches it."""
    path = "".join(f"/{name}" for name in draw(st.lists(NAMES, min_size=1, max_size=4)))
    glob, at = "", 0
    while at < len(path):
        stop = draw(st.integers(at + 1, len(path)))
        part = path[at:stop]
        ways = [part, f"{{{part},x}}"]
        if not glob.endswith("*"):
            ways += ["**"] if stop == len(path) else [] if "/" in part else ["*"]
        glob += draw(st.sampled_from(ways))
        at = stop
    return path, glob


@settings(max_examples=50)
@given(matches())
def test_hint_matches_every_path_that_its_rule_allows(example: tuple[str, str]) -> None:
    path, glob = example
    if not Glob.parse(glob).matches(path):
        return
    access = Access.from_rule_lists([[(glob, "-r--l---")]])
    assert all(matches_hint(hint, path) for hint in path_hints(b"", access))


@pytest.mark.parametrize("glob", ["**", "!/a/**", "/*/*", "/**", "**/[ab]*", "**/é*"])
def test_unconstrained_glob_has_no_hint(glob: str) -> None:
    access = Access.from_rule_lists([[("/a/**", "-r--l---"), (glob, "-r--l---")]])
    assert list(path_hints(b"", access)) == []


def test_each_list_of_rules_gives_hints() -> None:
    access = Access.from_rule_lists(
        [[("**/*.pdf", "-r--l---")], [("/docs/**", "-r--l---"), ("/x", "c-------")]]
    )

    def is_shown(path: str, folder: bytes = b"") -> bool:
        return all(matches_hint(hint, path) for hint in path_hints(folder, access))

    assert is_shown("/docs/a.pdf")
    assert is_shown("/docs/old/a.pdf", b"docs\0old")
    assert not is_shown("/docs/a.pdf", b"docs\0old")
    assert not is_shown("/docs/a.txt")
    assert not is_shown("/other/a.pdf")
