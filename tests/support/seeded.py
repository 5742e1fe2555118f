"""Random data that is the same in every run of a test, and differs between tests.

``tests/conftest.py`` seeds it before it imports a test module and before each test.
"""

from random import Random
from typing import Final
from uuid import UUID

GENERATOR: Final = Random()


def seeded_bytes(size: int) -> bytes:
    """Return incompressible bytes."""
    return GENERATOR.randbytes(size)


def seeded_uuid() -> UUID:
    """Return a version 4 UUID."""
    return UUID(bytes=seeded_bytes(16), version=4)
