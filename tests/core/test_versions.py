"""Entries received from the network are validated against every rule."""

from random import Random

import msgspec
import pytest

from aeorsync.core.versions import (
    MAX_VERSIONS,
    Content,
    Entry,
    Kind,
    Version,
    decode_entry,
    encode_entry,
    pack_references,
    parse_entry,
    references,
)
from aeorsync.errors import BadRequestError
from tests.core.strategies import histories, version

GOOD = version(5, 7, vector=((3, 9), (5, 6)))


def altered(**changes: object) -> Version:
    return msgspec.structs.replace(GOOD, **changes)


BAD = {
    "unknown kind": altered(kind=4),
    "dot zero": altered(n=0),
    "node zero": altered(node=0),
    "stamp zero": altered(stamp=0),
    "stamp negative": altered(stamp=-1),
    "stamp over 63 bits": altered(stamp=1 << 63),
    "mtime absurd": altered(mtime=1 << 62),
    "created negative": altered(created=-1),
    "size negative": altered(content=Content(b"h" * 32, -1)),
    "size absurd": altered(content=Content(b"h" * 32, 1 << 62)),
    "size without chunks": altered(content=Content(b"h" * 32, 5)),
    "sizes that do not add up": altered(content=Content(b"h" * 32, 6, 0, b"c" * 39 + b"\5")),
    "torn references": altered(content=Content(b"h" * 32, 0, 0, b"c" * 39)),
    "too many references": altered(content=Content(b"h" * 32, 0, 0, bytes(40 * 65))),
    "too deep": altered(content=Content(b"h" * 32, 0, 5, b"")),
    "short content hash": altered(content=Content(b"h" * 31, 0)),
    "short base": altered(base=b"b"),
    "vector out of order": altered(vector=((5, 6), (3, 9))),
    "vector member twice": altered(vector=((3, 8), (3, 9))),
    "vector with zero": altered(vector=((3, 0),)),
    "vector covers itself": altered(vector=((5, 7),)),
    "vector too long": altered(vector=tuple((i + 10, 1) for i in range(5000))),
    "folder with content": altered(kind=int(Kind.DIRECTORY)),
    "symlink without target": msgspec.structs.replace(version(kind=Kind.SYMLINK), target=""),
    "long content type": altered(content_type="x" * 256),
}


NO_ENTRIES = {name: (bad,) for name, bad in BAD.items()} | {
    "no version": (),
    "too many versions": tuple(version(i + 1) for i in range(MAX_VERSIONS + 1)),
    "versions out of order": (version(2), version(1)),
    "a version beside its ancestor": (version(1, 1), version(2, 1, vector=((1, 1),))),
}


@pytest.mark.parametrize("versions", NO_ENTRIES.values(), ids=NO_ENTRIES)
def test_an_entry_that_breaks_a_rule_is_refused(versions: tuple[Version, ...]) -> None:
    with pytest.raises(BadRequestError):
        parse_entry(encode_entry(Entry(versions)))


def test_entries_round_trip_through_their_encoding() -> None:
    for entry in (Entry((GOOD,)), *(states[-1] for states in histories())):
        assert decode_entry(encode_entry(entry)) == parse_entry(encode_entry(entry)) == entry


def test_garbage_or_a_flipped_byte_is_refused_or_reads_as_a_whole_entry() -> None:
    draw = Random(1)
    for states in histories():
        flipped = bytearray(encode_entry(states[-1]))
        flipped[draw.randrange(len(flipped))] = draw.randrange(256)
        for data in (bytes(flipped), draw.randbytes(draw.randrange(40))):
            try:
                entry = parse_entry(data)
            except BadRequestError:
                continue
            assert parse_entry(encode_entry(entry)) == entry


@pytest.mark.parametrize("sizes", [[], [0], [1, 1 << 60, 255, 256]])
def test_references_survive_being_packed(sizes: list[int]) -> None:
    pairs = [(Random(size).randbytes(32), size) for size in sizes]
    assert list(references(pack_references(pairs))) == pairs


def test_a_version_is_found_by_its_id() -> None:
    entry = Entry((GOOD,))
    assert GOOD.id == "5-7"
    assert entry.version("5-7") == GOOD
    assert entry.version("5-8") is None
