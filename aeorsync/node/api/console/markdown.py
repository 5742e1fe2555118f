"""Renders Markdown for the console.

The browser sends the text, so the route reads no files and also serves the editor's preview.
"""

from functools import partial
from typing import Final

from aeorsync.node.api.state.caller_limits import MemoryReservation
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Routes, walk_response
from aeorsync.runtime import blocking, clock
from aeorsync.wire.limits import MIB
from aeorsync.wire.markdown import MarkdownElement, MarkdownSource

MAX_PROCESSOR_SECONDS = 1.0
_MAX_BODY: Final = MIB
_BYTES_PER_CHARACTER: Final = 128
_BYTES_PER_TOKEN: Final = 700
_TOKENS_PER_RESERVATION: Final = 1000

routes = Routes()


@routes.add(
    "POST",
    "/console/markdown",
    access=Audience.USER,
    request=MarkdownSource,
)
async def format_markdown(call: Call) -> Json[MarkdownElement]:
    """Render a Markdown document as a tree of elements."""
    source = await call.body(MarkdownSource, _MAX_BODY)
    return await walk_response(call, partial(_render_within_limits, source.text, call.memory))


def _render_within_limits(text: str, memory: MemoryReservation) -> MarkdownElement:
    """Render a document, charging its memory to the caller. Blocking."""
    from aeorsync.node.api.console import markdown_parser  # noqa: PLC0415  # slow to import

    memory.reserve(min(len(text), markdown_parser.MAX_CHARACTERS) * _BYTES_PER_CHARACTER)
    deadline = clock.thread_processor_seconds() + MAX_PROCESSOR_SECONDS
    reserved_tokens = 0

    def on_step(tokens: int) -> None:
        nonlocal reserved_tokens
        blocking.raise_if_cancelled()
        if clock.thread_processor_seconds() > deadline:
            raise markdown_parser.too_complex_error()
        while reserved_tokens < tokens:
            memory.reserve(_TOKENS_PER_RESERVATION * _BYTES_PER_TOKEN)
            reserved_tokens += _TOKENS_PER_RESERVATION

    return markdown_parser.render_markdown(text, on_step)
