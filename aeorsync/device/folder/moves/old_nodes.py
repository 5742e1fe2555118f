"""Warns the user when a node before 0.6.0 ignores the report of a denied item (`vanished`).

No route of such a node lists the denials for every login. But any writer may ask whether a move
would give an item more readers. If a mere rename would, then someone is denied the item.
"""

import posixpath
from collections.abc import Collection
from typing import Final

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Noted
from aeorsync.errors import BadRequestError, DeniedError, NotFoundError
from aeorsync.runtime import blocking

_DENIED_MESSAGE: Final = (
    "someone is denied {items}, which may be uploaded under another name. This server is older "
    "than 0.6.0 and protects denials less, so they may be able to read it there. If it has a "
    "new path, deny that too. Then upgrade the server"
)
_UNKNOWN_MESSAGE: Final = (
    "this server is older than 0.6.0 and protects denials less. If someone is denied an item that "
    "was moved, they may be able to read it at its new path. In that case, deny the new path too, "
    "and upgrade the server"
)


async def warn_of_denials(
    context: PassContext, paths: Collection[str], *, is_behind: bool
) -> None:
    """Warn if someone is denied one of the server's ``paths``, or if the node cannot tell.

    A node that ``is_behind`` has the moved items at the paths that it reports as changed.
    """
    if is_behind:
        paths = await blocking.run(_list_changed_paths, context)
    renames = {
        posixpath.join(posixpath.dirname(path), f"renamed-{number}"): path
        for number, path in enumerate(paths)
    }
    try:
        exposing = await context.server.find_exposing_moves(renames)
    except BadRequestError, DeniedError, NotFoundError:
        context.report(Noted("", _UNKNOWN_MESSAGE))
        return
    if denied := sorted(renames[path] for path in exposing & renames.keys()):
        items = denied[0] if len(denied) == 1 else f"{denied[0]} and {len(denied) - 1} more"
        context.report(Noted("", _DENIED_MESSAGE.format(items=local.printable(items))))


def _list_changed_paths(context: PassContext) -> list[str]:
    return [context.scope.absolute(path) for path, row in context.ledger.each_pending() if row]
