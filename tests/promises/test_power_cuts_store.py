"""The power goes at every operation of a store; what was promised is there afterwards.

`./scripts/try-crashes` tries every way in which a disk may keep a part of what was not synced;
here one of them is tried at a part of the places.
"""

import pytest

from tests.tools.crashes.store import STORIES, StoreStory
from tests.tools.crashes.stories import cut_here_and_there


@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.name)
def test_what_was_promised_survives_a_power_cut(story: StoreStory) -> None:
    tally = cut_here_and_there(story, 0.08)
    assert tally.wrong == []
    assert tally.operations > 200
    assert tally.states > 15
