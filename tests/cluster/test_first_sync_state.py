"""A node is in its first sync until it has synced with a node that has the cluster's files."""

from types import SimpleNamespace as Fake

import pytest

from aeorsync.node.cluster.member import Member


@pytest.mark.parametrize(
    ("peers", "expected"),
    [
        ([], False),
        ([(None, True)], True),
        ([(None, True), (1, False)], True),
        ([(1, True), (None, True)], False),
        ([(1, None), (None, True)], False),
        ([(1, False)], False),
    ],
    ids=["alone", "unsynced", "other-new-node", "one-voter", "restarted", "no-voters"],
)
def test_a_sync_with_another_new_node_does_not_end_the_first_sync(
    peers: list[tuple[int | None, bool | None]], *, expected: bool
) -> None:
    """Each peer has the time of the last sync with it, and whether it reports that it votes."""
    connections = {
        node: Fake(record=Fake(pulls=True, peer_id=node), status=Fake(synced_at=synced_at))
        for node, (synced_at, _) in enumerate(peers)
    }
    known = {node: Fake(votes=votes) for node, (_, votes) in enumerate(peers) if votes is not None}
    guarantees = Fake(vote=Fake(may_lack_files=True), positions=Fake(for_node=known.get))
    member = Fake(connections=Fake(all=connections), guarantees=guarantees)
    assert vars(Member)["is_joining"].fget(member) is expected
