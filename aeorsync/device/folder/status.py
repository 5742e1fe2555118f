"""The status of a synced folder, as its ledger records it."""

import msgspec

from aeorsync.core.temporary_names import find_other_tool_data
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Conflicted, Problem, ProblemReason


class Status(msgspec.Struct, frozen=True):
    """The status of a folder, read from its ledger without accessing the folder or server.

    Attributes:
        problems: The problems of the last full pass, updated by later partial passes.
        waiting: Number of remote changes that are not applied yet, excluding ignored paths.
        last_pass: End of the last full pass that reached the server, in milliseconds since the
            Unix epoch, or 0 if there was none.
        moved_to: The server's path of the folder, if it was moved away from the configured one.
        deselected: The current paths of moved deselected directories, each with its pattern.
        other_tool_data: Trash and state of other sync tools that the server still has.
    """

    conflicts: tuple[Conflicted, ...] = ()
    problems: tuple[Problem, ...] = ()
    waiting: int = 0
    last_pass: int = 0
    moved_to: str | None = None
    deselected: dict[str, str] = {}
    other_tool_data: list[str] = []


def read_status(ledger: Ledger, *, is_downloading: bool) -> Status:
    """Return the status of a ledger's folder. Blocking.

    ``is_downloading`` means that downloads wait in the backlog. The data of other tools is then
    not listed, because each slice would read all changes that are still to come.
    """
    copies: dict[str, list[str]] = {path: [] for path in ledger.journal.conflicts.all()}
    for path, copy in sorted(ledger.conflict_copies().items()):
        copies.setdefault(copy.path, []).append(path)
    # Releases up to 0.6.0 stored the reason of these paths as `ProblemReason.REFUSED`.
    withheld = {*ledger.journal.withheld.all(), *ledger.journal.exposing_moves.all()}
    waiting = ledger.journal.pending_count  # older releases do not record it
    rows = () if is_downloading else ledger.each_pending()
    only_remote = (path for path, row in rows if row)
    return Status(
        tuple(Conflicted(path, tuple(copy_paths)) for path, copy_paths in sorted(copies.items())),
        tuple(
            Problem(
                at,
                ProblemReason.WITHHELD if at in withheld else ProblemReason(reason),
                text,
            )
            for at, reason, text in ledger.journal.problems or []
        ),
        ledger.count_pending() if waiting is None else waiting,
        ledger.journal.last_full_pass_ms or 0,
        ledger.journal.moved_to,
        ledger.journal.deselected.all(),
        sorted(set(map(find_other_tool_data, only_remote)) - {""}),
    )
