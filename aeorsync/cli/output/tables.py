"""Renders peers and sync cycles as tables for people."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from rich.console import Group
from rich.text import Text

from aeorsync.cli.output.text import format_time, make_table, printable_text
from aeorsync.core.globs import Glob
from aeorsync.core.plurals import format_count
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.members import MemberState
    from aeorsync.wire.peer_states import PeerState, TriggerReport

_PEER_COLUMNS: Final = ("PEER", "STATE", "SYNCED", "CLOCK")
_CYCLE_COLUMNS: Final = ("NODE ID", "RESULT", "CHANGED", "CONFLICTS")
_STATE_COLOURS: Final = {
    "active": "green",
    "incoming": "green",
    "connecting": "yellow",
    "disconnected": "red",
}
_MAX_NAME_WIDTH: Final = 32
_DURATION_UNITS: Final = (("d", 86_400), ("h", 3_600), ("min", 60))


def peers_table(peers: list[JsonOf[PeerState]]) -> Group:
    """Return a table of the peers in a reply of ``GET /sync/peers``, with notes on each below."""
    rows = make_table(*_PEER_COLUMNS, no_wrap=_PEER_COLUMNS)
    remarks = []
    for peer in peers:
        state = _connection_state(peer)
        called = escape_unprintable(peer_name(peer))
        others = (peer["name"], peer["address"], peer["node_id"])
        names = dict.fromkeys(
            [called, *(escape_unprintable(str(other)) for other in others if other)]
        )
        name = Text("\n".join(names))
        name.stylize("bold", 0, len(called))
        rows.add_row(
            name,
            Text(state, _STATE_COLOURS.get(state, "dim")),
            format_time_ago(
                max(
                    peer["last_sync_at"] or 0,
                    peer["last_push_at"] or 0,
                    peer["last_offer_at"] or 0,
                )
            ),
            _format_clock_offset(peer),
        )
        remarks += _name_notes(peer, called, _peer_remarks(peer))
    return Group(rows, *remarks)


def connection_notes(peers: list[JsonOf[PeerState]], names: Mapping[int, str]) -> list[Text]:
    """Return the notes on peer connections for a table of the nodes, which has ``names``."""
    lines = []
    for peer in peers:
        notes = describe_peer_settings(peer) if is_incoming_only(peer) else _peer_remarks(peer)
        if not notes and peer["node_id"] not in names:  # it has no row either
            notes = [_connection_state(peer)]
        called = names.get(peer["node_id"]) or escape_unprintable(peer_name(peer))
        lines += _name_notes(peer, called, notes)
    return lines


def _name_notes(peer: JsonOf[PeerState], called: str, notes: list[str]) -> list[Text]:
    lines = []
    for note in map(escape_unprintable, notes):
        # A short name can occur in any note by chance, but an address cannot.
        names_peer = called == peer["address"] and called in note
        lines.append(Text(note if names_peer else f"{called}: {note}"))
    return lines


def _connection_state(peer: JsonOf[PeerState]) -> str:
    if not peer["enabled"]:
        return "paused"
    if is_incoming_only(peer):
        return "incoming"
    return str(peer["state"]).replace("honeymoon", "connecting")


def is_incoming_only(peer: JsonOf[PeerState]) -> bool:
    """Whether a peer that this node cannot reach connects to this node, as one behind NAT does."""
    if peer["state"] != "disconnected" or peer["presence"] != "active":
        return False
    # A peer that has just stopped is not suspected yet, but has sent no heartbeat since.
    return peer["enabled"] and (peer["heard_at"] or 0) > peer["since"]


def name_cell(name: str) -> Text:
    """Return a name for a table, truncated so that the other columns fit."""
    cell = Text(name, "bold")
    cell.truncate(_MAX_NAME_WIDTH, overflow="ellipsis")
    return cell


def peer_name(peer: JsonOf[PeerState] | JsonOf[MemberState]) -> str:
    """Return a peer's display name: its label, name or address."""
    return str(peer["label"] or peer["name"] or peer["address"])


