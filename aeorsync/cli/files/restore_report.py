"""Formats the output of ``aeorsync restore``: the preview and the failures."""

import os
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rich.text import Text

from aeorsync.cli.amounts import format_moment
from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.output.text import (
    aligned_lines,
    printable_text,
    skipped_private_lines,
)
from aeorsync.cli.private.checks import PrivateCheck
from aeorsync.cli.private.opening import run_on_paths
from aeorsync.config.values import CommandError
from aeorsync.core.dicts import group_pairs, without_keys
from aeorsync.core.plurals import format_count, format_size, join_first
from aeorsync.errors import AeorError, NotFoundError
from aeorsync.runtime import command_lines
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.client.model import RestoreResult
    from aeorsync.device.service.local_restore import LocalFolder
    from aeorsync.wire.damaged import HeldCopy

_CHANGE_LABELS: Final = {"older": "reverted", "back": "recovered", "gone": "deleted"}
"""The label for each kind of change that a restore makes."""
_MAX_CHANGES_SHOWN: Final = 10
_MAX_DAMAGED_SHOWN: Final = 3
NO_VERSION_REASON: Final = "no version from then is kept, or no reachable node has its content"
NOT_PERMITTED_REASON: Final = "this key may not write there; ask someone who may to restore them"
TEMPORARY_REASON: Final = "this key may not restore temporary files; ask the folder's owner"
_TEMPORARY_FILES_TEXT: Final = (
    "this key cannot restore deleted temporary files, such as NAME~ or NAME.bak. If there were "
    "any, ask the folder's owner to restore them"
)
_ONLY_COPY_ADVICE: Final = (
    "This disk has other versions of some of them, which the next sync may replace.",
    "If these are the good ones, copy them to a place outside the folder now.",
)
_UPLOAD_ONLY_ADVICE: Final = (
    "This folder only uploads, so a restore does not change this disk.",
    "To replace the local files with the restored ones (newer extra files are kept):",
)
_LEFT_OUT_ADVICE: Final = (
    "The server may not have what is on this disk, so first copy anything you need.",
    "To overwrite it with the server's state:",
)
_REPLACE_ADVICE: Final = (
    "To get the server's state of such a path, move it out of the folder, then run",
    "this command again. It may be the only copy of that version.",
)


@dataclass(slots=True)
class RestoreFailures:
    """The paths that a restore did not or will not restore.

    Attributes:
        on_server: Reasons, by server path.
        on_disk: Reasons, by local path.
        private: Private folders that were skipped.
        advice: Steps that the user can take.
        not_compared: What the result does not cover.
        omits_temporary: Whether the result does not cover deleted temporary files either.
        is_inconclusive: Whether nothing needs restoring in what was compared, while the change
            that the user wants to undo may be in the rest. The restore then fails.
    """

    on_server: dict[str, str] = field(default_factory=dict)
    on_disk: dict[str, str] = field(default_factory=dict)
    private: Sequence[str] = ()
    advice: list[str] = field(default_factory=list)
    not_compared: list[str] = field(default_factory=list)
    omits_temporary: bool = False
    is_inconclusive: bool = False

    def __bool__(self) -> bool:
        return bool(self.on_server or self.on_disk or self.private)

    def add_from_disk(self, folder: LocalFolder, different: Mapping[str, str]) -> None:
        """Add the paths at which the disk differs from the server."""
        lost = {path for path, reason in self.on_server.items() if reason != NOT_PERMITTED_REASON}
        if any(map(folder.exists_locally, lost & different.keys())):
            self.advice += _ONLY_COPY_ADVICE
        own = without_keys(different, self.on_server)
        self.on_disk |= {str(folder.local_path(path)): reason for path, reason in own.items()}
        left_out = own.keys() & folder.left_out
        if own.keys() - left_out:
            self.advice += _disk_advice(folder)
        if left_out:
            commands = (_download_command(folder, path) for path in sorted(left_out))
            self.advice += (*_LEFT_OUT_ADVICE, *commands)

    def lines(self, verb: str = "not restored") -> Iterator[Text]:
        """Yield every path, grouped by reason."""
        for location, reasons in (("", self.on_server), (" on this disk", self.on_disk)):
            groups = group_pairs((reason, path) for path, reason in sorted(reasons.items()))
            for reason, paths in groups.items():
                heading = (
                    f"{format_count(len(paths), 'path')} {verb}{location}: "
                    f"{escape_unprintable(reason)}"
                )
                yield Text(heading, "yellow")
                yield from (Text(f"    {escape_unprintable(path)}") for path in paths)
        yield from skipped_private_lines(self.private)
        if self.private:
            yield Text("  Restore each private folder by its own path.")
        yield from map(printable_text, self.advice)
        for line in self._warnings():
            yield Text(f"warning: {escape_unprintable(line)}", "yellow")

    def as_json(self) -> dict[str, object]:
        """Return the fields that ``--json`` prints about it."""
        rows = [
            {"path": path, "side": side, "reason": reason}
            for side, reasons in (("remote", self.on_server), ("local", self.on_disk))
            for path, reason in sorted(reasons.items())
        ]
        is_complete = not (self or self.is_inconclusive)
        return {"complete": is_complete, "not_restored": rows, "not_compared": self._warnings()}

    def _warnings(self) -> list[str]:
        return self.not_compared + ([_TEMPORARY_FILES_TEXT] if self.omits_temporary else [])

    def raise_if_any(self, where: ServerPath) -> None:
        """Raise `CommandError` if anything was not restored; it has been listed."""
        if self:
            paths = format_count(
                len(self.on_server) + len(self.on_disk) + len(self.private), "path"
            )
            text = f"the restore of {display_path(where)} is incomplete: {paths} not restored"
            raise CommandError(text, is_reported=True)
        if self.is_inconclusive:
            text = f"nothing was restored in {display_path(where)}, and not all was compared"
            raise CommandError(text, is_reported=True)


