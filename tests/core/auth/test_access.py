"""Key rules: the first match applies, no match denies, ancestors can be listed."""

from random import Random
from unittest.mock import patch

import pytest

from aeorsync.core.auth.access import EVERYTHING, NOTHING, Access, Op, subtree_rules
from aeorsync.core.globs import Glob
from aeorsync.errors import BadRequestError

ASSETS = [("/assets/**", "-r--l---"), ("**", "--------")]


def access(*rules: tuple[str, str]) -> Access:
    return Access.from_rule_lists([rules])


def test_the_first_rule_that_matches_decides() -> None:
    mine = access(("/a/secret", "--------"), ("/a/**", "crud----"), ("/a/x", "--------"))
    assert list(map(mine.permission_flags, ("/a/secret", "/a/x", "/b"))) == [
        "-" * 8,
        "crud----",
        "-" * 8,
    ]


def test_empty_rule_list_does_not_restrict_and_nobody_is_denied_everything() -> None:
    assert Access.from_rule_lists([[]]).is_unrestricted
    assert EVERYTHING.may("/x", Op.DELETE)
    assert not NOTHING.may("/x", Op.READ)
    assert not NOTHING.may_list("/")


@pytest.mark.parametrize(
    ("path", "open_"), [("/", True), ("/assets", True), ("/assets/x", True), ("/other", False)]
)
def test_ancestors_of_allowed_paths_can_be_listed(path: str, *, open_: bool) -> None:
    assert access(*ASSETS).may_list(path) is open_


def test_ancestors_with_escaped_names_can_be_entered() -> None:
    mine = access(*subtree_rules(["Photos [2020]", "June!", "best"], "-r--l---"))
    ways = ("/Photos [2020]", "/Photos [2020]/June!", "/Photos [2020]/July", "/Photos 2")
    assert list(map(mine.may_list, ways)) == [True, True, False, False]


def test_earlier_deny_rule_prevents_entering_an_ancestor() -> None:
    hidden = access(("/a", "--------"), ("/a/b/**", "-r--l---"))
    shown = access(("/a/b/**", "-r--l---"), ("/a", "--------"))

    assert not hidden.may_list("/a")
    assert shown.may_list("/a")
    assert not shown.may("/a", Op.READ)


def test_all_layers_have_to_allow() -> None:
    both = Access.from_rule_lists([[("/a/**", "crudl---")], [("/a/b/**", "-r--l---")]])

    assert both.permission_flags("/a/b/c") == "-r--l---"
    assert not both.may("/a/c", Op.READ)
    assert both.may_list("/a")
    assert not both.may_list("/a/c")


def test_access_digest_changes_with_the_rules() -> None:
    rules = [ASSETS, ASSETS[:1], ASSETS[::-1], [("/assets/**", "-r------")], []]
    known = [access(*some).digest for some in rules] + [NOTHING.digest]
    known.append(Access.from_rule_lists([ASSETS, ASSETS]).digest)

    assert len(set(known)) == len(known)
    assert access(*ASSETS).digest == access(*ASSETS).digest


NAMES = ["a", "ab", "a.txt", "*", "**", "?", "[ab]", "{a,b}", "a*", "\\*", "*.txt", "{a,b}.txt"]


@pytest.mark.parametrize("start", ["/", "", "!", "!/", "!!/"])
def test_fast_path_matching_agrees_with_glob_matching(start: str) -> None:
    draw = Random(start)
    for _ in range(60):
        glob = start + "/".join(draw.choices(NAMES, k=draw.randint(0, 3)))
        mine, slow = access((glob, "-r--l---")), Glob.parse(glob)
        for depth in (0, 1, 1, 1, 2, 2, 2, 3, 4):
            path = "/" + "/".join(draw.choices(["a", "b", "ab", "a.txt", "*", "c"], k=depth))
            assert mine.may(path, Op.READ) is slow.matches(path), (glob, path)


@pytest.mark.parametrize("flags", ["", "r", "rrrrrrrr", "-r--l--", "-r--l----", "CRUDLIFY"])
def test_invalid_flags_are_rejected(flags: str) -> None:
    with pytest.raises(BadRequestError):
        access(("/a", flags))


def test_access_round_trips_through_its_stated_rules() -> None:
    layers = [[("/a/**", "crudl---"), ("!/b", "-r------")], [("**", "-r--l---")]]
    access = Access.from_rule_lists(layers)
    told = [[pair for rule in layer for pair in rule.items()] for layer in access.rule_lists]
    assert told == layers
    assert Access.from_rule_lists(told).digest == access.digest
    assert EVERYTHING.rule_lists == []


def test_each_rule_is_evaluated_once_per_path() -> None:
    with patch.object(Glob, "matches", autospec=True, side_effect=Glob.matches) as matches:
        mine = access(("/a/*x*", "--------"), ("/a/*y*", "-r--l---"))
        assert (mine.may("/a/y", Op.LIST), mine.may("/a/y", Op.READ)) == (True, True)
        assert (mine.permission_flags("/a/y"), mine.may("/a/x", Op.READ)) == ("-r--l---", False)
    assert [call.args[1] for call in matches.call_args_list] == ["/a/y", "/a/y", "/a/x"]
