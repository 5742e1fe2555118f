"""Renders Markdown as a tree of elements, from which the console builds a page.

The syntax is CommonMark with tables, strikethrough, task lists, footnotes, front matter and
``[[wiki links]]``. Raw HTML stays text. Links are not resolved or checked here.

A short document can expand greatly: a table fills in missing cells, and each use of a reference
repeats its URL. The number of tokens, the nesting and the output therefore have their own limits.
"""

import re
from collections.abc import Callable, Sequence
from typing import Final

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock
from markdown_it.rules_inline import StateInline
from markdown_it.token import Token
from mdit_py_plugins.footnote import footnote_plugin
from mdit_py_plugins.footnote.index import footnote_def
from mdit_py_plugins.front_matter import front_matter_plugin

from aeorsync.errors import TooLargeError
from aeorsync.wire.markdown import MarkdownElement

MAX_CHARACTERS: Final = 200_000
MAX_TOKENS: Final = 60_000
MAX_DEPTH: Final = 40
MAX_OUTPUT_CHARACTERS: Final = 5 * MAX_CHARACTERS
_MAX_DELIMITERS: Final = 30_000
"""Limits the characters of which one step of the parser can turn any number into tokens."""
_WIKI_LINK: Final = re.compile(r"(!?)\[\[([^\[\]|\n]{1,500})(?:\|([^\[\]\n]{0,500}))?\]\](?!\()")
_TAGS: Final = {"footnote_block_open": "footnotes", "footnote_open": "footnote"}
_LITERAL_TAGS: Final = {
    "code_block": "pre",
    "code_inline": "code",
    "fence": "pre",
    "front_matter": "front_matter",
}


def too_complex_error() -> TooLargeError:
    """Return the error for a document that exceeds a limit."""
    return TooLargeError("this document is too long or too complex to format; read it as text")


def render_markdown(text: str, on_step: Callable[[int], None]) -> MarkdownElement:
    """Return the tree of a document. Raises `TooLargeError` if it exceeds a limit.

    ``on_step`` receives the number of tokens so far, and may raise to stop the work. The time
    between two calls is at most linear in the length of the text.
    """
    if len(text) > MAX_CHARACTERS or sum(map(text.count, "*_~|")) > _MAX_DELIMITERS:
        raise too_complex_error()
    builder = _TreeBuilder()
    builder.add_tokens(_Parser(on_step).parse(text))
    return builder.document


class _Parser(MarkdownIt):
    """A parser for one document, which reports its progress before each step."""

    def __init__(self, on_step: Callable[[int], None]) -> None:
        # The library silently drops text beyond its own nesting limit, so ours is lower.
        super().__init__(
            "commonmark", {"html": False, "tasklists": True, "maxNesting": MAX_DEPTH + 4}
        )
        self._on_step = on_step
        self._block_tokens = self._inline_tokens = 0
        self.enable(["table", "strikethrough"])
        self.use(front_matter_plugin).use(footnote_plugin, inline=False)
        self.block.ruler.at("footnote_def", _match_footnote, {"alt": ["paragraph", "reference"]})
        self.inline.ruler.before("link", "wiki_link", _match_wiki_link)
        self.block.ruler.before(
            self.block.ruler.get_all_rules()[0],
            "limits",
            self._before_block,
            {"alt": ["paragraph", "reference", "blockquote", "list"]},
        )
        self.inline.ruler.before("text", "limits", self._before_inline)
        self.inline.ruler2.before("balance_pairs", "limits", self._after_inline)

    def normalizeLink(self, url: str) -> str:  # noqa: N802
        """Keep a URL as written. The default takes quadratic time for a long host name."""
        return url

    def normalizeLinkText(self, link: str) -> str:  # noqa: N802
        """Keep the text of an autolink as written."""
        return link

    def _before_block(self, state: StateBlock, _start: int, _end: int, _silent: bool) -> bool:  # noqa: FBT001
        if state.level > MAX_DEPTH:
            raise too_complex_error()
        self._block_tokens = len(state.tokens)
        self._report(0)
        return False

    def _before_inline(self, state: StateInline, _silent: bool) -> bool:  # noqa: FBT001
        # Beyond its own limit, the library silently shows references as text. Ours refuses.
        state.env.pop("referenceBudget", None)
        self._report(len(state.tokens))
        return False

    def _after_inline(self, state: StateInline) -> None:
        self._inline_tokens += len(state.tokens)
        self._report(0)

    def _report(self, pending_tokens: int) -> None:
        tokens = self._block_tokens + self._inline_tokens + pending_tokens
        if tokens > MAX_TOKENS:
            raise too_complex_error()
        self._on_step(tokens)


def _match_footnote(state: StateBlock, start: int, end: int, silent: bool) -> bool:  # noqa: FBT001
    """Match a footnote at the top level only. The plugin unbalances the tokens of nested ones."""
    return (silent or state.level == 0) and footnote_def(state, start, end, silent)


def _match_wiki_link(state: StateInline, silent: bool) -> bool:  # noqa: FBT001
    """Match ``[[name]]``, ``[[name|label]]`` or ``![[name]]``."""
    found = _WIKI_LINK.match(state.src, state.pos, state.posMax)
    if found is None:
        return False
    if not silent:
        is_embedded, name, label = found.groups()
        token = state.push("wiki_link", "img" if is_embedded else "a", 0)
        token.attrs["href"] = name.strip()
        token.content = name if is_embedded else label or name  # an image's label is its size
    state.pos = found.end()
    return True


class _TreeBuilder:
    """Turns the parser's flat list of tokens into a tree."""

    def __init__(self) -> None:
        self.document = MarkdownElement("document")
        self._open = [self.document]
        self._characters = 0

    def add_tokens(self, tokens: Sequence[Token]) -> None:
        for token in tokens:
            if token.type == "inline":
                self.add_tokens(token.children or ())
            elif token.type in {"text", "text_special", "softbreak"}:
                self._add_text("\n" if token.type == "softbreak" else token.content)
            elif token.type in {"paragraph_open", "paragraph_close"} and token.hidden:
                continue  # the items of a tight list have no paragraphs
            elif token.nesting < 0:
                self._open.pop()
            elif token.type != "footnote_anchor":
                self._add_element(token)

    def _add_element(self, token: Token) -> None:
        target = token.attrs.get("href", token.attrs.get("src"))
        number = token.meta["id"] + 1 if "id" in token.meta else token.attrs.get("start")
        element = MarkdownElement(
            _TAGS.get(token.type) or _LITERAL_TAGS.get(token.type) or token.tag or token.type,
            target=None if target is None else self._count(str(target)),
            is_wiki_link=token.type == "wiki_link",
            number=None if number is None else int(number),
            is_checked=token.meta.get("checked"),
            line=token.map[0] + 1 if token.map and "checked" in token.meta else None,
            align=str(token.attrs.get("style", "")).removeprefix("text-align:") or None,
        )
        self._open[-1].children.append(element)
        self._open.append(element)
        if len(self._open) > MAX_DEPTH:
            raise too_complex_error()
        if token.nesting == 0:
            if token.children:
                self.add_tokens(token.children)
            else:
                self._add_text(token.content)
            self._open.pop()

    def _add_text(self, text: str) -> None:
        if text:
            self._open[-1].children.append(self._count(text))

    def _count(self, text: str) -> str:
        self._characters += len(text)
        if self._characters > MAX_OUTPUT_CHARACTERS:
            raise too_complex_error()
        return text
