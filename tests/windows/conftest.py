"""Fixtures for the end-to-end tests that run the Windows ``aeorsync`` beside Linux nodes.

Only ``./scripts/test --windows`` collects these tests.
"""

import os
from collections.abc import Iterator

import pytest

from tests.support.nodes.processes import NodeProcess
from tests.support.windows.wine import WINE_VARIABLE, WindowsUser, allow_separate_profiles

collect_ignore_glob = [] if WINE_VARIABLE in os.environ else ["test_*.py"]


@pytest.fixture(scope="session", autouse=True)
def _separate_profiles() -> None:
    allow_separate_profiles()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """A Linux node that the tests of a module share."""
    with NodeProcess(tmp_path_factory.mktemp("node") / "data") as process:
        yield process


@pytest.fixture
def windows() -> Iterator[WindowsUser]:
    """A Windows user with an empty profile."""
    with WindowsUser() as user:
        yield user
