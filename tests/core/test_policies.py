"""The effective policy of a path, inherited from the folders above it."""

import pytest

from aeorsync.core.paths import TreePath, parse
from aeorsync.core.policies import (
    DEFAULT_POLICY,
    PathPolicy,
    Policy,
    PolicyTable,
    parse_copies,
    parse_folder,
    parse_zones,
    to_glob,
)
from aeorsync.errors import AeorError, BadRequestError


def table(**folders: dict[str, object]) -> PolicyTable:
    """Policies of `/a`, `/a/b`, written as ``a_b``."""
    return PolicyTable(
        Policy(folder=parse(name.replace("_", "/")), **said)  # type: ignore[arg-type]
        for name, said in folders.items()
    )


def test_each_field_is_inherited_from_the_nearest_folder_that_sets_it() -> None:
    known = table(
        a={"consistency": "quorum", "writers": (7,)},
        a_b={"conflicts": "newest"},
        a_b_c={"writers": ()},
    )
    assert known.effective_policy(TreePath("/a")) == PathPolicy("quorum", "keep", (7,))
    assert known.effective_policy(TreePath("/a/x")) == PathPolicy("quorum", "keep", (7,))
    assert known.effective_policy(TreePath("/a/b/x")) == PathPolicy("quorum", "newest", (7,))
    assert known.effective_policy(TreePath("/a/b/c/x/y")) == PathPolicy("quorum", "newest", ())


def test_policy_does_not_affect_sibling_folders() -> None:
    known = table(a={"conflicts": "newest"})
    for path in ("/", "/ab", "/b/a", "/a.txt"):
        assert known.effective_policy(path) == DEFAULT_POLICY
    assert PolicyTable().effective_policy(TreePath("/a")) == DEFAULT_POLICY


def test_root_policy_applies_to_all_paths() -> None:
    known = PolicyTable([Policy(folder=TreePath("/"), conflicts="newest")])
    assert known.effective_policy(TreePath("/")).conflicts == "newest"
    assert known.effective_policy(TreePath("/a/b")).conflicts == "newest"


def test_subfolder_can_override_the_copies_and_zones_of_its_parent() -> None:
    known = table(a={"copies": 2, "zones": ("attic",)}, a_b={"copies": "all"}, a_b_c={"zones": ()})
    found = [known.effective_policy(path) for path in ("/", "/a/x", "/a/b", "/a/b/c")]
    assert [(one.copies, one.zones) for one in found[1:3]] == [(2, ("attic",)), (None, ("attic",))]
    assert [one.is_partially_replicated for one in found] == [False, True, True, False]


def test_policy_table_reports_whether_any_folder_has_limited_placement() -> None:
    said = ({"copies": 2}, {"zones": ("attic",)}, {"copies": "all", "zones": (), "writers": (7,)})
    assert [table(a=one).has_partial_replication for one in said] == [True, True, False]
    assert not PolicyTable().has_partial_replication


@pytest.mark.parametrize(("text", "copies"), [("all", "all"), ("1", 1), ("100", 100)])
def test_copies_are_a_number_or_all(text: str, copies: int | str) -> None:
    assert parse_copies(text) == copies


@pytest.mark.parametrize("text", ["", "0", "101", "-1", "1.5", "02", "\u0662", "ALL", "9" * 5000])
def test_other_numbers_of_copies_are_refused(text: str) -> None:
    with pytest.raises(BadRequestError, match="from 1 to 100"):
        parse_copies(text)


def test_zones_are_names_each_once() -> None:
    assert parse_zones(["cellar", "attic", "cellar"]) == ("attic", "cellar")
    for names in ([""], ["a\nb"], ["a" * 256], [str(number) for number in range(21)]):
        with pytest.raises(BadRequestError, match="at most 20 names"):
            parse_zones(names)


@pytest.mark.parametrize("text", ["/a/b", "a/b/", "/a/b/**", "a/b/**"])
def test_a_folder_is_named_with_or_without_stars(text: str) -> None:
    assert parse_folder(text) == "/a/b"
    assert to_glob(parse_folder(text)) == "/a/b/**"


def test_root_is_a_valid_policy_folder() -> None:
    assert {parse_folder(text) for text in ("/", "/**", "**")} == {"/"}
    assert to_glob(TreePath("/")) == "/**"


@pytest.mark.parametrize(
    "text", ["/a/*.jpg", "/a*", "/a/**/b", "/{a,b}", "/a//b", "/.aeordb-system"]
)
def test_invalid_policy_folder_is_rejected(text: str) -> None:
    with pytest.raises(AeorError):
        parse_folder(text)
