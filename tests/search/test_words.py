"""Words are normalized the same way in queries, names and texts, in every script."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.errors import BadRequestError
from aeorsync.node.search.words import (
    MAX_QUERY_CHARS,
    MAX_WORDS,
    SearchTerm,
    fold,
    fold_name,
    name_tokens,
    normalize_text,
    parse_query,
    separate_words,
)


@given(st.text())
def test_folding_preserves_length_and_is_idempotent(
    text: str,
) -> None:
    assert len(fold(text)) == len(text)
    assert fold(fold(text)) == fold(text)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("Résumé", "resume"),
        ("E\u0301TE\u0301", "été"),  # letters composed in two ways
        ("ΟΔΟΣ", "οδος"),
        ("ЁЛКА", "елка"),
        ("\uff21\uff22\uff23\uff11\uff12", "abc12"),
        ("ﬁnance", "finance"),
        ("exam\u00adple", "example"),
        ("Straße", "STRASSE"),
        ("Łódź, Søren, \u0131\u015f\u0131k", "lodz soren isik"),
        ("Œuvre", "oeuvre"),
        ("Москва\u0301", "москва"),  # an accent that makes no letter of its own
        ("مُحَمَّد أحمد", "محمد احمد"),
    ],
)
def test_case_accents_and_forms_do_not_matter(one: str, other: str) -> None:
    assert fold_name(one) == fold_name(other)


def test_query_has_words_prefixes_and_phrases() -> None:
    assert parse_query(' Annual rep* "Profit  and loss" 20-F ') == (
        SearchTerm("annual"),
        SearchTerm("rep", "start"),
        SearchTerm("profit and loss", "phrase"),
        SearchTerm("20 f"),
    )
    assert parse_query('"not closed') == (SearchTerm("not closed", "phrase"),)
    assert parse_query("same same") == (SearchTerm("same"),)


@pytest.mark.parametrize("text", ["", "  ", '"', '""', "*", "?!", "-- -", "\0"])
def test_query_without_words_is_rejected(text: str) -> None:
    with pytest.raises(BadRequestError, match="a letter or a digit"):
        parse_query(text)


def test_query_size_is_limited() -> None:
    with pytest.raises(BadRequestError, match=str(MAX_QUERY_CHARS)):
        parse_query("x" * (MAX_QUERY_CHARS + 1))
    with pytest.raises(BadRequestError, match=str(MAX_WORDS)):
        parse_query(" ".join(map(str, range(MAX_WORDS + 1))))


@given(st.text(max_size=MAX_QUERY_CHARS // 4))
def test_query_cannot_inject_fts_syntax(text: str) -> None:
    try:
        words = parse_query(text)
    except BadRequestError:
        return
    for word in words:
        for query in (word.name_query(), word.text_query()):
            quoted = query.split('"')[1::2]
            assert all(part and "*" not in part for part in quoted)
            outside = "".join(query.split('"')[::2])
            assert outside.replace("AND", "").strip(" *") == ""


def name_matches(name: str, word: SearchTerm) -> bool:
    """Whether the index and the pattern both find a word in a name."""
    tokens = set(name_tokens(name.encode()).split())
    wanted = set(word.name_query().split('"')[1::2])
    is_found = word.name_pattern().search(fold_name(name)) is not None
    assert wanted <= tokens or not is_found, "the index would hide it"
    return is_found


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("Annual_Report-2026.pdf", "report"),
        ("Annual_Report-2026.pdf", "epo"),
        ("Annual_Report-2026.pdf", "26"),
        ("Annual_Report-2026.pdf", '"annual report"'),
        ("Annual_Report-2026.pdf", "report-2026.pdf"),
        ("plan b.txt", "b"),
        ("2026年度会议记录.docx", "会议"),
        ("2026年度会议记录.docx", "会"),
        ("2026年度会议记录.docx", '"会议"'),
        ("การประชุมใหญ่.txt", "ประชุม"),
        ("🌷 party.txt", "🌷"),
        ("हिन्दी पत्र.txt", "हिन्दी"),
        ("Maße.txt", "mas"),
        ("Maße.txt", '"masse txt"'),
    ],
)
def test_a_name_is_found_by_its_parts(name: str, text: str) -> None:
    assert all(name_matches(name, word) for word in parse_query(text))


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("Annual_Report-2026.pdf", "reports"),
        ("Annual_Report-2026.pdf", '"port"'),
        ("Annual_Report-2026.pdf", "x"),
        ("Annual_Report-2026.pdf", "n"),  # no word begins with it
        ("2026年度会议记录.docx", "议会"),
    ],
)
def test_a_name_is_not_found_by_what_it_lacks(name: str, text: str) -> None:
    assert not all(name_matches(name, word) for word in parse_query(text))


@given(st.text(min_size=1, max_size=30), st.data())
def test_every_part_of_a_name_finds_it(name: str, data: st.DataObject) -> None:
    name = name.replace("\0", "")
    folded = fold_name(name)
    if not folded:
        return
    start = data.draw(st.integers(0, len(folded) - 1))
    part = folded[start : data.draw(st.integers(start + 1, len(folded)))].strip()
    if len(part) > 1:
        assert name_matches(name, SearchTerm(part))


@pytest.mark.parametrize(
    ("text", "word", "is_there"),
    [
        ("The annual report.", "report", True),
        ("The annual reports.", "report", False),
        ("The annual reports.", "rep*", True),
        ("annual,\n report", '"annual report"', True),
        ("annual big report", '"annual report"', False),
        ("版本v2已经发布", "v2", True),
        ("版本v2已经发布", "发布", True),
        ("版本v2已经发布", "布发", False),
        ("Grüße aus Köln", "koln", True),
        ("Grüße aus Köln", "GRÜSSE", True),
        ("Grüße aus Köln", "grus*", True),
        ("Grüße aus Köln", "grus", False),
        ("Ærø", "aer*", True),
        ("Sœur", "oeur", False),
        ("Das kostet 100€, bei 20°C.", "100", True),
        ("Das kostet 100€, bei 20°C.", "€100", True),
        ("Das kostet 100€, bei 20°C.", '"20 °C"', True),
    ],
)
def test_a_text_is_searched_by_whole_words(text: str, word: str, *, is_there: bool) -> None:
    [one] = parse_query(word)
    found = one.text_pattern().search(fold(normalize_text(text)))
    assert (found is not None) == is_there
    # The index sees the same words in the same order.
    tokens = f" {' '.join(separate_words(fold(normalize_text(text))).split())} "
    wanted = one.text_query().split('"')[1].strip()
    wanted = " ".join(wanted.split())
    end = "" if one.form == "start" else " "
    assert (f" {wanted}{end}" in tokens) == is_there
