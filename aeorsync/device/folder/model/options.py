"""The options of a folder sync."""

from enum import Enum, auto
from typing import Final

import msgspec

from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.core.home import SHARED_NAME
from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.model.local import is_inside

USUAL_RESCAN_S: Final = 300.0
"""The seconds between the full scans of a watched folder, unless they are expensive."""


class RestoreStep(Enum):
    """The step of ``aeorsync restore`` that a pass performs. See `folder.plan.restoring`."""

    COMPARE = auto()
    SAVE = auto()
    APPLY = auto()
    REFILL = auto()


class RestorePass(msgspec.Struct, frozen=True):
    """A pass that is one step of a restore.

    Attributes:
        path: What is restored, relative to the folder; empty for all of it.
        unrestorable: Paths that stay as they are on the disk, since the server cannot restore
            them.
        skips_shares: Whether the path is the top of a home, and means only the own folder.
    """

    step: RestoreStep
    path: str = ""
    unrestorable: frozenset[str] = frozenset()
    skips_shares: bool = False

    def covers(self, path: str) -> bool:
        """Whether a path is part of what the user wants restored."""
        return is_inside(path, self.path) and not (
            self.skips_shares and is_inside(path, SHARED_NAME)
        )


class Options(msgspec.Struct, frozen=True, kw_only=True):
    """The user's options for a synced folder.

    Attributes:
        include: Patterns in gitignore syntax. If any are given, only matching paths are synced.
        exclude: Patterns in gitignore syntax for paths to ignore, besides `.aeorsyncignore`.
        delete_local: Whether remote deletions are applied to the local folder.
        delete_remote: Whether local deletions are applied to the server.
        configured_path: The server path that the user has named. The folder may have moved since.
        keep_path: Whether to stay on that path if its directory is moved away.
        home: Whether the folder also holds what is shared with the person (`core.home`).
        confirmed_paths: Files that a single run may delete or replace beyond `max_delete`. If any
            other file is affected, all of them count toward the limit again.
        dry_run: Whether to report what would be done without changing anything.
        rescan_s: While watching, the seconds between full scans, whatever they cost. By default
            the interval follows their cost (`watch.scan_interval`).
        debounce_s: While watching, the seconds for which a burst of local changes is collected.
        restore: Restricts the passes to one step of a restore. None for an ordinary sync.
    """

    direction: Direction = Direction.BOTH
    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    delete_local: bool = True
    delete_remote: bool = True
    max_delete: DeleteLimit = msgspec.field(default_factory=DeleteLimit)
    configured_path: str | None = None
    keep_path: bool = False
    home: bool = False
    is_new_home: bool = False  # whether no record knows it as a home (`plan.found_in_shares`)
    confirmed_paths: frozenset[str] = frozenset()
    dry_run: bool = False
    rescan_s: float | None = None
    debounce_s: float = 0.03
    restore: RestorePass | None = None
