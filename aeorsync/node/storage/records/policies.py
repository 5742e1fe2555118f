"""Stores folder policies for all nodes of the cluster (`core.policies`).

    /.aeordb-system/policies/<hash of the folder's path>.json
        {"path": "/photos/**", "consistency": "quorum", "conflicts": "keep", "writers": [7],
         "copies": 2, "zones": ["attic"], "keep_versions": 7776000}

Each folder has one record, which replicates like an ordinary file. If two nodes change a record
concurrently, the last write wins as a whole on every node. A change also wins over a removal. An
unreadable record is reported, and its previous value applies until this process exits. If the
previous value is unknown, replaced versions do not expire.

When a folder moves, its policy is copied to the new path. The old path loses the fields that
discard versions. It keeps the others, because the folder's history is still stored there.
"""

from collections.abc import Collection
from concurrent.futures import Future
from contextlib import suppress
from itertools import chain, islice
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.equivalent_paths import split_store_path, unicode_forms, unicode_spellings
from aeorsync.core.hashing import short_hash
from aeorsync.core.merge import VisibleVersions
from aeorsync.core.paths import ROOT, SYSTEM, TreePath, ancestors, join, name, parent
from aeorsync.core.policies import (
    Copies,
    PathPolicy,
    Policy,
    PolicyTable,
    conflict_policy_named,
    parse_copies,
    parse_folder,
    parse_zones,
    to_glob,
)
from aeorsync.core.versions import decode_entry
from aeorsync.core.write_permissions import check_writer_policies
from aeorsync.errors import DECODE_ERRORS, BadRequestError, ConflictError, NotFoundError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.records.record_cache import (
    RecordCache,
    delete_record,
    put_record,
    read_record,
)
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.items import Reference
from aeorsync.node.storage.tree.private_folders import has_private_store
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime.log import get_logger

POLICIES: Final = join(SYSTEM, "policies")
MAX_POLICIES: Final = 100
"""Maximum number of folders with a policy."""
_MAX_READ: Final = 10 * MAX_POLICIES
_DIGITS: Final = 32
_log = get_logger(__name__)


class _PolicyRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """The stored policy of a folder. A later version may write unknown values."""

    path: str
    consistency: str | None = None
    conflicts: str | None = None
    writers: tuple[int, ...] | None = None
    copies: int | str | None = None
    zones: tuple[str, ...] | None = None
    keep_versions: int | None = None


