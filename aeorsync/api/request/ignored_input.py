"""Refuses requests with parameters or bodies that their endpoint would ignore.

If a dry run, a filter or a snapshot were ignored, the node would do or show something else than
the client asked for. The route table has the parameters of each endpoint; `api.web.json_body`
checks the fields of bodies.
"""

from typing import Final

from aeorsync.api.request.parameters import Query
from aeorsync.api.web.endpoint import Call, Endpoint, Revisions
from aeorsync.errors import InvalidFieldError
from aeorsync.wire.limits import MAX_JSON

_ANYWHERE: Final = frozenset({"token"})
_REVISIONS: Final = frozenset({"snapshot", "version", "fork"})
"""Parameters that name a revision. `api.request.revision` refuses them with a reason."""
_EMPTY_BODIES: Final = frozenset({b"", b"{}", b"[]", b"null"})
_WITHOUT_BODY: Final = frozenset({"GET", "HEAD"})


async def check(call: Call, endpoint: Endpoint) -> None:
    """Refuse a request that the endpoint would partly ignore.

    Requests of other nodes pass, because a newer node may send more.
    """
    raw: bytes = call.request.scope["query_string"]
    if raw and not endpoint.is_watched and not call.is_from_node:
        Query(raw).check(_parameters(endpoint))
    reads_body = endpoint.request is not None or endpoint.takes_bytes
    if not reads_body and endpoint.method not in _WITHOUT_BODY and not call.is_from_node:
        await _check_no_body(call, endpoint)


def _parameters(endpoint: Endpoint) -> frozenset[str]:
    """Return the names that the query may have."""
    own = {one.name for one in endpoint.parameters if one.place == "query"}
    return _ANYWHERE.union(own, () if endpoint.sees is Revisions.ANYTHING else _REVISIONS)


async def _check_no_body(call: Call, endpoint: Endpoint) -> None:
    """Refuse a body with content; many programs send an empty object with each POST."""
    if (await call.bytes(MAX_JSON)).strip() in _EMPTY_BODIES:
        return
    own = [f"?{one.name}=" for one in endpoint.parameters if one.place == "query"]
    hint = f"; say it in the URL, by {' or '.join(own)}" if own else ""
    raise InvalidFieldError(f"{endpoint.method} {endpoint.path} takes no body{hint}")
