"""Stores the roles of the cluster's nodes.

    /.aeordb-system/roles/<node id>.json        {"replica_only": true}, set by any root key
    /.aeordb-system/roles/<node id>.given.json  the same, set by the node's own settings

A node's own settings take precedence, and only that node writes their record. Concurrent writes
therefore occur only if two people change a role at the same time. The last write then wins.
"""

import re
from collections.abc import Mapping
from concurrent.futures import Future
from itertools import product, starmap
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.hashing import content_hash
from aeorsync.core.merge import VisibleVersions
from aeorsync.core.paths import SYSTEM, TreePath, join, name
from aeorsync.errors import DECODE_ERRORS, BadRequestError, ConflictError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.records.record_cache import (
    RecordCache,
    put_record,
    read_record,
)

ROLES: Final = join(SYSTEM, "roles")
_FILE: Final = re.compile(r"([1-9][0-9]{0,18})(\.given)?\.json\Z", re.ASCII)


class RoleSettings(msgspec.Struct, frozen=True, omit_defaults=True):
    """The role settings from one source. A field is None if it is not set."""

    replica_only: bool | None = None  # whether the node only receives files
    reject_local_writes: bool | None = None  # whether the node rejects client writes
    # Whether the node is about to leave the cluster. Its own settings never set this field.
    leaving: bool | None = None


NO_ROLE_SETTINGS: Final = RoleSettings()
_BY_HASH: Final = {
    content_hash(msgspec.json.encode(settings)): settings
    for settings in starmap(
        RoleSettings, product((None, False, True), repeat=len(RoleSettings.__struct_fields__))
    )
}


class Role(msgspec.Struct, frozen=True):
    """The effective role of a node."""

    replica_only: bool = False  # whether the node only receives files
    reject_local_writes: bool = False  # whether the node rejects client writes
    # Whether the node is about to leave the cluster. It then also rejects client writes, and other
    # nodes take over its content (`cluster.placement.departure`).
    leaving: bool = False
    given: tuple[str, ...] = ()  # names of the fields set by the node's own settings


DEFAULT_ROLE: Final = Role()
"""The default role of a node."""


class Roles:
    """The roles of all nodes. Blocking and thread-safe."""

    def __init__(self, repository: PlainRepository) -> None:
        self._repository = repository
        self._node_id = repository.head.node
        self._own_settings = NO_ROLE_SETTINGS
        self._all = RecordCache[Mapping[int, Role]](repository, ROLES, self._read_all, {})

    def apply_settings(self, settings: RoleSettings) -> None:
        """Apply the role settings of this node. `publish_settings` stores them."""
        self._own_settings = settings
        self._all.invalidate()

    def all(self) -> Mapping[int, Role]:
        """Return the roles by node id, for the nodes that do not have the default role."""
        return self._all.current()

    @property
    def is_fresh(self) -> bool:
        """Whether the roles can be returned from the cache."""
        return self._all.is_fresh

    def get_role(self, node_id: int) -> Role:
        """Return the role of a node."""
        return self.all().get(node_id, DEFAULT_ROLE)

    def leaving_nodes(self) -> frozenset[int]:
        """Return the nodes that are about to leave the cluster."""
        return frozenset(node for node, role in self.all().items() if role.leaving)

    @property
    def own_role(self) -> Role:
        """The role of this node."""
        return self.get_role(self._node_id)

    def write_rejection_reason(self) -> str | None:
        """Return the reason why this node rejects client writes, or None if it accepts them."""
        role = self._all.current().get(self._node_id, DEFAULT_ROLE)
        if role.leaving:
            return (
                "this node is leaving the cluster; nothing was changed; write to another node, or"
                " keep this one: aeorsync cluster leave --stay"
            )
        if not role.reject_local_writes:
            return None
        by = "its settings" if "reject_local_writes" in role.given else "the cluster"
        return (
            f"this node rejects changes from clients (reject_local_writes, set by {by}); "
            "nothing was changed; write to another node"
        )

    def update(
        self, node_id: int, settings: dict[str, bool | None], by: Intent = NODE_INTENT
    ) -> Future[None]:
        """Change a node's role. Fields not in ``settings`` are unchanged, and None clears a field.

        The future raises `ConflictError`, without changing anything, if the node's own settings
        set one of the fields.
        """

        def operation(draft: Draft) -> None:
            given = self._read_settings_at(draft, _role_record_path(node_id, is_given=True))
            for field in settings:
                if getattr(given, field) is not None:
                    raise ConflictError(
                        f"node {node_id} was started with --{field.replace('_', '-')}, which "
                        "takes precedence; change it there. Nothing was changed"
                    )
            old = self._read_settings_at(draft, _role_record_path(node_id))
            self._put(draft, _role_record_path(node_id), replace(old, **settings))

        return self._repository.commit(operation, by)

    def publish_settings(self) -> None:
        """Store this node's role settings unless its record is current; durable on return."""

        def operation(draft: Draft) -> None:
            path = _role_record_path(self._node_id, is_given=True)
            if self._read_settings_at(draft, path) != self._own_settings:
                self._put(draft, path, self._own_settings)

        self._repository.commit(operation).result()

    def _read_settings_at(self, draft: Draft, path: TreePath) -> RoleSettings:
        return self._read(draft.live(path)) or NO_ROLE_SETTINGS

    def _put(self, draft: Draft, path: TreePath, settings: RoleSettings) -> None:
        put_record(self._repository, draft, path, msgspec.json.encode(settings))

    def _read_all(self) -> Mapping[int, Role]:
        from_cluster: dict[int, RoleSettings] = {}
        given: dict[int, RoleSettings] = {}
        with self._repository.view() as view:
            for child in view.children(ROLES, system=True):
                file = _FILE.match(name(child.path))
                if file and (read := self._read(child.visible)):
                    (given if file[2] else from_cluster)[int(file[1])] = read
        given[self._node_id] = self._own_settings  # applies even before the record is written
        nodes = sorted(from_cluster.keys() | given.keys())
        roles = {
            node: _compute_effective_role(from_cluster.get(node), given.get(node))
            for node in nodes
        }
        return {node: role for node, role in roles.items() if role != DEFAULT_ROLE}

    def _read(self, visible: VisibleVersions | None) -> RoleSettings | None:
        """Return the settings in a record, or None if it is missing or unreadable.

        There are few possible contents, so the hash is usually sufficient, even if the content is
        lost.
        """
        if visible is None:
            return None
        content = visible.winner.content
        return _BY_HASH.get(content.hash) or read_record(self._repository, content, parse_role)


def parse_role(data: bytes) -> RoleSettings:
    """Parse the role settings in a record."""
    try:
        return msgspec.json.decode(data, type=RoleSettings)
    except DECODE_ERRORS as error:
        raise BadRequestError("the role of a node cannot be read") from error


def _role_record_path(node_id: int, *, is_given: bool = False) -> TreePath:
    return join(ROLES, f"{node_id}{'.given' * is_given}.json")


def _compute_effective_role(settings: RoleSettings | None, given: RoleSettings | None) -> Role:
    settings, given = settings or NO_ROLE_SETTINGS, given or NO_ROLE_SETTINGS
    decided = [one for one in RoleSettings.__struct_fields__ if getattr(given, one) is not None]
    values = {
        one: getattr(given if one in decided else settings, one)
        for one in RoleSettings.__struct_fields__
    }
    return Role(**{one: bool(value) for one, value in values.items()}, given=tuple(decided))
