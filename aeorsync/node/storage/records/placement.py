"""Determines which nodes store the content of a file.

All nodes store it, unless a folder limits its copies (`core.policies`). In that case a map assigns
the *holders* of each path. The map is a pure function of the member, node metadata, role and
policy records, so all nodes compute the same holders without communicating (`core.placement`).
Only mesh nodes are holders. Other nodes fetch everything, as if there were no limit. A node that
is leaving stores nothing for the cluster.

A *stand-in* stores the files of a full holder too, but is no holder. Nodes learn of a full disk at
different times, so no node may rely on another one's standing in:

    the full node      keeps its files, and keeps trying to fetch the others; it therefore counts
                       as full until it has room for all of them
    a quorum           counts only holders
    a surplus file     is dropped only when all holders have it, including the full one

Nodes also disagree about who has failed. A quorum therefore counts a failed holder until it is
removed, and never the node that replaces it.
"""

from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from typing import Final, NamedTuple

from aeorsync.core.hashing import short_hash
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.placement import (
    ContentNode,
    PlacementMap,
    add_stand_ins,
    make_map,
    partition_of,
)
from aeorsync.core.replication.topology import Topology
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.node_metadata import NodeMetadata, NodeMetadataStore
from aeorsync.node.storage.records.policies import Policies
from aeorsync.node.storage.records.roles import Role, Roles
from aeorsync.node.storage.store.base import PACKS_MISSING_SINCE
from aeorsync.node.storage.store.local_records import FLAG, RAW, TEXT, LocalRecord
from aeorsync.node.storage.tree.snapshot_records import history_owner_key
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import randomness

_MISSING_CONTENT: Final = LocalRecord("placement", "owed", RAW)
"""Local record that this node lacks content it should have fetched with an entry."""
_COMPLETE_DIGEST: Final = LocalRecord("placement", "whole", TEXT)
"""Local record of `Placement.complete_digest`, on a node that does not store all content."""
_WAS_LIMITED: Final = LocalRecord("placement", "was limited", FLAG)
"""Local record that this node has seen a limit, and has fetched everything since it was lifted."""
_DIGITS: Final = 16
_NO_NODES: Final = frozenset[int]()
type PlacementRule = tuple[int | None, tuple[str, ...]]
"""A folder's number of copies (None for all nodes) and its zones (empty for any zone)."""
EVERYWHERE: Final[PlacementRule] = (None, ())
"""The rule under which all nodes store the files."""
MISSING_CONTENT_KEY: Final = _MISSING_CONTENT.key
"""The key of the local record that exists while this node still has to fetch content."""
COMPLETE_DIGEST_KEY: Final = _COMPLETE_DIGEST.key
"""The key of the stored `Placement.complete_digest`.

Its value starts with "not " from a change of placement until the node has caught up.
"""


class PlacementGroup(NamedTuple):
    """A set of files that have the same holders."""

    copies: int | None  # number of holders; None for all eligible nodes
    zones: tuple[str, ...]  # zones of the holders; empty for any zone
    partition: int


class NodeSpace(NamedTuple):
    """The nodes that need stand-ins, and the nodes that can stand in for them."""

    full: frozenset[int] = _NO_NODES
    with_room: frozenset[int] = _NO_NODES


