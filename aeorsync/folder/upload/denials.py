"""Asks the server to extend the denials of items to their copies."""

from collections.abc import Iterable
from contextlib import suppress
from posixpath import splitext
from typing import Final

from aeorsync.core import paths
from aeorsync.errors import BadRequestError, InvalidFieldError, NotFoundError
from aeorsync.folder.model.remote import Server
from aeorsync.wire.items import ItemCopy

MAX_CANDIDATES: Final = 10
"""Maximum number of files that resemble a vanished one. With more, no guess is made."""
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


def possible_documents(backup: str) -> set[str]:
    """Return the paths of the documents whose backups could have this path."""
    without_extension = splitext(backup)[0]  # as in ``plan.txt.bak``
    without_number = backup.rstrip("~0123456789")  # as in ``plan.txt~`` or ``scene.blend1``
    return {without_extension, without_number} - {backup}


def _is_valid(path: str) -> bool:
    try:
        paths.parse(path)
    except (BadRequestError, NotFoundError):
        return False
    return True
