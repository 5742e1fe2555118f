"""Reads, releases and describes the deletions that the mass-deletion guard holds.

`Journal.held` has each held path, and whether the user has released it. `Journal.holds` has a
summary for each side. The *side* of a deletion is where it would take place: a file that was
deleted here is held on the remote side.

`Journal.folder_hold` is a question about the whole folder. It is released with the local side.
`Journal.held_behind_uploads` is released with the remote side (`stages.waiting_deletions`).
Blocking.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.home import SHARED_NAME
from aeorsync.device.folder.ledger.journal import Hold, Release
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Side
from aeorsync.device.folder.model.options import RestorePass
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.errors import ConflictError
from aeorsync.runtime.clock import format_exact_time
from aeorsync.runtime.command_lines import command_line, find_mount, folder_command
from aeorsync.wire.sync import ClientVersion

SIDE_PHRASES: Final = {Side.LOCAL: "locally", Side.REMOTE: "on the server"}
_OPPOSITE_SIDE: Final = {Side.LOCAL: Side.REMOTE, Side.REMOTE: Side.LOCAL}


class MassDeletionError(ConflictError):
    """A pass would delete more than the limit allows. Only released deletions were applied.

    Attributes:
        paths: The files that need confirmation. See `Options.confirmed_paths`.
        question: The prompt to show at a terminal. It covers one side only.
    """

    code = "MASS_DELETION"

    def __init__(self, message: str, paths: Iterable[str] = (), question: str = "") -> None:
        super().__init__(message)
        self.paths = frozenset(paths)
        self.question = question or f"{message}\nDelete them anyway?"


class HeldPaths(msgspec.Struct, frozen=True):
    """The held deletions of one side: those that wait for the user, and the released ones."""

    waiting: frozenset[str] = frozenset()
    released: frozenset[str] = frozenset()

    @property
    def paths(self) -> frozenset[str]:
        """The paths of both kinds."""
        return self.waiting | self.released

    def with_released(self, paths: Iterable[str]) -> HeldPaths:
        """Return the held paths after the release of some paths."""
        released = self.released.union(paths)
        return HeldPaths(self.waiting - released, released)


def held_paths(ledger: Ledger) -> dict[Side, HeldPaths]:
    """Return the held paths of each side."""
    held = ledger.journal.held.all()
    released = frozenset(path for path, release in held.items() if release is Release.RELEASED)
    here = frozenset(ledger.pending_deletions() & held.keys() if held else ())
    sides = {Side.LOCAL: here, Side.REMOTE: frozenset(held) - here}
    return {side: HeldPaths(paths - released, paths & released) for side, paths in sides.items()}


def held_sides(ledger: Ledger) -> list[Side]:
    """Return the sides that have a hold, released or not."""
    has_other_hold = {
        Side.LOCAL: ledger.journal.folder_hold is not None,
        Side.REMOTE: bool(ledger.journal.held_behind_uploads),
    }
    return [
        side for side, held in held_paths(ledger).items() if held.paths or has_other_hold[side]
    ]


def unreleased_counts(ledger: Ledger) -> dict[Side, int]:
    """Return how many deletions wait for the user, for each side that has any."""
    return {side: len(held.waiting) for side, held in held_paths(ledger).items() if held.waiting}


def unreleased_holds(ledger: Ledger) -> list[Hold]:
    """Return the summaries of the sides that wait for the user."""
    counts, holds = unreleased_counts(ledger), ledger.journal.holds or []
    return [replace(hold, count=counts[hold.side]) for hold in holds if hold.side in counts]


def files_to_restore(ledger: Ledger, side: Side) -> set[str]:
    """Return a side's unreleased files, and those deleted before the limit was reached."""
    hold = next((hold for hold in unreleased_holds(ledger) if hold.side is side), None)
    if hold is None:
        return set()
    earlier = () if hold.is_restored else ledger.recent.deletions(side)
    deleted = {deletion.path for deletion in earlier if deletion.deleted_ms > hold.before_ms}
    return deleted | held_paths(ledger)[side].waiting


def synced_versions(
    ledger: Ledger, scope: RemoteScope, paths: Iterable[str]
) -> dict[str, ClientVersion]:
    """Return the last synced version of the given files, by server path."""
    states = ((x, ledger.synced_state(x) or ledger.journal.tombstones.get(x)) for x in paths)
    return {
        scope.absolute(x): ClientVersion(synced.version, synced.base)
        for x, synced in states
        if synced and synced.base
    }


