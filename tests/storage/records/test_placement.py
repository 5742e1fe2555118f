"""Tests for tracking content that a node still has to fetch."""

import pytest

from aeorsync.node.storage.records.placement import Placement
from aeorsync.node.storage.records.policies import Policies
from tests.support.storage.memory_store import MemoryStore
from tests.support.storage.repositories import memory_repository


def test_owed_content_is_shared_between_processes_and_no_later_mark_is_lost(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(MemoryStore, "is_shared", True)
    repository = memory_repository()
    caretaker, other = (Placement(repository, Policies(repository)) for _ in range(2))
    other.mark_content_missing()
    assert caretaker.has_missing_content
    before = caretaker.missing_content_token
    other.mark_content_missing()
    caretaker.clear_missing_content(before)
    assert caretaker.has_missing_content
    caretaker.clear_missing_content(caretaker.missing_content_token)
    assert not other.has_missing_content