class Placement:
    """A `ContentPlacement` that maps files to their holders. Blocking and thread-safe."""

    def __init__(self, repository: PlainRepository, policies: Policies) -> None:
        self._repository = repository
        self._node_id = repository.head.node
        self._policies = policies
        self._members = Members(repository)
        self._metadata = NodeMetadataStore(repository)
        self.roles = Roles(repository)
        # Nodes that have been offline for so long that other nodes now store their copies.
        self.failed = _NO_NODES
        self.space = NodeSpace()
        self._was_limited = bool(_WAS_LIMITED.read(repository))
        self._missing_token = _MISSING_CONTENT.read(repository)
        self.has_lost_packs = (
            PACKS_MISSING_SINCE.read(repository) is not None
        )  # see `ContentPlacement`
        if self.has_lost_packs:
            self.mark_content_missing()
        # The `digest` from when this node last had all its assigned content; empty if that was all
        # content. It is set to a different value once the placement has changed and content was
        # skipped.
        self.complete_digest = _COMPLETE_DIGEST.read(repository) or ""
        self._partial_marked_for: tuple[object, object] = (None, None)
        self._known: _PlacementCache | None = None

    @property
    def is_limited(self) -> bool:
        return self._policies.table.has_partial_replication

    def is_placed_here(self, key: bytes) -> bool:
        group = self.group_of(key)
        if group is None:
            return True
        known = self._current_cache()
        nodes = known.map_with_stand_ins((group.copies, group.zones)).holders(group.partition)
        is_ours = self._node_id in nodes or self._node_id not in known.limited_nodes
        if not is_ours:
            self._mark_partial(known)
        return is_ours

    def is_standing_in(self, key: bytes) -> bool:
        """Whether the file at a tree key is placed here only because a holder is full."""
        group = self.group_of(key) if self.space.full else None
        if group is None:
            return False
        known, rule = self._current_cache(), (group.copies, group.zones)
        if self._node_id in known.map(rule).holders(group.partition):
            return False
        return self._node_id in known.map_with_stand_ins(rule).holders(group.partition)

    def _mark_partial(self, known: _PlacementCache) -> None:
        """Record, once per placement, that content may be skipped from now on.

        The placement may change back, and assign all content to this node, before the next check.
        """
        before, now = self._partial_marked_for, (known, self._policies.table)
        if before[0] is not now[0] or before[1] is not now[1]:
            self._partial_marked_for = now
            if self.digest != self.complete_digest:
                self._set_complete_digest(f"not {randomness.bits(64)}")

    @property
    def is_leaving(self) -> bool:
        """Whether this node is about to leave the cluster."""
        return self._node_id in self.leaving

    def is_limited_at(self, key: bytes) -> bool:
        return self.group_of(key) is not None

    @property
    def was_ever_limited(self) -> bool:
        """Whether this node knows, or has known, a folder that limits its copies."""
        return self._was_limited or bool(self.complete_digest) or self.is_limited

    def may_be_partial(self, key: bytes, written_ms: int | None = None) -> bool:
        if self.is_limited_at(key):
            return True
        if written_ms is None or not self.was_ever_limited:
            return False
        return written_ms <= self._policies.changed_ms

    @property
    def has_missing_content(self) -> bool:
        is_lifted = bool(self.complete_digest) and not self.is_limited
        return self.missing_content_token is not None or is_lifted

    @property
    def is_catching_up(self) -> bool:
        """Whether content that a limit has kept from this node may still be on its way."""
        if self.has_lost_packs or not self.was_ever_limited:
            return False
        return self.has_missing_content or self.digest != self.complete_digest

    @property
    def may_lack_chunks(self) -> bool:
        return self.is_limited or self.is_catching_up

    def may_lack_content(self, key: bytes) -> bool:
        """Whether the content at a tree key can be missing here without having been lost.

        That includes the files of a folder whose limit was lifted, until they have all arrived.
        """
        if self.is_limited_at(key):
            return True
        return self.is_catching_up and not is_system_key(history_owner_key(key))

    @property
    def missing_content_token(self) -> bytes | None:
        """A token for the last call of `mark_content_missing`; None if no content is missing."""
        if self._repository.store.is_shared:  # other processes also call `mark_content_missing`
            self._missing_token = _MISSING_CONTENT.read(self._repository)
        return self._missing_token

    def mark_content_missing(self) -> None:
        token = b"%d" % randomness.bits(64)
        _MISSING_CONTENT.write(self._repository, token)
        self._missing_token = token

    def clear_missing_content(self, token: bytes | None) -> None:
        """Record that no content is missing, unless `token` has changed in the meantime.

        Call this method in the writer thread, so that no commit calls `mark_content_missing`
        concurrently.
        """
        if token is not None and token == self.missing_content_token:
            PACKS_MISSING_SINCE.remove(self._repository)
            _MISSING_CONTENT.remove(self._repository)
            self._missing_token, self.has_lost_packs = None, False

    def begin_scan(self) -> tuple[str, str]:
        """Return `digest` and `complete_digest` at the start of a scan for missing content."""
        if self.is_limited:
            self._mark_partial(self._current_cache())
        return self.digest, self.complete_digest

    def record_complete(self, digest: str, before: str) -> None:
        """Record that this node has all content assigned to it at the time of `begin_scan`."""
        if before == self.complete_digest != digest:
            self._set_complete_digest(digest)

    def _set_complete_digest(self, text: str) -> None:
        if text:
            _COMPLETE_DIGEST.write(self._repository, text)
        else:
            _WAS_LIMITED.write(self._repository, True)  # noqa: FBT003  # the record's value
            self._was_limited = True
            _COMPLETE_DIGEST.remove(self._repository)
        self.complete_digest = text

    def group_of(self, key: bytes) -> PlacementGroup | None:
        """Return the share of the file at a tree key, or None if all nodes store the file.

        The version history of a path belongs to the same share as the path.
        """
        if not self.is_limited:
            return None
        key = history_owner_key(key)
        if is_system_key(key):
            return None
        path = from_key(key)
        rule = self._policies.at(path)
        return (
            PlacementGroup(rule.copies, rule.zones, partition_of(path))
            if rule.is_partially_replicated
            else None
        )

    def holders(self, path: TreePath) -> tuple[int, ...] | None:
        group = self.group_of(to_key(path))
        if group is None:
            return None
        return (
            self._current_cache().map((group.copies, group.zones)).holders(group.partition) or None
        )

    def voting_holders(self, key: bytes) -> tuple[int, ...] | None:
        """Return the `holders` of the file at a tree key as they would be if none had failed."""
        group = self.group_of(key)
        if group is None:
            return None
        voting = self._current_cache().voting_map((group.copies, group.zones))
        return voting.holders(group.partition) or None

    def all_voting_holders(self) -> set[tuple[int, ...]]:
        """Return every value other than None that `voting_holders` can return."""
        known, rules = self._current_cache(), {*self.rules().values()} - {EVERYWHERE}
        return {nodes for rule in rules for nodes in known.voting_map(rule).partitions if nodes}

    @property
    def digest(self) -> str:
        """A short string that changes whenever the holders or their stand-ins change."""
        if not self.is_limited:
            return ""
        known, rules = self._current_cache(), self.rules()
        maps = [
            known.map_with_stand_ins(rule).digest for rule in rules.values() if rule != EVERYWHERE
        ]
        return short_hash(repr((rules, maps)), _DIGITS)

    def rules(self) -> dict[TreePath, PlacementRule]:
        """Return the effective rule of each folder that has a policy."""
        table = self._policies.table
        return {
            folder: (table.effective_policy(folder).copies, table.effective_policy(folder).zones)
            for folder in table.applied
        }

    @property
    def nodes(self) -> AbstractSet[int]:
        """The nodes across which files are distributed, including leaving nodes."""
        return self._current_cache().limited_nodes

    @property
    def leaving(self) -> AbstractSet[int]:
        """The nodes that are leaving."""
        return self._current_cache().leaving

    def placement_map(
        self, rule: PlacementRule, without: AbstractSet[int] = _NO_NODES
    ) -> PlacementMap:
        """Return the placement map for a rule, optionally excluding some nodes."""
        known = self._current_cache()
        return known.compute_map(rule, without) if without else known.map(rule)

    def _current_cache(self) -> _PlacementCache:
        metadata, roles = self._metadata.all(), self.roles.all()
        failed, space, known = self.failed, self.space, self._known
        if known is None or not known.matches_inputs(metadata, failed, space, roles):
            members = self._members.all().values()
            sites = [
                ContentNode(one.node_id, one.joined_at, one.removed_at, metadata[one.node_id].zone)
                for one in members
                if one.node_id in metadata and metadata[one.node_id].topology is Topology.MESH
            ]
            self._known = known = _PlacementCache(metadata, failed, space, roles, sites)
        return known


