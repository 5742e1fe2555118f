"""Decides which file names Windows can hold. This module imports on every system."""

import re
from typing import Final

_FORBIDDEN: Final = re.compile(r'[<>:"|?*\\/\x00-\x1f]')
_DEVICES: Final = frozenset(
    {"CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"}
    | {port + digit for port in ("COM", "LPT") for digit in "123456789¹²³"}
)
_MAX_UTF16_UNITS: Final = 255


def name_error(name: str) -> str | None:
    """Return why no file on Windows can have a name, or None if one can.

    The native API accepts some of these names, but Explorer and most programs could then neither
    open nor delete the file. Others would address another directory or a hidden stream.
    """
    if not name:
        return "it is empty"
    if found := _FORBIDDEN.search(name):
        return f"it contains {found[0] if found[0] >= ' ' else 'a control character'}"
    if name[-1] in ". ":
        return f"it ends in a {'dot' if name[-1] == '.' else 'space'}"
    if (stem := name.partition(".")[0].rstrip(" ").upper()) in _DEVICES:
        return f"{stem} is the name of a device"
    if len(name.encode("utf-16-le", "surrogatepass")) > 2 * _MAX_UTF16_UNITS:
        return f"it is longer than {_MAX_UTF16_UNITS} characters"
    return None
