"""Breaks messages between words, so that the terminal does not break them inside one.

A link, a path or a command never gets a line break, however long it is, so that it can be copied.
A date stays in one piece too. A row of a table is broken only if it has a link, which the
terminal might otherwise break. A command that is wider than the terminal gets extra spaces, which
a shell ignores, so that the terminal's edge falls between two of its words.
"""

import re
from typing import Final

from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

_UNBREAKABLE: Final = re.compile(
    r"""
        ^[ ]{4}.*                                       # a block to copy
      | ^(?!.*(?:https?://|:[ ]+aeorsync[ ])).*\S[ ]{2}.*  # a row without a link or a command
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
_COMMAND_START: Final = re.compile(r" *`?(?:aeorsync|sudo|curl|docker|\w+ctl) ")
_SHELL_WORD: Final = re.compile(r"""(?:'[^']*(?:'|$)|"[^"]*(?:"|$)|\\.|\S)+""")


def wrap_words(console: Console, text: Text, *, also_in_pipe: bool = False) -> Text:
    """Return a text with the line breaks that a terminal needs. By default, a pipe gets none."""
    if text.no_wrap or not (console.is_terminal or also_in_pipe):
        return text
    width = console.width
    rows = []
    for line in text.split(allow_blank=True):
        rows += _wrap_line(line, width)
    if console.is_terminal:
        rows = [_pad_command(row, width) for row in rows]
    return Text("\n").join(rows)


def _pad_command(row: Text, width: int) -> Text:
    """Move each word of a command that would cross the terminal's edge past that edge."""
    if row.cell_len <= width or not _COMMAND_START.match(row.plain):
        return row
    padded = Text()
    end = 0
    for word in _SHELL_WORD.finditer(row.plain):
        padded += row[end : word.start()]
        room = width - padded.cell_len % width
        if room < cell_len(word[0]) < width:
            # One space follows the edge, since a terminal may drop those before it when copying.
            padded.append(" " * (room + 1))
        padded += row[word.start() : word.end()]
        end = word.end()
    return padded


def _wrap_line(line: Text, width: int) -> list[Text]:
    """Break one line into rows, each with the line's indentation.

    A row exceeds ``width`` cells only if it holds a single unbreakable part that does not fit.
    """
    plain = line.plain
    rows = []
    # The current row is `indent + plain[start:end]`. The first row includes its own indentation.
    indent = ""
    start = end = 0
    for word in _UNBREAKABLE.finditer(plain):
        is_first_word = end == 0  # it stays in the first row, however long it is
        if not is_first_word and cell_len(indent + plain[start : word.end()]) > width:
            rows.append(Text(indent) + line[start:end])
            indent = plain.removesuffix(plain.lstrip())
            start = word.start()
        end = word.end()
    if not rows:
        return [line]
    return [*rows, Text(indent) + line[start:]]