class _PlacementCache:
    """A cache of the placement maps computed from one set of records."""

    def __init__(
        self,
        metadata: Mapping[int, NodeMetadata],
        failed: frozenset[int],
        space: NodeSpace,
        roles: Mapping[int, Role],
        sites: list[ContentNode],
    ) -> None:
        self._facts, self._failed, self._roles, self._sites = metadata, failed, roles, sites
        self._space = space
        self.leaving = frozenset(node for node, role in roles.items() if role.leaving)
        # The nodes that store only their assigned content. All other nodes store everything.
        self.limited_nodes = self.leaving.union(
            one.node_id for one in sites if one.removed_at is None
        )
        self._maps: dict[PlacementRule, PlacementMap] = {}
        self._maps_with_stand_ins: dict[PlacementRule, PlacementMap] = {}
        self._voting_maps: dict[PlacementRule, PlacementMap] = {}

    def matches_inputs(
        self,
        metadata: Mapping[int, NodeMetadata],
        failed: frozenset[int],
        space: NodeSpace,
        roles: Mapping[int, Role],
    ) -> bool:
        """Return whether the maps were computed from these inputs."""
        has_same_records = self._facts is metadata and self._roles is roles
        return has_same_records and self._failed is failed and self._space is space

    def map(self, rule: PlacementRule) -> PlacementMap:
        """Return the cached placement map for a rule."""
        if rule not in self._maps:
            self._maps[rule] = self.compute_map(rule, _NO_NODES)
        return self._maps[rule]

    def voting_map(self, rule: PlacementRule) -> PlacementMap:
        """Return the cached map for a rule in which failed nodes keep their partitions."""
        if rule not in self._voting_maps:
            copies, zones = rule
            voting = make_map(self._sites, copies, zones=zones, failed=self.leaving)
            self._voting_maps[rule] = voting
        return self._voting_maps[rule]

    def map_with_stand_ins(self, rule: PlacementRule) -> PlacementMap:
        """Return the cached map for a rule in which the stand-ins follow the holders."""
        full, with_room = self._space
        if not full:
            return self.map(rule)
        if rule not in self._maps_with_stand_ins:
            extended = add_stand_ins(self.map(rule), self._sites, full, with_room)
            self._maps_with_stand_ins[rule] = extended
        return self._maps_with_stand_ins[rule]

    def compute_map(self, rule: PlacementRule, without: AbstractSet[int]) -> PlacementMap:
        """Compute the placement map for a rule, also excluding the nodes in ``without``."""
        copies, zones = rule
        gone = self._failed | self.leaving | without
        return make_map(self._sites, copies, zones=zones, failed=gone)
