"""Remembers the files that were left out for an AeorDB peer because they are too large.

The peer's cursor moves past such a file, so a local record keeps it for the attention list. The
record is written before the page is sent. Only files that are still too large are listed, and the
records of the others are removed when the next file is left out. All functions are blocking.
"""

from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import TreePath, from_key
from aeorsync.node.api.sync.diff_page import is_too_large_for_aeordb
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.local_records import LocalRecordMap, msgpack_encoding


def record_omitted_file(repository: Repository, connection_id: int, key: bytes) -> None:
    """Record that the file at a tree key was not sent to a peer; durable on return."""
    records = _records_of(connection_id)
    record = records.at(content_hash(key).hex())
    if record.read(repository) is not None:
        return
    with repository.view() as view:
        for name, earlier in records.all(repository).items():
            if not is_too_large_for_aeordb(view.entry(earlier)):
                records.at(name).remove(repository)
    record.write(repository, key)


def list_omitted_files(repository: Repository, connection_id: int) -> list[TreePath]:
    """Return the sorted paths of the recorded files that are still too large."""
    keys = sorted(_records_of(connection_id).all(repository).values())
    with repository.view() as view:
        return [from_key(key) for key in keys if is_too_large_for_aeordb(view.entry(key))]


def forget_omitted_files(repository: Repository, connection_id: int) -> None:
    """Remove the records of a peer connection."""
    records = _records_of(connection_id)
    for name in records.all(repository):
        records.at(name).remove(repository)


def _records_of(connection_id: int) -> LocalRecordMap[bytes]:
    return LocalRecordMap(f"omitted for aeordb {connection_id}", msgpack_encoding(bytes))
