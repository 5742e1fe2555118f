"""Stores revoked node certificates, and rejects the nodes that present them.

    /.aeordb-system/revocations/<serial>.json    {"serial": "5F3A..."}

Records replicate like ordinary files and are permanent. Nodes that revoke the same certificate
concurrently write the same record. `core.auth.serials` describes what a revocation covers.

A node identifies its certificate in each request. A node that has no certificate is rejected if
any of its certificates was revoked.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from aeorsync.core.auth.serials import Serial, format_serial, revokes
from aeorsync.core.paths import SYSTEM, join, name
from aeorsync.errors import RevokedError
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.records.record_cache import RecordCache
from aeorsync.node.storage.store.local_records import DECIMAL, LocalRecord

REVOCATIONS: Final = join(SYSTEM, "revocations")
REVOKED_UNTIL: Final = LocalRecord("members", "revoked until", DECIMAL)
"""Local record of this node's revocation, as reported by a peer (`Revocations.revoked_until`).

The replicated record does not reach a node that is blocked."""
_FILE: Final = re.compile(r"([0-9A-F]{2,40})\.json\Z")


class Revocations:
    """The revoked certificates. Blocking; only `add` and reads after a change are slow."""

    def __init__(self, repository: PlainRepository) -> None:
        self._repository = repository
        self._presented: dict[int, int] = {}
        self._known = RecordCache[Mapping[int, int]](repository, REVOCATIONS, self._read, {})

    def all(self) -> Mapping[int, int]:
        """Return when each certificate was revoked, by serial; ms since the Unix epoch."""
        return self._known.current()

    def add(self, serials: Iterable[int], by: Intent = NODE_INTENT) -> None:
        """Revoke certificates; durable on return. Already revoked certificates are skipped."""
        fresh = []
        for serial in dict.fromkeys(serials):
            record = msgspec.json.encode({"serial": format_serial(serial)})
            state = FileState(self._repository.store_bytes(record), "application/json")
            fresh.append((join(REVOCATIONS, f"{format_serial(serial)}.json"), state))

        def operation(draft: Draft) -> None:
            for path, state in fresh:
                if draft.live(path) is None:
                    put_file(draft, path, state)

        self._repository.commit(operation, by).result()

    def last_presented_serial(self, node_id: int) -> int | None:
        """Return the serial of the certificate that a node last presented, or None."""
        return self._presented.get(node_id)

    def revoked_at(self, node_id: int) -> int | None:
        """Return the time at which a node was blocked, or None if it is not blocked."""
        serial = self._presented.get(node_id, int(Serial(node_id, 0, 0)))
        return min((at for one, at in self.all().items() if revokes(one, serial)), default=None)

    def reject_if_revoked(self, node_id: int, presented: int | None) -> None:
        """Reject a node whose certificate was revoked.

        ``presented`` is the serial of the certificate that the node presents, or None to use the
        one it last presented. Raises `RevokedError` if that certificate was revoked.
        """
        if presented is None or Serial.from_int(presented).node_id != node_id:
            presented = self._presented.get(node_id, int(Serial(node_id, 0, 0)))
        else:
            # Open connections report the certificate with which they were established.
            self._presented[node_id] = max(presented, self._presented.get(node_id, 0))
        if any(revokes(one, presented) for one in self.all()):
            error = RevokedError(
                f"the certificate of node {node_id} was revoked, so no data is exchanged with "
                "that node. To readmit the node, remove node.pem from its data folder, and "
                "restart it with --tls auto"
            )
            error.details["revoked_until"] = self._latest_revoked_key_time(node_id)
            raise error

    def revoked_until(self, node_id: int) -> int:
        """Return the time in seconds up to which a node's keys are revoked, or 0 if none is.

        The time is in the future if the revoking node's clock was ahead.
        """
        known = self._latest_revoked_key_time(node_id)
        is_own = node_id == self._repository.head.node
        return max(known, REVOKED_UNTIL.read(self._repository) or 0) if is_own else known

    def _latest_revoked_key_time(self, node_id: int) -> int:
        serials = map(Serial.from_int, self.all())
        return max((one.key_created for one in serials if one.node_id == node_id), default=0)

    def _read(self) -> Mapping[int, int]:
        with self._repository.view() as view:
            children = list(view.children(REVOCATIONS, system=True))
        found = ((_FILE.match(name(child.path)), child.version) for child in children)
        # Only the file name matters, so a damaged record still revokes its certificate.
        return {int(file[1], 16): one.created for file, one in found if file and one is not None}
