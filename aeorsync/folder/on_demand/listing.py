"""Stores new remote files as online-only while the changes are read.

This keeps a listing of millions of files out of the plan, which is held in memory. Any file that
needs a decision becomes a pending change as usual, and `steps` makes it online-only afterwards.
"""

from collections.abc import Mapping
from contextlib import suppress
from functools import cache

from aeorsync.core.private.seals import MarkedId
from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import names
from aeorsync.folder.model import local
from aeorsync.folder.model.events import Problem, Side
from aeorsync.folder.model.options import Options
from aeorsync.folder.model.remote import RemoteState
from aeorsync.folder.on_demand.state import LocalRules, MountBridge, is_online, to_online_state
from aeorsync.folder.scan.ignore import Ignore, PathFilter
from aeorsync.runtime.system import files


class OnlineListing:
    """Implements `observe.changes.OnlineStore` for one pass. Blocking."""

    def __init__(self, context: PassContext, options: Options, on_demand: MountBridge) -> None:
        self._context = context
        self._ledger = context.ledger
        self._on_demand = on_demand
        self._rule_problems: list[Problem] = []
        # Not the rules of the pass, which record each ignore file that is read through them.
        rules = Ignore.parse(options.include, options.exclude, self._rule_problems.append)
        self._filter = PathFilter(context.root, rules)

    def forget_ignored(self, found: Mapping[str, RemoteState | None]) -> None:
        """Drop the online-only files that are ignored now, unless an ignore file is unreadable."""
        ignored = [
            path
            for path, state in found.items()
            if state is not None
            and state.kind == Kind.FILE
            and not self._is_included(path)
            and is_online(self._ledger.synced_state(path))
        ]
        if not self._rule_problems:
            self._ledger.forget(ignored)
            self._on_demand.changed_directories.update(map(local.parent, ignored))

    def store_new(self, new: Mapping[str, RemoteState], *, is_listing: bool) -> set[str]:
        """Record the files that need no decision as online-only, and return their paths."""
        ledger, rules = self._ledger, LocalRules(self._ledger)
        tombstones = ledger.journal.tombstones or None
        unlinked, has_pending = set(ledger.online.unlinked_below()), ledger.has_pending()
        names_in = cache(self._list_directory)
        stored = {
            path: to_online_state(state)
            for path, state in new.items()
            if state.kind == Kind.FILE
            and not state.losers
            and (taken := names_in(local.parent(path))) is not None
            and local.name(path) not in taken
            and path not in unlinked
            and not rules.must_be_local(path)
            and self._is_included(path)
            and names.path_error(path) is None
            and not (has_pending and ledger.pending_at(path) is not None)
            and not (tombstones and tombstones.get(path))
            and self._is_authentic(path, state, is_listing=is_listing)
        }
        ledger.record_synced(stored.items())
        self._on_demand.filled_directories.update(map(local.parent, stored))
        if ledger.journal.is_listed:
            self._on_demand.changed_directories.update(map(local.parent, stored))
            # The deletion guard recognizes a rename by these records.
            ledger.recent.record_additions(Side.LOCAL, stored, self._context.began_ns // 1_000_000)
        return set(stored)

    def _is_included(self, path: str) -> bool:
        return self._filter.includes(path, is_folder=False)

    def _list_directory(self, path: str) -> frozenset[str] | None:
        """Return the local names in a directory; None if the plan must decide about it."""
        root = self._context.root
        with suppress(AeorError, OSError), root.open_directory(path) as folder:
            return frozenset(entry.name for entry in files.list_entries(folder.handle))
        if not path or root.exists(path) or self._ledger.synced_state(path) is not None:
            return None
        if self._ledger.journal.tombstones.has_folder(path):
            return None  # only its new files show that a lagging node has not brought it back
        return None if self._list_directory(local.parent(path)) is None else frozenset()

    def _is_authentic(self, path: str, state: RemoteState, *, is_listing: bool) -> bool:
        """Whether `observe.forgeries` would accept a new file in any case."""
        private = self._on_demand.private
        if private is None:
            return True
        # Only a listing has just read the deletion records.
        return is_listing and not (
            MarkedId.parse(state.version).invalid_reason
            or private.deletion_records.deleted_history(self._context.scope.absolute(path))
        )
