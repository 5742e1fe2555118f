"""Breaks messages between words, so that the terminal does not break them inside one.

A link, a path or a command never gets a line break, however long it is, so that it can be copied.
A date stays in one piece too. A row of a table is broken only if it has a link, which the
terminal might otherwise break.
"""

import re
from typing import Final

from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

_UNBREAKABLE: Final = re.compile(
    r"""
        ^[ ]{4}.*                                       # a block to copy
      | ^(?!.*https?://).*\S[ ]{2}.*                    # a row of a table, without a link
      | (?:^[ ]*|(?<=[: ][ ])(?<!^error:[ ])|(?<=run[ ]))  # a command, to the end of its sentence
        (?:aeorsync|sudo|curl|docker|\w+ctl)[ ](?:'[^']*'|"[^"]*"|[^'"])*?
        (?:\w\.(?=[ ][A-Z])|[;,](?=[ ])|$)
      | `[^`]*`\S*
      | \S*(?:\d{4}-\d\d-\d\d|today|yesterday)[ ]\d\d:\d\d\S*    # 2026-05-04 16:30
      | \d\d?[ ][A-Z][a-z]+(?:[ ]\d{4}|,[ ]\d\d:\d\d)\S*         # 4 May 2026, or 4 May, 16:30
      | \S+
    """,
    re.VERBOSE,
)


def wrap_words(console: Console, text: Text) -> Text:
    """Return a text with the line breaks that a terminal needs. A program gets none."""
    if text.no_wrap or not console.is_terminal:
        return text
    lines, width = [], console.width
    for line in text.split(allow_blank=True):
        plain, start, end, indent = line.plain, 0, 0, ""
        for word in _UNBREAKABLE.finditer(plain):
            if end and cell_len(indent + plain[start : word.end()]) > width:
                lines.append(Text(indent) + line[start:end])
                start, indent = word.start(), plain.removesuffix(plain.lstrip())
            end = word.end()
        lines.append(Text(indent) + line[start:] if start else line)
    return Text("\n").join(lines)
