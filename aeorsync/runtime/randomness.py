"""Generates random values. No other module does.

All values come from the operating system's secure source, even where predictability would be
harmless, so callers never have to choose a generator. A simulation replaces the source to control
all randomness.
"""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from uuid import UUID

_source: random.Random = random.SystemRandom()


def token_bytes(size: int) -> bytes:
    """Return ``size`` random bytes."""
    return _source.randbytes(size)


def token_hex(size: int) -> str:
    """Return ``size`` random bytes as hex digits, two for each byte."""
    return _source.randbytes(size).hex()


def below(limit: int) -> int:
    """Return a random number from 0 to ``limit`` - 1."""
    return _source.randrange(limit)


def nonzero(count: int) -> int:
    """Return a nonzero random number of ``count`` bits, for use as an identifier."""
    return below((1 << count) - 1) + 1


def bits(count: int) -> int:
    """Return a random number of ``count`` bits."""
    return _source.getrandbits(count)


def fraction() -> float:
    """Return a random number in the range [0, 1)."""
    return _source.random()


def uuid() -> UUID:
    """Return a random UUID."""
    return UUID(bytes=_source.randbytes(16), version=4)


@contextmanager
def use_random_source(source: random.Random) -> Iterator[None]:
    """Replace the random source for the whole process. For simulations only."""
    global _source  # noqa: PLW0603  # replaces the source for all callers
    before, _source = _source, source
    try:
        yield
    finally:
        _source = before
