"""Selects the subfolders of a listed folder that are synced.

Deselecting a subfolder adds one pattern to ``exclude``, which matches only that subfolder. It
deletes nothing. Selecting it removes that pattern, and never any other.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from aeorsync.config import settings_file
from aeorsync.config.folders import SyncFolder
from aeorsync.config.values import has_forbidden_character
from aeorsync.core.paths import parse
from aeorsync.device.folder.scan import patterns
from aeorsync.errors import BadRequestError

_GLOB_CHARACTER: Final = re.compile(r"[\[\]*?\\]")


def exclusion_pattern(relative: str) -> str:
    """Return the pattern that matches exactly one subfolder."""
    return "/" + _GLOB_CHARACTER.sub(r"\\\g<0>", relative) + "/"


def select_subfolder(
    folder: SyncFolder, moved: Mapping[str, str], relative: str, *, is_synced: bool
) -> None:
    """Start or stop syncing a subfolder. Blocking.

    ``moved`` is `StatusRecord.deselected`. A deselected subfolder that has moved keeps the pattern
    of its former path.
    """
    require_subfolder_path(relative)
    pattern = later_paths(folder, moved).get(relative) or exclusion_pattern(relative)
    others = [other for other in folder.exclude if other != pattern]
    if is_synced and is_excluded(compile_patterns(others), relative):
        raise BadRequestError(
            f"another pattern in aeorsync.toml excludes {relative}; nothing was changed. To sync "
            "it, add the folder that contains it, or edit the exclude setting there"
        )
    if not is_synced:
        # This raises if the list would exceed its limits, which would stop the folder's sync.
        compile_patterns([*others, pattern])
    settings_file.set_exclusion(folder.local, pattern, is_excluded=not is_synced)


def later_paths(folder: SyncFolder, moved: Mapping[str, str]) -> dict[str, str]:
    """Return the paths to which deselected subfolders have moved, each with its pattern."""
    return {path: pattern for path, pattern in moved.items() if pattern in folder.exclude}


def require_subfolder_path(relative: str) -> None:
    """Reject a path that no pattern could name."""
    is_nameable = relative and not has_forbidden_character(relative)
    is_normalized = is_nameable and parse(f"/{relative}") == f"/{relative}"
    if not is_normalized:
        raise BadRequestError(f"{relative!r} is not the path of a subfolder")


def compile_patterns(exclude: Sequence[str]) -> patterns.Patterns:
    """Compile ``exclude``, and skip its invalid patterns."""
    return patterns.parse(exclude, lambda _number, _text: None)


def is_excluded(compiled: patterns.Patterns, relative: str) -> bool:
    """Whether the patterns exclude a subfolder or one of its parents."""
    parent = ""
    for name in relative.split("/"):
        if compiled.verdict(parent, name, is_folder=True):
            return True
        parent += f"{name}/"
    return False
