"""Describes the parsers to fuzz and the invariants that all of them must satisfy.

1. For any input, a parser returns a value or raises one of `Parser.errors`.
2. A parser needs at most one second of CPU time for an input of up to `MAX_INPUT` bytes.
3. Encoding an accepted value and parsing it again yields the same value.
4. If the bytes are hashed or compared (`is_canonical`), each value has exactly one encoding.
   Encoding an accepted value then yields the original bytes.

`tests/house/test_parsers.py` detects parsers that are missing from the table.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from aeorsync.errors import AeorError

MAX_INPUT: Final = 64 * 1024
DEADLINE_S: Final = 1.0


@dataclass(frozen=True)
class Parser:
    """A parser to fuzz.

    Attributes:
        name: The name used in reports and by ``--only``.
        parse: Parses arbitrary bytes.
        seeds: Valid or nearly valid inputs.
        covers: Functions of the package that it exercises, as ``module:name``.
        encode: Encodes a parsed value. None if the format has no encoder.
        is_canonical: Whether each value has only one encoding.
        errors: The exceptions that the parser may raise.
    """

    name: str
    parse: Callable[[bytes], Any]
    seeds: Sequence[bytes]
    covers: tuple[str, ...]
    encode: Callable[[Any], bytes] | None = None
    is_canonical: bool = False
    errors: tuple[type[Exception], ...] = (AeorError,)


class FindingError(AssertionError):
    """A parser violated an invariant. The message names the invariant and the input."""

    def __init__(self, parser: Parser, data: bytes, what: str) -> None:
        shown = data if len(data) <= 400 else data[:400] + b"..."
        super().__init__(f"{parser.name}: {what}\n  input ({len(data)} bytes): {shown!r}")
        self.what = what
        self.data = data


def judge(parser: Parser, data: bytes, deadline_s: float = DEADLINE_S) -> bool:
    """Try one input; returns whether it was accepted.

    Raises:
        FindingError: A promise was broken.
    """
    began = time.thread_time()
    is_accepted, value = _tried(parser, data)
    spent = time.thread_time() - began
    if spent > deadline_s and _again(parser, data) > deadline_s:
        raise FindingError(parser, data, f"took {spent:.2f} s")
    if is_accepted and parser.encode is not None and value is not None:
        _check_back(parser, data, value)
    return is_accepted


def _tried(parser: Parser, data: bytes) -> tuple[bool, Any]:
    try:
        return True, parser.parse(data)
    except parser.errors:
        return False, None
    except MemoryError:
        raise FindingError(parser, data, "needs too much memory") from None
    except Exception as error:
        what = f"raised {type(error).__name__}: {error!s:.200}"
        raise FindingError(parser, data, what) from error


def _again(parser: Parser, data: bytes) -> float:
    """Seconds of another try: what a garbage collector or a first call takes does not count."""
    began = time.thread_time()
    _tried(parser, data)
    return time.thread_time() - began


def _check_back(parser: Parser, data: bytes, value: object) -> None:
    assert parser.encode is not None
    encoded = parser.encode(value)
    if parser.is_canonical and encoded != data:
        raise FindingError(parser, data, f"is a second spelling of {encoded[:200]!r}")
    is_accepted, again = _tried(parser, encoded)
    if not is_accepted:
        raise FindingError(parser, data, f"is refused when encoded again: {encoded[:200]!r}")
    if again != value:
        raise FindingError(parser, data, f"comes back as another value: {again!r:.200}")
