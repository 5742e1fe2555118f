"""Fixtures for the tests that run in isolated networks."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.networks.household import Household
from tests.support.networks.internet import Internet, isolated_internet


@pytest.fixture
def internet(tmp_path: Path) -> Iterator[Internet]:
    with isolated_internet(tmp_path) as made:
        yield made


@pytest.fixture
def home(internet: Internet) -> Household:
    return Household(internet)
