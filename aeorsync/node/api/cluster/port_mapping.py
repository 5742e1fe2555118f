"""``/addresses/mapping``: opens a port for this node on its router (`server.port_mapper`)."""

from typing import Final

from aeorsync.errors import ConflictError
from aeorsync.node.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.wire.port_mapping import MAPPING_ROUTE, PortMappingRequest, PortMappingStatus

_WITHOUT_SERVER: Final = PortMappingStatus(
    enabled=False, state="off", unavailable="This node does not listen on a port of its own."
)

routes = Routes()


@routes.add("GET", MAPPING_ROUTE)
async def show_port_mapping(call: Call) -> Json[PortMappingStatus]:
    """Show whether the router forwards a port from the internet to this node."""
    mapper = call.node.port_mapper
    return json_response(_WITHOUT_SERVER if mapper is None else mapper.status)


@routes.add("PUT", MAPPING_ROUTE, request=PortMappingRequest, errors=(ConflictError,))
async def set_port_mapping(call: Call) -> Json[PortMappingStatus]:
    """Turn port mapping on or off for this node, and wait for the first result.

    If the router grants no mapping, the response says why, and the node keeps trying.
    """
    request = await call.body(PortMappingRequest)
    if (mapper := call.node.port_mapper) is not None:
        status = await mapper.set_enabled(enabled=request.enabled)
        if call.node.public_address is not None:
            await call.node.public_address.follow_port_mapping()
        return json_response(status)
    if request.enabled:
        raise ConflictError(f"Port mapping was not turned on. {_WITHOUT_SERVER.unavailable}")
    return json_response(_WITHOUT_SERVER)
