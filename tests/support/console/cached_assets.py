"""Lets a browser cache the console's scripts and styles, which halves the cost of loading it.

A node makes browsers revalidate each of about a hundred files on every load. Nodes that are
started without `VARIABLES` still test that.
"""

from typing import Final

from starlette.datastructures import MutableHeaders
from starlette.types import Message, Receive, Scope, Send

from aeorsync.node.api.app import App
from aeorsync.node.api.console.pages import CONSOLE_PREFIX, LINK_ASSETS_PREFIX
from tests.support.processes.patches import patched

VARIABLES: Final = patched(f"from {__name__} import allow_caching", "allow_caching()")
"""The environment variables for a `NodeProcess`."""

_FOLDERS: Final = tuple(
    f"{prefix}{folder}/"
    for prefix in (CONSOLE_PREFIX, LINK_ASSETS_PREFIX)
    for folder in ("js", "css")
)


def allow_caching() -> None:
    """Patch the node in this process."""
    handle = App.__call__

    async def handle_with_caching(app: App, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_cacheable(message: Message) -> None:
            if message.get("status") == 200:
                MutableHeaders(scope=message)["Cache-Control"] = "max-age=86400"
            await send(message)

        is_asset = scope["path"].startswith(_FOLDERS)
        await handle(app, scope, receive, send_cacheable if is_asset else send)

    App.__call__ = handle_with_caching  # type: ignore[assignment, method-assign]
