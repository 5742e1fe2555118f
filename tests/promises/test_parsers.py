"""For any input, a parser promptly raises an aeorsync error or returns a round-trip value."""

import zlib
from random import Random
from typing import Final

import pytest

from tools.fuzz.mutations import WORDS, Mutator, nested
from tools.fuzz.parser_table import PARSERS
from tools.fuzz.parsers import MAX_INPUT, Parser, judge

ROUNDS: Final = 60
NAMES: Final = [parser.name for parser in PARSERS]


def seed_of(parser: Parser) -> int:
    """Return a seed that is stable across runs and differs for each parser."""
    return zlib.crc32(parser.name.encode())


@pytest.mark.parametrize("parser", PARSERS, ids=NAMES)
def test_parser_handles_mutated_and_random_input(parser: Parser) -> None:
    accepted = [seed for seed in parser.seeds if judge(parser, seed)]
    assert accepted, "no seed is accepted"
    mutator = Mutator(parser.seeds, seed_of(parser))
    for _ in range(ROUNDS):
        judge(parser, mutator.next()[:MAX_INPUT])
    noise = Random(seed_of(parser))
    for size in (0, 1, 2, 3, 4, 8, 16, 32, 33, 64, 100, 200):
        judge(parser, noise.randbytes(size))


@pytest.mark.parametrize("parser", PARSERS, ids=NAMES)
def test_parser_handles_known_bad_strings_and_deep_nesting(parser: Parser) -> None:
    for word in WORDS:
        judge(parser, word)
    for seed in parser.seeds[:2]:
        for deep in (
            nested(20_000),
            nested(1000, b'{"a":', b"}", b"1"),
            b"\x91" * 20_000,
            b"\x81\xa1z" + b"\x91" * 5000 + b"\xc0",
        ):
            judge(parser, deep)
            judge(parser, seed + deep)
            judge(parser, deep + seed)


@pytest.mark.parametrize("parser", PARSERS, ids=NAMES)
def test_parser_handles_long_inputs_in_time(parser: Parser) -> None:
    for piece in (
        b"a",
        b"/",
        b"*",
        b"{a,",
        b"[",
        b"\0",
        b"\xff",
        b" ",
        b"1",
        b",",
        b"\n",
        b"!a\n",
    ):
        judge(parser, (piece * MAX_INPUT)[:MAX_INPUT])
    for seed in parser.seeds[:3]:
        if seed:
            judge(parser, (seed * (MAX_INPUT // len(seed) + 1))[:MAX_INPUT])
