"""Describes the synced folders for the start page, without contacting a server. Blocking."""

from contextlib import suppress
from typing import Any, Final

from aeorsync.config import folders as settings
from aeorsync.device.desktop.page import folders
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.service.attention import read_attention
from aeorsync.device.service.folder_list import ListedFolder, list_folders
from aeorsync.errors import StartupError
from aeorsync.runtime.redact import escape_unprintable, redact

MAX_SHOWN: Final = 20


def read_overview() -> dict[str, Any]:
    """Return the JSON object that ``static/js/types.js`` calls ``Overview``."""
    listed, file, limit = list_folders(), settings.find_config_file(), 0
    with suppress(StartupError):  # `listed` has the error
        limit = settings.load_settings(file).bandwidth_limit if file.exists() else 0
    return {
        "folders": [_describe(folder) for folder in listed.folders],
        "attention": read_attention(folder.status for folder in listed.folders),
        "settings_problem": redact(listed.settings_problem),
        "bandwidth_limit": limit or 0,
    }


def _describe(folder: ListedFolder) -> dict[str, Any]:
    status, stored = folder.status, folder.status.status_record
    # The held deletions are shown with their two choices instead.
    hidden = {ProblemReason.HELD.value} if folder.held else set()
    problems = [one for one in stored.problems if one.why not in hidden]
    return {
        "id": folders.folder_id(folder),
        "name": escape_unprintable(folder.local.name or str(folder.local)),
        "local": escape_unprintable(str(folder.local)),
        "url": redact(stored.url),
        "path": stored.current_path,
        "direction": stored.direction if folder.settings is None else folder.settings.direction,
        "is_private": folders.is_private(folder),
        "is_configured": folder.settings is not None,
        "has_exclusions": bool(folder.settings and folder.settings.exclude),
        "state": stored.state,
        "client": status.client,
        "reason": redact(stored.reason),
        "advice": redact(status.advice),
        "pause": status.pause,
        "last_pass": stored.last_pass,
        "waiting": stored.waiting,
        "bytes_left": stored.bytes_left,
        "conflict_count": stored.conflict_count,
        "conflicts": [
            {"path": stored.scope.absolute(one.path), "name": escape_unprintable(one.path)}
            for one in stored.conflicts[:MAX_SHOWN]
        ],
        "problem_count": max(stored.problem_count - len(stored.problems), 0) + len(problems),
        "problems": [
            {"name": escape_unprintable(one.path), "why": one.why, "message": redact(one.message)}
            for one in problems[:MAX_SHOWN]
        ],
        "held": [
            {"side": one.side, "count": one.count, "can_release": one.release is not None}
            for one in folder.held
        ],
    }
