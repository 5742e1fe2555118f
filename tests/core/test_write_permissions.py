"""The paths that a node may write, expressed as peer connection filters."""

from itertools import product
from random import Random

import pytest

from aeorsync.core.globs import Filter
from aeorsync.core.paths import TreePath, join
from aeorsync.core.policies import Policy, PolicyTable
from aeorsync.core.write_permissions import (
    EVERYTHING,
    NOTHING,
    check_writer_policies,
    intersect_filters,
    writable_filter,
)
from aeorsync.errors import BadRequestError

FOLDERS = [
    "/" + "/".join(names) for n in range(4) for names in product(("a", "b,c", "ab"), repeat=n)
]


def test_a_filter_passes_just_the_paths_that_the_node_may_write() -> None:
    draw, writers = Random(1), [None, (), (7,), (8,), (7, 8)]
    for _ in range(60):
        said = draw.sample(FOLDERS[: draw.choice([13, 40])], draw.randint(0, 8))
        known, node = (
            PolicyTable(Policy(folder=one, writers=draw.choice(writers)) for one in said),
            draw.randint(7, 9),
        )
        try:
            check_writer_policies(known)
        except BadRequestError:
            continue
        passing = Filter.parse(*writable_filter(known, node))
        for path in (*FOLDERS[1:], *(join(one, "x") for one in said)):
            allowed = known.effective_policy(path).writers
            assert passing.passes(path) == (not allowed or node in allowed), (known.applied, path)


def test_two_filters_pass_what_both_pass() -> None:
    def passed(lists: tuple) -> set[str]:
        return set(filter(Filter.parse(*lists).passes, FOLDERS[1:14]))

    globs = [None, ("/a{,/**}",), ("/b,c/**", "/a"), ("!{/ab{,/**}}", "/ab/a/**")]
    filters = {lists: passed(lists) for lists in product(globs, repeat=2)}
    for one, other in product(filters, repeat=2):
        if intersect_filters(one, other) != NOTHING:
            assert passed(intersect_filters(one, other)) == filters[one] & filters[other], (
                one,
                other,
            )


def table(**said: tuple[int, ...]) -> PolicyTable:
    """``a_b=(7,)``: only node 7 writes in /a/b."""
    names = {name: TreePath("/" + name.replace("_", "/").strip("/")) for name in said}
    return PolicyTable(Policy(folder=names[name], writers=who) for name, who in said.items())


def test_without_writers_there_is_no_filter() -> None:
    assert writable_filter(PolicyTable(), 7) == EVERYTHING
    assert writable_filter(table(a=()), 7) == EVERYTHING
    assert writable_filter(table(a=(7,)), 7) == EVERYTHING
    assert writable_filter(table(_=(8,)), 7) == NOTHING


def test_too_deep_or_too_many_writer_policies_are_rejected_and_fail_closed() -> None:
    deep = table(a=(8,), a_b=(), a_b_c=(8,), a_b_c_d=())
    with pytest.raises(BadRequestError, match="/a/b/c/d"):
        check_writer_policies(deep)
    assert not Filter.parse(*writable_filter(deep, 7)).passes("/a/b/c/d/x")
    assert Filter.parse(*writable_filter(deep, 7)).passes("/a/b/x")
    many = table(**{f"f{number}": (8,) for number in range(200)})
    with pytest.raises(BadRequestError):
        check_writer_policies(many)
    assert writable_filter(many, 7) == NOTHING
