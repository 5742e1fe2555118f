"""Tests that relays relieve the writer, and that a bad relay costs little time."""

import asyncio
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from aeorsync.node.cluster.pull import relays
from aeorsync.node.cluster.pull.cycle import run_cycle
from aeorsync.node.cluster.pull.downloads import Downloads
from aeorsync.node.cluster.pull.referrals import Referrals
from aeorsync.wire.framing import Codec, encode_chunk
from tests.cluster.pairs import MIB, chunk_ids_of
from tests.cluster.pull.film import ALONE_S, FAST, FILM, remote_at, requested_share
from tests.support.cluster.cycles import context, put_large, random_bytes
from tests.support.storage.repositories import get
from tests.support.timing.loops import now, until


class Receiver:
    """Node 1, which pulls from node 2 while nodes 3 and 4 have each won a third of the file."""

    def __init__(self, ours, peers) -> None:
        self.writer, self.relay, _ = peers
        self.remotes = {peer.node_id: remote_at(peer, FAST) for peer in peers}
        self.writer.referrals = Referrals()
        self._ours = ours
        self._downloads = Downloads(lambda: True, lambda: self.remotes)

    async def pull(self, path: str = "/film") -> float:
        """Pull from the writer, and return the seconds that it took."""
        names = chunk_ids_of(self.writer.repository, path)
        third = len(names) // 3
        if self.writer.referrals is not None:
            self.writer.referrals.refer(3, names[third : 2 * third], third)
            self.writer.referrals.refer(4, names[2 * third :], len(names))
        alone = context(self._ours, self.writer)
        began = now()
        report = await run_cycle(replace(alone, downloads=self._downloads, remote=self.remotes[2]))
        assert not report.is_partial
        assert get(self._ours, "/film") == FILM
        return now() - began


@pytest.fixture
def receiver(ours, peers) -> Receiver:
    return Receiver(ours, peers)


async def test_writer_sends_only_the_part_that_no_other_node_has_won(receiver, peers) -> None:
    assert await receiver.pull() < ALONE_S * 0.8
    assert list(map(requested_share, peers)) == pytest.approx([1 / 3] * 3, abs=0.06)
    modes = {r.headers["x-aeorsync-chunks"] for r in receiver.relay.requests_to("/sync/chunks")}
    assert modes == {"coming"}


@pytest.mark.parametrize("trouble", ["frozen", "slow", "down", "lacking", "lying", "unconnected"])
async def test_bad_relay_makes_a_download_at_most_a_quarter_slower(receiver, trouble) -> None:
    relay = receiver.relay
    match trouble:
        case "frozen":
            relay.hang = {"/sync/chunks"}
        case "slow":
            receiver.remotes[3].throttle.set_rate(FAST // 20)
        case "down":
            relay.down = True
        case "lacking":
            relay.withheld = set(chunk_ids_of(relay.repository, "/film"))
        case "lying":
            relay.chunk = lambda chunk: encode_chunk(chunk.id, Codec.RAW, 1, b"x")
        case "unconnected":
            del receiver.remotes[3]
    assert await receiver.pull() < ALONE_S * 1.25
    assert requested_share(receiver.writer) == pytest.approx(2 / 3, abs=0.06)


async def test_busy_relay_that_pauses_briefly_is_not_replaced(receiver, monkeypatch) -> None:
    for remote in receiver.remotes.values():
        remote.throttle.set_rate(FAST * 100)
    respond = receiver.relay.handle_async_request

    async def respond_late(request):
        await asyncio.sleep(0.3)
        return await respond(request)

    monkeypatch.setattr(receiver.relay, "handle_async_request", respond_late)
    await receiver.pull()
    assert requested_share(receiver.writer) == pytest.approx(1 / 3, abs=0.06)


async def test_writer_whose_line_has_become_free_does_not_wait_for_slow_relays(receiver) -> None:
    receiver.remotes[2].throttle.set_rate(FAST // 4)  # it shares its line with other receivers
    for relay_id in (3, 4):
        receiver.remotes[relay_id].throttle.set_rate(FAST // 10)
    own_part_s, relayed_part_s = 4 * ALONE_S / 3, 10 * ALONE_S / 3
    asyncio.get_running_loop().call_later(own_part_s, receiver.remotes[2].throttle.set_rate, FAST)
    with patch.object(relays, "_log") as log:
        assert await receiver.pull() < 0.8 * relayed_part_s
    helped = [call for call in log.info.call_args_list if "backlog_s" in call.kwargs]
    assert len(helped) == 2  # once for each relay


async def test_writer_is_not_asked_again_if_it_is_about_as_slow_as_the_relays(receiver) -> None:
    receiver.remotes[2].throttle.set_rate(FAST // 16)
    for relay_id in (3, 4):
        receiver.remotes[relay_id].throttle.set_rate(FAST // 21)
    await receiver.pull()
    assert requested_share(receiver.writer) == pytest.approx(1 / 3, abs=0.03)


async def test_writer_is_told_which_relays_this_node_would_use(receiver) -> None:
    del receiver.remotes[3]
    await receiver.pull()
    queries = receiver.writer.requests_to("/sync/sources")
    assert {query.headers["x-aeorsync-relays"] for query in queries} == {"4"}


async def test_slow_relay_is_not_asked_in_the_next_download(receiver) -> None:
    receiver.remotes[3].throttle.set_rate(FAST // 8)
    await receiver.pull()
    receiver.relay.requests.clear()
    put_large(receiver.writer.repository, "/next", random_bytes(6 * MIB, seed=2))
    await receiver.pull("/next")
    assert receiver.relay.requests == []


@pytest.mark.parametrize("response", [(404, b""), (200, b'{"sources":[]}'), (200, b"[")])
async def test_writer_without_usable_referrals_sends_everything(receiver, response) -> None:
    receiver.writer.status["/sync/sources"] = response
    assert await receiver.pull() < ALONE_S * 1.25
    assert (receiver.writer.count("/sync/sources"), receiver.relay.requests) == (1, [])


async def test_relay_that_has_only_a_part_so_far_is_asked_again_for_the_rest(receiver) -> None:
    relay = receiver.relay
    names = chunk_ids_of(relay.repository, "/film")
    relay.withheld = set(names[len(names) // 2 :])

    def receive_the_rest(_, frames):
        relay.withheld = set()
        return frames

    relay.frames = receive_the_rest
    await receiver.pull()
    assert requested_share(receiver.writer) == pytest.approx(1 / 3, abs=0.06)


async def test_relay_is_no_longer_used_once_its_connection_is_not_active(receiver) -> None:
    pull = asyncio.create_task(receiver.pull())
    await until(lambda: receiver.writer.count("/sync/sources"))
    del receiver.remotes[3]
    await pull
    assert receiver.relay.requests == []
