"""Keeps a folder from counting as in sync while its node has only a part of the cluster's files.

A folder asks the node when it reads its first listing. It asks again with each pass, also in later
runs, until the node has finished its first sync. Meanwhile it syncs the files that the node has.
"""

from contextlib import suppress
from typing import Final

from aeorsync.device.folder.ledger.journal import Journal
from aeorsync.device.folder.model.events import Problem, ProblemReason
from aeorsync.device.folder.model.local import WHOLE_FOLDER
from aeorsync.device.folder.model.remote import Server
from aeorsync.errors import DeniedError
from aeorsync.wire.trash import TrashRequest

PROBLEM: Final = Problem(
    WHOLE_FOLDER,
    ProblemReason.UNHEARD,
    "this server is still in its first sync with its cluster, so files may be missing here. Wait, "
    "or sync with another node. If the other nodes are lost for good, remove them: aeorsync "
    "cluster remove NODE",
)


def needs_check(journal: Journal) -> bool:
    """Whether a run has to ask the node. Blocking."""
    if journal.last_full_pass_ms is None:
        return True
    stored = {(path, reason) for path, reason, _ in journal.problems or ()}
    return (PROBLEM.path, PROBLEM.why.value) in stored


async def is_joining(server: Server) -> bool:
    """Whether the node is in its first sync. Ask before reading its changes."""
    with suppress(DeniedError):  # the pass reports what the key may not do
        return (await server.deleted_versions(TrashRequest())).is_joining
    return False