def release_deletions(ledger: Ledger, side: Side) -> int:
    """Release the deletions that are held on one side now; return how many there are."""
    with ledger.transaction():
        ledger.detect_external_writes()  # a client may be running
        journal, paths = ledger.journal, held_paths(ledger)[side].paths
        journal.held.update(dict.fromkeys(paths, Release.RELEASED))
        if side is Side.REMOTE:
            behind = journal.held_behind_uploads.all()
            journal.held_behind_uploads.update(dict.fromkeys(behind, Release.RELEASED))
            paths = paths.union(behind)
        count = len(paths)
        if side is Side.LOCAL and journal.folder_hold is not None:
            journal.folder_hold = Release.RELEASED
            count += 1
        if count:
            journal.has_new_releases = True
    return count


def release_forged(ledger: Ledger) -> int:
    """Release the forged paths that are not released yet; return their number."""
    with ledger.transaction():
        ledger.detect_external_writes()
        forged = ledger.journal.forged.all()
        paths = [path for path, release in forged.items() if release is Release.WAITING]
        if paths:
            ledger.journal.forged.update(dict.fromkeys(paths, Release.RELEASED))
            ledger.journal.has_new_releases = True
    return len(paths)


def forget_held(ledger: Ledger, restore: RestorePass) -> None:
    """Forget the held, released and recent deletions of both sides that a restore covers.

    Those of unrestorable paths stay held: this disk may have their last copy.
    """
    with ledger.transaction():
        held = ledger.journal.held
        held.remove(
            file
            for file in held.all()
            if restore.covers(file) and file not in restore.unrestorable
        )
        if not restore.path:
            ledger.journal.folder_hold = None
        recent = [deletion.path for side in Side for deletion in ledger.recent.deletions(side)]
        ledger.recent.forget_deletions(filter(restore.covers, recent))


def release_command(root: Path, side: Side) -> str:
    """Return the command that applies the held deletions of one side."""
    return folder_command("release", root, f"--delete-{side.value}")


def restore_command(root: Path, hold: Hold) -> str:
    """Return the command that brings back the files of a hold, on both sides."""
    # After a restore the server is as the user wants it, and only this disk lacks the files.
    at = "now" if hold.is_restored else format_exact_time(hold.before_ms)
    if mount := find_mount(root):
        if hold.side is Side.REMOTE:
            return folder_command("restore", root)
        return mount.server_command(["restore"], hold.directory, "--at", at)
    may_have_shares = hold.directory.partition("/")[0] in {"", SHARED_NAME}
    if hold.is_uncertain or (may_have_shares and (root / SHARED_NAME).exists()):
        # Returning to a time would miss the shares, or undo other people's edits.
        return command_line("restore", root / hold.directory, "--held", hold.side.value)
    return command_line("restore", root / hold.directory, "--at", at)


def format_summary(hold: Hold) -> str:
    """Return one sentence that says what is held on a side."""
    if hold.is_uncertain:
        return (
            f"{hold.count} of {hold.total} files were deleted locally, according to an earlier"
            " sync state. That may be outdated, so they are kept on the server."
        )
    earlier = f", in addition to {hold.earlier} earlier" if hold.earlier else ""
    reason = f"That is over the limit of {hold.limit}"
    if hold.empties_share:
        reason = "That is most of a shared folder"
    elif hold.is_one_owner:
        reason += " for the files of one owner"
    elif hold.is_within_limit:
        reason = "An earlier hold still waits for your decision"
    deleted_on = SIDE_PHRASES[_OPPOSITE_SIDE[hold.side]]
    return (
        f"{hold.count} of {hold.total} files were deleted {deleted_on}{earlier}."
        f" {reason}, so they are kept {SIDE_PHRASES[hold.side]}."
    )


def describe_holds(root: Path, holds: Iterable[Hold]) -> str:
    """Return what is held on each side and what to do about it; commands are in backticks."""
    sentences = []
    for hold in holds:
        sentences.append(format_summary(hold))
        if hold.is_restored:
            sentences.append("The server seems to have been restored since.")
        sentences.append(f"To get them back, run `{restore_command(root, hold)}`.")
        if not hold.is_restored:
            run = release_command(root, hold.side)
            sentences.append(f"To delete them {SIDE_PHRASES[hold.side]} too, run `{run}`.")
    return " ".join(sentences)