def display_path(where: ServerPath) -> str:
    """Return a path as the user has named it: on this disk, or on the server."""
    return escape_unprintable(where.path if where.local is None else os.fspath(where.local))


def _disk_advice(folder: LocalFolder) -> list[str]:
    if folder.folder.direction.value != "push":
        return [*_REPLACE_ADVICE]
    return [*_UPLOAD_ONLY_ADVICE, _download_command(folder, folder.server_path)]


def _download_command(folder: LocalFolder, path: str) -> str:
    words = ["aeorsync", "get", folder.url(path), "-o", str(folder.local_path(path)), "--force"]
    return f"    {command_lines.join(words)}"


def preview_lines(where: ServerPath, moment: int, plan: RestoreResult) -> Iterable[Text]:
    """Yield what a restore to a time would change."""
    kinds = Counter(_CHANGE_LABELS.get(one.change, one.change) for one in plan.changes)
    sums = ", ".join(f"{number:,} {word}" for word, number in kinds.items())
    of = f"of the first {len(plan.changes):,} " if plan.changed > len(plan.changes) else ""
    paths, at = format_count(plan.changed, "path"), format_moment(moment)
    yield Text(f"Restoring {display_path(where)} to {at} changes {paths}: {of}{sums}")
    rows = [
        (
            _CHANGE_LABELS.get(one.change, one.change),
            "" if one.version is None else format_size(one.size),
            "" if one.written_at is None else format_moment(one.written_at),
            escape_unprintable(one.path),
        )
        for one in plan.changes[:_MAX_CHANGES_SHOWN]
    ]
    yield from aligned_lines(("WILL BE", "SIZE", "WRITTEN", "PATH"), rows)
    if plan.changed > _MAX_CHANGES_SHOWN:
        yield Text(
            f"... and {plan.changed - _MAX_CHANGES_SHOWN:,} more; --dry-run --json lists all",
            "dim",
        )


def explain_damaged_undo(where: ServerPath, replaced: Collection[HeldCopy]) -> str:
    """Introduce the undo command if replaced versions are still damaged after a folder's sync."""
    if not replaced:
        return ""
    try:
        damaged = run_on_paths(
            [where], lambda client: client.find_damaged_versions(replaced), PrivateCheck.MARKER
        )
    except NotFoundError:  # a node of 0.6.0 does not know
        return ""
    except AeorError:  # the restore itself has succeeded
        return "what was replaced could not be checked for damage; to undo the restore"
    if not damaged:
        return ""
    paths = sorted({one.path for one in damaged})
    if paths == [where.path]:
        return "the replaced version is damaged; sync a device that has it, then run"
    names = escape_unprintable(join_first(paths, _MAX_DAMAGED_SHOWN))
    return (
        f"damaged, and now replaced: {names}\n"
        "  to undo the restore, sync a device that has the good copies, then run"
    )


def suggestion_lines(purpose: str, *commands: str) -> list[Text]:
    """Return the lines that recommend commands."""
    return [Text(f"  {purpose}:"), *(Text(f"    {command}", "cyan") for command in commands)]
