"""Rejects input that an endpoint would ignore.

If the node ignored a dry run, a filter, a snapshot or an invalid value, it would do something that
the client did not request. The route table declares the parameters of each endpoint.
`wire.json_body` validates the fields of bodies.
"""

from typing import Final

from aeorsync.errors import InvalidFieldError
from aeorsync.node.api.web.endpoint import Call, Endpoint, Revisions
from aeorsync.node.api.web.query import Query
from aeorsync.wire.limits import MAX_JSON

_GLOBAL_PARAMETERS: Final = frozenset({"token"})
_REVISION_PARAMETERS: Final = frozenset({"snapshot", "version", "fork"})
"""Parameters that select a revision. `api.request.revision` rejects them with a specific error."""
_EMPTY_BODIES: Final = frozenset({b"", b"{}", b"[]", b"null"})


async def reject_unused_input(call: Call, endpoint: Endpoint) -> None:
    """Reject a request that the endpoint would partly ignore.

    Requests from other nodes are exempt, because a newer node may send additional input.
    """
    raw: bytes = call.request.scope["query_string"]
    if raw and not endpoint.ignores_unknown_parameters and not call.is_from_node:
        Query(raw).reject_unknown(_accepted_parameters(endpoint))
    if not endpoint.handles_any_body and not call.is_from_node:
        await _check_no_body(call, endpoint)


def _accepted_parameters(endpoint: Endpoint) -> frozenset[str]:
    """Return the names of the query parameters that an endpoint accepts."""
    own = {one.name for one in endpoint.parameters if one.location == "query"}
    return _GLOBAL_PARAMETERS.union(
        own, () if endpoint.revisions is Revisions.UNUSED else _REVISION_PARAMETERS
    )


async def _check_no_body(call: Call, endpoint: Endpoint) -> None:
    """Reject a non-empty body. Many programs send an empty object with every POST."""
    if (await call.bytes(MAX_JSON)).strip() in _EMPTY_BODIES:
        return
    own = [f"?{one.name}=" for one in endpoint.parameters if one.location == "query"]
    hint = f"; use the URL instead, with {' or '.join(own)}" if own else ""
    raise InvalidFieldError(f"{endpoint.method} {endpoint.path} takes no body{hint}")
