"""Asks the server to extend the denials of items to their copies."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from aeorsync.errors import InvalidFieldError, NotFoundError
from aeorsync.folder.disk import names
from aeorsync.folder.model.remote import Server
from aeorsync.wire.items import ItemCopy

UNKNOWN_IDENTITY: Final = 0
"""Takes the place of the identity of an original, if the ledger has none."""


async def announce_copies(server: Server, copies: Iterable[ItemCopy]) -> None:
    """Announce copies before any of their content is uploaded.

    A refusal is raised, and must end the pass, because the copies would not be protected.
    """
    # Skip invalid paths: they cannot be uploaded, and one would fail the whole request.
    valid = [copy for copy in copies if _is_valid(copy.path) and _is_valid(copy.to)]
    # An older node lacks the route, or does not know `ItemCopy.is_guess`.
    with suppress(InvalidFieldError, NotFoundError):
        await server.announce_copies(valid)


def _is_valid(server_path: str) -> bool:
    return names.server_path_error(server_path.removeprefix("/")) is None
