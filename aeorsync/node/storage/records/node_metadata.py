"""Stores the metadata that each node of the cluster publishes about itself.

    /.aeordb-system/nodes/<node id>.json
        {"name": "nas", "addresses": ["http://nas:6830"], "version": "0.1.0", "zone": "attic",
         "topology": "mesh", "published": [{"url": "http://10.0.0.2:6830", "source": "interface"}]}

Each node writes only its own record. It does so before its first exchange with another node, and
whenever the metadata changes. The record replicates like an ordinary file, so every node has the
metadata of all other nodes, including offline nodes.

``addresses`` is for peers, and keeps earlier addresses. ``published`` is for clients, and has only
the current ones. It is absent until the node has published its addresses.
"""

import re
import threading
from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from operator import itemgetter
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from aeorsync.core.addresses import parse_address
from aeorsync.core.labels import is_label, unique_names
from aeorsync.core.paths import SYSTEM, TreePath, join, name
from aeorsync.core.replication.topology import Topology
from aeorsync.errors import DECODE_ERRORS, AeorError, BadRequestError
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.records.members import MEMBERS, Members
from aeorsync.node.storage.records.record_cache import RecordCache, read_record
from aeorsync.node.storage.tree.views import Child
from aeorsync.runtime.log import get_logger
from aeorsync.wire.addresses import MAX_ADDRESSES

NODES: Final = join(SYSTEM, "nodes")
_FILE: Final = re.compile(r"([1-9][0-9]{0,18})\.json\Z", re.ASCII)

log = get_logger(__name__)


class PublishedAddress(msgspec.Struct, frozen=True):
    """An address at which clients may reach a node."""

    url: str
    source: str  # see `wire.addresses.ClusterAddress`


class NodeMetadata(msgspec.Struct, frozen=True, omit_defaults=True):
    """The metadata that a node publishes about itself."""

    name: str
    addresses: tuple[str, ...] = ()  # base URLs of the node, best first
    version: str = ""
    zone: str | None = None  # user-defined location; None if unset
    topology: Topology = Topology.EXPLICIT
    linked: tuple[int, ...] = ()  # ids of nodes it was ever explicitly connected to
    # Ids of nodes to which it has a filtered or one-way peer connection.
    limited: tuple[int, ...] = ()
    # The addresses for clients; None until the node has published them.
    published: tuple[PublishedAddress, ...] | None = None
    signed_node_key: bytes = b""  # see `cluster.rotation.pins`
    max_file_size: int = 0  # only 0.6.0 reads it, and takes 0 for an older node


class _MetadataRecord(msgspec.Struct, frozen=True):
    """A stored record, which is untrusted input from a peer."""

    name: str
    addresses: list[str] = []
    version: str = ""
    zone: str | None = None
    topology: str = ""
    linked: tuple[int, ...] = ()
    limited: tuple[int, ...] = ()
    published: list[object] | None = None
    signed_node_key: bytes = b""
    max_file_size: int = 0


def parse_node_metadata(data: bytes) -> NodeMetadata:
    """Parse the metadata in a record, dropping invalid addresses.

    Raises `BadRequestError` if the record is unreadable or contains text that cannot be displayed.
    """
    try:
        record = msgspec.json.decode(data, type=_MetadataRecord)
    except DECODE_ERRORS as error:
        raise BadRequestError("a node's metadata cannot be read") from error
    if not record.name or not all(map(is_label, (record.name, record.version, record.zone or ""))):
        raise BadRequestError("a node's metadata contains text that cannot be displayed")
    is_known = record.topology in {*Topology}
    return NodeMetadata(
        name=record.name,
        addresses=_valid_addresses(record.addresses),
        version=record.version,
        zone=record.zone or None,
        topology=Topology(record.topology) if is_known else Topology.EXPLICIT,
        linked=record.linked,
        limited=record.limited,
        published=None if record.published is None else _valid_published(record.published),
        signed_node_key=record.signed_node_key,
        max_file_size=max(record.max_file_size, 0),
    )


class _StoredMetadata(NamedTuple):
    """The stored metadata by node id, and the members that were not removed."""

    metadata: Mapping[int, NodeMetadata]
    members: frozenset[int]


class _CachedMetadata(NamedTuple):
    """The cached results of `NodeMetadataStore`, with the inputs they were computed from."""

    stored: _StoredMetadata
    own: NodeMetadata | None
    metadata: Mapping[int, NodeMetadata]
    names: Mapping[int, str]


