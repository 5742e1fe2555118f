"""Nodes that fall silent are suspected soon, and those that are only late never are."""

from random import Random

import pytest

from aeorsync.core.replication.failure_detector import (
    MAX_PHI,
    DetectorSettings,
    FailureDetector,
    Presence,
    phi,
)

SETTINGS = DetectorSettings()
CHECK_INTERVAL_S = 1.0


def simulate_heartbeats(
    detector: FailureDetector,
    random: Random,
    *,
    until: float,
    jitter_s: float = 0.0,
    now: float = 0.0,
) -> float:
    """Simulate a heartbeat about every second and return the time of the last one."""
    look, last = now + 0.5, now
    for beat in range(int(now) + 1, int(until)):
        heard = beat + random.uniform(-jitter_s, jitter_s)
        while look < heard:
            assert look < 2 or detector.evaluate(look) is Presence.ACTIVE
            look += CHECK_INTERVAL_S
        detector.record_heartbeat(heard, 1)
        last = heard
    return last


def suspected_at(detector: FailureDetector, now: float) -> float:
    while detector.evaluate(now) is Presence.ACTIVE:
        now += 0.01
    return now


@pytest.mark.parametrize("known_s", [2, 5, 30, 1000])
def test_a_node_that_falls_silent_is_suspected_in_time_and_has_failed_10_s_later(
    known_s: int,
) -> None:
    detector = FailureDetector(SETTINGS, 0)
    last = simulate_heartbeats(detector, Random(1), until=known_s)
    at = suspected_at(detector, last)
    assert 3 < at - last <= 5.01
    assert detector.evaluate(at + 9.9) is Presence.SUSPECTED
    assert detector.evaluate(at + 10.1) is Presence.FAILED
    assert detector.evaluate(at + 100_000) is Presence.FAILED
    assert detector.phi <= MAX_PHI
    detector.record_heartbeat(at + 100_001, 1)
    assert detector.presence is Presence.ACTIVE
    assert detector.phi == 0


@pytest.mark.parametrize("regular_s", [0, 300])
def test_heartbeat_jitter_of_300_ms_never_causes_suspicion(
    regular_s: int,
) -> None:
    for seed in range(6):
        detector, random = FailureDetector(SETTINGS, 0), Random(seed)
        simulate_heartbeats(detector, random, until=regular_s)
        simulate_heartbeats(detector, random, now=regular_s, until=regular_s + 600, jitter_s=0.3)


def test_early_heartbeats_do_not_shorten_the_expected_interval() -> None:
    detector = FailureDetector(SETTINGS, 0)
    for number in range(1, 1000):
        detector.record_heartbeat(number / 100, 1)
    assert detector.evaluate(9.99 + 2.9) is Presence.ACTIVE


def test_node_with_a_15_s_heartbeat_is_not_suspected_between_heartbeats() -> None:
    detector = FailureDetector(SETTINGS, 0)
    for beat in range(1, 30):
        detector.record_heartbeat(beat * 15, 15)
        assert detector.evaluate(beat * 15 + 16) is Presence.ACTIVE
    last = 29 * 15
    assert suspected_at(detector, last) - last == pytest.approx(19, abs=0.1)


def test_when_its_connection_breaks_a_node_has_5_s_to_be_heard_again() -> None:
    for due_s in (1, 15, 90):
        detector = FailureDetector(SETTINGS, 0)
        detector.record_heartbeat(1, due_s)
        detector.record_disconnect(2)
        detector.record_heartbeat(1.5, 15)  # it was on its way
        assert suspected_at(detector, 2) == pytest.approx(7, abs=0.1)
        # Attempts that fail change nothing.
        detector.record_disconnect(12)
        assert detector.evaluate(17.1) is Presence.FAILED


def test_node_without_any_heartbeat_is_suspected_and_then_failed() -> None:
    detector = FailureDetector(SETTINGS, 100)
    assert detector.evaluate(101) is Presence.SUSPECTED
    assert detector.evaluate(110) is Presence.FAILED


def test_local_pause_does_not_count_as_silence() -> None:
    detector = FailureDetector(SETTINGS, 0)
    last = simulate_heartbeats(detector, Random(1), until=60)
    detector.discount_pause(100, last + 101)
    assert detector.evaluate(last + 101) is Presence.ACTIVE
    # Whoever is silent after that is suspected all the same.
    assert suspected_at(detector, last + 101) < last + 106


def test_phi_measures_the_improbability_of_a_pause() -> None:
    assert phi(1, 1, 0.1) == pytest.approx(0.30103)
    assert phi(1.128155, 1, 0.1) == pytest.approx(1, abs=1e-4)
    assert phi(1.5612, 1, 0.1) == pytest.approx(8, abs=1e-2)
    assert phi(1e9, 1, 0.1) == MAX_PHI
    assert phi(-1e9, 1, 0.1) == 0


def test_detector_settings_are_configurable() -> None:
    settings = DetectorSettings(
        heartbeat_s=2, phi_threshold=300, suspicion_s=60, confirmation_s=1, samples=3
    )
    detector = FailureDetector(settings, 0)
    for beat in range(1, 10):
        detector.record_heartbeat(2 * beat, 2)
    at = suspected_at(detector, 18)
    assert 18 + 4 < at < 18 + 60
    assert detector.evaluate(at + 1) is Presence.FAILED
