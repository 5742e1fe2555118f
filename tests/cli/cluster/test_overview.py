"""The cluster overview shows which nodes are up, which lag, and what needs action."""

from typing import Any

import pytest
from rich.console import Console

from aeorsync.cli.cluster import overview
from aeorsync.cli.output.text import print_lines
from aeorsync.config.settings import TargetNode
from aeorsync.runtime.clock import SystemClock
from tests.support.commands.peer_reply import USUAL_PEER
from tests.support.messages import assert_mentions

TARGET = TargetNode("http://alpha:1", None, None)
WITHOUT_ANSWER = {"safety": None, "attention": [], "conflict_count": 0, "more_conflicts": False}
WITHOUT_ANSWER |= {"old_versions": None, "consistency": []}


def peer(node_id: int, **fields: Any) -> dict[str, Any]:
    return {**USUAL_PEER, "node_id": node_id, "address": f"http://n{node_id}:1", **fields}


def member(node_id: int, **fields: Any) -> dict[str, Any]:
    usual = {"label": None, "name": None, "address": None, "removed_at": None}
    return {"node_id": node_id, **usual, **fields}


def render_overview_text(
    peers: list[dict[str, Any]],
    members: list[dict[str, Any]],
    placed: dict[int, dict[str, Any]] | None = None,
    **more: Any,
) -> str:
    status = {"node_id": 1, "name": "alpha", "address": None, "peers": peers}
    fields = {**WITHOUT_ANSWER, **more}
    console = Console(width=80, no_color=True, record=True, highlight=False, markup=False)
    console.print(
        *overview.render_overview(
            {"nodes": overview.summarize_nodes(status, members, placed), **fields}, TARGET
        ),
        sep="\n",
    )
    return "\n".join(line.rstrip() for line in console.export_text().splitlines())


def test_a_node_without_an_answer_lists_the_names_and_does_not_claim_to_be_in_sync() -> None:
    text = render_overview_text(
        [peer(2, name="beta"), peer(3, label="mum's")], [member(1), member(2), member(3)]
    )
    assert [line.split("  ")[0] for line in text.splitlines()[4:]] == ["alpha", "beta", "mum's"]
    assert "in sync" not in text


@pytest.mark.parametrize(
    ("fields", "shown"),
    [
        ({"state": "disconnected", "reason": "it is silent"}, "away"),
        ({"state": "honeymoon"}, "connecting"),
        ({"state": "disconnected", "presence": "suspected"}, "suspected"),
        ({"state": "active", "presence": "active", "enabled": False}, "paused"),
        ({"behind_since": SystemClock().now_ms() - 7_300_000}, "2 h"),
        ({"lag_ms": 200_000}, "3 min"),
        ({"replica_only": True}, "read-only copy"),
    ],
)
def test_unusual_states_are_shown_for_each_node(fields: dict[str, Any], shown: str) -> None:
    text = render_overview_text([peer(2, name="beta", **fields)], [member(1), member(2)])
    assert any(shown in line for line in text.splitlines() if line.startswith("beta"))
    assert fields.get("reason") is None or "beta: it is silent" in text


def transfer(direction: str) -> dict[str, Any]:
    """Return a resumed transfer, which has sent 2 GB in 1,000 seconds."""
    files = {"files_done": 0, "files_total": 3, "path": "/video.mp4"}
    sizes = {"bytes_done": 7 * 10**9, "bytes_total": 9 * 10**9, "bytes_sent": 2 * 10**9}
    started_at = SystemClock().now_ms() - 1_000_000
    return {"direction": direction, "started_at": started_at, **files, **sizes}


def test_a_transfer_is_shown_with_its_file_and_the_speed_of_what_was_sent() -> None:
    text = render_overview_text([peer(2, progress=transfer("pull"))], [member(1), member(2)])
    words = " ".join(text.split())
    assert_mentions(words, "/video.mp4", "7.0 GB of 9.0 GB", "2.0 MB/s", "2 more files")


def test_changes_that_wait_behind_a_push_are_named_without_the_file_in_transit() -> None:
    members = [member(1), member(2, waiting_paths=["/old\x1b", "/video.mp4"])]
    text = render_overview_text([peer(2, progress=transfer("push"))], members)
    assert "/old\\x1b wait behind" in text
    assert text.count("/video.mp4") == 1


def test_partial_replication_shows_the_share_of_each_node() -> None:
    status = {"node_id": 1, "name": "alpha", "address": None, "peers": [peer(2, name="beta")]}
    folders = {f"/{name}/**": 50 for name in "abcde"}
    placed = {1: {"keeps": {"/films/**": 67, "/**": 33}}, 2: {"keeps": folders}}
    alpha, beta = overview.summarize_nodes(status, [member(1), member(2)], placed)
    assert overview.format_assigned_share(alpha) == "33 % of /, 67 % of /films"
    assert overview.format_assigned_share(beta) == "50 % of /a, 50 % of /b, 50 % of /c and 2 more"
    assert "alpha: is assigned 33 % of /" in render_overview_text([], [], placed)
    assert "assigned" not in render_overview_text([peer(2)], [member(1), member(2)])


