"""Recognises the cluster that a folder is synced with, by its name, at any address.

The server names its cluster with each page of changes; the ledger stores the name.

    stored     the server says                         so
    ------     ---------------                         --
    nothing    a name                                  it is stored; see `Journal.doubt`
    a name     the same                                it is the cluster agreed with
    a name     another, and that it had ours before    the same cluster, with a new signing key
    a name     another                                 nothing is changed: the user decides
    a name     nothing: it is an old server            it is known by its address alone
"""

from contextlib import suppress
from enum import Enum, auto
from itertools import islice
from pathlib import Path
from typing import Final

from aeorsync.errors import ConflictError, CorruptError, UnavailableError
from aeorsync.folder.context import PassContext
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model.remote import Scope
from aeorsync.folder.model.server import Server
from aeorsync.runtime import bridge
from aeorsync.wire.sync import Held

_SOME: Final = 200


class OtherClusterError(ConflictError):
    """Another cluster answers than the one that the folder was synced with."""

    code = "OTHER_CLUSTER"


async def is_known_by(server: Server, scope: Scope, ledger: Path, name: str) -> bool:
    """Whether a server can read the ETags of a ledger that has no cluster; if so, store its name.

    So a ledger from before clusters had names is recognised, also at another address.
    """
    held = await bridge.run(_some_held, ledger)
    if not held:
        return False
    reply = await server.seen({scope.absolute(path): one for path, one in held.items()})
    if reply.stands or reply.past:
        await bridge.run(_name, ledger, name)
        return True
    return False


def _some_held(ledger: Path) -> dict[str, Held]:
    with suppress(CorruptError, UnavailableError), Ledger(ledger) as opened:
        found = (pair for pair in opened.below() if pair[1].version and pair[1].base)
        return {path: Held(one.version, one.base) for path, one in islice(found, _SOME)}
    return {}


def _name(ledger: Path, name: str) -> None:
    with Ledger(ledger) as opened:
        opened.journal.cluster = name


class ClusterMatch(Enum):
    """Whether the cluster that answers is the one agreed with."""

    UNSURE = auto()
    SAME = auto()
    RENAMED = auto()


async def recognise(work: PassContext, name: str) -> ClusterMatch:
    """Compare the cluster that answers with the one agreed with.

    ``name`` is what the server calls its cluster; empty from an old one.

    Raises:
        OtherClusterError: It is another one; nothing was changed.
    """
    if not name:
        return ClusterMatch.UNSURE
    known = await bridge.run(_known, work.ledger, name)
    if name == known:
        return ClusterMatch.SAME
    if known is None:
        return ClusterMatch.UNSURE
    config = await work.server.blob_config()
    if known not in config.formerly:
        raise OtherClusterError(
            "another cluster answers there than the one this folder was synced with. Nothing was"
            " changed. If it took that one's place for good: aeorsync sync forget FOLDER, then"
            " sync again; both sides are joined then, and nothing is deleted"
        )
    await bridge.run(_rename, work, name)
    return ClusterMatch.RENAMED


def _known(ledger: Ledger, name: str) -> str | None:
    """Return the name of the cluster agreed with; if there is none, this one is it from now on."""
    known = ledger.journal.cluster
    if known is None:
        ledger.journal.cluster = name
    return known


def _rename(work: PassContext, name: str) -> None:
    """Store the new name; forget the ETags, which were signed with the old key."""
    with work.ledger.transaction():
        work.ledger.void_bases()
        work.ledger.journal.tombstones.clear()
        work.ledger.journal.cursor = None
        work.ledger.journal.cluster = name
