"""``/addresses/public``: gives this node a trusted certificate (`server.public_address`)."""

from typing import Final

from aeorsync.errors import ConflictError
from aeorsync.node.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.wire.public_address import PUBLIC_ROUTE, PublicAddressRequest, PublicAddressStatus

_WITHOUT_SERVER: Final = PublicAddressStatus(
    state="off", unavailable="This node does not listen on a port of its own."
)

routes = Routes()


@routes.add("GET", PUBLIC_ROUTE)
async def show_public_address(call: Call) -> Json[PublicAddressStatus]:
    """Show the name at which this node has a certificate that browsers trust."""
    public = call.node.public_address
    return json_response(_WITHOUT_SERVER if public is None else public.status)


@routes.add("PUT", PUBLIC_ROUTE, request=PublicAddressRequest, errors=(ConflictError,))
async def set_public_address(call: Call) -> Json[PublicAddressStatus]:
    """Obtain a trusted certificate for a name, or stop using it, and wait for the first result.

    If the attempt fails, the response says why, and the node keeps trying.
    """
    request = await call.body(PublicAddressRequest)
    if (public := call.node.public_address) is not None:
        return json_response(await public.change(request))
    if request.name is not None:
        raise ConflictError(f"Nothing was changed. {_WITHOUT_SERVER.unavailable}")
    return json_response(_WITHOUT_SERVER)
