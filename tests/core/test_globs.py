"""Glob matching against the protocol table, a reference matcher and hostile patterns.

Also covers the filters of peer connections.
"""

import time
from collections.abc import Sequence
from contextlib import suppress
from itertools import product
from random import Random

import pytest

from aeorsync.core.globs import Filter, Glob, Globs, parse_user_glob, validate_peer_globs
from aeorsync.errors import BadRequestError

TABLE = {
    # A glob: the paths that it matches, and those that it does not.
    "*": (["a", ""], ["/a"]),
    "/*": (["/.hidden"], ["/a/b"]),
    "/a*c": (["/abbc"], []),
    "/a/**": (["/a/x", "/a/x/y", "/a/"], ["/a", "/ab/x"]),
    "**/*.txt": (["/x/y/z.txt", "/z.txt", "z.txt"], ["/z.txt/a"]),
    "/a/**/b": (["/a/b", "/a/x/y/b"], ["/a/bb", "/ab"]),
    "/a/**/**/b": (["/a/b"], []),
    "**": (["/anything/at/all", ""], []),
    "/a**": (["/abc/d"], []),
    "/a**b": (["/axb"], ["/ax/b"]),
    "/a**/b": (["/ax/b"], ["/ax/y/b"]),
    "assets/**": ([], ["/assets/a"]),
    "/?": (["/a"], ["//", "/é"]),
    "/??": (["/é"], []),
    "/*é": (["/aé"], []),
    "/[ab]": (["/b"], ["/c"]),
    "/[a-c]x": (["/bx"], ["/dx"]),
    "/[!a]": (["/b"], []),
    "/[^a]": ([], ["/a"]),
    "/a[!b]c": ([], ["/a/c"]),
    "/a[/]c": ([], ["/a/c"]),
    "/[]a]": (["/]"], []),
    "/[a-]": (["/-"], []),
    r"/[\]]": (["/]"], []),
    r"/[a\-z]": ([], ["/b"]),
    "/[*?]": (["/*"], []),
    "/[é][é]": (["/é"], []),
    "/{a,b}": (["/b"], ["/c"]),
    "/{a,b/{c,d}}/e": (["/b/d/e"], []),
    "/x{,y}": (["/x"], []),
    "/{a}": (["/a"], []),
    "/{a,**}/b": (["/x/y/b"], []),
    "/x{a,**}y": ([], ["/x/y"]),
    "/{[,],a}": (["/,"], []),
    r"/{\,,a}": (["/,"], []),
    "/*.{jpg,png}": (["/a.png"], []),
    "/a,b}": (["/a,b}"], []),
    "!/a": (["/b"], ["/a"]),
    "!!/a": (["/a"], []),
    r"/\*": (["/*"], ["/a"]),
    r"/\{a,b\}": (["/{a,b}"], []),
    r"/a\/**": (["/a/b/c"], []),
    "/A": ([], ["/a"]),
    "/a.b": ([], ["/axb"]),
    "/a+|b$": (["/a+|b$"], []),
    "/a\nb*": (["/a\nbc"], []),
    "/**": (["/a\nb"], []),
    "": ([""], ["/"]),
}


@pytest.mark.parametrize("glob", TABLE)
def test_globs_match_as_in_the_protocol_table(glob: str) -> None:
    good, others = TABLE[glob]
    for parsed in (Glob.parse(glob), Globs.parse([glob])):
        assert list(filter(parsed.matches, good + others)) == good


@pytest.mark.parametrize(
    "text",
    [
        *("/[a", "/[", "/[!", "/[]", "/[a-", "/[\\", "/[z-a]", "/{a", "/{a,{b}", "\\", "\ud800"),
        *("/***", "/****/a", "a" * 1025, "é" * 513, "{" * 11 + "}" * 11, "{a,b}" * 9),
        *("{" + ",".join("a" * 257) + "}", "{a,b}{c,d,e,f,g,h,i,j}" + "x" * 500),
    ],
)
def test_a_glob_without_meaning_or_beyond_a_limit_is_refused(text: str) -> None:
    with pytest.raises(BadRequestError):
        Glob.parse(text)


