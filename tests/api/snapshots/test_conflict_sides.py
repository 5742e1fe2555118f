"""Both sides of a conflict are in the history, and come back with a restore to their time."""

from tests.api.api_requests import advance_clock
from tests.api.conflict_requests import conflict_paths, create_conflict, resolve_conflict
from tests.support.api.nodes import NodeClient


def test_history_lists_the_other_side_of_a_conflict_and_it_can_be_restored(
    call: NodeClient,
) -> None:
    create_conflict(call)
    [other] = call.json("GET", "/versions/history/a")["kept"]
    assert other["end"] == "in conflict"
    assert call.read(f"/a?version={other['version']}") == b"loser"
    call("POST", "/versions/restore/a", json={"version": other["version"]}).raise_for_status()
    assert (call.read("/a"), conflict_paths(call)) == (b"loser", [])


def test_restore_to_the_time_of_a_conflict_brings_back_both_sides(call: NodeClient) -> None:
    create_conflict(call)
    then = advance_clock(call, 60)
    advance_clock(call, 60)
    resolve_conflict(call, pick="winner").raise_for_status()
    done = call.json("POST", "/versions/restore/a", json={"at": then})
    [other] = [
        one
        for one in call.json("GET", "/versions/history/a")["kept"]
        if one["end"] == "in conflict"
    ]
    assert (done["changed"], call.read("/a")) == (1, b"winner")
    assert call.read(f"/a?version={other['version']}") == b"loser"