def cycles_table(report: JsonOf[TriggerReport], direction: str) -> Group:
    """Return a table of the cycles in a reply of ``POST /sync/trigger``, with failures below."""
    rows = make_table(*_CYCLE_COLUMNS, no_wrap=_CYCLE_COLUMNS)
    remarks = []
    for result in report["results"]:
        is_ok = result["ok"]
        rows.add_row(
            str(result["node_id"]),
            Text(f"{direction}ed" if is_ok else "failed", "green" if is_ok else "red"),
            str(result.get("operations_applied", "-")),
            str(result.get("conflicts_detected", "-")),
        )
        if result.get("error"):
            remarks.append(printable_text(f"{result['node_id']}: {result['error']}"))
    for skipped in report["skipped"]:
        rows.add_row(str(skipped["node_id"]), Text("skipped", "yellow"), "-", "-")
        text = f"{skipped['node_id']}: {skipped['state']}: {skipped['reason']}"
        remarks.append(printable_text(text))
    return Group(rows, *remarks)


def describe_failed_cycles(report: JsonOf[TriggerReport], direction: str) -> str | None:
    """Return a sentence if some cycles failed to update their peers; None if none failed."""
    bad = report["peers_failed"] + report["peers_skipped"]
    return f"{bad} of {bad + report['peers_synced']} peers did not {direction}" if bad else None


def format_time_ago(ms: int) -> str:
    """Return how long ago a time was, in words; 0 stands for never."""
    return f"{format_duration(max(0, SystemClock().now_ms() - ms) // 1000)} ago" if ms else "never"


def format_duration(seconds: int) -> str:
    """Return a length of time in its largest unit."""
    word, size = next((one for one in _DURATION_UNITS if seconds >= one[1]), ("s", 1))
    return f"{seconds // size} {word}"


def _format_clock_offset(peer: JsonOf[PeerState]) -> str:
    offset, trip = peer["clock_offset_ms"], peer["round_trip_ms"]
    return "" if offset is None else f"{round(offset):+d} ms\n{trip:.1f} ms away"


def _format_globs(texts: list[str]) -> str:
    """Format a peer's globs. Marks globs that can match no path, which older versions stored."""
    return ", ".join(
        f"{text} (which matches nothing)" if Glob.parse(text).matches_no_path else text
        for text in texts
    )


def _format_failed_attempts(peer: JsonOf[PeerState]) -> str | None:
    """Describe the failed connection attempts to an unreachable peer."""
    status = peer["sync_status"]
    if peer["state"] != "disconnected" or not peer["enabled"]:
        return None
    tried_at, tries = status["last_attempt_at"], status["consecutive_failures"]
    return (
        f"tried {format_count(tries, 'time')}, last {format_time_ago(tried_at)}"
        if tried_at and tries
        else None
    )


def _peer_remarks(peer: JsonOf[PeerState]) -> list[str]:
    """Return the problems of a peer, and the settings of its connection."""
    error = peer["sync_status"]["last_error"]
    errors = (peer["reason"], error, _format_failed_attempts(peer), peer["push_error"])
    notes = list(dict.fromkeys(text for text in errors if text))
    if (offered_at := peer["last_offer_at"]) and peer["state"] != "active":
        notes.append(f"it pushes to this node, last {format_time_ago(offered_at)}")
    return notes + describe_peer_settings(peer)


def describe_peer_settings(peer: JsonOf[PeerState]) -> list[str]:
    """Return the settings of a peer connection that differ from the defaults."""
    notes: list[str] = []
    if peer["direction"] != "both":
        notes.append(f"only {peer['direction']}")
    if peer["sync_paths"]:
        notes.append("only " + _format_globs(peer["sync_paths"]))
    if excludes := peer["excludes"]:
        notes.append("without " + _format_globs(excludes))
    if start_time := peer["start_time"]:
        notes.append(f"skips files last written before {format_time(start_time)}")
    if given_paths := peer["given_paths"]:
        notes.append("sends only " + _format_globs(given_paths))
    if given_excludes := peer["given_excludes"]:
        notes.append("does not send " + _format_globs(given_excludes))
    if peer["bandwidth_limit"]:
        notes.append(f"at most {peer['bandwidth_limit']} KB/s")
    return notes
