"""A private folder for each test, and helpers that tamper with it as a node operator could."""

import pytest

from aeorsync import Client, PrivateFolder
from tests.support.private.fast_kdf import quick_stretch

__all__ = ["quick_stretch"]


@pytest.fixture
def diary(client: Client, folder: str) -> PrivateFolder:
    client.make_private(folder, passphrase="sesame")
    return client.private(folder, passphrase="sesame")
