"""The access of a device is the union of its grants."""

from unittest.mock import patch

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


NAMES = st.sampled_from(["a", "d", "d.private", ".private", "\u00fc", "u\u0308"])
ANY_PATH = st.lists(NAMES, max_size=3).map(lambda names: "/" + "/".join(names))
GLOBS = st.builds(str.format, st.sampled_from(["{}", "{}/**", "{}*", "!{}", "**{}"]), ANY_PATH)
RULES = st.lists(st.tuples(GLOBS, st.sampled_from(["-r--l---", "--------"])), min_size=1)
GRANTS = st.lists(RULES, min_size=1, max_size=2).map(Access.from_rule_lists)


@given(st.lists(GRANTS, min_size=2, max_size=4), ANY_PATH, st.lists(NAMES, max_size=2))
def test_the_grants_for_a_folder_decide_like_all_grants_inside_it(
    grants: list[Access], folder: str, names: list[str]
) -> None:
    parts = [part.with_private_folders(is_private) for part in grants]
    path = "/".join([folder.rstrip("/"), *names]) or "/"
    for access in (unite(parts), unite(parts).for_folders(folder)):
        assert access.may(path, Op.READ) == any(part.may(path, Op.READ) for part in parts)
        assert access.may_list(path) == any(part.may_list(path) for part in parts)


def test_a_check_does_not_consult_unrelated_grants() -> None:
    union = unite(Access.read_only([f"/{number}/**"], []) for number in range(50))
    with patch.object(Access, "may", return_value=False) as may:
        union.may("/7/a", Op.READ)
    assert may.call_count == 1