def test_the_limits_themselves_are_allowed() -> None:
    assert Glob.parse("{" * 10 + "a" + "}" * 10).matches("a")
    assert Glob.parse("a" * 1024).matches("a" * 1024)


@pytest.mark.parametrize(
    ("glob", "most", "path"), [("/a", 100, "/a"), ("{a,b}" * 8, 8, "abababab")]
)
def test_a_set_has_only_so_many_globs_and_alternatives(glob: str, most: int, path: str) -> None:
    assert Globs.parse([glob] * most).matches(path)
    with pytest.raises(BadRequestError):
        Globs.parse([glob] * (most + 1))


def _reference_match(glob: str, path: str, before: str = "/") -> bool:
    """Match by trying everything: no braces, no classes, `before` is what came before."""
    if glob in {"", "**"}:
        return bool(glob) or not path
    if glob.startswith("**"):
        if glob[2] == "/" and before == "/":
            cuts = [0, *(at + 1 for at, char in enumerate(path) if char == "/")]
            return any(_reference_match(glob[3:], path[at:]) for at in cuts)
        return _reference_match("*" + glob[2:], path, "*")
    if glob[0] == "*":
        return _reference_match(glob[1:], path, "*") or (
            path[:1] not in {"", "/"} and _reference_match(glob, path[1:], before)
        )
    if not path or (path[0] != glob[0] and (glob[0] != "?" or path[0] == "/")):
        return False
    return _reference_match(glob[1:], path[1:], glob[0])


def test_a_hostile_glob_takes_no_exponential_time() -> None:
    glob = Glob.parse("/" + "*a" * 400 + "b")
    began = time.thread_time()
    assert not glob.matches("/" + "a" * 4000)
    assert time.thread_time() - began < 5


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("photos/**", '"/photos/**"'),
        ("*.txt", '"**/*.txt"'),
        ("!photos/**", 'use "!/photos/**"'),
        ("/a//b", 'use "/a/b"'),
        ("**.txt", "begin with a slash"),
        ("[/]a", "begin with a slash"),
        ("{a,b}/**", "begin with a slash"),
        ("/docs/", '"/docs/**"'),
        ("", '"**"'),
    ],
)
def test_unmatchable_glob_is_rejected_with_a_suggestion(text: str, advice: str) -> None:
    with pytest.raises(BadRequestError, match="it matches") as refused:
        parse_user_glob(text)
    assert advice in refused.value.message


@pytest.mark.parametrize("text", ["/", "**", "**/*.txt", "/a*", "{/a,/b}/**", "!/a/**", "\\/a"])
def test_a_glob_that_some_path_matches_may_be_stated(text: str) -> None:
    assert parse_user_glob(text).text == text


@pytest.mark.parametrize(
    ("included", "excluded", "path", "passes"),
    [
        (None, None, "/a", True),
        ([], [], "/a", True),
        (["/p/**"], None, "/p/a", True),
        (["/p/**"], None, "/q", False),
        (None, ["**/*.tmp"], "/p/a.tmp", False),
        (None, ["**/*.tmp"], "/p/a", True),
        (["/p/**"], ["/p/x/**"], "/p/x/a", False),
        (["/p/**"], ["/p/x/**"], "/p/y", True),
        (["/p/**"], ["/q/**"], "/q/a", False),
        (["/p/**", "/q/**"], ["/p/a", "/q/a"], "/q/b", True),
        (None, ["!/p/**"], "/q", False),
    ],
)
def test_a_path_passes_that_is_included_and_not_excluded(
    included: list[str] | None, excluded: list[str] | None, path: str, *, passes: bool
) -> None:
    assert Filter.parse(included, excluded).passes(path) is passes


