"""Notices when a key may have lost access to something.

A new fingerprint makes the desktop client upload the files that were deleted since its last sync.
It is needed when a share ends or changes, but not when one is added.
"""

from typing import Final

import msgspec

from aeorsync.api.state.node import Caller, Node
from aeorsync.errors import DiskFullError
from aeorsync.runtime import randomness
from aeorsync.storage.store.local_records import LocalRecordMap, msgpack_encoding


class _Period(msgspec.Struct, frozen=True):
    id: str
    grants: frozenset[bytes]  # the digests of the key's grants when it last asked


_PERIODS: Final = LocalRecordMap("access periods of apps", msgpack_encoding(_Period))


def access_period(node: Node, caller: Caller) -> bytes:
    """Return a value that stays the same while the caller only gains grants. Blocking."""
    record = _PERIODS.at(caller.owner.hex())
    grants = frozenset(grant.digest for grant in caller.access.alternatives)
    stored = record.read(node.repository)
    is_continued = stored is not None and stored.grants <= grants
    period = _Period(stored.id if stored and is_continued else randomness.token_hex(16), grants)
    if period != stored:
        try:
            record.write(node.repository, period)
        except DiskFullError:
            return caller.access.digest
    return period.id.encode()
