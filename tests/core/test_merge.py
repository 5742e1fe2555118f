"""Joining is a semilattice; what readers see follows the table in `core.merge`."""

from functools import reduce
from itertools import permutations, product

import msgspec
import pytest

from aeorsync.core.merge import join, visible_versions
from aeorsync.core.policies import PathPolicy
from aeorsync.core.versions import Entry, Kind, Version, covers, encode_entry, parse_entry
from tests.core.strategies import histories, version


def entry(*versions: Version) -> Entry:
    return Entry(versions)


def test_the_order_of_joining_does_not_matter() -> None:
    for states in histories():
        some = states[:1] + states[-3:]
        assert len({encode_entry(reduce(join, order)) for order in permutations(some)}) == 1, some


def test_joining_twice_is_joining_once() -> None:
    for a, b in (pair for states in histories() for pair in product(states, repeat=2)):
        both = join(a, b)
        assert join(a, a) is a
        assert join(both, a) is join(both, b) is both
        assert join(b, both) is (both if both != b else b)


def test_no_version_is_lost() -> None:
    for states in histories():
        everything = reduce(join, states)
        for one in (one for state in states for one in state.versions):
            assert one in everything.versions or covers(everything.context, one.dot)


def test_what_remains_are_the_maximal_versions() -> None:
    for everything in (reduce(join, states) for states in histories()):
        for one, other in product(everything.versions, repeat=2):
            assert not covers(other.vector, one.dot)
        assert parse_entry(encode_entry(everything)) == everything


def test_a_delete_never_hides_an_edit_it_had_not_seen() -> None:
    for everything in (reduce(join, states) for states in histories()):
        if visible_versions(everything).winner.deleted:
            # Whatever live version is hidden, another was made from its very content.
            live = {one.content.hash for one in everything.versions if not one.deleted}
            assert live <= {one.base for one in everything.versions}, everything


def test_readers_see_one_winner_beside_its_losers_and_a_policy_hides_only_those() -> None:
    for everything in (reduce(join, states) for states in histories()):
        sight = visible_versions(everything)
        assert {sight.winner, *sight.losers} <= set(everything.versions)
        assert sight.winner not in sight.losers
        for conflicts, losers in (("keep", sight.losers), ("newest", ())):
            shown = PathPolicy(conflicts=conflicts).apply_conflict_policy(sight)
            assert (shown.winner, shown.losers) == (sight.winner, losers)


