"""Stores the addresses that root has added, such as dynamic DNS names and tunnels.

    /.aeordb-system/addresses/<hash of the URL>.json    {"url": "https://host:6830", "node_id": 7}

Each address has its own record, so that concurrent changes on different nodes do not overwrite
each other. Any node may add or remove any address. Nodes without ``GET /addresses`` replicate the
records without reading them.
"""

from collections.abc import Iterable
from concurrent.futures import Future
from itertools import islice
from typing import Final

import msgspec

from aeorsync.core.addresses import parse_added_address
from aeorsync.core.hashing import short_hash
from aeorsync.core.merge import VisibleVersions
from aeorsync.core.paths import SYSTEM, TreePath, from_key, join
from aeorsync.errors import DECODE_ERRORS, BadRequestError, ConflictError, NotFoundError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.records.record_cache import delete_record, put_record, read_record
from aeorsync.runtime.log import get_logger

ADDED_ADDRESSES: Final = join(SYSTEM, "addresses")
MAX_ADDED_PER_NODE: Final = 8
"""Maximum number of added addresses per node, which leaves room for the node's own."""
_MAX_RECORDS: Final = 1024
_MAX_RECORD_SIZE: Final = 4096

log = get_logger(__name__)


class AddressRecord(msgspec.Struct, frozen=True):
    """An added address, and the node that it leads to."""

    url: str
    node_id: int


def parse_address_record(data: bytes) -> AddressRecord:
    """Parse a record, which is untrusted input from a peer. Raises `BadRequestError`."""
    try:
        record = msgspec.json.decode(data, type=AddressRecord)
        return AddressRecord(parse_added_address(record.url), record.node_id)
    except (BadRequestError, *DECODE_ERRORS) as error:
        raise BadRequestError("the record of an added address cannot be read") from error


class AddedAddresses:
    """The added addresses of all nodes. Blocking and thread-safe."""

    def __init__(self, repository: PlainRepository) -> None:
        self._repository = repository

    def all(self) -> list[AddressRecord]:
        """Return the readable records, sorted by URL."""
        with self._repository.view() as view:
            children = islice(view.children(ADDED_ADDRESSES, system=True), _MAX_RECORDS)
            return self._read_all((child.path, child.visible) for child in children)

    def add(self, record: AddressRecord, by: Intent) -> Future[None]:
        """Add an address. The future raises `ConflictError` if its node has too many."""

        def operation(draft: Draft) -> None:
            paths = map(from_key, draft.keys_inside(ADDED_ADDRESSES))
            known = self._read_all((path, draft.live(path)) for path in paths)
            others = {one.url for one in known if one.node_id == record.node_id} - {record.url}
            if len(others) >= MAX_ADDED_PER_NODE:
                raise ConflictError(
                    f"a node can have at most {MAX_ADDED_PER_NODE} added addresses; nothing was "
                    "changed. Remove one first: aeorsync addresses remove ADDRESS"
                )
            path = _record_path(record.url)
            put_record(self._repository, draft, path, msgspec.json.encode(record))

        return self._repository.commit(operation, by)

    def remove(self, url: str, by: Intent) -> Future[AddressRecord]:
        """Remove an address. The future raises `NotFoundError` if it was not added."""

        def operation(draft: Draft) -> AddressRecord:
            path = _record_path(url)
            found = self._read_all([(path, draft.live(path))])
            if not found:
                raise NotFoundError(f"{url} is not an added address; see aeorsync addresses list")
            delete_record(draft, path)
            return found[0]

        return self._repository.commit(operation, by)

    def _read_all(
        self, files: Iterable[tuple[TreePath, VisibleVersions | None]]
    ) -> list[AddressRecord]:
        found = []
        for path, visible in files:
            if visible is None:
                continue
            content = visible.winner.content
            record = read_record(self._repository, content, parse_address_record, _MAX_RECORD_SIZE)
            # A record under another name could never be removed.
            if record is not None and path == _record_path(record.url):
                found.append(record)
            else:
                log.info("ignoring a malformed address record", path=path)
        return sorted(found, key=lambda one: one.url)


def _record_path(url: str) -> TreePath:
    return join(ADDED_ADDRESSES, f"{short_hash(url, 32)}.json")
