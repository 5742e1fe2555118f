"""Decides which deletions of one side are applied and which are held. Pure logic.

Each planned deletion gets the result of the first row that applies:

    the deletion is                                             result
    ---------------                                             ------
    part of everyday work (`routine_deletions`)                 applied, not counted
    released locally, or made by git (`git_checkouts`)          confirmed
    confirmed on another machine, and the limit is not strict   applied, not counted

The remaining deletions share one result (`judge`), again from the first row that applies:

    they are                                                    result
    --------                                                    ------
    all confirmed at the terminal                               confirmed
    over the limit: in all, for one owner, or in a share        held
    in part uncertain (`unsent_deletions`)                      held
    on a side that has a hold, and the limit is unchanged       held
    in a watching client                                        counted
    on a side that has a hold, or over the previous limit       confirmed: the user raised it
    any other                                                   counted

Confirmed and counted deletions are applied. Counted ones add to the deletions of later passes.

The limit applies to the files that the folder had at any moment of the last day, so neither new
files nor a slow pace hide a mass deletion (`DeletionCount`).
"""

from collections.abc import Set as AbstractSet
from enum import Enum, auto

import msgspec

from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.device.folder.guard.deletion_count import DeletionCount, Owners
from aeorsync.device.folder.guard.holds import HeldPaths
from aeorsync.device.folder.ledger.recent import RecentDeletion
from aeorsync.device.folder.model.steps import paths_of


class Verdict(Enum):
    """The result for the deletions that no earlier decision covers."""

    CONFIRMED = auto()
    HELD = auto()
    COUNTED = auto()


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """What the user allows.

    Attributes:
        previous: The limit of the last pass.
        confirmed_paths: The files that the user has confirmed at the terminal.
        burst_ms: The time within which even a limit below the default one applies.
    """

    current: DeleteLimit
    previous: DeleteLimit
    confirmed_paths: AbstractSet[str] = frozenset()
    burst_ms: int = 0
    is_watching: bool = False


class SideFacts(msgspec.Struct, frozen=True, kw_only=True):
    """What is known about the deletions of one side.

    Attributes:
        planned: The deletions in the plan, except the ``routine`` ones.
        earlier: The deletions of earlier passes that still count.
        unchecked: The held paths that the pass has not examined, so they may still be missing.
        over_share_limit: The deletions that would remove most of a share (`share_deletions`).
        uncertain: The deletions that need the user's decision at any limit.
    """

    planned: list[RecentDeletion] = []
    routine: AbstractSet[str] = frozenset()
    earlier: list[RecentDeletion] = []
    owners: Owners = Owners()
    held: HeldPaths = HeldPaths()
    unchecked: AbstractSet[str] = frozenset()
    over_share_limit: AbstractSet[str] = frozenset()
    uncertain: AbstractSet[str] = frozenset()
    confirmed_elsewhere: AbstractSet[str] = frozenset()


class Decision(msgspec.Struct, frozen=True, kw_only=True):
    """The decision about the deletions of one side.

    Attributes:
        held: Paths that wait for the user, including unchecked ones.
        confirmed: Paths that are deleted with this machine's confirmation.
        counted: Deletions that are applied without a confirmation.
        forgotten: Earlier deletions that no longer count, because a user has reviewed them.
        exceeded_since: When the deletions began that exceed the limit, if they do.
        is_one_owner: Whether they exceed it only among the files of one owner.
    """

    held: AbstractSet[str] = frozenset()
    confirmed: AbstractSet[str] = frozenset()
    counted: list[RecentDeletion] = []
    forgotten: list[RecentDeletion] = []
    exceeded_since: int | None = None
    is_one_owner: bool = False


def decide(facts: SideFacts, limits: Limits) -> Decision:
    """Apply both tables to the deletions of one side."""
    hold = facts.held
    held = hold.waiting & facts.unchecked
    confirmed = hold.released.intersection(deletion.path for deletion in facts.planned)
    trusted = frozenset() if limits.current.is_strict else facts.confirmed_elsewhere
    unreleased = [deletion for deletion in facts.planned if deletion.path not in confirmed]
    count = DeletionCount(
        facts.earlier, [deletion for deletion in unreleased if deletion.path not in trusted]
    )
    paths = paths_of(count.planned)
    elsewhere = paths_of(unreleased) - paths
    # If held files have turned out not to count, the limit alone decides about the others.
    is_recounted = not hold.paths.isdisjoint(facts.routine | elsewhere)
    exceeded_since = _exceeded_since(count, facts.owners, limits.current, limits.burst_ms)
    always_held = facts.over_share_limit | facts.uncertain
    verdict = judge(
        is_confirmed=paths <= limits.confirmed_paths,
        is_over_limit=exceeded_since is not None or not paths.isdisjoint(always_held),
        has_hold=bool(held) or not (is_recounted or hold.waiting.isdisjoint(paths)),
        is_same_limit=limits.current == limits.previous and not limits.current.is_unlimited,
        is_watching=limits.is_watching,
        is_over_previous_limit=_exceeded_since(count, facts.owners, limits.previous) is not None,
    )
    if verdict is Verdict.HELD:
        held |= paths
    elif verdict is Verdict.CONFIRMED:
        confirmed |= paths
    # A confirmation on another machine shows a review only if the deletions exceed the limit.
    with_trusted = DeletionCount(facts.earlier, unreleased)
    is_reviewed = confirmed or (
        elsewhere and _exceeded_since(with_trusted, facts.owners, limits.current) is not None
    )
    is_one_owner = exceeded_since is not None and (
        count.of_whole_folder(facts.owners).exceeded_since(limits.current, limits.burst_ms) is None
    )
    return Decision(
        held=held,
        confirmed=confirmed,
        counted=count.planned if verdict is Verdict.COUNTED else [],
        forgotten=facts.earlier if is_reviewed and not held else [],
        exceeded_since=exceeded_since,
        is_one_owner=is_one_owner,
    )


def _exceeded_since(
    count: DeletionCount, owners: Owners, limit: DeleteLimit, burst_ms: int = 0
) -> int | None:
    """Rule *each owner counts separately*: return since when any count exceeds a limit."""
    counts = (count.of_whole_folder(owners), *count.of_each_owner(owners))
    times = (part.exceeded_since(limit, burst_ms) for part in counts)
    return next((time for time in times if time is not None), None)


def judge(
    *,
    is_confirmed: bool,
    is_over_limit: bool,
    has_hold: bool,
    is_same_limit: bool,
    is_watching: bool,
    is_over_previous_limit: bool,
) -> Verdict:
    """Apply the second table. A limit that allows everything never counts as the same."""
    rows = (
        (is_confirmed, Verdict.CONFIRMED),
        (is_over_limit, Verdict.HELD),
        (has_hold and is_same_limit, Verdict.HELD),
        (is_watching, Verdict.COUNTED),
        (has_hold or is_over_previous_limit, Verdict.CONFIRMED),
    )
    return next((verdict for applies, verdict in rows if applies), Verdict.COUNTED)