class NodeMetadataStore:
    """The metadata of all nodes that were ever known. Blocking and thread-safe."""

    def __init__(self, repository: PlainRepository, own: NodeMetadata | None = None) -> None:
        """Read the node metadata from a repository, and subscribe to its changes.

        ``own`` is the metadata from this node's settings. The remaining fields come from its
        stored record.
        """
        self._repository = repository
        self._node_id = repository.head.node
        self._stored = RecordCache(
            repository, NODES, self._read_all, _StoredMetadata({}, frozenset()), also=(MEMBERS,)
        )
        self._known: _CachedMetadata | None = None
        self._reached: set[str] = set()
        self.own = own  # this node's metadata; None if it publishes none
        self._published: NodeMetadata | None = None
        self._publishing = threading.Lock()  # or an older record could be written last
        if own is not None and (before := self._stored.current().metadata.get(self._node_id)):
            # A node that has already joined a mesh does not need to join again.
            has_joined = (own.topology, before.topology) == (Topology.JOINING, Topology.MESH)
            self.own = replace(
                own,
                addresses=_valid_addresses((*own.addresses, *before.addresses)),
                topology=before.topology if has_joined else own.topology,
                linked=before.linked,
                limited=before.limited,
            )

    @property
    def is_published(self) -> bool:
        """Whether `own` has been published."""
        return self._published is self.own

    def update_own(self, **changes: object) -> None:
        """Update this node's metadata, if it has any. `publish` publishes the change."""
        if self.own is None or all(getattr(self.own, key) == changes[key] for key in changes):
            return
        self.own = replace(self.own, **changes)

    def record_reachable_address(self, address: str) -> None:
        """Record an address at which another node has just reached this node.

        If there are too many addresses, those not used since this process started are dropped
        first.
        """
        own, address = self.own, next(iter(_valid_addresses([address])), "")
        is_new = address and address not in self._reached and len(self._reached) < MAX_ADDRESSES
        if own is None or not is_new:
            return
        self._reached.add(address)
        if address not in own.addresses:
            stale = [one for one in own.addresses if one not in self._reached]
            used = [one for one in own.addresses if one in self._reached]
            self.update_own(addresses=_valid_addresses((*used, address, *stale)))

    def all(self) -> Mapping[int, NodeMetadata]:
        """Return the metadata by node id."""
        return self._current_metadata().metadata

    def names(self) -> Mapping[int, str]:
        """Return the names by node id, unique among members; see `core.labels.unique_names`."""
        return self._current_metadata().names

    def publish(self) -> None:
        """Write this node's record unless it is up to date; durable on return.

        If the disk is full, nothing is written and the next call retries.
        """
        path = TreePath(f"{NODES}/{self._node_id}.json")
        with self._publishing, suppress(AeorError):
            metadata = self.own
            if metadata is None:
                return
            record = self._repository.store_bytes(msgspec.json.encode(metadata))
            state = FileState(record, "application/json")
            self._repository.commit(lambda draft: put_file(draft, path, state)).result()
            self._published = metadata

    def _current_metadata(self) -> _CachedMetadata:
        """Return the metadata of all nodes, including this node's unpublished changes."""
        stored, own, known = self._stored.current(), self.own, self._known
        if known is None or known.stored is not stored or known.own is not own:
            metadata = (
                dict(stored.metadata) if own is None else {**stored.metadata, self._node_id: own}
            )
            names = _display_names(metadata, stored.members | {self._node_id})
            self._known = known = _CachedMetadata(stored, own, metadata, names)
        return known

    def _read_all(self) -> _StoredMetadata:
        with self._repository.view() as view:
            read = map(self._read, view.children(NODES, system=True))
            # Oldest records first, so that those nodes keep their names unchanged.
            found = sorted(filter(None, read), key=itemgetter(0, 1))
        member_ids = frozenset(Members(self._repository).current_ids())
        return _StoredMetadata({node_id: record for _, node_id, record in found}, member_ids)

    def _read(self, child: Child) -> tuple[int, int, NodeMetadata] | None:
        """Return a record's creation time, node id and metadata, or None if it is invalid."""
        file = _FILE.match(name(child.path))
        if not file or child.version is None:
            return None
        metadata = read_record(self._repository, child.version.content, parse_node_metadata)
        return None if metadata is None else (child.version.created, int(file[1]), metadata)


def _display_names(
    metadata: Mapping[int, NodeMetadata], member_ids: AbstractSet[int]
) -> Mapping[int, str]:
    """Return the names of all nodes, with unique names for the members in ``member_ids``."""
    # A former member keeps its name, but other nodes may use that name too.
    gone = {one: record.name for one, record in metadata.items() if one not in member_ids}
    return gone | unique_names(
        (one, record.name) for one, record in metadata.items() if one in member_ids
    )


def _valid_addresses(texts: Iterable[str]) -> tuple[str, ...]:
    """Return the first `MAX_ADDRESSES` distinct valid addresses."""
    found: dict[str, None] = {}
    for text in texts:
        with suppress(BadRequestError):
            found.setdefault(parse_address(text))
        if len(found) == MAX_ADDRESSES:
            break
    return tuple(found)


def _valid_published(items: list[object]) -> tuple[PublishedAddress, ...]:
    """Return the valid addresses among the first `MAX_ADDRESSES` items."""
    found = []
    for item in items[:MAX_ADDRESSES]:
        try:
            address = msgspec.convert(item, PublishedAddress)
            if not is_label(address.source):
                raise BadRequestError("its source cannot be displayed")  # noqa: TRY301
            found.append(PublishedAddress(parse_address(address.url), address.source))
        except (BadRequestError, msgspec.ValidationError) as error:
            log.info("ignoring a malformed address of a node", reason=str(error))
    return tuple(found)
