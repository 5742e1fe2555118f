"""A power cut or an I/O error while a node changes to a new signing key."""

from pathlib import Path

import pytest

from tools.crashes.refusals import Refusal
from tools.crashes.rotation import STORIES, RotationStory, of_rotation
from tools.crashes.stories import cut_here_and_there

EACH_STORY = pytest.mark.parametrize("story", STORIES, ids=lambda story: story.name)


@EACH_STORY
def test_after_a_power_cut_the_new_key_never_comes_without_its_cleanup(
    story: RotationStory,
) -> None:
    tally = cut_here_and_there(story, 0.1)
    assert tally.wrong == []
    assert tally.operations > 40


@EACH_STORY
def test_after_a_disk_error_the_new_key_never_comes_without_its_cleanup(
    base: Path, story: RotationStory
) -> None:
    assert of_rotation(story, base, Refusal.FAILS, lambda at: at % 30 == 11) == []
