"""Finds out which cluster answers at an address, and so which record belongs to a folder.

The agreed state of a folder belongs to a cluster (`folder.ledger.registry`). If the address was
used for the folder before, the recorded cluster is taken: every answer about changes names the
cluster again, and is checked (`folder.observe.cluster`). For any other address, the server is
asked before any record is opened.

A folder that was renamed or moved, or goes by several names, keeps its record (`disk.identity`).
"""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final, TypeVar

from aeorsync.client.folder_client import FolderClient
from aeorsync.config.folders import SyncFolder
from aeorsync.errors import AeorError, UntrustedError
from aeorsync.folder.disk import identity
from aeorsync.folder.ledger.registry import FolderRecord, FolderRegistry, Note
from aeorsync.folder.model.events import Offline, Online, Report
from aeorsync.folder.model.remote import Scope
from aeorsync.folder.observe.cluster import is_known_by
from aeorsync.runtime import bridge, randomness
from aeorsync.runtime.concurrency.backoff import backoff

T = TypeVar("T")
BASE_S: Final = 0.5
CAP_S: Final = 60.0


async def look_up_cluster(
    places: FolderRegistry,
    folder: SyncFolder,
    client: FolderClient,
    report: Report,
    *,
    waits: bool,
) -> tuple[FolderRecord, str]:
    """Return the record of a folder and the name of its cluster, which old servers leave empty.

    With ``waits`` it waits for a server that cannot be reached, and reports that.
    """
    url, path = folder.remote.url, folder.remote.path
    known = await bridge.run(places.of, folder.local, path)
    if not any(note.is_at(url) and place.ledger.exists() for place, note in known):
        known = await bridge.run(_under_other_names, places, folder, known)
    latest = next((one for one in known if one[1].is_at(url)), None)
    # A record without a cluster was last written by an older version. It must not be ignored, so
    # the server is asked whether the record is its own.
    if latest is not None and latest[1].cluster:
        return latest[0], latest[1].cluster
    server = await patiently(client.blob_config, report, waits=waits)
    names = server.cluster, *server.formerly
    for place, note in known:
        if note.cluster and server.cluster:
            is_it = note.cluster in names
        else:
            is_it = note.is_at(url)
            if server.cluster and place.ledger.exists() and not note.is_private:
                is_it |= await is_known_by(client, Scope.of(path), place.ledger, server.cluster)
        if is_it:
            return place, server.cluster
    return places.new(folder.local, server.cluster or url, path), server.cluster


def _under_other_names(
    places: FolderRegistry, folder: SyncFolder, known: list[tuple[FolderRecord, Note]]
) -> list[tuple[FolderRecord, Note]]:
    """Return also the records that this folder has under other paths; these first."""
    found = [
        (place, note)
        for place, note in places.all()
        if note.path == folder.remote.path
        and note.local != str(folder.local)
        and place.ledger.exists()
        and identity.is_under_another_name(place.ledger, Path(note.local), folder.local)
    ]
    return [*found, *known]


async def patiently(ask: Callable[[], Awaitable[T]], report: Report, *, waits: bool) -> T:
    """Ask the server; with ``waits`` again and again, as long as it cannot be reached."""
    failures = 0
    while True:
        try:
            reply = await ask()
        except AeorError as error:
            if not waits or not error.retry or isinstance(error, UntrustedError):
                raise
            failures += 1
            pause = backoff(failures, BASE_S, CAP_S, randomness.fraction())
            report(Offline(error.message, pause))
            await asyncio.sleep(pause)
        else:
            if failures:
                report(Online())
            return reply
