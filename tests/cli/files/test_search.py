from rich.text import Text

from aeorsync.cli.files.search import _format_match
from aeorsync.client.model import Entry, Match, Snippet


def test_matches_are_highlighted_and_snippets_are_escaped() -> None:
    snippet = Snippet("[red]the\x1b report, a report", [(10, 6), (20, 6)])
    path, text = _format_match(Match(Entry(path="/a.txt"), 0.5, "content", snippet))
    assert path.plain == "/a.txt"
    assert text.plain.strip().startswith("[red]the")
    assert "\x1b" not in text.plain
    bold = [text.plain[span.start : span.end] for span in text.spans if span.style == "bold"]
    assert bold == ["report", "report"]


def test_a_name_match_has_no_snippet() -> None:
    assert _format_match(Match(Entry(path="/a.txt"), 1, "name", Snippet("a.txt", [(0, 1)]))) == [
        Text("/a.txt")
    ]
