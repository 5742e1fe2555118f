"""``aeorsync sync status``: shows the status of synced folders, from their status notes alone."""

import json
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

import msgspec
from rich.console import Console
from rich.filesize import decimal
from rich.text import Text

from aeorsync.cli.output.tables import ago
from aeorsync.cli.sync.messages import about
from aeorsync.config.folders import parse_local
from aeorsync.config.settings import Exit
from aeorsync.config.values import Given
from aeorsync.config.xdg import home
from aeorsync.errors import AeorError, StartupError
from aeorsync.folder.ledger.private_key import read_key, state_code
from aeorsync.folder.ledger.registry import FolderRecord, FolderRegistry, Late, Note, State
from aeorsync.runtime.redact import redact

_MAX_SHOWN: Final = 20
_EXITS: Final = {
    State.NEW: Exit.OK,
    State.SYNCED: Exit.OK,
    State.WAITING: Exit.PROBLEMS,
    State.CONFLICTS: Exit.CONFLICTS,
    State.PROBLEMS: Exit.PROBLEMS,
    State.OFFLINE: Exit.NODE_UNREACHABLE,
    State.STOPPED: Exit.FAILED,
}
_STYLES: Final = {
    State.NEW: "dim",
    State.SYNCED: "green",
    State.WAITING: "yellow",
    State.CONFLICTS: "yellow",
    State.OFFLINE: "yellow",
    State.PROBLEMS: "red",
    State.STOPPED: "red",
}
_WORST_FIRST: Final = (
    State.STOPPED,
    State.OFFLINE,
    State.PROBLEMS,
    State.WAITING,
    State.CONFLICTS,
    State.SYNCED,
    State.NEW,
)


def show_status(local: str | None, *, as_json: bool) -> int:
    """Print the status of folders, and return the exit code of the worst."""
    places = FolderRegistry(home("XDG_STATE_HOME"))
    found = places.all()
    if local is not None:
        path = parse_local(Given(local, "LOCAL"))
        found = places.around(path)
        if not found:
            text = f"{path} is in no folder that was synced; aeorsync sync status lists them"
            raise StartupError(text, Exit.USAGE)
    shown = [(note, place.is_running, _state_code(place)) for place, note in found]
    if as_json:
        objects = [_facts(note, code, is_running=is_running) for note, is_running, code in shown]
        print(json.dumps({"folders": objects}))  # noqa: T201 - this line is the product
    else:
        console = Console(highlight=False, markup=False, emoji=False, soft_wrap=True)
        for note, is_running, code in shown:
            title, standing, *rest = _lines(note, code, is_running=is_running)
            console.print(title)
            # This sentence may break between words; other lines have names that must not break.
            console.print(standing, soft_wrap=not console.is_terminal)
            for line in rest:
                console.print(line)
        if not shown:
            console.print("No folder yet. Begin: aeorsync sync LOCAL REMOTE_URL", style="dim")
    worst = min((note for note, _, _ in shown), key=_badness, default=None)
    return Exit.OK if worst is None else worst.exit_code or _EXITS[worst.state]


def _badness(note: Note) -> int:
    return _WORST_FIRST.index(note.state)


def _state_code(place: FolderRecord) -> str:
    """Return the code that all homes of a private folder have while they are in step."""
    with suppress(AeorError):
        if (key := read_key(place.folder)) is not None and place.ledger.exists():
            return state_code(key, place.ledger)
    return ""


def _facts(note: Note, code: str, *, is_running: bool) -> dict[str, Any]:
    facts = {**msgspec.to_builtins(note), "is_running": is_running}
    return {**facts, "state_code": code} if code else facts


def _lines(note: Note, code: str, *, is_running: bool) -> Iterator[Text]:
    arrow = {"pull": "<-", "push": "->"}.get(note.direction, "<->")
    remote = redact(f"{note.url}{note.path}")
    yield Text.assemble((redact(note.local), "bold"), f" {arrow} {remote}")
    watched = "being kept" if is_running else "not being kept just now"
    yield Text.assemble(
        "  ",
        (_state(note), _STYLES[note.state]),
        f"; {watched}; last pass {ago(note.last_pass)}",
    )
    if code:
        yield Text(f"  private; state {code}, as on every home that is in step")
    if note.waiting and note.state is not State.WAITING:
        yield Text(f"  {note.waiting} path{'s' * (note.waiting != 1)} not equal on both sides yet")
    for late in note.late[:_MAX_SHOWN]:
        yield Text.assemble("  ", (late.why, "yellow"), f" {redact(late.path)}{_share(late)}")
    for copies in note.conflicts[:_MAX_SHOWN]:
        beside = ", ".join(map(redact, copies.copies)) or "the other side deleted it"
        yield Text.assemble("  ", ("conflict", "yellow"), f" {redact(copies.path)}: {beside}")
    yield from _rest(note.conflict_count, len(note.conflicts[:_MAX_SHOWN]))
    for trouble in note.problems[:_MAX_SHOWN]:
        text = about(trouble.path, trouble.message)
        yield Text.assemble("  ", (trouble.why, "red"), f" {text}")
    count = max(note.problem_count, len(note.problems))
    yield from _rest(count, len(note.problems[:_MAX_SHOWN]))
    if note.conflict_count:
        yield Text("  settle them: aeorsync conflicts list", "dim")


def _state(note: Note) -> str:
    text = ""
    match note.state:
        case State.SYNCED:
            text = "in sync"
        case State.WAITING:
            count = max(note.waiting, note.problem_count)
            left = f", {decimal(note.bytes_left)} to go" if note.bytes_left else ""
            text = f"not in sync yet: {count} path{'s' * (count != 1)}{left}"
        case State.CONFLICTS:
            text = f"in sync, {note.conflict_count} in conflict"
        case State.PROBLEMS:
            text = f"{note.problem_count} not in sync"
        case State.OFFLINE:
            since = ago(note.offline_since).removesuffix(" ago")
            text = f"offline for {since}: {redact(note.reason)}"
        case State.STOPPED:
            text = f"stopped: {redact(note.reason)}"
        case State.NEW:
            text = "never synced to its end"
    return text


def _share(late: Late) -> str:
    """Return how much of a large file was transferred."""
    return f": {decimal(late.done)} of {decimal(late.size)}" if late.size else ""


def _rest(count: int, shown: int) -> Iterator[Text]:
    if count > shown:
        yield Text(f"  ... and {count - shown} more; --json lists them", "dim")
