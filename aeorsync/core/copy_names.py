"""Names of conflict copies.

    report (conflict from laptop 2026-11-21 15-04-05 UTC 3f2a09).txt
    report (conflict 3f2a09 2026-11-21 15-04-05).txt       if the node does not report the device

A conflict copy holds a losing version and is placed next to the winning version. Its name contains
the device that wrote the version, the time (UTC) at which a node accepted it, and a short hash of
the version id. The node supplies all three, so every synced folder uses the same name. The second
form is the only one that older clients wrote. A number is appended if the name is taken. The stem
is truncated if the name is too long. All functions are pure.
"""

import unicodedata
from collections.abc import Container, Iterable
from itertools import chain, count
from typing import Final

from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.hashing import short_hash
from aeorsync.core.paths import MAX_NAME
from aeorsync.core.regexes import lazy_regex
from aeorsync.core.text import on_one_line
from aeorsync.core.times import utc_datetime

_MAX_SUFFIX: Final = 16
_ID_DIGITS: Final = 6
_LINEAR_SEARCH_LIMIT: Final = 16
_MAX_MS: Final = 253_402_300_799_999
_MAX_DEVICE_BYTES: Final = 32
_TIME: Final = r"\d{4}-\d\d-\d\d \d\d-\d\d-\d\d"
_CONFLICT_SUFFIX: Final = lazy_regex(
    rf" \(conflict (?:[0-9a-f]{{1,16}} {_TIME}|from [^().]{{1,64}} {_TIME} UTC [0-9a-f]{{6}})\)"
    r"(?: \d{1,4})?(?=\.[^.]*\Z|\Z)"
)


def conflict_copy_name(
    name: str, version: str, updated_ms: int, taken: Container[str] = (), *, device: str = ""
) -> str:
    """Return the name of the conflict copy for a version of the file ``name``.

    ``name`` is the last component of the path. ``updated_ms`` is the time at which a node accepted
    the version. Names in ``taken`` are skipped. ``device`` is any text; empty if unknown.
    """
    stem, suffix = _split_stem_suffix(name)
    day = utc_datetime(min(max(updated_ms, 0), _MAX_MS))
    digits = short_hash(version, _ID_DIGITS)
    time, origin = f"{day:%Y-%m-%d %H-%M-%S}", _portable_device_name(device)
    details = f"from {origin} {time} UTC {digits}" if origin else f"{digits} {time}"
    mark = f" (conflict {details})"
    tails = chain([mark + suffix], (f"{mark} {number}{suffix}" for number in count(2)))
    return _first_free_name(stem, tails, taken)


def _portable_device_name(device: str) -> str:
    """Reduce a device's name to a few words that every file system accepts."""
    kept = (
        char if char in "-_" or unicodedata.category(char)[0] in "LMN" else " "
        for char in to_nfc(device).replace("'", "")
    )
    words = on_one_line("".join(kept))
    return words.encode()[:_MAX_DEVICE_BYTES].decode(errors="ignore").rstrip()


def next_numbered_name(name: str, taken: Container[str]) -> str:
    """Return the name with the lowest free number, starting at 2: ``plan 2.txt``."""
    names = (_with_number(name, number, " {}") for number in count(2))
    return next(one for one in names if one not in taken)


def find_numbered_name_fast(name: str, taken: Container[str], mark: str = " {}") -> str:
    """Return a free name like `next_numbered_name`, using a logarithmic number of lookups.

    Above `_LINEAR_SEARCH_LIMIT`, the search may skip free numbers.
    """

    def is_free(number: int) -> bool:
        return _with_number(name, number, mark) not in taken

    low, high = 1, 2
    while not is_free(high):
        low, high = high, high + 1 if high < _LINEAR_SEARCH_LIMIT else 2 * high
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (low, middle) if is_free(middle) else (middle, high)
    return _with_number(name, high, mark)


def _with_number(name: str, number: int, mark: str) -> str:
    stem, suffix = _split_stem_suffix(name)
    if stem.endswith(".tar") and stem != ".tar":
        stem, suffix = stem.removesuffix(".tar"), ".tar" + suffix
    return _first_free_name(stem, [mark.format(number) + suffix], ())


def looks_like_copy(name: str) -> bool:
    """Whether a name has the form of a conflict copy. Only the content can confirm it."""
    return _CONFLICT_SUFFIX.search(name) is not None


def looks_like_copy_of(name: str, original: str) -> bool:
    """Whether a name has the form of a conflict copy of the file ``original``."""
    found = _CONFLICT_SUFFIX.search(name)
    if found is None:
        return False
    stem, suffix = _split_stem_suffix(original)
    head = name[: found.start()]
    return name[found.end() :] == suffix and (
        head == stem or (len(name.encode()) > MAX_NAME - _MAX_SUFFIX and stem.startswith(head))
    )


def original_name(name: str) -> str:
    """Return the original file name of a conflict copy. A long name stays truncated."""
    return _CONFLICT_SUFFIX.sub("", name)


def _split_stem_suffix(name: str) -> tuple[str, str]:
    """Return the stem and suffix. A leading dot or a dot far from the end starts no suffix."""
    stem, dot, suffix = name.rpartition(".")
    if not stem.strip(".") or len(suffix.encode()) > _MAX_SUFFIX:
        return name, ""
    return stem, dot + suffix


def _first_free_name(stem: str, tails: Iterable[str], taken: Container[str]) -> str:
    """Return the first free name, truncating the stem so that the tail fits."""
    names = (append_to_name(stem, tail) for tail in tails)
    return next(name for name in names if name not in taken)


def append_to_name(stem: str, tail: str) -> str:
    """Return a name that ends in ``tail``, truncating the stem so that it fits."""
    room = max(MAX_NAME - len(tail.encode()), 0)
    return stem.encode()[:room].decode(errors="ignore") + tail
