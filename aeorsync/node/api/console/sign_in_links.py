"""`POST /console/links`: creates a single-use sign-in link (`api.state.sign_in_links`).

With the link, a user does not have to copy an API key into a browser. ``aeorsync console``
requests a link with the stored key, and a node prints a link when it first starts.
"""

from uuid import UUID

from aeorsync.node.api.address_list import url_for_other_machines
from aeorsync.node.api.console.pages import CONSOLE_PREFIX
from aeorsync.node.api.request.credentials import base_url
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.state.sign_in_links import LIFETIME_S
from aeorsync.node.api.web.endpoint import NO_STORE, Audience, Call, Json, Routes, json_response
from aeorsync.runtime import blocking
from aeorsync.wire.users import SignInLink

routes = Routes()


@routes.add("POST", "/console/links", access=Audience.USER, status=201)
async def create_sign_in_link(call: Call) -> Json[SignInLink]:
    """Create a single-use sign-in link for a browser."""
    node = call.node
    url = _console_url(node, base_url(call.request.scope), call.caller.key_id)
    reply = SignInLink(url, node.wall.now_ms() + LIFETIME_S * 1000, url_for_other_machines(call))
    return json_response(reply, 201, NO_STORE)


async def startup_console_url(node: Node, url: str, root_key: str | None) -> str:
    """Return the console URL to print when a node starts.

    The URL signs in with ``root_key``, if this start created one.
    """
    record = None if root_key is None else await blocking.run(node.accounts.find, root_key)
    return _console_url(node, url, None if record is None else record.key_id)


def _console_url(node: Node, url: str, key_id: UUID | None) -> str:
    if key_id is None:
        return url + CONSOLE_PREFIX
    return (
        f"{url}{CONSOLE_PREFIX}#sign-in={node.sign_in_links.create(key_id, node.wall.monotonic())}"
    )
