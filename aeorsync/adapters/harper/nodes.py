"""Adds nodes to the cluster, changes what is exchanged with them, and removes them."""

from msgspec import UNSET

from aeorsync.adapters.harper import subscriptions
from aeorsync.adapters.harper.bodies import (
    ClusterNodeTerms,
    ConfigureCluster,
    Credentials,
    Done,
    RemoveNode,
)
from aeorsync.adapters.harper.names import find, link_to, scheme_of
from aeorsync.api.cluster.joining import joiner_of
from aeorsync.api.request.credentials import read_password
from aeorsync.api.web.endpoint import Call
from aeorsync.core.addresses import complete, parse_address
from aeorsync.core.auth.serials import parse_serial
from aeorsync.core.start_times import parse_start
from aeorsync.errors import AeorError, BadRequestError, NotFoundError, UnauthorizedError
from aeorsync.runtime import bridge
from aeorsync.wire.peers import JoiningRequest, PeerTerms


async def add(call: Call, order: ClusterNodeTerms) -> Done:
    """Add a node to the cluster, or change the link to one that belongs to it."""
    await _connect(call, order, subscriptions.to_terms(order.subscriptions))
    return Done(f"Successfully added '{_name(order)}' to cluster")


async def update(call: Call, order: ClusterNodeTerms) -> Done:
    """Change what is exchanged with a node; add it if it is not known."""
    known = await find(call, _name(order))
    link = None if known is None else link_to(call.node, known)
    terms = PeerTerms()
    if link is None or order.subscriptions is not None:
        before = None if link is None else subscriptions.of_link(link.sync_paths, link.direction)
        wanted = order.subscriptions
        terms = subscriptions.to_terms(
            None if wanted is None else subscriptions.merged(before, wanted)
        )
    await _connect(call, order, terms)
    return Done(f"Successfully updated '{_name(order)}'")


async def remove(call: Call, order: RemoveNode) -> Done:
    """Remove a node from the cluster for ever."""
    member, node_id = call.node.member, await find(call, order.hostname)
    if node_id is None:
        raise NotFoundError(f"{order.hostname:.80} does not exist")
    if node_id in await member.roster.members():
        await member.remove_member(node_id, call.intent)
        await member.forget_peer(node_id)
    else:
        await member.remove_peer(node_id)
    return Done(f"Successfully removed '{order.hostname}' from cluster")


async def configure(call: Call, order: ConfigureCluster) -> Done:
    """Link this node to some nodes, and to no others."""
    all_terms = [(one, subscriptions.to_terms(one.subscriptions)) for one in order.connections]
    kept: set[int | None] = set()
    failed: dict[str, AeorError] = {}
    for one, terms in all_terms:
        try:
            kept.add(await _connect(call, one, terms))
        except AeorError as error:
            failed[_name(one)] = error
            kept.add(await find(call, _name(one)))
    if failed and len(failed) == len(all_terms):
        raise next(iter(failed.values()))
    for peer in call.node.member.peers():
        if peer.node_id not in kept:
            await call.node.member.remove_peer(peer.node_id)
    text = "partially successfully" if failed else "successfully"
    return Done(f"Cluster {text} configured.", [*failed])


async def _connect(call: Call, order: ClusterNodeTerms, terms: PeerTerms) -> int:
    """Link to a node, which joins this cluster if it is in none; return its node id."""
    node, name = call.node, _name(order)
    revoked = [parse_serial(one) for one in order.revoked_certificates]
    if order.start_time is not None:
        parse_start(order.start_time, node.wall.now_ms())
    known = await find(call, name)
    await _check_shard(call, order, known)
    address = parse_address(complete(order.url or order.hostname, scheme_of(call)))
    link = None if known is None else link_to(node, known)
    # It answers only if it belongs to this cluster.
    is_there = known is not None and await node.member.identify(address) == known
    if order.authorization is not None and not is_there:
        request = JoiningRequest(
            address=address,
            key=_key(order.authorization),
            verify_tls=order.verify_tls,
            start_time=UNSET if order.start_time is None else order.start_time,
            sync_paths=terms.sync_paths,
            direction=terms.direction,
        )
        node_id = (await joiner_of(call).join(request, is_host=True)).node_id
    elif known is None:
        raise BadRequestError(
            f"{name:.80} is no node of this cluster: authorization needs a root key of it as"
            " password; nothing was changed"
        )
    else:
        if link is None:
            fact = (await bridge.run(node.member.roster.facts.all)).get(known)
            told = fact.addresses[0] if fact is not None and fact.addresses else address
            await node.member.add_peer(told, node_id=known)
        node_id = (await node.member.agree(known, terms)).node_id
    if revoked:
        await bridge.run(node.member.roster.revocations.add, revoked, call.intent)
    return node_id


async def _check_shard(call: Call, order: ClusterNodeTerms, node_id: int | None) -> None:
    """Check that a node says itself that it is in the shard that a request names."""
    if order.shard is None:
        return
    facts = await bridge.run(call.node.member.roster.facts.all)
    fact = None if node_id is None else facts.get(node_id)
    if fact is None or fact.zone != str(order.shard):
        raise BadRequestError(
            f"a node says itself in which shard it is: start {_name(order):.80} with --zone"
            f" {order.shard!s:.80}; nothing was changed"
        )


def _name(order: ClusterNodeTerms) -> str:
    """Return what a request calls a node."""
    if not (order.hostname or order.url):
        raise BadRequestError("hostname or url is required; nothing was changed")
    return order.hostname or order.url


def _key(stated: Credentials | str) -> str:
    """Return the key in some credentials."""
    if isinstance(stated, Credentials):
        return stated.password
    kind, _, rest = stated.strip().partition(" ")
    if kind.lower() == "bearer" and rest:
        return rest.strip()
    try:
        return read_password(rest.encode()) if kind.lower() == "basic" else stated.strip()
    except UnauthorizedError as error:
        raise BadRequestError(f"authorization: {error.message}; nothing was changed") from error
