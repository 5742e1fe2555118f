"""Acknowledged data survives a power cut at any operation of a store.

`./scripts/try crashes` tries every way in which a disk may keep part of the unsynced data. These
tests try one way, at a sample of the operations.
"""

import pytest

from tools.crashes.store import STORIES, StoreStory
from tools.crashes.stories import cut_here_and_there


@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.name)
def test_acknowledged_data_survives_a_power_cut(story: StoreStory) -> None:
    tally = cut_here_and_there(story, 0.08)
    assert tally.wrong == []
    assert tally.operations > 200
    assert tally.states > 15
