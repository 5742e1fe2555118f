"""Which names are allowed, and that nothing reaches the system namespace by another spelling."""

import unicodedata
from itertools import product
from urllib.parse import quote

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.core import paths
from aeorsync.core.paths import TreePath
from aeorsync.errors import BadRequestError, NotFoundError

NAMES = ["a", "a b", "a.txt", ".a", "...", "%", "100%25", "a%2Fb", "é", "-rf", "\U0001f600?#"]
PATHS = ["/" + "/".join(names) for depth in range(4) for names in product(NAMES, repeat=depth)]
ALLOWED = [
    *("/", "/a/b", "/...", "/.a/..b/c..", "/.aeordb", "/.aeordb-systems", "/x/.aeordb-system"),
    *("/a%2Fb", "/100%25", "/100%", "/%zz%", "/a b/ c ", "/a\\b", "/C:\\x", "/nul.txt"),
    *("/\uff0e\uff0e", "/e\u0301", "/\u00e9", "/\u202e"),
    *("/" + "a" * 255, "/" + "é" * 127, "/a" * 2048),
]
SYSTEM_SPELLINGS = [
    *(".aeordb-system", ".AeorDB-System", ".AEORDB-SYSTEM"),
    # Characters that some systems strip.
    *(f".aeordb-system{end}" for end in (".", ". . ", "\u00a0", "\\x", "\uff0fx")),
    *(f".aeordb-system{stream}" for stream in ("::$DATA", ":x", ".::$INDEX_ALLOCATION")),
    # Invisible characters.
    *(".aeor\u200ddb-system", ".aeor\u200cdb-system", "\ufeff.aeordb-system"),
    *(".aeordb\u00ad-system", ".aeordb-\u034fsystem"),
    *(f".aeordb-system{end}" for end in "\ufe0f\u202e\U000e0100"),
    # Characters that stand for others.
    *(".aeordb-\u017fystem", "\uff0e\uff41eordb-system", "\u2024aeordb-system"),
    *(".aeordb\uff0dsystem", ".\U0001d41aeordb-system"),
    # URL escapes.
    *("%2eaeordb-system", "%252Eaeordb-system", "%25252Eaeordb-system", ".aeordb%2Dsystem"),
    *(
        ".aeordb-system%2Fkeys",
        "%2F.aeordb-system",
        ".aeordb-system%20",
        ".aeordb-%E2%80%8Dsystem",
    ),
]
FORBIDDEN = [
    *("a//b", "/a/./b", "/a/../b", "..", "/.", "./a", "/a/.."),
    *("/" + "a" * 256, "/" + "é" * 128, "/" + "a" * 4096, "/a" * 2049, "/é" * 1366),
    "/" * 8192 + "a" * 65536,
    *("/%2e%2e", "/%2E./x", "/.%2e", "/a/%2e", "/%252e%252e", "/%25252e%25252e", "/a%2f.."),
    *("/..%2f..%2fetc", "/a%00", "/a%2500b", "/a%0d%0a", "/a%7f", "/a%C2%85"),
]


def outcome(text: str, **how: bool) -> object:
    """The path, or the kind of the refusal."""
    try:
        return paths.parse(text, **how)
    except (BadRequestError, NotFoundError) as error:
        return type(error)


@pytest.mark.parametrize("path", ALLOWED, ids=lambda path: path[:20])
def test_an_allowed_path_is_kept_verbatim_but_for_outer_slashes(path: str) -> None:
    assert {paths.parse(text) for text in (path, path[1:], path[1:] + "/", f"/{path}//")} == {path}


@pytest.mark.parametrize("text", FORBIDDEN, ids=lambda text: f"{text[:20]} ({len(text)})")
def test_a_forbidden_path_is_refused(text: str) -> None:
    assert outcome(text) is BadRequestError


@pytest.mark.parametrize("form", ["/{}", "/a{}", "/a{}b", "a/b{}/c"])
def test_control_characters_and_surrogates_are_refused_anywhere(form: str) -> None:
    codes = [*range(0x20), *range(0x7F, 0xA0), 0xD800, 0xDFFF]
    assert [code for code in codes if outcome(form.format(chr(code))) is not BadRequestError] == []


@pytest.mark.parametrize("spelling", SYSTEM_SPELLINGS)
def test_no_spelling_of_the_system_namespace_exists_and_a_peer_may_only_use_the_exact_one(
    spelling: str,
) -> None:
    for form in ("{}", "/{}", "/{}/", "//{}/keys/1"):
        assert outcome(form.format(spelling)) is NotFoundError
    expected = "/.aeordb-system/k" if spelling == ".aeordb-system" else BadRequestError
    assert outcome(f"/{spelling}/k", allow_system=True) == expected
    if "%" not in spelling:
        found = [
            paths.is_system(form.format(spelling)) for form in ("/{}", "/{}/x/y", "/x/{}", "/x{}")
        ]
        assert found == [True, True, False, False]


