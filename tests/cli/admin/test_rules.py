"""Conversion of command-line access options into key rules."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.cli.admin.rules import AccessOptions, format_rules
from aeorsync.config.values import CommandError
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.auth.api_keys import read_rules


def test_a_folder_and_what_is_in_it_are_shown_on_one_line() -> None:
    stated = read_rules(
        AccessOptions(["/x=crudl---"], ["docs", "/"], None, ["docs/private"]).to_api_rules() or []
    )
    listed = [{"glob": one.glob, "permitted": one.permitted} for one in stated]
    assert format_rules(listed).splitlines() == [
        "crudl--- /x",
        "-------- /docs/private and inside",
        "-r--l--- /docs and inside",
        "-r--l--- **",
    ]
    apart = [{"glob": "/a", "permitted": "-r--l---"}, {"glob": "/a/**", "permitted": "--------"}]
    assert format_rules(apart).splitlines() == ["-r--l--- /a", "-------- /a/**"]


NAMES = st.text(
    st.characters(codec="utf-8", exclude_characters="/", exclude_categories=["Cc"]),
    min_size=1,
    max_size=8,
).filter(lambda name: name not in {".", ".."})


def access_from_options(**words: list[str]) -> Access:
    stated = read_rules(AccessOptions(**words).to_api_rules() or [])
    return Access.from_rule_lists([[(one.glob, one.permitted) for one in stated]])


def test_no_options_give_no_rules() -> None:
    assert AccessOptions().to_api_rules() is None
    assert AccessOptions([]).to_api_rules() == []


def test_a_folder_rule_covers_the_folder_and_its_contents() -> None:
    may = access_from_options(read=["docs"])
    assert [may.permission_flags(path) for path in ("/docs", "/docs/a", "/docs/a/b")] == [
        "-r--l---"
    ] * 3
    assert [may.permission_flags(path) for path in ("/", "/docsx", "/x")] == ["--------"] * 3
    assert may.may_list("/")
    assert access_from_options(write=["/docs/"]).permission_flags("/docs/a") == "crudl---"
    assert access_from_options(read=["/"]).permission_flags("/a/b") == "-r--l---"


def test_the_more_specific_path_wins() -> None:
    may = access_from_options(write=["docs"], read=["docs/fixed"], deny=["docs/fixed/private"])
    assert may.permission_flags("/docs/a") == "crudl---"
    assert may.permission_flags("/docs/fixed/a") == "-r--l---"
    assert may.permission_flags("/docs/fixed/private/a") == "--------"
    assert (
        access_from_options(deny=["docs"], read=["docs/public"]).permission_flags("/docs/public/a")
        == "-r--l---"
    )


def test_the_stricter_option_wins_for_the_same_path() -> None:
    assert (
        access_from_options(write=["a"], read=["a"], deny=["a"]).permission_flags("/a")
        == "--------"
    )
    assert access_from_options(write=["a"], read=["a"]).permission_flags("/a") == "-r--l---"


def test_raw_rules_come_first_and_in_order() -> None:
    stated = AccessOptions(["/b/*=x=crudl---", "/a/**=-r--l---"], write=["/a"]).to_api_rules()
    assert stated is not None
    assert stated[:2] == [{"/b/*=x": "crudl---"}, {"/a/**": "-r--l---"}]
    with pytest.raises(CommandError):
        AccessOptions(["/a/**"]).to_api_rules()


@pytest.mark.parametrize("path", ["", "a/../b", "a//b"])
def test_an_invalid_path_is_rejected(path: str) -> None:
    with pytest.raises(CommandError):
        AccessOptions(read=[path]).to_api_rules()


@given(NAMES)
def test_special_characters_in_a_name_are_matched_literally(name: str) -> None:
    may = access_from_options(read=[name])
    assert may.may(f"/{name}", Op.READ)
    assert may.may(f"/{name}/x", Op.READ)
    assert not may.may(f"/{name}x", Op.READ)
    assert not may.may(f"/other{name}/x", Op.READ)
