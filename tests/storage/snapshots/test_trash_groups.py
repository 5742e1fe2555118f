"""Grouping the trash needs little memory, however large a deleted folder is."""

import tracemalloc
from types import SimpleNamespace

from aeorsync.node.storage.snapshots.trash import Deletion
from aeorsync.node.storage.snapshots.trash_groups import TrashGroups

FILES = 20_000


def deletion(path, when_ms, *, is_folder=False):
    version = SimpleNamespace(updated=when_ms, is_folder=is_folder, media_type="")
    return Deletion(path, version, path)


def slowly_deleted_folder(_path, **_options):
    yield deletion("/d", FILES * 100, is_folder=True)
    for number in range(FILES):
        yield deletion(f"/d/{number:05}", number * 100)


def test_a_slowly_deleted_folder_is_not_held_in_memory():
    groups = TrashGroups(SimpleNamespace(readable=slowly_deleted_folder), None, None, "")
    tracemalloc.start()
    try:
        found = [(group.top.path, group.files) for group in groups.readable("/")]
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert found == [("/d", FILES)]
    assert peak < 10 * FILES  # less than a list of the deletion times
