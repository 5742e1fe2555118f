"""Pages through a server's change feed."""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

from aeorsync.errors import BadRequestError
from aeorsync.wire.sync import DiffReply


async def diff_pages(
    diff: Callable[..., Awaitable[DiffReply]], cursor: str | None, globs: Sequence[str] | None
) -> AsyncIterator[DiffReply]:
    """Yield all pages of changes since a cursor. ``diff`` works like `SyncCalls.diff`."""
    while True:
        page = await diff(cursor, globs, packed=True)
        if page.more and page.root_hash == cursor:
            raise BadRequestError("the server keeps returning the same page")
        yield page
        if not page.more:
            return
        cursor = page.root_hash
