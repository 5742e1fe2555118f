"""The protocol's hash formulas, checked against their published test vectors."""

import pytest

from aeorsync.core import hashing
from aeorsync.errors import BadRequestError

HELLO = bytes.fromhex("0bb6a518d5fa70356d280484cf66b2a7b38135de49aeb0f52ab41e5581e46bb7")


FORMULAS = {
    "b67702f860b1cd6e291faf1b4b4858fac5d6999081926430affc70bff89caeb8": hashing.chunk_id(b""),
    HELLO.hex(): hashing.chunk_id(memoryview(b"hello world")),
    "d74981efa70a0c880b8d8c1985d075dbcbf679b99a5f9914e5aaf96b831a9e24": hashing.content_hash(
        b"hello world"
    ),
    "35c2b0ac2a3eadcc9dd1c6ecbeba86cb1d013da2e4c2b0e1163d01768a3e3490": hashing.file_identity(
        "/hello.txt", "text/plain", HELLO
    ),
    "edeec030ad2aa4ffcb83b537e147aca64738dea149cb4d955772d90db338b94c": hashing.file_identity(
        "/empty.bin", "application/octet-stream", b""
    ),
    "8a3bf2b29235d67d716b2730869723da5b0c240eea9a54385bc4e87cc5666711": hashing.symlink_identity(
        "/l", "/hello.txt"
    ),
}


def test_the_formulas_match_the_vectors() -> None:
    assert [found.hex() for found in FORMULAS.values()] == list(FORMULAS)


def test_a_file_hashed_in_parts_has_the_hash_of_the_whole_and_kinds_never_share_a_name() -> None:
    hasher = hashing.hasher()
    hasher.update(b"a")
    hasher.update(b"b")
    assert hasher.digest() == hashing.content_hash(b"ab")
    assert len({hashing.chunk_id(b"ab"), hashing.node_id(b"ab"), hasher.digest()}) == 3


def test_hash_round_trips_through_hex_in_either_case() -> None:
    assert hashing.parse_hash(HELLO.hex()) == hashing.parse_hash(HELLO.hex().upper()) == HELLO


@pytest.mark.parametrize(
    "text",
    [
        *("", "0" * 63, "0" * 65, "g" * 64, "\u0660" * 64),
        *(" " + "0" * 63, "0" * 64 + "\n", "0x" + "0" * 62),
    ],
)
def test_anything_but_64_hex_digits_is_refused(text: str) -> None:
    with pytest.raises(BadRequestError):
        hashing.parse_hash(text)