def test_the_reason_why_a_node_cannot_fetch_its_share_is_shown() -> None:
    moves = {"lacking": 12, "problem": "no node that has them can be reached"}
    assert "beta: no node that has them" in render_overview_text(
        [peer(2, name="beta")], [], {2: {"moves": moves}}
    )


def test_a_leaving_node_shows_its_progress() -> None:
    state = {"leaving": True, "done": False, "problem": None, "files": 3, "bytes": 5000}
    state |= {"deleted": 0}
    members = [member(1), member(2, leaving=True)]
    text = render_overview_text([peer(2, name="beta")], members, {2: {"leaving": state}})
    assert "beta: leaving: 3 files (5.0 kB) to hand over" in text
    state |= {"done": True}
    text = render_overview_text([peer(2, name="beta")], members, {2: {"leaving": state}})
    assert "beta: can be shut down" in text


def test_unconnected_members_are_shown_and_removed_ones_are_not() -> None:
    text = render_overview_text(
        [], [member(1), member(2, name="beta"), member(3, name="gone", removed_at=5)]
    )
    assert "no link" in text
    assert "gone" not in text


def test_a_folder_without_writers_is_listed_with_its_last_writer() -> None:
    members = [member(1), member(2), member(3, removed_at=5)]
    photos = {"path": "/photos/**", "writers": [3], "writer_names": ["nas"]}
    others = [
        {"path": "/notes/**", "writers": [2, 3], "writer_names": ["beta", "nas"]},
        {"path": "/all/**", "writers": [], "writer_names": []},
        {"path": "/any/**", "writers": None, "writer_names": None},
    ]
    found = overview.find_folders_without_writers(members, [photos, *others])
    assert found == [{"path": "/photos/**", "writers": ["nas"]}]


def test_conflicts_are_reported_with_the_command_that_lists_them() -> None:
    text = render_overview_text([peer(2)], [member(1), member(2)], conflict_count=1)
    assert "1 conflict to resolve" in text
    assert "aeorsync conflicts list" in text


@pytest.mark.parametrize(
    ("voters", "advice"),
    [
        (2, "a quorum of 2 nodes is 2, so none can fail; with one more node, 1 can"),
        (3, ""),
        (4, "a quorum of 4 nodes is 3, so 1 can fail; with one more node, 2 can"),
    ],
)
def test_an_even_number_of_voters_causes_advice_when_a_quorum_is_used(
    voters: int, advice: str
) -> None:
    peers = [peer(node_id) for node_id in range(2, voters + 1)]
    members = [member(node_id) for node_id in (*range(1, voters + 1), 9)]
    text = render_overview_text(
        [*peers, peer(9, replica_only=True)], members, consistency=["quorum"]
    )
    assert advice in text
    assert ("a quorum" in text) == bool(advice)
    assert "a quorum" not in render_overview_text(peers, members[:-1], consistency=["eventual"])


def test_problems_wrap_between_words(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    status = {"node_id": 1, "name": "alpha", "address": None}
    status["peers"] = [
        peer(2, state="disconnected", reason="no room on the disk of this node; " * 4)
    ]
    nodes = overview.summarize_nodes(status, [], None)
    print_lines(*overview.render_overview({"nodes": nodes, **WITHOUT_ANSWER}, TARGET))
    lines = capsys.readouterr().out.splitlines()
    assert max(map(len, lines)) <= 80
    assert lines[-1].startswith(("no ", "room ", "on ", "the ", "disk ", "of ", "this ", "node"))


def test_addresses_that_never_answered_do_not_count_for_a_quorum() -> None:
    gone = {"state": "disconnected", "presence": "failed", "since": SystemClock().now_ms()}
    assert "quorum" not in render_overview_text([peer(2, **gone)], [], consistency=["quorum"])


UNACKNOWLEDGED = {"version": "0.6.0", "queue_size": None, "lag_ms": None}


def test_a_node_that_is_too_old_is_not_taken_to_be_in_its_first_sync() -> None:
    old = member(2, **UNACKNOWLEDGED | {"version": "0.5.0"})
    assert "first sync" not in " ".join(render_overview_text([peer(2)], [member(1), old]).split())


def test_a_node_that_has_acknowledged_nothing_is_not_in_sync() -> None:
    text = render_overview_text([peer(2, name="beta")], [member(1), member(2, **UNACKNOWLEDGED)])
    assert_mentions(" ".join(text.split()), "beta: has not confirmed", "first sync")


@pytest.mark.parametrize(
    ("of_peer", "of_member"),
    [({}, {"queue_size": 0}), ({"direction": "pull"}, {}), ({}, {"version": None})],
    ids=["idle", "only pulled from", "AeorDB"],
)
def test_a_node_that_owes_no_acknowledgement_is_in_sync(
    of_peer: dict[str, Any], of_member: dict[str, Any]
) -> None:
    members = [member(1, **UNACKNOWLEDGED), member(2, **UNACKNOWLEDGED | of_member)]
    text = render_overview_text([peer(2, **of_peer)], members)
    assert "has not confirmed" not in text
