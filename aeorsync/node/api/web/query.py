"""Parses query parameters strictly."""

import re
from collections.abc import Collection
from typing import Final
from urllib.parse import parse_qsl

from aeorsync.core.suggestions import unknown_name_message
from aeorsync.errors import BadRequestError

IGNORED_PARAMETERS: Final = re.compile(
    r"_.*"  # cache busters of jQuery, Ext JS and others: `_`, `_t`, `_dc`
    r"|t|ts|cb|nocache|[0-9]{10,}"  # hand-written cache busters
    r"|utm_.*|fbclid|gclid"  # tracking parameters of sites that shared the URL
    r"|lastEventId"  # `EventSource` libraries other than the browser's own
)
"""Parameters that programs add to any URL. They are ignored."""
MAX_PARAMETERS = 1000
_INTEGER_PATTERN = re.compile(r"-?[0-9]{1,16}\Z", re.ASCII)
# `requests` sends Python booleans capitalized.
_BOOLEAN_VALUES = {
    "true": True,
    "True": True,
    "1": True,
    "false": False,
    "False": False,
    "0": False,
}


class Query:
    """The parsed query string of a request."""

    def __init__(self, raw: bytes) -> None:
        self._values: dict[str, list[str]] = {}
        if not raw:
            return
        try:
            pairs = parse_qsl(
                raw.decode("ascii"),
                keep_blank_values=True,
                errors="strict",
                max_num_fields=MAX_PARAMETERS,
            )
        except ValueError as error:
            raise BadRequestError("The query is not UTF-8 or has too many parameters.") from error
        for name, value in pairs:
            self._values.setdefault(name, []).append(value)

    def reject_unknown(self, known: Collection[str]) -> None:
        """Reject unknown parameters, which may be typos, except those in `IGNORED_PARAMETERS`."""
        for name, values in self._values.items():
            if name not in known and not IGNORED_PARAMETERS.fullmatch(name):
                hint = "" if any(values) else "; if it is part of the path, encode the ? as %3F"
                raise BadRequestError(
                    unknown_name_message("parameter", name, sorted(known)) + hint
                )

    def all_values(self, name: str) -> list[str]:
        """Return all values of a parameter that may be repeated."""
        return self._values.get(name, [])

    def text(self, name: str) -> str | None:
        """Return a parameter as text, or None if it is missing. Reject conflicting values."""
        values = self.all_values(name)
        if any(value != values[0] for value in values):
            raise BadRequestError(f"the parameter {name!r:.80} has two values")
        return values[0] if values else None

    def flag(self, name: str) -> bool:
        """Return a boolean parameter, or false if it is missing."""
        text = self.text(name)
        if text is None:
            return False
        if text not in _BOOLEAN_VALUES:
            raise BadRequestError(f"{name} must be true or false")
        return _BOOLEAN_VALUES[text]

    def integer(self, name: str, minimum: int, default: int | None = None) -> int | None:
        """Return an integer of at least ``minimum``, or the default if it is missing or empty."""
        text = self.text(name)
        if not text:
            return default
        if not _INTEGER_PATTERN.match(text) or int(text) < minimum:
            raise BadRequestError(f"{name} must be a whole number of at least {minimum}")
        return int(text)

    def choice(self, name: str, words: Collection[str], default: str) -> str:
        """Return a parameter that must be one of ``words``, or the default if it is missing."""
        text = self.text(name)
        if text is not None and text not in words:
            raise BadRequestError(f"{name} must be one of {', '.join(words)}")
        return default if text is None else text
