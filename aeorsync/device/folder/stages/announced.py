"""Chooses the small files whose content should arrive together with the remote changes.

The server's events announce the size and hash of each saved file. The next pass names the hashes
that it will probably need in its request for changes, and the server sends their chunks inline.
This saves the round trip for the chunks.

An announcement is only a hint. The plan alone decides what is written, an inline chunk is verified
like any other, and a chunk that did not arrive is requested as usual.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.pair import AnnouncedFile, SyncPair
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.errors import AeorError
from aeorsync.wire.limits import KIB
from aeorsync.wire.sync import MAX_INLINE_BYTES

MAX_INLINE_EDIT_BYTES: Final = 16 * KIB
"""An edit of a larger file is not requested inline, because a delta saves too much traffic."""


def select_inline_contents(
    pair: SyncPair, announced: Iterable[AnnouncedFile], exclusions: Iterable[str]
) -> list[bytes]:
    """Return the hashes of the announced files that a pass is likely to download. Blocking."""
    options, ledger = pair.options, pair.ledger
    if options.direction is Direction.PUSH:
        return []
    # Not the rules of the pass, which record each ignore file that is read through them.
    rules = Ignore.parse(options.include, options.exclude).with_exclusions(exclusions)
    path_filter = PathFilter(pair.root, rules)
    selected: list[bytes] = []
    remaining = MAX_INLINE_BYTES
    with suppress(AeorError):  # the scan reports it
        for file in announced:
            if (
                file.size <= remaining
                and names.path_error(file.path) is None
                and (file.size <= MAX_INLINE_EDIT_BYTES or ledger.synced_state(file.path) is None)
                and not ledger.find_by_content(file.content, limit=1)  # our commit, or a move
                and path_filter.includes(file.path, is_folder=False)
            ):
                selected.append(file.content)
                remaining -= file.size
    return selected
