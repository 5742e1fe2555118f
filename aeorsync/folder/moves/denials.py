"""Has the server extend the denials of items to the paths at which their copies are uploaded."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from aeorsync.core import paths
from aeorsync.errors import BadRequestError, InvalidFieldError, NotFoundError
from aeorsync.folder.model.remote import Server
from aeorsync.wire.items import ItemCopy

MAX_CANDIDATES: Final = 10
"""A resemblance that more files share is no evidence that one is a copy of another."""
UNKNOWN_IDENTITY: Final = 0
"""Takes the place of the identity of an original, if the ledger has none."""


async def announce_copies(server: Server, copies: Iterable[ItemCopy]) -> None:
    """Announce copies before any of their content is uploaded.

    A refusal is raised, and must end the pass, because the copies would not be protected.
    """
    # One invalid path would make the server refuse all copies. Nothing can be stored at it.
    valid = [copy for copy in copies if _is_valid(copy.path) and _is_valid(copy.to)]
    # An older node lacks the route, or does not know `ItemCopy.is_guess`.
    with suppress(InvalidFieldError, NotFoundError):
        await server.announce_copies(valid)


def _is_valid(path: str) -> bool:
    try:
        paths.parse(path)
    except (BadRequestError, NotFoundError):
        return False
    return True
