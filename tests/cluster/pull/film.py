"""A large file that several peers offer, on lines of a given speed."""

from msgspec.structs import replace

from aeorsync.node.cluster.pull.cycle import run_cycle
from aeorsync.runtime.concurrency.throttle import Throttle
from tests.cluster.pairs import MIB, content_of
from tests.support.cluster.cycles import context, random_bytes

FILM = random_bytes(12 * MIB)
FAST = 4 * MIB  # bytes per second
ALONE_S = len(FILM) / FAST


def remote_at(peer, rate):
    remote = peer.remote()
    remote.throttle = Throttle(rate)
    return remote


async def pull(ours, peer, downloads, rate=FAST):
    shared = replace(context(ours, peer), downloads=downloads, remote=remote_at(peer, rate))
    return await run_cycle(shared)


def requested_share(peer) -> float:
    """Return the part of the film that was requested from a peer."""
    references = peer.repository.references(content_of(peer.repository, "/film"))
    sizes = {name: size for _, name, size in references}
    bodies = [request.body for request in peer.requests_to("/sync/chunks")]
    names = [body[at : at + 32] for body in bodies for at in range(0, len(body), 32)]
    return sum(sizes.get(name, 0) for name in names) / len(FILM)
