"""Fixtures for a visitor who has a public link and no key."""

import pytest
from nacl.pwhash import argon2id

from tests.support.api.public_links import share

__all__ = ["share"]


@pytest.fixture(autouse=True)
def _fast_password_hashing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(argon2id, "MEMLIMIT_INTERACTIVE", argon2id.MEMLIMIT_MIN)
