"""Normalizes untrusted text. Python sorts a run of accents in quadratic time, holding the GIL."""

import unicodedata
from typing import Final, Literal

from aeorsync.core.regexes import lazy_regex

_MAX_LENGTH: Final = 8192
_MAX_RUN: Final = 256
# Accents are not word characters, except for the two half-width sound marks.
_POSSIBLE_ACCENTS: Final = lazy_regex(r"(?:[^\w\x00-\x7f]|[\uff9e\uff9f])+")


def normalize(form: Literal["NFC", "NFD", "NFKC", "NFKD"], text: str) -> str:
    """Return a normal form. Text that is too long for any name, path or password is unchanged."""
    if len(text) > _MAX_LENGTH:
        return text
    runs = _POSSIBLE_ACCENTS.findall(text) if len(text) > _MAX_RUN else []
    if runs and max(map(len, runs)) > _MAX_RUN:
        return text
    return unicodedata.normalize(form, text)
