"""Regular expressions that are compiled on first use.

Compiling one takes longer than loading a small module, and most commands use few of them.
"""

import re
from typing import AnyStr, cast


def lazy_regex[AnyStr: (bytes, str)](pattern: AnyStr, flags: int = 0) -> re.Pattern[AnyStr]:
    """Return an object with the methods of the compiled pattern. `re`'s functions reject it."""
    return cast("re.Pattern[AnyStr]", _LazyRegex(pattern, flags))


class _LazyRegex:
    def __init__(self, pattern: str | bytes, flags: int) -> None:
        self._pattern = pattern
        self._flags = flags

    def __getattr__(self, name: str) -> object:
        value: object = getattr(re.compile(self._pattern, self._flags), name)
        setattr(self, name, value)  # later uses do not come here
        return value
