"""Limits what a pass may delete; beyond the limit the user decides.

    what the pass would do                                      then
    ----------------------                                      ----
    delete more on one side than `Options.max_delete` allows    nothing is changed
    delete or replace a version here that the server has        nothing is changed, be it a single
    never seen, while `Journal.doubt` is noted                  file: it may be another server
    delete files here because the synced path itself is gone    nothing is changed, be it a single
    from the server (`Journal.remote_gone`)                     file: it may have been renamed

While a folder is watched, only the deletions wait and everything else goes on (`hold_back`), until
the user releases them or puts the files back. The journal has them, so that no later pass over a
few paths carries them out. Deletions of the last minute count as well, since a burst of deletions
arrives in pieces.
"""

from collections.abc import Collection, Container, Iterable
from typing import Final, NamedTuple

from aeorsync.core.versions import Kind
from aeorsync.errors import ConflictError
from aeorsync.folder.context import PassContext
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local
from aeorsync.folder.model.events import Why
from aeorsync.folder.model.options import Options
from aeorsync.folder.model.steps import Plan
from aeorsync.runtime.clock import WallClock

_ADVICE: Final = "These files were kept. If you want the change, run again with --max-delete 100%"
_LATELY_S: Final = 60.0
_HELD_TEXT: Final = (
    "{count} of {known} files were deleted on one side, which is more than {limit}: the other side"
    " keeps them for now, and everything else goes on. To delete them: aeorsync sync release"
    " FOLDER. To keep them, put them back: aeorsync get fetches what is missing here, aeorsync"
    " restore what is missing on the server"
)
_REMOTE_GONE: Final = (
    "{path} was renamed, moved or deleted on the server. Syncing has stopped and your files are"
    " kept. If it has a new path, run aeorsync sync forget FOLDER and sync with that path; a guest"
    " needs a new invitation. To delete the files here too"
)


class MassDeletionError(ConflictError):
    """A pass would delete more than it may. It changed nothing; earlier passes may have.

    Attributes:
        paths: The files that the message counts; see `Options.agreed`.
    """

    code = "MASS_DELETION"

    def __init__(self, message: str, paths: Iterable[str] = ()) -> None:
        super().__init__(message)
        self.paths = frozenset(paths)


def release(ledger: Ledger) -> int:
    """Release the deletions that wait now; return how many there are. Blocking."""
    with ledger.transaction():
        ledger.hear_others()  # a client may be running
        held = ledger.journal.held.all()
        if held:
            ledger.journal.held.update(dict.fromkeys(held, True))
            ledger.journal.released = True
    return len(held)


def release_forged(ledger: Ledger) -> int:
    """Release the forged paths that are not released yet; return their number. Blocking."""
    with ledger.transaction():
        ledger.hear_others()
        paths = [path for path, is_free in ledger.journal.forged.all().items() if not is_free]
        if paths:
            ledger.journal.forged.update(dict.fromkeys(paths, True))
            ledger.journal.released = True
    return len(paths)


class RecentDeletions:
    """Counts the files deleted within the last minute, here (side 0) and on the server (side 1).

    Attributes:
        allowed: Paths that may be deleted, also when a pass leaves them to the next.
    """

    def __init__(self, clock: WallClock) -> None:
        self.allowed: set[str] = set()
        self._clock = clock
        self._counts: list[tuple[float, int, int]] = []

    def add(self, side: int, paths: Collection[str]) -> None:
        """Allow some deletions, and count them from now on."""
        if paths:
            self.allowed.update(paths)
            self._counts.append((self._clock.monotonic(), side, len(paths)))

    def count(self, side: int) -> int:
        """Return how many files were deleted on one side within the last minute."""
        since = self._clock.monotonic() - _LATELY_S
        self._counts = [one for one in self._counts if one[0] >= since]
        return sum(count for _, where, count in self._counts if where == side)


def check_deletions(ledger: Ledger, options: Options, plan: Plan, unseen: Container[str]) -> None:
    """Raise `MassDeletionError` if a plan deletes too much. Blocking.

    ``unseen`` are the paths whose version here the server has never seen.
    """
    limit, released = options.max_delete, _released(ledger, is_used=not options.dry_run)
    known = ledger.count() if plan.remove or plan.drop else 0
    for gone, where, other in (
        (_gone_here(ledger, plan), "here", "on the server"),
        (_gone_there(plan), "on the server", "here"),
    ):
        paths = set(gone) - released
        count = len(paths)
        if not limit.allows(count, known) and not paths <= options.agreed:
            raise MassDeletionError(
                f"{count} of {known} files would be deleted {where}, because they are"
                f" gone {other}; the limit is {limit}. {_ADVICE}",
                paths,
            )
    if not (options.dry_run and released):  # a release ends the doubt once it is used
        _require_trust(ledger, options, plan, unseen)


def stop_if_remote_gone(
    work: PassContext, options: Options, plan: Plan, *, is_watching: bool
) -> bool:
    """Return whether a full pass must stop because the synced path is gone from the server.

    A key for just that path cannot tell a rename from a deletion, so the user decides. Blocking.

    Raises:
        MassDeletionError: Instead of returning True, in a single run.
    """
    journal = work.ledger.journal
    if not journal.remote_gone:
        return False
    files = set(_gone_here(work.ledger, plan))
    held = journal.held.all()
    allowed = options.agreed.union(path for path, is_released in held.items() if is_released)
    if options.max_delete.is_none or files <= allowed:
        if not options.dry_run:
            journal.remote_gone = None
        return False
    text = _REMOTE_GONE.format(path=local.printable(work.scope.absolute("")))
    if not is_watching:
        text += ", run again with --max-delete 100%"
        if not options.dry_run:
            raise MassDeletionError(text, files)
    else:
        text += ": aeorsync sync release FOLDER"
        with work.ledger.transaction():
            journal.held.update(dict.fromkeys(files - held.keys(), False))
            journal.released = None  # an earlier release did not cover these files
    work.trouble("", Why.HELD, text)
    return True


