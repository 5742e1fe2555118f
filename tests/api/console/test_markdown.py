"""`POST /console/markdown`: the tree of a document, and the limits on its cost."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.errors import OverloadedError, TooLargeError
from aeorsync.node.api.console import markdown as route
from aeorsync.node.api.console import markdown_parser
from aeorsync.node.api.state.caller_limits import MemoryBudget
from aeorsync.wire.markdown import MarkdownElement
from tests.support.api.nodes import NodeClient

PIECES = [*"[]()!*_`>|-#<&\\\n\t a", "\n\n", "    ", "[^a]", "[^b]: ", "[^a]: ", "- [x] ", "---\n"]


def render(text: str) -> list[MarkdownElement | str]:
    return markdown_parser.render_markdown(text, lambda _: None).children


def test_markdown_is_returned_as_a_tree_and_raw_html_stays_text(common: NodeClient) -> None:
    text = "<script>x</script>\n\n- [x] [[a b#c|d]]\n\n7. ![e](<f g.png>)"
    wiki_link = {"tag": "a", "children": ["d"], "target": "a b#c", "is_wiki_link": True}
    task = {"tag": "li", "children": [wiki_link], "is_checked": True, "line": 3}
    image = {"tag": "img", "children": ["e"], "target": "f g.png"}
    assert common("POST", "/console/markdown", json={"text": text}).json()["children"] == [
        {"tag": "p", "children": ["<script>x</script>"]},
        {"tag": "ul", "children": [task]},
        {"tag": "ol", "children": [{"tag": "li", "children": [image]}], "number": 7},
    ]


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("a" * 200_001, id="length"),
        pytest.param(">" * 100 + "a", id="nested quotes"),
        pytest.param("- " * 100 + "a", id="nested lists"),
        pytest.param("*a " * 100 + "a* " * 100, id="nested emphasis"),
        pytest.param("a" + "*" * 100_000 + "a", id="delimiters"),
        pytest.param(f"[a]: {'x' * 20_000}\n\n" + "[a] " * 100, id="repeated reference"),
        pytest.param("|a" * 2000 + "\n" + "|-" * 2000 + "\na" * 100, id="filled table cells"),
    ],
)
def test_markdown_that_would_expand_too_much_is_refused_and_not_truncated(text: str) -> None:
    with pytest.raises(TooLargeError):
        render(text)


def test_every_use_of_a_long_reference_is_a_link() -> None:
    url = "x" * 20_000
    [paragraph] = render(f"[a]: {url}\n\n" + "[a] ![a] " * 20)
    assert [child.target for child in paragraph.children if child != " "] == [url] * 40


def test_markdown_stops_when_its_processor_time_is_used_up(
    common: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(route, "MAX_PROCESSOR_SECONDS", -1)
    assert common("POST", "/console/markdown", json={"text": "a"}).status_code == 413


def test_markdown_tokens_are_charged_to_the_callers_memory() -> None:
    table = "|a" * 100 + "\n" + "|-" * 100 + "\na" * 100
    with MemoryBudget(8_000_000).new_reservation() as memory, pytest.raises(OverloadedError):
        route._render_within_limits(table, memory)


def test_footnote_inside_a_footnote_is_rendered() -> None:
    assert len(render("[^a]: > x\n    > [^b]: y z\n    > z\n\n[^a] [^b]")) == 2


@given(st.lists(st.sampled_from(PIECES), max_size=18).map("".join))
def test_any_markdown_keeps_the_paragraph_before_it(text: str) -> None:
    assert render(f"first\n\n{text}")[0] == MarkdownElement("p", ["first"])
