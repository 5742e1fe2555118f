"""`POST /console/links`: makes a link that signs a browser in once; see `api.state.sign_in_links`.

So nobody has to copy a key into a browser: ``aeorsync console`` asks for a link with the stored
key, and the first start of a node prints one.
"""

from uuid import UUID

import msgspec

from aeorsync.api.console.pages import HOME
from aeorsync.api.request.credentials import base_url
from aeorsync.api.state.node import Node
from aeorsync.api.state.sign_in_links import LIFE_S
from aeorsync.api.web.endpoint import NO_STORE, Access, Call, Json, Routes, json_response
from aeorsync.runtime import bridge

routes = Routes()


class SignInLink(msgspec.Struct, frozen=True):
    """A link to the console that signs a browser in.

    Attributes:
        url: The link; it works once. Without a key to sign in with, it is just the address.
        expires_at: Until when.
    """

    url: str
    expires_at: int


@routes.add("POST", "/console/links", access=Access.USER, status=201)
async def make_link(call: Call) -> Json[SignInLink]:
    """Make a link that signs a browser in, once."""
    node = call.node
    url = _address(node, base_url(call.request.scope), call.caller.key_id)
    reply = SignInLink(url, node.wall.now_ms() + LIFE_S * 1000)
    return json_response(reply, 201, NO_STORE)


async def first_link(node: Node, url: str, root_key: str | None) -> str:
    """Return the address of the console for the one who starts a node.

    It signs in with ``root_key``, if this start created one.
    """
    record = None if root_key is None else await bridge.run(node.accounts.find, root_key)
    return _address(node, url, None if record is None else record.key_id)


def _address(node: Node, url: str, key_id: UUID | None) -> str:
    if key_id is None:
        return url + HOME
    return f"{url}{HOME}#sign-in={node.sign_in_links.make(key_id, node.wall.monotonic())}"
