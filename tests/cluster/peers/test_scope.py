"""What a node is given, by the links of who gives."""

import pytest

from aeorsync.cluster.peers.records import LinkRecord
from aeorsync.cluster.peers.scope import ALL, PeerScope, scope_of_links
from aeorsync.core.auth.access import Op
from aeorsync.core.write_rights import Filters
from aeorsync.wire.limits import MAX_FILTERS

PUBLIC = ("/public/**",)
NOTHING = PeerScope(excludes=("/**",))


def link(node_id: int | None, added_at: int = 0, *filters: tuple[str, ...] | None) -> LinkRecord:
    sync_paths, excludes = (*filters, None, None)[:2]
    return LinkRecord(
        id=9,
        address="http://a",
        node_id=node_id,
        added_at=added_at,
        sync_paths=sync_paths,
        excludes=excludes,
    )


def test_a_node_is_given_what_the_link_to_it_lets_pass() -> None:
    links = [link(1, 0, PUBLIC), link(2, 0, None, ("/x",)), link(3)]
    assert scope_of_links(1, links) == PeerScope(PUBLIC)
    assert scope_of_links(2, links) == PeerScope(excludes=("/x",))
    assert (
        scope_of_links(3, links) == scope_of_links(4, links) == scope_of_links(None, links) == ALL
    )


def test_a_link_whose_node_never_answered_may_mean_who_came_later() -> None:
    links = [link(None, 5, PUBLIC), link(1, 4), link(2, 6)]
    assert scope_of_links(1, links) == ALL
    assert (
        scope_of_links(2, links)
        == scope_of_links(3, links)
        == scope_of_links(None, links)
        == PeerScope(PUBLIC)
    )


@pytest.mark.parametrize(
    ("filters", "given"),
    [
        ([(PUBLIC, None), (PUBLIC, ("/public/x",))], PeerScope(PUBLIC, ("/public/x",))),
        ([(None, ("/a",)), (None, ("/b", "/a"))], PeerScope(excludes=("/a", "/b"))),
        ([(PUBLIC, None), (("/a",), None)], NOTHING),
        ([(None, tuple(f"/{n}" for n in range(MAX_FILTERS))), (None, ("/z",))], NOTHING),
    ],
)
def test_who_may_be_meant_by_several_links_is_given_what_all_let_pass(
    filters: list[Filters], given: PeerScope
) -> None:
    assert scope_of_links(None, [link(None, 0, *one) for one in filters]) == given


def test_what_is_given_is_the_same_as_a_filter_and_as_rules() -> None:
    given = PeerScope(("/public/**", "/a"), ("**/*.tmp",))
    for path in ("/public/x", "/public/x.tmp", "/a", "/a/b", "/b", "/", "/public"):
        assert given.access.may(path, Op.READ) is given.filter.passes(path)
    assert PeerScope(excludes=("/a",)).access.may("/b", Op.READ)
    assert ALL.access.is_everything
    assert (
        len({ALL.mark, given.mark, PeerScope(PUBLIC).mark, PeerScope(excludes=PUBLIC).mark}) == 4
    )