def hold_back(
    work: PassContext, lately: RecentDeletions, options: Options, plan: Plan, pass_: "Seen"
) -> None:
    """Remove deletions from a plan that are too many, or wait since an earlier pass. Blocking.

    Raises:
        MassDeletionError: The server may be another one than before: nothing at all is done.
    """
    ledger, limit = work.ledger, options.max_delete
    planned = {step.path for step in plan.remove} | {drop.path for drop in plan.drop}
    if pass_.paths is None:
        lately.allowed.clear()
        released = _released(ledger)
        # The empty path stands for all: the user was asked whether the server is the right one.
        lately.allowed |= planned if "" in released else released
    _require_trust(ledger, options, plan, pass_.unseen)
    before = ledger.journal.held.all().keys()
    if not (plan.remove or plan.drop or before):
        return
    known = ledger.count()
    waiting = {path for path in before if path in planned or not pass_.looks_at(path)}
    sides = _gone_here(ledger, plan), _gone_there(plan)
    for side, gone in enumerate(sides):
        fresh = [path for path in gone if path not in before and path not in lately.allowed]
        recent = lately.count(side)
        if limit.allows(len(fresh) + recent, known + recent):
            lately.add(side, fresh)
        else:
            waiting.update(fresh)
    changed = dict.fromkeys(before - waiting) | dict.fromkeys(waiting - before, False)
    ledger.journal.held.update(changed)
    if waiting:
        _keep_files(plan, waiting)
        work.trouble("", Why.HELD, _HELD_TEXT.format(count=len(waiting), known=known, limit=limit))
    elif before:
        # The reported problem is over: only a full scan withdraws it.
        work.rest.is_all = True


class Seen(NamedTuple):
    """The paths whose version the server has never seen, and those looked at (None for all)."""

    unseen: Container[str]
    paths: Container[str] | None

    def looks_at(self, path: str) -> bool:
        """Whether the pass would notice that nothing is to be deleted at a path any more."""
        return self.paths is None or any(way in self.paths for way in local.ways(path))


def _released(ledger: Ledger, *, is_used: bool = True) -> set[str]:
    """Return the deletions that the user has released; a release ``is_used`` only once."""
    journal = ledger.journal
    if not journal.released:
        return set()
    with ledger.transaction():
        ledger.hear_others()  # the user may release more just now
        released = {path for path, is_released in journal.held.all().items() if is_released}
        if is_used:
            journal.held.remove(released)
            journal.released = journal.doubt = None
    return released


def _require_trust(ledger: Ledger, options: Options, plan: Plan, unseen: Container[str]) -> None:
    """Raise if a server that has never seen our versions would cost one of them. Blocking."""
    if not ledger.journal.doubt:
        return
    is_trusted = options.max_delete.is_none
    if not is_trusted:
        arriving = {take.told.content for take in plan.take}
        files = [step.path for step in plan.remove if step.here.kind is not Kind.DIRECTORY]
        lost = [path for path in files if path in unseen]
        gone = [path for path in lost if _content(ledger, path) not in arriving]
        takes = [take for take in plan.take if take.path in unseen and not take.is_held]
        replaced = [take.path for take in takes if take.here is not None]
        paths = {*gone, *replaced}
        if not paths <= options.agreed:
            raise MassDeletionError(
                f"{len(gone)} files would be deleted here and {len(replaced)} replaced by"
                " other versions, because the server has never seen what is here: it may be"
                " another one, or was put back to an older copy, or the key may see less than"
                f" before. {_ADVICE}",
                paths,
            )
        is_trusted = bool(paths)
    waits = not all(row for _, row in ledger.pending())
    if (is_trusted or not waits) and not options.dry_run:
        ledger.journal.doubt = None


def _gone_here(ledger: Ledger, plan: Plan) -> list[str]:
    """Return the files that the plan deletes here, without those that only move."""
    paths = [step.path for step in plan.remove if step.here.kind is not Kind.DIRECTORY]
    arriving = {take.told.content for take in plan.take}
    return [path for path in paths if not arriving or _content(ledger, path) not in arriving]


def _gone_there(plan: Plan) -> list[str]:
    """Return the files that the plan deletes on the server, without those that only move."""
    leaving = {give.content.hash for give in plan.give if give.content is not None}
    drops = (drop for drop in plan.drop if drop.kind is not Kind.DIRECTORY)
    return [drop.path for drop in drops if drop.was.content not in leaving]


def _keep_files(plan: Plan, waiting: Iterable[str]) -> None:
    """Remove the deletions of some files from a plan, with their folders and conflict copies."""
    kept = local.folders_above(waiting).union(waiting)
    plan.remove = [step for step in plan.remove if step.path not in kept]
    plan.drop = [drop for drop in plan.drop if drop.path not in kept]
    plan.edits = [one for one in plan.edits if one.found.fingerprint or one.path not in kept]


def _content(ledger: Ledger, path: str) -> bytes:
    agreed = ledger.agreed(path)
    return b"" if agreed is None else agreed.content
