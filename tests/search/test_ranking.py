"""Scores depend only on the query and the file, and snippets mark the matches."""

import sqlite3

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.errors import BadRequestError
from aeorsync.node.search.ranking import (
    MAX_SNIPPET_CHARS,
    has_all_words,
    name_score,
    name_snippet,
    text_score,
    text_snippet,
)
from aeorsync.node.search.words import fold, normalize_text, parse_query, separate_words


def score(name: str, words: str) -> float | None:
    return name_score(name, [word.name_pattern() for word in parse_query(words)])


def test_whole_words_are_worth_more_than_parts() -> None:
    ranked = [
        "report",
        "report.txt",
        "annual report of the year.txt",
        "reports.txt",
        "airport.txt",
    ]
    scores = [score(name, "report" if name != "airport.txt" else "port") for name in ranked]
    assert scores == sorted(scores, key=lambda one: -(one or 0))
    assert scores[0] == 1
    assert score("report.txt", "report annual") is None


def test_text_score_increases_with_word_frequency() -> None:
    patterns = [word.text_pattern() for word in parse_query("report")]
    scores = [text_score("report " * times, patterns) for times in range(10)]
    assert scores == sorted(scores)
    assert 0 < scores[0] < scores[-1] < 0.75


def highlighted_words(text: str, words: str) -> list[str]:
    found = text_snippet(
        normalize_text(text), [word.text_pattern() for word in parse_query(words)]
    )
    assert len(found.text) <= MAX_SNIPPET_CHARS
    assert "\n" not in found.text
    return [found.text[start : start + length] for start, length in found.places]


def test_a_snippet_is_cut_around_the_first_match() -> None:
    text = "before " * 5000 + "The Annual\nReport is here" + " after" * 5000
    assert highlighted_words(text, '"annual report"') == ["Annual Report"]
    assert highlighted_words(text, "is annual") == ["Annual", "is"]
    assert highlighted_words("Crème brûlée", "brulee") == ["brûlée"]
    assert highlighted_words("明天的会议改到下午", "会议") == ["会议"]


def test_snippet_collapses_whitespace_and_ends_at_a_word_boundary() -> None:
    text = "before\n\n\t\n" * 50 + "The    Annual\r\n\r\n\t\tReport" + "\n   \n after" * 500
    found = text_snippet(text, [parse_query("annual")[0].text_pattern()])
    assert "The Annual Report after after" in found.text
    assert found.text.endswith(" after")
    assert "  " not in found.text
    assert len(found.text) > MAX_SNIPPET_CHARS - len(" after")
    assert highlighted_words("会议" * 500, "会议")


def test_overlapping_matches_are_merged() -> None:
    assert highlighted_words("one two three", '"one two" "two three"') == ["one two three"]


def test_a_name_shows_its_matches() -> None:
    found = name_snippet("Annual__Report.pdf", parse_query('"annual report" pdf'))
    assert [found.text[at : at + size] for at, size in found.places] == ["Annual__Report", "pdf"]


@given(st.text(max_size=400), st.text(min_size=1, max_size=5))
def test_match_positions_are_within_the_text(text: str, words: str) -> None:
    try:
        question = parse_query(words)
    except Exception:  # noqa: BLE001  # no words
        return
    found = text_snippet(normalize_text(text), [word.text_pattern() for word in question])
    end = 0
    for start, length in found.places:
        assert end <= start < start + length <= len(found.text)
        end = start + length


@pytest.mark.parametrize("name", ["", " ", "...", "🌷"])
def test_odd_names_have_a_score_or_none(name: str) -> None:
    assert score(name, "x") is None


SIGNS = st.text("ab1 A_-.\n\"*'é\u0301会议€\u0e01ß\u200d\ufffd\x01\u2028", max_size=12)


@given(SIGNS | st.text(max_size=12), SIGNS | st.text(max_size=5))
def test_a_text_has_the_words_that_the_index_finds_in_it(text: str, asked: str) -> None:
    try:
        words = parse_query(asked)
    except BadRequestError:
        return
    kept = normalize_text(text)
    index = sqlite3.connect(":memory:")
    index.execute("CREATE VIRTUAL TABLE words USING fts5 (tokens, tokenize='ascii')")
    index.execute("INSERT INTO words VALUES (?)", (separate_words(fold(kept)),))
    query = " AND ".join(word.text_query() for word in words)
    found = index.execute("SELECT 1 FROM words WHERE words MATCH ?", (query,)).fetchall()
    index.close()
    assert bool(found) == has_all_words(kept, [word.text_pattern() for word in words])
