"""Shows the difference between two versions: by line for text, otherwise by size."""

import difflib
from typing import Final

from aeorsync.cli.printing import print_text
from aeorsync.core.plurals import format_size
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.limits import MIB

MAX_DIFF_BYTES: Final = 8 * MIB
"""The maximum size of a version that is compared."""
_COLOURS: Final = {"+": "green", "-": "red", "@": "cyan"}


def print_diff(path: str, old: tuple[str, bytes], new: tuple[str, bytes]) -> None:
    """Show what differs between two contents, each given with a name for it."""
    (old_name, old_bytes), (new_name, new_bytes) = old, new
    if old_bytes == new_bytes:
        print_text(f"{old_name} and {new_name} have the same bytes")
        return
    old_lines, new_lines = _split_text_lines(old_bytes), _split_text_lines(new_bytes)
    if old_lines is None or new_lines is None:
        print_text(
            f"{escape_unprintable(path)} is not text: "
            f"{format_size(len(old_bytes))} in {old_name},"
            f" {format_size(len(new_bytes))} in {new_name}"
        )
    elif old_lines == new_lines:
        print_text(f"{old_name} and {new_name} differ only in line endings")
    else:
        for line in difflib.unified_diff(old_lines, new_lines, old_name, new_name, lineterm=""):
            print_text(escape_unprintable(line.replace("\t", "    ")), _COLOURS.get(line[:1], ""))


def _split_text_lines(body: bytes) -> list[str] | None:
    """Return the lines of a text; None if the bytes are not text."""
    try:
        text = body.decode()
    except UnicodeDecodeError:
        return None
    return None if "\0" in text else text.splitlines()
