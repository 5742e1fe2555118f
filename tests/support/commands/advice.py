"""Finds the command that a message recommends."""

import re
import shlex


def find_recommended_command(message: str, name: str, **values: object) -> list[str]:
    """Return the arguments of the printed command ``name``, with its placeholders filled in."""
    end = r"[.,] |[;)`]|  |$"
    found = re.search(rf"aeorsync ({name}\b.*?)(?:{end})", message, re.MULTILINE)
    assert found, message
    return [str(values.get(word, word)) for word in shlex.split(found[1])]
