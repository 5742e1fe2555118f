"""Inspects and changes private folders through the library."""

import time

from aeorsync import CommitFile, CommitRequest
from aeorsync.client.private import renewal
from aeorsync.client.private.vault import chunk_ids_of
from aeorsync.core.paths import path_to_literal_glob
from tests.support.library.clients import client_of
from tests.support.nodes.processes import wait_until
from tests.support.timing.loops import run


def hidden(diary, path):
    return diary.inner.store.server.encrypt_path(path)


def chunks_of(client, diary, path):
    (file,) = client.diff(None, [path_to_literal_glob(hidden(diary, path))]).changes.files_added
    return chunk_ids_of(file)


def plant(client, diary, path, ids):
    file = CommitFile(path=hidden(diary, path), chunks=[one.hex() for one in ids])
    client.commit(CommitRequest(files=[file]))


def contents(diary):
    """Map each relative path to its content, its symlink target, or None for a folder."""
    return {
        one.path[len(diary.root) + 1 :]: diary.read(one.path) if one.kind == "file" else one.target
        for one in diary.walk()
    }


def moment():
    """Return a timestamp after all earlier changes and before all later ones.

    This function waits over a second, because nodes do not keep versions that are replaced sooner.
    """
    now = time.time_ns() // 10**6 + 1
    wait_until(lambda: time.time_ns() // 10**6 > now + 1100)
    return now


WRITES = ("commit", "move", "delete")


def renew(node, root, before=None):
    """Renew a folder; ``before`` is awaited before each write, with its name and arguments."""
    told = []

    def hooked(name, call):
        async def writing(*args, **kwargs):
            await before(name, *args)
            return await call(*args, **kwargs)

        return writing

    async def work():
        async with client_of(node) as client:
            for name in WRITES if before else ():
                setattr(client, name, hooked(name, getattr(client, name)))
            begun = await renewal.unlock_for_renewal(client, root, "sesame")
            await renewal.renew_key(client, begun, "barley", lambda *_: None, told.append)

    run(work(), 120)
    return told[0]
