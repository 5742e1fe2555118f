"""A report counts only while its author confirms it, and reaches only those who need it."""

from aeorsync.node.cluster.safety.table import ReportTable
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.node_reports import NodeReport
from tests.support.timing.clock import FakeClock

HUB, HOME, CABIN, SHED, BARN = 1, 2, 3, 4, 5


def tables(clock, reaches):
    """Return a table for each node, given the nodes that each one can connect to."""
    found = {node: ReportTable(node, clock) for node in reaches}
    for node, table in found.items():
        table.members = frozenset(reaches)
        table.own = NodeReport(reaches=reaches[node], free=node)
    return found


def send(sender, receiver, *, is_filtered=False):
    message = sender.reports_for(receiver.node_id, is_filtered=is_filtered)
    receiver.record_exchange(sender.node_id, message)
    return message


def beat(clock, nodes, pairs):
    clock.now += 15 * 1000
    for sender, receiver in pairs:
        send(nodes[sender], nodes[receiver])


STAR = {HUB: (), HOME: (HUB,), CABIN: (HUB,)}
UPSTREAM = [(HOME, HUB), (CABIN, HUB)]
DOWNSTREAM = [(HUB, HOME), (HUB, CABIN)]


def test_an_idle_hub_confirms_relayed_reports_without_sending_them_again():
    clock = FakeClock()
    nodes = tables(clock, STAR)
    beat(clock, nodes, UPSTREAM + DOWNSTREAM)
    for _ in range(40):
        beat(clock, nodes, UPSTREAM)
        clock.now += 3 * 1000
        message = nodes[HUB].reports_for(HOME, is_filtered=False)
        assert nodes[HOME].record_heartbeat(HUB, message.report, message.relayed_digest)
    assert set(nodes[HOME].current()) == {HUB, HOME, CABIN}


def test_a_silent_node_stops_counting_behind_a_relay_and_keeps_its_true_age():
    clock = FakeClock()
    nodes = tables(clock, STAR)
    beat(clock, nodes, UPSTREAM + DOWNSTREAM)
    for _ in range(4):
        beat(clock, nodes, [(HOME, HUB), (HUB, HOME)])
    assert set(nodes[HOME].current()) == {HUB, HOME}
    assert 60 <= nodes[HOME].latest()[CABIN].age_s <= 80


def test_a_report_that_circles_without_its_author_expires():
    clock = FakeClock()
    nodes = tables(
        clock, {HUB: (HOME, CABIN), HOME: (HUB, CABIN), CABIN: (HUB, HOME), SHED: (HUB,)}
    )
    ring = [(HUB, HOME), (HOME, CABIN), (CABIN, HUB), (HOME, HUB), (CABIN, HOME), (HUB, CABIN)]
    beat(clock, nodes, [*ring, (SHED, HUB), *ring])
    assert all(SHED in nodes[node].current() for node in (HUB, HOME, CABIN))
    for _ in range(8):
        beat(clock, nodes, ring)
    assert not any(SHED in nodes[node].current() for node in (HUB, HOME, CABIN))


def test_a_report_expires_in_a_ring_whose_nodes_never_met_its_author():
    clock = FakeClock()
    reaches = {SHED: (HUB,), HUB: (HOME,), HOME: (CABIN,), CABIN: (BARN,), BARN: (HOME,)}
    nodes = tables(clock, reaches)
    ring = [(HUB, HOME), (HOME, CABIN), (CABIN, BARN), (BARN, HOME)]
    beat(clock, nodes, [(receiver, sender) for sender, receiver in ring])
    beat(clock, nodes, [(SHED, HUB), *ring])
    assert SHED in nodes[BARN].current()
    for _ in range(8):
        beat(clock, nodes, ring)
    assert not any(SHED in nodes[node].current() for node in (HOME, CABIN, BARN))


def test_nothing_is_relayed_in_a_full_mesh():
    clock = FakeClock()
    nodes = tables(clock, dict.fromkeys(STAR))
    beat(clock, nodes, UPSTREAM)
    assert send(nodes[HUB], nodes[HOME]).relayed == []


def test_a_peer_with_a_filter_learns_of_trouble_but_of_no_file_name():
    clock = FakeClock()
    nodes = tables(clock, STAR)
    entry = AttentionItem(id="files-damaged", kind="damage", text="/diary", command="x /diary")
    nodes[HUB].own = NodeReport(reaches=(), attention=(entry,))
    nodes[CABIN].own = NodeReport(reaches=(HUB,), attention=(entry,))
    beat(clock, nodes, UPSTREAM)
    assert "diary" not in repr(send(nodes[HUB], nodes[HOME], is_filtered=True))
    reports = nodes[HOME].current()
    assert [reports[node].attention[0].id for node in (HUB, CABIN)] == ["files-damaged"] * 2


def test_a_node_whose_disk_hangs_no_longer_claims_its_files():
    clock = FakeClock()
    table = tables(clock, STAR)[HUB]
    table.own = NodeReport(inventory=b"12345678")
    table.begin_refresh()
    clock.now += 11 * 60 * 1000
    assert table.reports_for(HOME, is_filtered=False).report.inventory is None
