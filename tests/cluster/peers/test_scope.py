"""Tests for the paths that a peer may receive, given filters and write rights."""

from collections.abc import Mapping

import pytest

from aeorsync.core.auth.access import Op
from aeorsync.core.paths import TreePath
from aeorsync.core.policies import Policy, PolicyTable
from aeorsync.core.write_permissions import Filters
from aeorsync.node.cluster.peers.records import CursorRecord, PeerConnectionRecord
from aeorsync.node.cluster.peers.scope import (
    ALL_PATHS,
    UNRESTRICTED_WRITE_RIGHTS,
    PeerScope,
    WriteRights,
    scope_for_node,
)
from aeorsync.node.storage.records.roles import Role
from aeorsync.wire.limits import MAX_FILTERS

PUBLIC = ("/public/**",)
NOTHING = PeerScope(excludes=("/**",))


def make_record(
    node_id: int | None, added_at: int = 0, *filters: tuple[str, ...] | None
) -> PeerConnectionRecord:
    terms = dict(zip(("sync_paths", "excludes"), filters, strict=False))
    return PeerConnectionRecord(
        id=9, address="http://a", node_id=node_id, added_at=added_at, **terms
    )


def test_peer_scope_follows_the_filters_of_its_connection() -> None:
    connections = [make_record(1, 0, PUBLIC), make_record(2, 0, None, ("/x",)), make_record(3)]
    given = [scope_for_node(node, connections) for node in (1, 2, 3, 4, None)]
    assert given == [
        PeerScope(PUBLIC),
        PeerScope(excludes=("/x",)),
        ALL_PATHS,
        ALL_PATHS,
        ALL_PATHS,
    ]


def test_filters_of_an_unidentified_connection_apply_to_later_nodes() -> None:
    connections = [make_record(None, 5, PUBLIC), make_record(1, 4), make_record(2, 6)]
    given = [scope_for_node(node, connections) for node in (1, 2, 3, None)]
    assert given == [ALL_PATHS, *[PeerScope(PUBLIC)] * 3]


@pytest.mark.parametrize(
    ("filters", "given"),
    [
        ([(PUBLIC, None), (PUBLIC, ("/public/x",))], PeerScope(PUBLIC, ("/public/x",))),
        ([(None, ("/a",)), (None, ("/b", "/a"))], PeerScope(excludes=("/a", "/b"))),
        ([(PUBLIC, None), (("/a",), None)], NOTHING),
        ([(None, tuple(f"/{n}" for n in range(MAX_FILTERS))), (None, ("/z",))], NOTHING),
    ],
)
def test_ambiguous_peer_gets_the_intersection_of_the_filters(
    filters: list[Filters], given: PeerScope
) -> None:
    assert scope_for_node(None, [make_record(None, 0, *one) for one in filters]) == given


def test_scope_filter_and_access_rules_agree() -> None:
    given = PeerScope(("/public/**", "/a"), ("**/*.tmp",))
    for path in ("/public/x", "/public/x.tmp", "/a", "/a/b", "/b", "/", "/public"):
        assert given.access.may(path, Op.READ) is given.filter.passes(path)
    assert PeerScope(excludes=("/a",)).access.may("/b", Op.READ)
    assert ALL_PATHS.access.is_unrestricted
    assert (
        len(
            {
                ALL_PATHS.fingerprint,
                given.fingerprint,
                PeerScope(PUBLIC).fingerprint,
                PeerScope(excludes=PUBLIC).fingerprint,
            }
        )
        == 4
    )


# Rights

OWN, WRITER, OTHER = 1, 2, 3
TABLE = PolicyTable([Policy(folder=TreePath("/a"), writers=(WRITER,))])


def rights(roles: Mapping[int, Role] | None = None) -> WriteRights:
    """Return node 1's view of the write rights: only node 2 may write in /a."""
    return WriteRights(OWN, lambda: TABLE, lambda: roles or {})


def paths_passing_filter(record: PeerConnectionRecord | PeerScope) -> list[str]:
    return [path for path in ("/a/x", "/b/x", "/b/x.tmp", "/c") if record.filter.passes(path)]


BUT_A = ["/b/x", "/b/x.tmp", "/c"]


def test_incoming_changes_are_limited_by_write_rights_and_filters() -> None:
    assert paths_passing_filter(rights().for_incoming(make_record(WRITER))) == ["/a/x", *BUT_A]
    assert paths_passing_filter(rights().for_incoming(make_record(OTHER))) == BUT_A
    assert paths_passing_filter(
        rights().for_incoming(make_record(OTHER, 0, ("/a/**", "/b/**"), ("**/*.tmp",)))
    ) == ["/b/x"]


def test_paths_this_node_may_not_write_are_sent_to_no_peer() -> None:
    for scope in (ALL_PATHS, PeerScope(("/a/**", "/b/**", "/c"), None)):
        given = rights().narrow_scope(scope)
        assert (paths_passing_filter(given), given.original_filters) == (
            BUT_A,
            (scope.sync_paths, scope.excludes),
        )
    assert paths_passing_filter(rights().for_outgoing(make_record(WRITER))) == BUT_A


def test_replica_sends_nothing_and_receives_everything() -> None:
    known = rights({OTHER: Role(replica_only=True)})
    assert (
        paths_passing_filter(known.for_incoming(make_record(OTHER))),
        paths_passing_filter(known.for_outgoing(make_record(OTHER))),
    ) == ([], BUT_A)


def test_cursor_is_invalidated_when_write_rights_change() -> None:
    narrow = rights().for_incoming(make_record(OTHER))
    filters = {"sync_paths": narrow.sync_paths, "excludes": narrow.effective_excludes}
    mark = CursorRecord(node_id=OTHER, database=5, cursor="c", synced_at=0, **filters)
    assert (mark.can_resume(narrow, 5), mark.can_resume(make_record(OTHER), 5)) == (True, False)


def test_trees_are_not_compared_while_either_may_not_write_everywhere() -> None:
    assert rights().for_incoming(make_record(WRITER)).is_filtered
    assert not rights().for_incoming(make_record(WRITER)).has_local_filter
    assert UNRESTRICTED_WRITE_RIGHTS.for_incoming(make_record(WRITER)) == make_record(WRITER)
    assert not make_record(WRITER).is_filtered
