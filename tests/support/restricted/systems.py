"""The simulated systems: their capabilities, and how they look up a name."""

import re
import unicodedata
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from aeorsync.system.interface.volumes import Capabilities
from aeorsync.system.posix import volumes as posix_volumes
from aeorsync.system.windows import names as windows_names


class Capability(StrEnum):
    """Something that Linux can do. A test that needs it is marked ``needs(Capability.X)``."""

    MODES = "modes"
    SYMLINKS = "symlinks"
    ATTRIBUTES = "extended attributes"
    EXCHANGE = "an atomic exchange"
    ANY_NAME = "names that Windows cannot hold"
    DISTINCT_CASE = "names that differ only in case"
    DISTINCT_FORMS = "names that differ only in Unicode form"
    NANOSECONDS = "times in nanoseconds"
    RENAMING_OPEN_DIRECTORIES = "renaming of directories with open files"
    VOLUME_SYNC = "a sync of the whole volume"
    CLOSE_EVENTS = "events for closed files"
    DIRECTORY_WATCHES = "a separate watch for each directory"


@dataclass(frozen=True)
class System:
    """A simulated system.

    Attributes:
        fold: Maps all spellings of a name to the same text.
    """

    name: str
    lacks: frozenset[Capability]
    volume: Capabilities
    fold: Callable[[str], str]
    name_error: Callable[[str], str | None]
    has_short_aliases: bool

    def has(self, capability: Capability) -> bool:
        return capability not in self.lacks

    def round_time(self, time_ns: int) -> int:
        return time_ns if self.has(Capability.NANOSECONDS) else time_ns // 100 * 100

    def look_up(self, name: str, listed: Sequence[str]) -> str:
        """Return the listed name that a name opens, or that name. The oldest is listed first."""
        folded = self.fold(name)
        matches = [one for one in listed if self.fold(one) == folded]
        if not matches and self.has_short_aliases and "~" in name:
            return short_aliases(listed).get(folded, name)
        return matches[0] if matches else name


_SHORT_CHARACTERS: Final = "A-Z0-9$%'_@~`!(){}^#&-"
_SHORT_NAME: Final = re.compile(rf"[{_SHORT_CHARACTERS}]{{1,8}}(\.[{_SHORT_CHARACTERS}]{{1,3}})?")


def short_aliases(listed: Sequence[str]) -> dict[str, str]:
    """Return the long names by their 8.3 aliases, such as ``REPORT~1.TXT``."""
    taken, aliases = {name.upper() for name in listed}, {}
    for name in listed:
        if _SHORT_NAME.fullmatch(name.upper()):
            continue
        stem, dot, suffix = name.upper().lstrip(".").rpartition(".")
        stem, suffix = (_shorten(stem), _shorten(suffix)) if dot else (_shorten(suffix), "")
        candidates = (f"{stem[:6]}~{n}.{suffix[:3]}".rstrip(".") for n in range(1, len(taken) + 2))
        alias = next(one for one in candidates if one not in taken)
        taken.add(alias)
        aliases[alias] = name
    return aliases


def is_marker(path: str) -> bool:
    """Whether a file identifies a synced folder on a volume without extended attributes."""
    name = path.rpartition("/")[2]
    return name == ".aeorsync-tmp-folder" or name.startswith(".aeorsync-tmp-generation-")


def _shorten(text: str) -> str:
    return re.sub(f"[^{_SHORT_CHARACTERS}]", "_", re.sub("[ .]", "", text))


def _fold_like_ntfs(name: str) -> str:
    """Convert each character by itself, so that ``ß`` and ``SS`` stay different."""
    if name.isascii():
        return name.upper()
    return "".join(one if len(one.upper()) > 1 else one.upper() for one in name)


def _fold_like_apfs(name: str) -> str:
    return unicodedata.normalize("NFD", name).casefold()


_NTFS: Final = Capabilities(
    file_system="NTFS",
    has_modes=False,
    has_symlinks=False,
    has_symlink_times=False,
    has_attributes=False,
    has_stable_inodes=True,
    has_stable_id=True,
    has_change_time=True,
    has_reliable_sync=False,
    has_placeholders=True,
    has_mandatory_locks=True,
    preserves_names=True,
    ignores_case=True,
    is_network=False,
)
_APFS: Final = _NTFS._replace(
    file_system="apfs",
    has_modes=True,
    has_symlinks=True,
    has_symlink_times=True,
    has_attributes=True,
    has_stable_id=False,
    has_mandatory_locks=False,
    preserves_names=False,
    ignores_case=None,
)
_MACOS_LACKS: Final = frozenset(
    Capability[name]
    for name in (
        "DISTINCT_CASE",
        "DISTINCT_FORMS",
        "VOLUME_SYNC",
        "CLOSE_EVENTS",
        "DIRECTORY_WATCHES",
    )
)
_WINDOWS_LACKS: Final = frozenset(Capability) - {Capability.DISTINCT_FORMS}
WINDOWS: Final = System(
    "windows",
    _WINDOWS_LACKS,
    _NTFS,
    _fold_like_ntfs,
    windows_names.name_error,
    has_short_aliases=True,
)
MACOS: Final = System(
    "macos",
    _MACOS_LACKS,
    _APFS,
    _fold_like_apfs,
    posix_volumes.name_error,
    has_short_aliases=False,
)
SYSTEMS: Final = {system.name: system for system in (WINDOWS, MACOS)}