class Policies:
    """The policies of all folders. Blocking and thread-safe."""

    def __init__(self, repository: PlainRepository, keep_versions_s: int = 0) -> None:
        self._keep_versions_s = keep_versions_s  # where no policy sets it
        self._repository = repository
        self._last: dict[str, Policy] = {}
        # Names of the records that were unreadable at the last read.
        self.unreadable: tuple[str, ...] = ()
        self._changed_ms = 0
        self._table = RecordCache(
            repository, POLICIES, self._read_all, PolicyTable(), private_folders=True
        )
        repository.add_closing_step(self._follow_moves)

    @property
    def table(self) -> PolicyTable:
        """All policies, as of the last commit."""
        return self._table.current()

    @property
    def cached_table(self) -> PolicyTable | None:
        """The cached policies, or None if any has changed since the last read. Never blocks."""
        return self._table.current() if self._table.is_fresh else None

    @property
    def changed_ms(self) -> int:
        """When a policy was last changed or removed, in milliseconds since the Unix epoch."""
        self._table.current()
        return self._changed_ms

    def at(self, path: TreePath) -> PathPolicy:
        """Return the effective policy of a path."""
        return self.table.effective_policy(path)

    def is_policy_unknown(self, path: TreePath) -> bool:
        """Whether a path's policy is unknown because its record has never been readable."""
        if not (self.unreadable and self._table.has_read):
            return not self._table.has_read
        lost = {*self.unreadable} - self._last.keys()
        folders = [path, *ancestors(path), ROOT]
        if in_store := split_store_path(path):
            folders.append(in_store[0])
        forms = (TreePath(form) for folder in folders for form in unicode_forms(folder))
        return any(name(_policy_record_path(form)) in lost for form in forms)

    def retry_unreadable(self) -> None:
        """Retry unreadable records, whose content may since have arrived from a peer."""
        if self.unreadable:
            self._table.invalidate()

    def update(
        self, folder: TreePath, values: dict[str, object], by: Intent = NODE_INTENT
    ) -> Future[Policy]:
        """Update a folder's policy. Fields that are not in ``values`` are unchanged.

        The future raises `BadRequestError` if the writer restrictions cannot be expressed for peer
        connections. It raises `ConflictError` if too many folders have a policy, or if the current
        policy is unreadable on this node. Nothing is changed in these cases.
        """

        def operation(draft: Draft) -> Policy:
            table = self.table
            stated = table.configured_spelling(folder)
            path = _policy_record_path(stated)
            visible = draft.live(path)
            if visible is None and len(draft.keys_inside(POLICIES)) >= MAX_POLICIES:
                raise ConflictError(f"{MAX_POLICIES} folders have a policy, which is the maximum")
            old = None if visible is None else self._read(visible) or self._last.get(name(path))
            if visible is not None and old is None:
                raise ConflictError(
                    f"the policy of {folder} cannot be read on this node; nothing was "
                    "changed. Set the policy on another node, or remove it first"
                )
            new = replace(old or Policy(folder=stated), **values)
            check_writer_policies(build_table(draft.view, [*table.configured.values(), new]))
            self._put(draft, new)
            return new

        return self._repository.commit(operation, by)

    def remove(self, folder: TreePath, by: Intent = NODE_INTENT) -> Future[None]:
        """Remove a folder's policy, so that the folder inherits from its parents.

        The future raises `NotFoundError` if the folder has no policy.
        """

        def operation(draft: Draft) -> None:
            path = _policy_record_path(self.table.configured_spelling(folder))
            if draft.live(path) is None:
                raise NotFoundError(f"{folder} has no policy of its own")
            delete_record(draft, path)

        return self._repository.commit(operation, by)

    def add_writer(self, draft: Draft, node_id: int, like: int) -> None:
        """Add a node to the writers of every policy that lists the node ``like``."""
        for policy in self.table.configured.values():
            if like in (policy.writers or ()):
                writers = tuple(sorted({*(policy.writers or ()), node_id}))
                self._put(draft, replace(policy, writers=writers))

    def _follow_moves(self, draft: Draft) -> None:
        """Give the folders that an operation has moved their policies at their new paths."""
        if not draft.leading_tombstones:
            return
        before = self.table.configured
        policies = dict(before)
        moved: dict[TreePath, Policy] = {}
        for folder, policy in before.items():
            created = items.identity_at(draft.view, folder)
            if created is None:
                continue
            target = items.locate(draft, Reference(folder, created)).reference.path
            if target != folder:
                moved[target] = policy
                policies[folder] = self._left_behind(policy)
                if policies[folder] == Policy(folder=folder):
                    del policies[folder]
        for target, policy in moved.items():
            if target not in policies and len(policies) >= MAX_POLICIES:
                continue
            with suppress(BadRequestError):  # not every name can have a policy
                there = policies.get(target) or Policy(folder=parse_folder(target))
                copy = replace(policy, **msgspec.to_builtins(there))
                check_writer_policies(build_table(draft.view, [*policies.values(), copy]))
                policies[target] = copy
        for folder in sorted(before.keys() - policies.keys()):
            delete_record(draft, _policy_record_path(folder))
        for folder, policy in policies.items():
            if policy != before.get(folder):
                self._put(draft, policy)

    def _left_behind(self, policy: Policy) -> Policy:
        """Return a policy without the fields that would discard versions of the next folder."""
        if policy.conflicts == "newest":
            policy = replace(policy, conflicts=None)
        inherited_s = self.at(parent(policy.folder)).keep_versions
        if inherited_s is None:
            inherited_s = self._keep_versions_s
        if policy.keep_versions is not None and policy.keep_versions < inherited_s:
            policy = replace(policy, keep_versions=None)
        return policy

    def _put(self, draft: Draft, policy: Policy) -> None:
        fields = msgspec.structs.asdict(policy)
        record = _PolicyRecord(to_glob(fields.pop("folder")), **fields)
        put_record(
            self._repository,
            draft,
            _policy_record_path(policy.folder),
            msgspec.json.encode(record),
        )

    def _read_all(self) -> PolicyTable:
        found: dict[str, Policy] = {}
        unreadable: list[str] = []
        with self._repository.view() as view:
            children = list(islice(view.children(POLICIES, system=True), _MAX_READ))
            rows = chain(view.walk(POLICIES, system=True), view.tombstones(POLICIES, system=True))
            self._changed_ms = max((decode_entry(data).updated for _, data in rows), default=0)
        for child in children:
            record = name(child.path)
            policy = None if child.visible is None else self._read(child.visible)
            if policy is None:
                unreadable.append(record)
                _log.warning("a policy cannot be read; its previous value applies", name=record)
                policy = self._last.get(record)
            if policy is not None and child.path == _policy_record_path(policy.folder):
                found[record] = policy
        self._last, self.unreadable = found, tuple(unreadable)
        with self._repository.view() as view:
            return build_table(view, found.values())

    def _read(self, visible: VisibleVersions) -> Policy | None:
        """Return the policy in a record; None if it cannot be read."""
        return read_record(self._repository, visible.winner.content, parse_policy)


def build_table(view: View, policies: Collection[Policy]) -> PolicyTable:
    """Return the table of some policies, given the private folders in a view."""
    folders = {policy.folder for policy in policies} - {ROOT}
    private = (
        one
        for one in folders
        if any(has_private_store(view, form) for form in unicode_spellings(one))
    )
    return PolicyTable(policies, private)


def _policy_record_path(folder: TreePath) -> TreePath:
    digits = short_hash(folder, _DIGITS)
    return join(POLICIES, f"{digits}.json")


def parse_policy(data: bytes) -> Policy:
    """Parse the policy in a record."""
    try:
        record = msgspec.json.decode(data, type=_PolicyRecord)
    except DECODE_ERRORS as error:
        raise BadRequestError("a policy cannot be read") from error
    conflicts = record.conflicts
    return Policy(
        folder=parse_folder(record.path),
        consistency=record.consistency,
        conflicts=None if conflicts is None else conflict_policy_named(conflicts) or "keep",
        writers=record.writers,
        copies=None if record.copies is None else _copies_or_all(record.copies),
        zones=None if record.zones is None else parse_zones(record.zones),
        keep_versions=record.keep_versions,
    )


def _copies_or_all(values: int | str) -> Copies:
    """Parse a record's number of copies. An unknown value means all nodes."""
    try:
        return parse_copies(str(values))
    except BadRequestError:
        return "all"
