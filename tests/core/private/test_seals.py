"""The piece offsets in a seal are optional, correct and never make it too large."""

import msgspec
import pytest

from aeorsync.core.private import seals
from aeorsync.core.private.keys import MAX_PLAINTEXT, FolderKey
from aeorsync.core.private.seals import MAX_OFFSETS, PieceOffsets, Seal

KEY = FolderKey(bytes(32))
SEAL = Seal("file", "a", [(1, 2)], 3, bytes(32), bytes(32), 4, 0o644, "")


@pytest.mark.parametrize("count", [0, 1, 8, 9, 16, 17, 100])
def test_offsets_are_those_of_every_eighth_piece(count):
    sizes = list(range(1, count + 1))
    offsets = PieceOffsets.from_sizes(sizes)
    expected = {index: sum(sizes[:index]) for index in range(8, count, 8)}
    assert (offsets and offsets.by_index(count, sum(sizes))) == (expected or None)


@pytest.mark.parametrize("count", [8 * MAX_OFFSETS, 8 * MAX_OFFSETS + 1, 1_000_000])
def test_seal_of_a_huge_file_fits_into_one_piece(count):
    offsets = PieceOffsets.from_sizes([MAX_PLAINTEXT] * count)
    assert MAX_OFFSETS / 2 < len(offsets.by_index(count, count * MAX_PLAINTEXT)) <= MAX_OFFSETS
    assert len(msgspec.msgpack.encode(offsets)) < MAX_PLAINTEXT * 0.6


@pytest.mark.parametrize(
    ("step", "offsets"),
    [(0, (1, 2)), (-8, (1, 2)), (8, (1,)), (8, (2, 1)), (8, (0, 1)), (8, (1, 100))],
)
def test_offsets_that_do_not_fit_the_file_are_ignored(step, offsets):
    assert PieceOffsets(step, offsets).by_index(20, 100) == {}


def test_offsets_are_an_optional_tenth_element():
    def elements(seal):
        piece = seals.encrypt_seal(KEY, seal)
        assert seals.decrypt_seal(KEY, piece, "a", None) == seal
        return msgspec.msgpack.decode(KEY.decrypt("seal", piece))

    extended = msgspec.structs.replace(SEAL, offsets=PieceOffsets(8, (1, 2)))
    assert len(elements(SEAL)) == 9
    assert elements(extended) == [*elements(SEAL), [8, [1, 2]]]
