"""Converts an entry of the client library to the remote state of a path."""

from aeorsync.client.model import Entry
from aeorsync.core.hashing import parse_hash
from aeorsync.device.folder.model.remote import RemoteState
from aeorsync.wire.headers import parse_closed


def to_remote_state(entry: Entry) -> RemoteState:
    """Return an entry's state without its chunks, so that it is downloaded separately."""
    content = (entry.target or "").encode()
    if not content and entry.content_hash:
        content = parse_hash(entry.content_hash)
    closed = 0 if entry.mode is None else parse_closed(entry.mode)
    return RemoteState(entry.entry_type, content, entry.size, closed=closed)