@pytest.mark.parametrize("lists", [(["["], None), (None, ["["]), (None, ["/a"] * 101)])
def test_invalid_glob_list_is_rejected(lists: tuple[list[str], list[str]]) -> None:
    with pytest.raises(BadRequestError):
        Filter.parse(*lists)


def test_a_plain_path_means_the_folder_and_all_that_is_in_it() -> None:
    assert validate_peer_globs(["/docs", "/a/*", r"/a\-b"]) == (
        "/docs",
        "/docs/**",
        "/a/*",
        r"/a\-b",
    )
    assert Filter.parse(validate_peer_globs(["/"])).passes("/a/b")


@pytest.mark.parametrize(("stated", "folder"), [("/Mine!", "/Mine!"), (r"/a \[1\]", "/a [1]")])
def test_literal_path_with_special_characters_covers_folder_contents(
    stated: str, folder: str
) -> None:
    assert not Filter.parse(None, validate_peer_globs([stated])).passes(f"{folder}/diary")
    assert validate_peer_globs([f"!{stated}"]) == (f"!{stated}",)


def test_error_names_the_glob_that_matches_nothing() -> None:
    with pytest.raises(BadRequestError, match=r"'docs/\*\*': it matches nothing"):
        validate_peer_globs(["/a", "docs/**"])


PATHS = ["".join(path) for size in range(5) for path in product("ab/", repeat=size)]


def matching_paths(glob: Glob | Globs) -> set[str]:
    return set(filter(glob.matches, PATHS))


def random_globs(parts: Sequence[str], max_parts: int) -> list[str]:
    draw = Random(1)
    return ["".join(draw.choices(parts, k=draw.randint(0, max_parts))) for _ in range(150)]


SIMPLE = [one for one in random_globs(["a", "b", "/", "/", "*", "**", "?"], 6) if "***" not in one]


def test_matching_agrees_with_the_reference_matcher() -> None:
    for glob in SIMPLE:
        assert matching_paths(Glob.parse(glob)) == {
            path for path in PATHS if _reference_match(glob, path)
        }, glob


def test_a_set_matches_when_any_of_it_does() -> None:
    for at in range(0, 60, 3):
        some = SIMPLE[at : at + at % 4] + [f"!{SIMPLE[at + 4]}"] * (at % 2)
        assert matching_paths(Globs.parse(some)) == set().union(
            *map(matching_paths, map(Glob.parse, some))
        ), some


@pytest.mark.parametrize(
    "text", ["/a/**", "!/a/**", r"/\*/**", "/*/**", r"/a\/**", r"/a\\/**", "/a/**/b", "/a//**"]
)
def test_a_subtree_matches_the_same_paths_alone_and_in_a_set(text: str) -> None:
    for path in ("/a", "/ab", "/a/b", "/a/b/c", "/*/b", "/a\\/b", "/\\*/b", "/b/a"):
        assert Globs.parse([text]).matches(path) == Glob.parse(text).matches(path), path


def test_braces_are_their_alternatives() -> None:
    draw = Random(1)
    for _ in range(100):
        head, one, other, tail = draw.choices(
            ["", "a", "b", "/", "*", "**", "/**", "**/", "?", "a/b"], k=4
        )
        if head.endswith("*") or tail.startswith("*"):
            continue  # stars that only meet once the braces are gone stay apart
        glob, first, second = (head + part + tail for part in (f"{{{one},{other}}}", one, other))
        assert matching_paths(Glob.parse(glob)) == matching_paths(Globs.parse([first, second])), (
            glob
        )


def test_any_text_is_a_glob_or_refused() -> None:
    for text in random_globs("ab/*?[]{},!^-\\é\0\ud800", 9):
        with suppress(BadRequestError):
            assert Glob.parse(text).matches("/a") is not Glob.parse(f"!{text}").matches("/a"), text
