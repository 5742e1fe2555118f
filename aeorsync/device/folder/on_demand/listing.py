"""Stores new remote files as online-only while the changes are read.

This keeps a listing of millions of files out of the plan, which is held in memory. Any file that
needs a decision becomes a pending change as usual, and `steps` makes it online-only afterwards.
"""

from collections.abc import Mapping
from contextlib import suppress

from aeorsync.core.private.seals import MarkedId
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Problem, Side
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import RemoteState, RemoteStates
from aeorsync.device.folder.on_demand.state import (
    LocalRules,
    MountBridge,
    is_online,
    to_online_state,
)
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.errors import AeorError
from aeorsync.system import volumes

type _Listings = dict[str, frozenset[str] | None]
"""The local names in directories; None for a directory about which the plan must decide."""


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

    def forget_ignored(self, found: RemoteStates) -> None:
        """Drop the online-only files that are ignored now, unless an ignore file is unreadable."""
        ignored = [
            path
            for path, synced in self._ledger.synced_states(found).items()
            if is_online(synced)
            and (state := found.get(path)) is not None
            and state.is_file
            and not self._filter.includes(path, is_folder=False)
        ]
        if not self._rule_problems:
            self._ledger.forget(ignored)
            self._on_demand.changed_directories.update(map(local.parent, ignored))

    def store_new(self, new: Mapping[str, RemoteState], *, is_listing: bool) -> set[str]:
        """Record the files that need no decision as online-only, and return their paths."""
        ledger, rules = self._ledger, LocalRules(self._ledger)
        tombstones = ledger.journal.tombstones or None
        undecided = ledger.pending_among(new).union(ledger.online.unlinked_below())
        listings: _Listings = {}
        stored: dict[str, local.SyncedState] = {}
        filled: set[str] = set()
        for path, state in new.items():
            if not state.is_file or state.losers:
                continue
            folder, _, name = path.rpartition("/")
            if folder not in listings:
                self._list_directory(folder, listings)
            if (
                (taken := listings[folder]) is not None
                and name not in taken
                and path not in undecided
                and not rules.must_be_local(path)
                and self._filter.includes(path, is_folder=False)
                and names.server_path_error(path) is None
                and volumes.name_error(name) is None
                and (folder in filled or names.find_impossible_name(folder) is None)
                and not (tombstones and tombstones.get(path))
                and self._is_authentic(path, state, is_listing=is_listing)
            ):
                stored[path] = to_online_state(state)
                filled.add(folder)
        ledger.record_synced(stored.items())
        self._on_demand.filled_directories.update(filled)
        if ledger.journal.is_listed:
            self._on_demand.changed_directories.update(filled)
            # The deletion guard recognizes a rename by these records.
            ledger.recent.record_additions(Side.LOCAL, stored, self._context.began_ns // 1_000_000)
        return set(stored)

    def _list_directory(self, path: str, listings: _Listings) -> None:
        """Add a directory to ``listings``, and if it is missing, also its missing ancestors."""
        root, ledger = self._context.root, self._ledger
        missing: list[str] = []
        while path not in listings:
            parent = local.parent(path)
            may_exist = listings.get(parent) != frozenset()
            if may_exist:
                with suppress(AeorError, OSError), root.open_directory(path) as folder:
                    listings[path] = frozenset(names.list_names(folder.handle))
                    break
            if (
                not path
                or (may_exist and root.exists(path))
                or ledger.synced_state(path) is not None
                # Only its new files show that a lagging node has not brought it back.
                or ledger.journal.tombstones.has_folder(path)
            ):
                listings[path] = None
                break
            missing.append(path)
            path = parent
        listings.update(dict.fromkeys(missing, None if listings[path] is None else frozenset()))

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
