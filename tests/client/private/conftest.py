"""A private folder for each test, and helpers that tamper with it as a node operator could."""

import pytest

from aeorsync import Client, CommitFile, CommitRequest, PrivateFolder
from aeorsync.client.private.vault import chunk_ids_of
from aeorsync.core.paths import path_to_literal_glob
from tests.support.fast_kdf import quick_stretch

__all__ = ["quick_stretch"]


@pytest.fixture
def diary(client: Client, folder: str) -> PrivateFolder:
    client.make_private(folder, passphrase="sesame")
    return client.private(folder, passphrase="sesame")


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
