"""The manual mentions every state, event, setting and flag of folder sync."""

import re
from pathlib import Path
from typing import get_args

import pytest

from aeorsync.cli.sync.messages import event_json
from aeorsync.config import folders
from aeorsync.device.folder.ledger.registry import FolderState, StatusRecord
from aeorsync.device.folder.model import events

ROOT = Path(__file__).parents[2]
PAGE = "".join(
    (ROOT / "docs" / page).read_text()
    for page in ("guide/folders.md", "reference/synced-folders.md", "reference/sync-json.md")
)
SYNC = (ROOT / "aeorsync/cli/sync/command.py").read_text()


def unnamed(words: set[str]) -> set[str]:
    """Return the words that the page does not mention."""
    return {
        word for word in words if not re.search(rf"(?<![\w-]){re.escape(word)}(?![\w-])", PAGE)
    }


@pytest.mark.parametrize(
    "words",
    [
        {why.value for why in events.ProblemReason},
        {state.value for state in FolderState},
        {act.value for act in events.PlannedAction},
        {phase.value for phase in events.Phase},
        set(folders.KEY_TYPES),
        set(StatusRecord.__struct_fields__),
        set(re.findall(r"--[a-z]+(?:-[a-z]+)*", SYNC)) - {"--delete-local", "--delete-remote"},
    ],
    ids=["problems", "states", "acts", "phases", "keys", "fields of status", "flags"],
)
def test_page_mentions_every_state_setting_and_flag(words: set[str]) -> None:
    assert words
    assert unnamed(words) == set()


def test_the_page_names_every_event() -> None:
    kinds = get_args(events.Event)
    assert len(kinds) > 10
    names = {re.sub(r"(?<!^)(?=[A-Z])", "-", kind.__name__).lower() for kind in kinds}
    assert event_json(events.Online())["event"] == "online"
    assert unnamed(names | {"ended"}) == set()
