"""A fast replacement for argon2id, which takes a second and 256 MiB for each key."""

import pytest
from blake3 import blake3

from aeorsync.core.private.slots import Kdf, PassphraseKeys


def derive_keys(kdf: Kdf, passphrase: str) -> PassphraseKeys:
    both = blake3(kdf.salt + passphrase.encode()).digest(64)
    return PassphraseKeys(both[:32], both[32:])


@pytest.fixture(autouse=True)
def quick_stretch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Kdf, "derive_keys", derive_keys)
