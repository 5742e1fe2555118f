"""A repository with a search index, and helpers for querying it."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.storage.search import IndexedRepository


@pytest.fixture
def kept(tmp_path: Path) -> Iterator[IndexedRepository]:
    made = IndexedRepository(tmp_path)
    yield made
    made.worker.index.close()
    made.repository.close()
