"""The guarantees also hold for complete simulated clusters on an unreliable network."""

from itertools import permutations

import pytest

from tools.simulation.defects import broken
from tools.simulation.making_whole import make_whole
from tools.simulation.mechanisms import MECHANISMS
from tools.simulation.running import decode, encode, make, play, run_whole
from tools.simulation.small import Schedule, Step

SEEDS = (0, 1, 2, 3)
RARE_SEEDS = (20, 25, 42)
"""The unvaried schedules of these seeds reach rare states."""


@pytest.mark.parametrize("seed", SEEDS + RARE_SEEDS)
def test_cluster_converges_without_loss_despite_network_faults(seed: int) -> None:
    ended = play(make_whole(seed) if seed in RARE_SEEDS else make("whole", seed))
    assert ended.failure is None, encode(ended.schedule) + ended.where


def test_nodes_that_know_one_peer_form_a_full_mesh_once_faults_end() -> None:
    ended = play(make("mesh", 0))
    assert ended.failure is None, encode(ended.schedule) + ended.where


@pytest.mark.parametrize("seed", [0, 3])
def test_kept_nodes_get_each_new_key_and_lost_nodes_get_nothing(seed: int) -> None:
    run = run_whole(make("rotation", seed))
    assert run.lost, "the schedule no longer reaches a rotation"


def test_simulation_detects_a_token_that_goes_to_a_lost_node() -> None:
    with broken("still calls a lost node"):
        assert "token of a new key" in str(play(make("rotation", 2)).failure)


def test_generated_schedules_reach_every_mechanism() -> None:
    unseen = set(MECHANISMS)
    for seed in range(40):
        unseen -= play(make("mesh", seed)).mechanisms
        if not unseen:
            break
    assert not unseen


def test_saved_schedule_keeps_its_thresholds_and_retention_time() -> None:
    for seed in range(10):
        schedule = make("whole", seed)
        saved = decode(encode(schedule))
        assert (saved.thresholds, saved.retention_s) == (schedule.thresholds, schedule.retention_s)


def test_same_seed_reproduces_a_whole_cluster_run() -> None:
    first, again = (play(make("whole", 1)).trace for _ in range(2))
    assert first == again != ""


def test_failure_detector_finds_failed_nodes_without_false_suspicions() -> None:
    def all_see(*wanted: tuple[int, int, str]) -> list[Step]:
        pairs = dict.fromkeys(permutations(range(3), 2), "active")
        pairs |= {(a, b): presence for a, b, presence in wanted}
        return [("sees", a, b, presence) for (a, b), presence in pairs.items()]

    # Heartbeats are sent every 5 s here. A node is suspected after 15 s without one.
    steps: list[Step] = [
        *(("tie", a, b) for a, b in permutations(range(3), 2)),
        ("pass", 60),
        *all_see(),
        ("stand still", 1),
        ("pass", 12),
        *all_see(),
        ("pass", 10),
        ("sees", 0, 1, "suspected"),
        ("pass", 12),
        ("sees", 0, 1, "failed"),
        ("sees", 2, 1, "failed"),
        ("sees", 0, 2, "active"),
        ("go on",),
        ("pass", 2),
        ("sees", 1, 0, "active"),
        ("sees", 1, 2, "active"),
        ("pass", 60),
        *all_see(),
        ("clock", 0, 3_600_000),
        ("pass", 60),
        *all_see(),
        ("clock", 0, 0),
        ("pass", 60),
        ("cut", 0, 1),
        ("pass", 35),
        *all_see((1, 0, "failed")),
        ("mend",),
        ("pass", 120),
        *all_see(),
        ("crash", 2),
        ("pass", 35),
        ("sees", 0, 2, "failed"),
        ("start", 2),
        ("pass", 120),
        *all_see(),
    ]
    ended = play(Schedule(1, 3, tuple(steps), size="whole", is_founded=True))
    assert ended.failure is None, ended.where


def test_simulation_detects_a_defect_in_peer_connections() -> None:
    with broken("moves data before the clocks agree"):
        assert any(play(make("whole", seed)).failure for seed in range(10))
