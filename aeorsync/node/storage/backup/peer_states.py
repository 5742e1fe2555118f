"""Copies and checks ``foreign.sqlite3``, the states of AeorDB peers.

A node can do without this file (`adapters.aeordb.state_store`), so a damaged one is left out. Its
rows have no checksums. A backup's copy therefore has one for all of them, as its
``application_id``. The value 0 means that there is none.
"""

import sqlite3
import zlib
from contextlib import closing
from pathlib import Path
from typing import Final

from aeorsync.core.encoders import encode_msgpack
from aeorsync.node.storage.backup.database_copies import copy_database, remove_database
from aeorsync.node.storage.backup.reader import connect_read_only, is_corruption, is_sound
from aeorsync.runtime import databases, presence
from aeorsync.runtime.log import get_logger

PEER_STATES: Final = "foreign.sqlite3"
_log = get_logger(__name__)


def read_peer_states(folder: Path, states: sqlite3.Connection) -> bool:
    """Fill an empty database with the peer states in a folder, and return whether it has any.

    Damaged states count as none, so that the backup keeps its older ones and gets the new files.
    """
    path = folder / PEER_STATES
    if not presence.exists(path):
        return False
    try:
        with closing(connect_read_only(path)) as original:
            original.backup(states)
        states.execute(f"PRAGMA application_id = {_checksum(states)}")
    except (sqlite3.DatabaseError, UnicodeDecodeError) as error:
        if not is_corruption(error):
            raise
        _log.warning("the states of AeorDB peers are damaged and were not copied", file=str(path))
        return False
    return True


def write_peer_states(states: sqlite3.Connection, destination: Path) -> None:
    """Replace the peer states in a backup, even if they are damaged."""
    path = destination / PEER_STATES
    if presence.exists(path) and not _is_intact(path):
        remove_database(path)
    with closing(databases.connect(path)) as copy:
        states.backup(copy)


def copy_peer_states(backup: Path, scratch: Path) -> bool:
    """Copy a backup's peer states if they exist and are intact, and return whether they are."""
    try:
        if copy_database(backup / PEER_STATES, scratch) and _is_intact(scratch / PEER_STATES):
            return True
    except OSError as error:
        if error.filename is None or Path(error.filename).parent != backup:
            raise  # the temporary folder has failed
    remove_database(scratch / PEER_STATES)
    return False


def clear_checksum(folder: Path) -> None:
    """Remove the checksum before a node changes the rows."""
    if presence.exists(folder / PEER_STATES):
        with closing(databases.connect(folder / PEER_STATES)) as states:
            states.execute("PRAGMA application_id = 0")


def _is_intact(path: Path) -> bool:
    try:
        with closing(databases.connect(path, isolation_level=None)) as states:
            ((pages,),) = states.execute("PRAGMA page_count")
            ((checksum,),) = states.execute("PRAGMA application_id")
            return pages > 0 and is_sound(states) and checksum in {0, _checksum(states)}
    except (sqlite3.DatabaseError, UnicodeDecodeError) as error:
        if not is_corruption(error):
            raise
        return False


def _checksum(states: sqlite3.Connection) -> int:
    """Return a checksum of the version, the schema and all rows, from 1 to 2**31 - 1."""
    tables = states.execute("SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name")
    queries = [f'SELECT * FROM "{name}"' for (name,) in tables]  # noqa: S608
    checksum = 0
    for query in ("PRAGMA user_version", "SELECT sql FROM sqlite_schema", *queries):
        for row in states.execute(query):
            checksum = zlib.crc32(encode_msgpack(row), checksum)
    return checksum >> 1 or 1
