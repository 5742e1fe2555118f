"""Formats sync events as lines of text or as JSON objects.

Names from disks and servers are untrusted. Unprintable characters are escaped, and markup is never
interpreted.
"""

import re
from functools import cache
from typing import Any, Final

import msgspec

from aeorsync.core.plurals import format_size
from aeorsync.device.folder.model import events
from aeorsync.device.folder.model.events import Event, Outcome, Side
from aeorsync.device.service.folder_status import describe_pause
from aeorsync.runtime.redact import redact

type StyledLine = list[tuple[str, str]]
"""A line in pieces, each with its style; an empty style means none."""

_PLANNED_ACTION_LABELS: Final = {
    events.PlannedAction.UPLOAD: "would upload",
    events.PlannedAction.DOWNLOAD: "would download",
    events.PlannedAction.DELETE_LOCAL: "would delete locally",
    events.PlannedAction.DELETE_REMOTE: "would delete on the server",
    events.PlannedAction.CONFLICT: "would be a conflict",
}
_SIDE_LABELS: Final = {Side.LOCAL: "locally", Side.REMOTE: "on the server"}
_WORD_START: Final = re.compile(r"(?<!^)(?=[A-Z])")


def format_event(event: Event) -> StyledLine | None:  # noqa: PLR0911  # one case an event
    """Return the line for an event; None if the event is not shown."""
    match event:
        case events.Downloaded(path, size, is_new=False, is_merge=True):
            return _format_action_line("merged", path, size)
        case events.Uploaded(path, size) | events.Downloaded(path, size):
            return _format_action_line(_event_name(type(event)), path, size)
        case events.Deleted(path, side):
            return _format_action_line(f"deleted {_SIDE_LABELS[side]}", path)
        case events.Moved(source, path, side):
            return _format_action_line(f"moved {_SIDE_LABELS[side]}", f"{source} -> {path}")
        case events.Planned(path, act, size):
            return _format_action_line(_PLANNED_ACTION_LABELS[act], path, size)
        case events.Settled(path):
            return _format_action_line("resolved", path)
        case events.Noted(path, message):
            about = f" {redact(path)}:" if path else ":"
            return [("note", "dim"), (f"{about} {redact(message)}", "")]
        case events.Online():
            return [("the server is reachable again", "green")]
        case events.Paused():
            return [(describe_pause(event), "yellow")]
        case events.Resumed():
            return [("syncing has resumed", "green")]
        case _:
            return format_important_event(event)


def format_important_event(event: Event) -> StyledLine | None:
    """Return the line for an event that is shown even with ``--quiet``; None for all others."""
    match event:
        case events.Conflicted(path, copies):
            where = f": see {', '.join(map(redact, copies))}" if copies else ""
            return [("conflict", "yellow"), (f" {redact(path)}{where}", "")]
        case events.Problem(path, why, message):
            style = "dim" if why in events.EXPECTED_REASONS else "red"
            word = "skipped" if why in events.EXPECTED_REASONS else "problem"
            is_sentence = why in events.EXPECTED_REASONS and message.startswith(f"{path} ")
            return [(word, style), (f"{':' * is_sentence} {prefix_with_path(path, message)}", "")]
        case events.Offline(reason) | events.Blocked(reason):
            word = "offline" if isinstance(event, events.Offline) else "waiting"
            return [(word, "yellow"), (f", will keep trying: {redact(reason)}", "")]
        case _:
            return None


def prefix_with_path(path: str, message: str) -> str:
    """Return a message with its path, which is not repeated if the message begins with it."""
    return redact(message if message.startswith(path) else f"{path}: {message}")


def format_pass_summary(outcome: Outcome, conflicts: int) -> StyledLine:
    """Return the summary of a pass.

    ``conflicts`` is the number of unresolved conflicts, including those from earlier passes.
    """
    would = "would be " if outcome.is_dry else ""
    parts = [
        f"{count} {would}{word}"
        for count, word in (
            (outcome.uploaded, "uploaded"),
            (outcome.downloaded, "downloaded"),
            (outcome.deleted_local, "deleted locally"),
            (outcome.deleted_remote, "deleted on the server"),
        )
        if count
    ] or ["nothing to do"]
    text = ", ".join(parts)
    if outcome.moved:
        text += f", {outcome.moved} of them moved"
    sent = outcome.bytes_sent, outcome.bytes_received
    if any(sent):
        text += f"; {format_size(sent[0])} sent, {format_size(sent[1])} received"
    words = [(f"{text} ({outcome.seconds:.1f} s)", "")]
    for count, noun, style in (
        (conflicts, "conflict", "yellow"),
        (len(outcome.failures), "problem", "red"),
    ):
        if count:
            words += [("; ", ""), (f"{count} {noun}{'s' * (count != 1)}", style)]
    return words


def event_json(event: Event) -> dict[str, Any]:
    """Return an event as a JSON object with its name and its fields."""
    fields: dict[str, Any] = msgspec.to_builtins(event)
    if isinstance(event, events.Waiting):
        del fields["downloads"]  # only the status file needs it
    return {"event": _event_name(type(event)), **fields}


@cache
def _event_name(kind: type[Event]) -> str:
    return _WORD_START.sub("-", kind.__name__).lower()


def _format_action_line(what: str, path: str, size: int = 0) -> StyledLine:
    size_words = [(f" ({format_size(size)})", "dim")] if size else []
    return [(what, "bold"), (f" {redact(path)}", ""), *size_words]
