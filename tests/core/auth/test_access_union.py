"""The access of a device is the union of its grants."""

from hypothesis import given
from hypothesis import strategies as st

from aeorsync.core.auth.access import NOTHING, Access, Op
from aeorsync.core.auth.access_union import unite
from aeorsync.core.auth.devices import folder_rules
from aeorsync.core.paths import TreePath, is_inside

PATHS = [TreePath(one) for one in ("/", "/a", "/a/b", "/a/b/c", "/ab", "/d", "/d.private/x")]


def grant(folder: TreePath, may_write: bool, bound: TreePath) -> Access:  # noqa: FBT001
    lists = (folder_rules(folder, may_write=may_write), folder_rules(bound, may_write=True))
    return Access.from_rule_lists([(one.glob, one.permitted) for one in rules] for rules in lists)


def is_private(path: TreePath) -> bool:
    return path == "/d"


FOLDERS = st.sampled_from(PATHS[:-1])


@given(st.lists(st.builds(grant, FOLDERS, st.booleans(), FOLDERS) | st.just(NOTHING), max_size=4))
def test_a_union_allows_exactly_what_one_of_its_grants_allows(grants: list[Access]) -> None:
    union = unite(grants).with_private_folders(is_private).with_cache()
    parts = [one.with_private_folders(is_private) for one in grants]
    assert not union.is_unrestricted
    assert union.digest == unite(parts[::-1] * 2).digest
    assert union.may_write_somewhere() == any(one.may_write_somewhere() for one in parts)
    for path in PATHS:
        assert union.may_list(path) == any(one.may_list(path) for one in parts)
        for op in Op:
            assert union.may(path, op) == any(one.may(path, op) for one in parts)
            assert union.may_inside(path, op) == any(one.may_inside(path, op) for one in parts)
            roots = map(TreePath, union.allowed_roots(op))
            assert not union.may(path, op) or any(is_inside(path, root) for root in roots)


def test_the_digest_changes_with_each_grant_so_that_cursors_start_over() -> None:
    grants = [grant(folder, True, PATHS[0]) for folder in PATHS[1:4]]  # noqa: FBT003
    assert len({unite(grants[:count]).digest for count in range(4)}) == 4
