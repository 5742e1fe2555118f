"""Work continues after any disk operation fails, once or for a while.

`./scripts/try crashes` fails every operation of every story in every way.
"""

from collections.abc import Callable, Sequence
from itertools import cycle
from pathlib import Path

import pytest

from tools.crashes import folder as crash_folder
from tools.crashes import store
from tools.crashes.folder import FolderStory
from tools.crashes.refusals import Refusal, of_folder, of_store
from tools.crashes.store import SMALL, StoreStory


def in_turn(stories: Sequence[StoreStory | FolderStory]) -> list[object]:
    """Pair each story with one of the failure modes."""
    return [
        pytest.param(story, how, id=f"{story.name}-{how.value}")
        for story, how in zip(stories, cycle((Refusal.FAILS_ONCE, Refusal.IS_FULL, Refusal.FAILS)))
    ]


def some(how: Refusal, step: int) -> Callable[[int], bool]:
    """Select one operation in every ``step``, at a different offset for each failure mode."""
    first = (list(Refusal).index(how) + 1) * step // 4
    return lambda at: at % step == first


@pytest.mark.parametrize("how", Refusal, ids=lambda how: how.value)
def test_store_reports_a_failed_disk_operation_and_continues(base: Path, how: Refusal) -> None:
    assert of_store(SMALL, base, how, some(how, 24)) == []


@pytest.mark.parametrize(("story", "how"), in_turn(store.STORIES))
def test_requested_store_changes_eventually_complete_after_disk_failures(
    base: Path, story: StoreStory, how: Refusal
) -> None:
    assert of_store(story, base, how, some(how, 200)) == []


@pytest.mark.parametrize(("story", "how"), in_turn(crash_folder.STORIES))
def test_sync_recovers_from_a_failed_disk_operation_during_a_pass(
    base: Path, story: FolderStory, how: Refusal
) -> None:
    assert of_folder(story, base, how, some(how, 80)) == []