X, Y = b"x-content", b"y-content"
TABLE = {
    "a descendant replaces its ancestor": (
        version(1, 1, body=X),
        version(2, 1, body=Y, vector=((1, 1),)),
        (2, None),
    ),
    "two edits at once: the later stamp wins, the other is kept": (
        version(1, 1, body=X, wall_ms=5),
        version(2, 1, body=Y, wall_ms=9),
        (2, "ConcurrentCreate"),
    ),
    "two edits of one base": (
        version(1, 1, body=X, wall_ms=5, base=b"b"),
        version(2, 1, body=Y, wall_ms=9, base=b"b"),
        (2, "ConcurrentModify"),
    ),
    "equal stamps: the higher node wins": (
        version(1, 1, body=X, node=8),
        version(2, 1, body=Y, node=7),
        (1, "ConcurrentCreate"),
    ),
    "the same edit on both sides is no conflict": (
        version(1, 1, body=X, wall_ms=5),
        version(2, 1, body=X, wall_ms=9),
        (2, None),
    ),
    "an edit beats a later delete, and is a conflict": (
        version(1, 1, body=X, wall_ms=5, base=b"b"),
        version(2, 1, body=b"b", wall_ms=9, deleted=True, base=b"b"),
        (1, "ModifyDelete"),
    ),
    "two deletes agree": (
        version(1, 1, body=X, deleted=True),
        version(2, 1, body=Y, deleted=True, wall_ms=2000),
        (2, None),
    ),
    "a later edit of exactly that content is linear": (
        version(1, 1, body=X, wall_ms=5),
        version(2, 1, body=Y, wall_ms=9, base=X),
        (2, None),
    ),
    "an earlier one is not": (
        version(1, 1, body=X, wall_ms=9),
        version(2, 1, body=Y, wall_ms=5, base=X),
        (1, "ConcurrentCreate"),
    ),
    "a delete of exactly that content is linear": (
        version(1, 1, body=X, wall_ms=5),
        version(2, 1, body=X, wall_ms=9, base=X, deleted=True),
        (2, None),
    ),
    "a delete of that content with another mode is not": (
        msgspec.structs.replace(version(1, 1, body=X, wall_ms=5), executable=True),
        version(2, 1, body=X, wall_ms=9, base=X, deleted=True),
        (1, "ModifyDelete"),
    ),
    "a new file after a deletion of something else": (
        version(1, 1, body=X, wall_ms=5, deleted=True, base=X, vector=((9, 1),)),
        version(2, 2, body=Y, wall_ms=9, base=b"b", vector=((2, 1),)),
        (2, None),
    ),
    "a new file before it": (
        version(1, 1, body=X, wall_ms=9, deleted=True, base=X, vector=((9, 1),)),
        version(2, 1, body=Y, wall_ms=5),
        (2, "ModifyDelete"),
    ),
    "an edit, after it, of what was deleted": (
        version(1, 1, body=b"b", wall_ms=5, deleted=True, base=b"b", vector=((9, 2),)),
        version(2, 1, body=Y, wall_ms=9, base=b"b", vector=((9, 1),)),
        (2, "ModifyDelete"),
    ),
    "such an edit by somebody whose history was lost": (
        version(1, 1, body=X, wall_ms=5, deleted=True, base=X, vector=((9, 1),)),
        version(2, 1, body=Y, wall_ms=9, base=X),
        (2, "ModifyDelete"),
    ),
    "a new empty file gives way to earlier content": (
        version(1, 1, body=X, wall_ms=5),
        version(2, 1, body=b"", wall_ms=9),
        (1, None),
    ),
    "a new empty file gives way to later content": (
        version(1, 1, body=b"", wall_ms=5),
        version(2, 1, body=X, wall_ms=9),
        (2, None),
    ),
    "a file that was emptied conflicts with an edit": (
        version(1, 1, body=X, wall_ms=5, base=b"b", vector=((9, 1),)),
        version(2, 1, body=b"", wall_ms=9, base=b"b", vector=((9, 1),)),
        (2, "ConcurrentModify"),
    ),
    "a new empty file does not give way to a deletion": (
        version(1, 1, body=b"", wall_ms=5),
        version(2, 1, body=X, wall_ms=9, deleted=True, base=X, vector=((9, 1),)),
        (1, "ModifyDelete"),
    ),
    "file against symlink": (
        version(1, 1, body=X, wall_ms=5),
        version(2, 1, body=X, wall_ms=9, kind=Kind.SYMLINK),
        (2, "ConcurrentCreate"),
    ),
    "a folder made on both sides": (
        version(1, 1, kind=Kind.DIRECTORY, wall_ms=5),
        version(2, 1, kind=Kind.DIRECTORY, wall_ms=9),
        (2, None),
    ),
}


@pytest.mark.parametrize(("a", "b", "expected"), TABLE.values(), ids=TABLE)
def test_winner_and_conflict_type_match_the_documented_table(
    a: Version, b: Version, expected: tuple[int, str | None]
) -> None:
    for one, other in ((a, b), (b, a)):
        sight = visible_versions(join(entry(one), entry(other)))
        assert (sight.winner.incarnation, sight.conflict_type) == expected


def test_writes_from_one_old_base_through_one_node_do_not_hide_each_other() -> None:
    base = entry(version(1, 1, body=b"base"))
    first = entry(version(1, 2, body=X, vector=base.context))
    second = entry(version(1, 3, body=Y, vector=base.context))
    assert len(join(join(base, first), second).versions) == 2


def test_resolution_supersedes_all_conflicting_versions() -> None:
    torn = join(entry(version(1, 1, body=X)), entry(version(2, 1, body=Y)))
    resolved = entry(version(3, 1, body=Y, vector=torn.context))
    assert join(torn, resolved) == resolved
    assert join(resolved, entry(version(1, 1, body=X))) is resolved


def test_a_new_empty_file_changes_no_other_conflict_in_any_order_of_joining() -> None:
    one, other = version(1, 1, body=X, wall_ms=5), version(2, 1, body=Y, wall_ms=7)
    empty = version(3, 1, body=b"", wall_ms=9)
    for order in permutations(map(entry, (one, other, empty))):
        joined = reduce(join, order)
        sight = visible_versions(joined)
        assert (joined, sight.winner, sight.losers) == (entry(one, other, empty), other, (one,))
