"""Tests that a node sends each chunk once, and spreads the work of passing it on."""

from collections import Counter

from aeorsync.node.cluster.pull.referrals import Referrals

NAMES = [bytes([number]) * 32 for number in range(6)]


def test_each_asker_wins_its_own_part_and_is_referred_for_the_parts_before_it() -> None:
    referrals = Referrals()
    assert referrals.refer(11, NAMES, 2) == [0, 0]
    assert referrals.refer(12, NAMES, 2) == [11, 11, 0, 0]
    assert referrals.refer(13, NAMES, 2) == [11, 11, 12, 12, 0, 0]
    assert referrals.refer(11, NAMES[2:], 2) == [12, 12, 13, 13]


def test_among_a_hundred_askers_none_sends_a_chunk_more_than_four_times_or_waits_for_itself() -> (
    None
):
    referrals = Referrals()
    sources = {asker: referrals.refer(asker, NAMES[:1], 1)[0] for asker in range(1, 101)}
    sent = Counter(sources.values())
    assert (sent[0], max(sent.values())) == (1, 4)
    assert all(source < asker for asker, source in sources.items())


def test_asker_that_asks_again_gets_the_chunk_from_this_node() -> None:
    referrals = Referrals()
    referrals.refer(11, NAMES[:1], 1)
    assert [referrals.refer(12, NAMES[:1], 1) for _ in range(2)] == [[11], [0]]


def test_asker_is_referred_only_to_a_node_that_it_would_use() -> None:
    referrals = Referrals()
    referrals.refer(11, NAMES[:2], 2)
    assert referrals.refer(12, NAMES, 1, usable={13, 14}) == [0]
    assert referrals.refer(13, NAMES[:1], 1, usable={12, 14}) == [12]
    assert referrals.refer(14, NAMES[:1], 1, usable={11, 12, 13}) == [11]


def test_only_usable_node_is_not_named_more_than_four_times() -> None:
    referrals = Referrals()
    sources = [referrals.refer(asker, NAMES[:1], 1, usable={1})[0] for asker in range(1, 7)]
    assert sources == [0, 1, 1, 1, 1, 0]
