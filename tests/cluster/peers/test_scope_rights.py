"""Links are narrowed to where nodes may write, on both ends; the stored ones stay as they are."""

from collections.abc import Mapping

from aeorsync.cluster.peers.records import CursorRecord, LinkRecord
from aeorsync.cluster.peers.scope import ALL, WRITES_ALL, PeerScope, WriteRights
from aeorsync.core.paths import TreePath
from aeorsync.core.policies import Policy, PolicyTable
from aeorsync.storage.records.roles import Role

OWN, WRITER, OTHER = 1, 2, 3
TABLE = PolicyTable([Policy(folder=TreePath("/a"), writers=(WRITER,))])


def rights(roles: Mapping[int, Role] | None = None) -> WriteRights:
    """Where nodes may write, as node 1 knows it: in /a only node 2."""
    return WriteRights(OWN, lambda: TABLE, lambda: roles or {})


def link(node_id: int, **terms: tuple[str, ...]) -> LinkRecord:
    return LinkRecord(id=9, address="http://peer", node_id=node_id, **terms)  # type: ignore[arg-type]


def passes(record: LinkRecord | PeerScope, path: str) -> bool:
    return record.filter.passes(path)


def test_what_a_peer_may_not_write_is_not_taken_from_it() -> None:
    assert passes(rights().taking(link(WRITER)), "/a/x")
    assert not passes(rights().taking(link(OTHER)), "/a/x")
    assert passes(rights().taking(link(OTHER)), "/b")


def test_what_this_node_may_not_write_is_given_to_nobody() -> None:
    for scope in (ALL, PeerScope(("/a/**", "/b"), None)):
        given = rights().given(scope)
        assert not passes(given, "/a/x")
        assert passes(given, "/b")
        assert given.said_filters == (scope.sync_paths, scope.excludes)
    assert not passes(rights().giving(link(WRITER)), "/a/x")


def test_a_replica_gives_nothing_and_takes_everything() -> None:
    known = rights({OTHER: Role(replica_only=True)})
    assert not passes(known.taking(link(OTHER)), "/b")
    assert passes(known.giving(link(OTHER)), "/b")


def test_a_cursor_ends_when_the_rights_change() -> None:
    record = link(OTHER)
    narrow = rights().taking(record)
    mark = CursorRecord(
        node_id=OTHER,
        database=5,
        sync_paths=narrow.sync_paths,
        excludes=narrow.exceptions,
        cursor="c",
        synced_at=0,
    )
    assert mark.fits(rights().taking(record), 5)
    assert not mark.fits(record, 5)


def test_trees_are_not_compared_while_either_may_not_write_everywhere() -> None:
    assert rights().taking(link(WRITER)).is_filtered
    assert not rights().taking(link(WRITER)).leaves_out
    assert WRITES_ALL.taking(link(WRITER)) == link(WRITER)
    assert not link(WRITER).is_filtered


def test_filters_of_the_link_hold_as_well() -> None:
    record = link(OTHER, sync_paths=("/a/**", "/b/**"), excludes=("**/*.tmp",))
    narrow = rights().taking(record)
    assert [passes(narrow, path) for path in ("/a/x", "/b/x", "/b/x.tmp", "/c")] == [
        False,
        True,
        False,
        False,
    ]
