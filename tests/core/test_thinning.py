"""Version history is retained at intervals that grow with its age."""

from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.thinning import DAY_MS, HOUR_MS, Span, removable_versions

MINUTE_MS = 60_000
KEEP_MS = 30 * DAY_MS
NOW = 20_000 * DAY_MS


def saved_every(step_ms: int, since_ms: int) -> set[Span]:
    """The versions of a file that was saved again and again until now."""
    return {Span(at, at + step_ms) for at in range(NOW - since_ms, NOW, step_ms)}


def retained_spans(spans: set[Span], now_ms: int = NOW, keep_ms: int = KEEP_MS) -> set[Span]:
    return spans - removable_versions(spans, now_ms, keep_ms)


def test_all_versions_from_the_last_hour_are_kept() -> None:
    spans = saved_every(1_000, HOUR_MS - 1_000)
    assert retained_spans(spans) == spans


def test_a_file_that_was_saved_every_minute_for_over_a_month_keeps_some_hundred_versions() -> None:
    stay = retained_spans(saved_every(MINUTE_MS, 32 * DAY_MS))
    ages = [NOW - span.replaced for span in stay]
    assert len([age for age in ages if age < HOUR_MS]) == 60
    assert len([age for age in ages if HOUR_MS <= age < DAY_MS]) in range(137, 141)
    assert len([age for age in ages if DAY_MS <= age < 7 * DAY_MS]) in range(143, 147)
    assert len([age for age in ages if 7 * DAY_MS <= age < KEEP_MS]) in range(22, 26)
    assert max(ages) < KEEP_MS


def test_retention_counts_from_the_time_of_replacement() -> None:
    old = Span(NOW - 300 * DAY_MS, NOW - 29 * DAY_MS)
    assert retained_spans({old}) == {old}
    assert retained_spans({old}, NOW + DAY_MS) == set()


def test_zero_retention_keeps_no_versions() -> None:
    assert retained_spans(saved_every(MINUTE_MS, DAY_MS), keep_ms=0) == set()


moments = st.integers(NOW - 40 * DAY_MS, NOW)
histories = st.sets(moments, min_size=2, max_size=60).map(
    lambda times: {Span(*pair) for pair in zip(sorted(times), sorted(times)[1:], strict=False)}
)


@settings(max_examples=30)
@given(histories, st.lists(moments, max_size=5))
def test_thinning_often_keeps_the_same_as_thinning_once(spans, times) -> None:
    thinned = spans
    for now in sorted(times):
        known = {span for span in thinned if span.replaced <= now}
        thinned = thinned - removable_versions(known, now, KEEP_MS)
    assert retained_spans(thinned) == retained_spans(spans)


@settings(max_examples=30)
@given(histories)
def test_at_least_one_version_per_day_is_kept(spans) -> None:
    days = {span.written // DAY_MS for span in spans if NOW - span.replaced < KEEP_MS}
    assert {span.written // DAY_MS for span in retained_spans(spans)} == days
