"""Tells the user that a node in its first sync lists only a part of its cluster's files."""

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from aeorsync.cli.file_client import InProcessNode, ServerPath
from aeorsync.cli.printing import print_warning
from aeorsync.cli.private.opening import as_private_client
from aeorsync.errors import AeorError, DeniedError, NotFoundError

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient

JOINING_TEXT: Final = "this server is still in its first sync with its cluster"


async def is_node_joining(client: BaseClient) -> bool:
    """Whether the node says that it is in its first sync. Ask before reading a listing."""
    from aeorsync.wire.trash import TrashRequest  # noqa: PLC0415  # slow to load

    private = as_private_client(client)
    node = client if private is None else private.store.node
    with suppress(DeniedError, NotFoundError):  # a key without rights, or an AeorDB node
        return (await node.deleted_versions(TrashRequest())).is_joining
    return False


async def warn_if_node_is_joining(client: BaseClient, where: ServerPath) -> None:
    """Warn that the listing that follows may be incomplete."""
    if isinstance(where.node, InProcessNode):
        return
    with suppress(AeorError):  # a node that refuses to sync can still list its files
        if await is_node_joining(client):
            print_warning(f"{JOINING_TEXT}, so files may be missing")
