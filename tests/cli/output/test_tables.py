"""Tables that display a node's responses."""

from rich.console import Console

from aeorsync.cli.output.tables import cycles_table, describe_failed_cycles, peers_table
from tests.support.commands.peer_reply import USUAL_PEER

PEER = {**USUAL_PEER, "label": "b"}


def render_tables(*tables: object) -> str:
    console = Console(width=200)
    with console.capture() as shown:
        console.print(*tables)
    return shown.get()


def test_an_old_filter_that_matches_no_path_is_marked() -> None:
    shown = render_tables(peers_table([{**PEER, "sync_paths": ["/docs/**", "photos/**"]}]))
    assert "only /docs/**, photos/** (which matches nothing)" in shown


def test_an_unreachable_peer_shows_its_number_of_attempts() -> None:
    status = {"last_error": "refused", "consecutive_failures": 3, "last_attempt_at": 1}
    status["total_syncs"] = 500  # most succeeded before the peer went offline
    away = {**PEER, "state": "disconnected", "sync_paths": None, "sync_status": status}
    shown = render_tables(peers_table([away]))
    assert "tried 3 times, last" in shown


def test_a_peer_behind_nat_is_not_shown_as_disconnected() -> None:
    heard = {"state": "disconnected", "presence": "active", "since": 1000, "heard_at": 1500}
    shown = render_tables(peers_table([{**PEER, "sync_paths": None, **heard}]))
    assert "incoming" in shown
    assert "disconnected" not in shown


def test_control_characters_from_a_server_are_escaped_in_tables() -> None:
    evil = "\x1b[2Jx"
    peer = {**PEER, "label": evil, "sync_paths": None, "sync_status": {"last_error": evil + "!"}}
    report = {
        "results": [{"node_id": 7, "ok": False, "error": evil}],
        "skipped": [{"node_id": 8, "state": "paused", "reason": evil}],
    }
    shown = render_tables(peers_table([peer]), cycles_table(report, "pull"))
    assert "\x1b" not in shown
    assert shown.count("\\x1b[2Jx") == 5


def test_cycles_that_were_skipped_count_as_missed() -> None:
    report = {"peers_synced": 1, "peers_failed": 0, "peers_skipped": 0}
    assert describe_failed_cycles(report, "pull") is None
    assert (
        describe_failed_cycles({**report, "peers_skipped": 1}, "pull")
        == "1 of 2 peers did not pull"
    )


def test_note_names_its_peer_even_if_the_name_occurs_in_the_note() -> None:
    peer = {**PEER, "label": "a", "sync_paths": None, "bandwidth_limit": 1000}
    assert "a: at most 1000 KB/s" in render_tables(peers_table([peer]))
