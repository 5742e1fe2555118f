"""The bodies of the route that renders Markdown for the console."""

import msgspec

from aeorsync.wire.bodies import RequestBody


class MarkdownSource(RequestBody):
    """A Markdown document to render.

    Attributes:
        text: The document, of at most 200,000 characters.
    """

    text: str


class MarkdownElement(msgspec.Struct, omit_defaults=True):
    """An element of a rendered Markdown document.

    Attributes:
        tag: The name of an HTML element, or ``document``, ``front_matter``, ``footnotes``,
            ``footnote`` or ``footnote_ref``.
        children: The content, as elements and plain text. For an image, its description.
        target: The destination of a link or image, as written. It may have any URL scheme.
        is_wiki_link: Whether ``target`` is a file name in double square brackets.
        number: The number of a footnote, or of the first item of an ordered list.
        is_checked: Whether a list item is a completed task. Absent if it is not a task.
        line: The line of the document that has a task's box, counted from 1.
        align: The alignment of a table cell: ``left``, ``center`` or ``right``.
    """

    tag: str
    children: list[MarkdownElement | str] = []
    target: str | None = None
    is_wiki_link: bool = False
    number: int | None = None
    is_checked: bool | None = None
    align: str | None = None
    line: int | None = None
