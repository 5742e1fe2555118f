"""Offers the server the files that a plan would replace or delete, while it may need them.

Such a file may be the last good copy of a version in the server's history. If the server needs it,
it is sent first. If that fails, only that path waits: until the user moves the file away, or the
server no longer reports the damage.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.model.steps import Plan, paths_of
from aeorsync.device.folder.model.waits import LAST_GOOD_COPY, Wait
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.resend import explain_failure, read_chunk_list, send_lost_chunks
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking
from aeorsync.wire.damaged import HeldCopy

_UNREPAIRED_REASON: Final = "the lost part cannot be made from the file"


class _Copy(NamedTuple):
    """A file on this disk. It is at ``path`` unless it is a conflict copy of that path."""

    path: str
    file: str
    version: str
    content: bytes


async def offer_last_copies(pair: SyncPair, context: PassContext, plan: Plan) -> None:
    """Send what the server needs of the files that a plan gives up, or postpone their steps."""
    copies = await blocking.run(lambda: list(_list_given_up(pair, plan)))
    failures: dict[_Copy, str] = {}
    sent = []
    for copy in await _filter_needed(pair, copies):
        try:
            if pair.mount is not None:
                await blocking.run(pair.mount.make_local_if_cached, context, copy.file)
            if chunks := await blocking.run(read_chunk_list, pair.root, copy.file, copy.content):
                await send_lost_chunks(context, copy.file, chunks)
                sent.append(copy)
        except AeorError as error:
            failures[copy] = explain_failure(error)
    failures |= dict.fromkeys(await _filter_needed(pair, sent), _UNREPAIRED_REASON)
    removed = paths_of(plan.local_deletes)
    removed |= paths_of(step for step in plan.downloads if not is_folder(step.remote))
    plan.postpone(
        Wait(
            LAST_GOOD_COPY,
            copy.file,
            "the server has a newer state, but has lost a part of this version. This copy was "
            f"kept, because it could not be sent: {reason}. Move it out of the folder to continue",
            covers={copy.path, *removed & local.ancestor_folders([copy.path])},
        )
        for copy, reason in failures.items()
    )


def _list_given_up(pair: SyncPair, plan: Plan) -> Iterator[_Copy]:
    """Yield the files whose content the plan removes from this disk. Blocking."""
    ledger = pair.ledger
    steps = [(one.path, one.local_content) for one in plan.downloads if one.replaces_content]
    steps += [(one.path, one.content) for one in plan.local_deletes]
    for path, content in steps:
        synced = ledger.synced_state(path)
        if synced and synced.is_file and (content is None or content.hash == synced.content):
            yield _Copy(path, path, synced.version, synced.content)
        elif content is not None:
            yield _Copy(path, path, "", content.hash)
    for path, state in plan.conflict_updates.items():
        remaining = {loser.content for loser in state.losers} if state else set()
        for file, copy in ledger.copies_of(path).items():
            if copy.content not in remaining:
                yield _Copy(path, file, copy.version, copy.content)


async def _filter_needed(pair: SyncPair, copies: Sequence[_Copy]) -> list[_Copy]:
    held = {
        one: HeldCopy(pair.scope.absolute(one.path), one.version, one.content.hex())
        for one in copies
    }
    needed = await pair.server.find_damaged_versions(held.values())
    return [one for one in copies if held[one] in needed]
