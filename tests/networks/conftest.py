"""Fixtures for the tests that run in isolated networks."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.networks.household import Household
from tests.support.networks.internet import Internet, isolated_internet


@pytest.fixture
def internet(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Internet]:
    failures = request.session.testsfailed
    with isolated_internet(tmp_path) as made:
        yield made
    if request.session.testsfailed == failures:
        # tests/house/test_guide_commands.py relies on this.
        assert [step.text for recipe in made.recipes for step in recipe.remaining] == []


@pytest.fixture
def home(internet: Internet) -> Household:
    return Household(internet)
