"""Key rules, policies and peer filters apply to both Unicode forms of a name."""

import pytest

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.globs import Filter
from aeorsync.core.paths import parse
from aeorsync.core.policies import Policy, PolicyTable
from aeorsync.core.write_permissions import NOTHING, writable_filter

COMPOSED, DECOMPOSED = "/J\u00fcrgen/B\u00fcro", "/Ju\u0308rgen/Bu\u0308ro"
MIXED = "/J\u00fcrgen/Bu\u0308ro"
STATED = pytest.mark.parametrize("stated", [COMPOSED, DECOMPOSED, MIXED])
STORED = pytest.mark.parametrize("stored", [COMPOSED, DECOMPOSED, MIXED])
READ, DENY = "-r--l---", "--------"


@STATED
@STORED
def test_a_denial_matches_every_unicode_form(stated: str, stored: str) -> None:
    name = stated.rpartition("/")[2]
    for rules in (
        [(f"{stated}/**", DENY), ("**", READ)],
        [(f"**/{name}/*.txt", DENY), ("**", READ)],
        [(f"!{stated}/**", READ)],
    ):
        access = Access.from_rule_lists([rules])
        assert not access.may(f"{stored}/pay.txt", Op.READ)
        assert access.may("/Jurgen/Buro/pay.txt", Op.READ)


@STATED
@STORED
def test_a_grant_opens_every_unicode_form(stated: str, stored: str) -> None:
    access = Access.from_rule_lists([[(f"{stated}/**", READ)]])
    assert access.may(f"{stored}/a", Op.READ)
    assert access.may_list(stored.rpartition("/")[0])
    assert stored in access.allowed_roots(Op.READ)
    assert not access.may(f"{stored.upper()}/a", Op.READ)


def test_a_denial_that_matches_only_the_stored_bytes_still_applies() -> None:
    access = Access.from_rule_lists([[("/Ju*/**", DENY), ("**", READ)]])
    assert not access.may(f"{DECOMPOSED}/a", Op.READ)


def test_the_number_of_searched_spellings_is_limited() -> None:
    access = Access.from_rule_lists([[("/\u00fc" * 100 + "/**", READ)]])
    assert "/u\u0308" * 100 in access.allowed_roots(Op.READ)
    assert len(access.allowed_roots(Op.READ)) <= 32


@STATED
@STORED
def test_a_peer_exclusion_matches_every_unicode_form(stated: str, stored: str) -> None:
    assert not Filter.parse(None, [f"{stated}/**"]).passes(f"{stored}/a")
    assert Filter.parse(None, [f"{stated}/**"]).passes(f"{stored}s/a")


@STATED
@STORED
def test_a_policy_and_its_write_rights_apply_to_every_form(stated: str, stored: str) -> None:
    table = PolicyTable(
        [Policy(folder=parse("/"), writers=(1,)), Policy(folder=parse(stated), writers=(2,))]
    )
    assert table.effective_policy(parse(f"{stored}/a")).writers == (2,)
    passing = [
        Filter.parse(*writable_filter(table, node)).passes(f"{stored}/a") for node in (1, 2)
    ]
    assert passing == [False, True]


def test_write_rights_that_are_too_long_in_every_form_keep_the_stated_form() -> None:
    folder = parse("/\u00fc" * 20)
    rights = writable_filter(PolicyTable([Policy(folder=folder, writers=(1,))]), 2)
    assert rights != NOTHING
    assert not Filter.parse(*rights).passes(f"{folder}/a")


@pytest.mark.parametrize("path", ["/diary", "/diary/a", "/diary.private", "/diary.private/a"])
def test_a_peer_may_read_exactly_what_the_filter_of_its_link_sends_it(path: str) -> None:
    # Otherwise the peer is refused the bytes of its files, and a purge does not wait for it.
    excluded = ["/diary", "/diary/**"]
    access = Access.read_only([], excluded).with_cache()
    assert access.may(path, Op.READ) == Filter.parse(None, excluded).passes(path)
    assert access.may_list(path) == access.may(path, Op.READ)


def test_a_key_does_not_share_the_readable_chunks_of_a_peer_with_the_same_globs() -> None:
    key = Access.from_rule_lists([[("/diary", DENY), ("**", READ)]])
    assert key.digest != Access.read_only([], ["/diary"]).digest