@given(st.text(max_size=40) | st.text(st.sampled_from("/./.aA%2eé b~\x7f"), max_size=12))
def test_fast_and_slow_parsing_paths_agree(text: str) -> None:
    # An extra leading slash disables the fast path without changing the meaning.
    path = outcome(text)
    assert path == outcome("/" + text) == outcome("//" + text)
    if isinstance(path, str):
        assert path == paths.parse(path) == "/" + text.strip("/")
        assert {"", ".", ".."}.isdisjoint(paths.to_names(path))
        assert not any(unicodedata.category(char) in {"Cc", "Cs"} for char in path)
        assert not paths.is_system(path)


def test_path_round_trips_through_key_and_url_and_keys_sort_by_component() -> None:
    for path in PATHS:
        key = paths.to_key(path)
        assert paths.from_key(key) == paths.parse_key(key, allow_system=False) == path
        assert paths.parse(paths.decode(quote(path).encode())) == path
    by_names = sorted(PATHS, key=lambda path: [part.encode() for part in paths.to_names(path)])
    assert sorted(PATHS, key=paths.to_key) == by_names


def test_the_parts_of_a_path_make_it_again() -> None:
    assert (paths.name("/"), paths.parent("/"), paths.ancestors("/")) == ("", "/", [])
    for path in PATHS[1:]:
        above = paths.ancestors(path)
        assert paths.join(paths.parent(path), paths.name(path)) == path
        assert ([*above, "/"][0], len(above)) == (paths.parent(path), path.count("/") - 1)
        assert all(paths.is_inside(path, one) and not paths.is_inside(one, path) for one in above)


@pytest.mark.parametrize(
    "key",
    [b"\0", b"\0a", b"a\0", b"a\0\0b", b"a/b", b"/", b"/a", b"..", b"a\0..", b"\xff", b"a\x1f"],
)
def test_a_key_that_is_no_path_is_refused(key: bytes) -> None:
    with pytest.raises(BadRequestError):
        paths.parse_key(key, allow_system=True)


def test_a_key_in_the_system_namespace_is_for_peers_only() -> None:
    key = b".aeordb-system\0keys"
    assert paths.parse_key(key, allow_system=True) == "/.aeordb-system/keys"
    with pytest.raises(NotFoundError):
        paths.parse_key(key, allow_system=False)


@given(st.binary(max_size=30))
def test_any_bytes_are_a_key_or_refused(key: bytes) -> None:
    try:
        path = paths.parse_key(key, allow_system=False)
    except BadRequestError, NotFoundError:
        return
    assert paths.to_key(path) == key


@pytest.mark.parametrize(
    ("raw", "text"),
    [
        (b"/a%20b", "/a b"),
        (b"/a+b", "/a+b"),
        (b"/a%2Fb", "/a/b"),
        (b"/a%252Fb", "/a%2Fb"),
        (b"/%C3%A9", "/é"),
        ("/é".encode(), "/é"),
        (b"/100%25", "/100%"),
        (b"/100%.txt", "/100%.txt"),
        (b"/%", "/%"),
        (b"/%2", "/%2"),
        (b"/%%41%zz", "/%A%zz"),
    ],
)
def test_a_url_is_decoded_exactly_once(raw: bytes, text: str) -> None:
    assert paths.decode(raw) == text


@pytest.mark.parametrize("raw", [b"%ff", b"\xff", b"%c0%ae", b"%ed%a0%80", b"/" + b"%41" * 9999])
def test_a_url_that_is_too_long_or_no_utf8_is_refused(raw: bytes) -> None:
    with pytest.raises(BadRequestError):
        paths.decode(raw)


def test_is_inside_compares_whole_components() -> None:
    assert paths.is_inside(TreePath("/a"), TreePath("/a"))
    assert paths.is_inside(TreePath("/a/b"), TreePath("/"))
    assert not paths.is_inside(TreePath("/ab"), TreePath("/a"))


@pytest.mark.parametrize(
    ("link", "target", "found"),
    [
        ("/d/l", "x", "/d/x"),
        ("/d/l", "./x/", "/d/x"),
        ("/d/l", "../x", "/x"),
        ("/d/l", "..", "/"),
        ("/d/l", "/x/y", "/x/y"),
        ("/d/l", "/", "/"),
        ("/d/l", "a//b/../c", "/d/a/c"),
        ("/l", "x", "/x"),
        ("/d/l", "../../x", None),
        ("/l", "..", None),
        ("/d/l", "/../x", None),
        ("/d/l", "", None),
        ("/d/l", "a\0b", None),
        ("/d/l", "/.aeordb-system/keys", None),
        ("/d/l", "../.AEORDB-system", None),
        ("/d/l", "x" * 5000, None),
    ],
)
def test_symlink_resolves_inside_the_root_or_to_none(
    link: str, target: str, found: str | None
) -> None:
    assert paths.resolve_link(TreePath(link), target) == found
