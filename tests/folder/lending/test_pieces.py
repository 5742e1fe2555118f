"""Files are split into the pieces and requests that the node accepts."""

from collections.abc import Iterator
from itertools import accumulate

from aeorsync.device.folder.lending.pieces import split_into_pieces, split_into_requests
from aeorsync.device.folder.model.local import ChunkRange
from aeorsync.wire.limits import KIB, MIB


def chunks(*sizes: int, first_id: int = 0) -> list[ChunkRange]:
    starts = accumulate(sizes, initial=0)
    return [
        ChunkRange(number.to_bytes(32), start, size)
        for number, (start, size) in enumerate(zip(starts, sizes, strict=False), first_id)
    ]


def layout(*files: list[ChunkRange]) -> list[tuple[int, int]]:
    pieces = split_into_pieces(("f", file) for file in files)
    return [(piece.chunks[0].start, piece.size) for piece in pieces]


def test_the_short_end_of_a_file_stays_in_its_last_piece() -> None:
    file = chunks(*[256 * KIB] * 128, 10)
    assert layout(file) == [(0, 16 * MIB), (16 * MIB, 16 * MIB + 10)]


def test_a_gap_ends_a_piece_and_a_run_under_64_kib_is_left_out() -> None:
    first, _, third, _, fifth = chunks(*[64 * KIB] * 4, 64 * KIB - 1)
    assert layout([first, third, fifth]) == [(0, 64 * KIB), (128 * KIB, 64 * KIB)]


def test_a_chunk_that_two_files_have_is_lent_once() -> None:
    one, other = chunks(100_000, 100_000), chunks(100_000, 100_000, first_id=1)
    assert layout(one, other) == [(0, 200_000), (100_000, 100_000)]


def test_a_request_has_at_most_64_pieces() -> None:
    files = [(f"{number}", chunks(100_000, first_id=number)) for number in range(130)]
    assert list(map(len, split_into_requests(split_into_pieces(files)))) == [64, 64, 2]


def test_the_first_request_for_a_huge_file_does_not_list_its_other_chunks() -> None:
    def endless() -> Iterator[ChunkRange]:
        for number in range(1000):
            yield ChunkRange(number.to_bytes(32), number * 256 * KIB, 256 * KIB)
        raise AssertionError("the list was read too far")

    request = next(split_into_requests(split_into_pieces([("f", endless())])))
    assert [piece.size for piece in request] == [16 * MIB] * 4


def test_a_file_that_another_client_cut_into_small_chunks_stays_within_the_limits() -> None:
    for file in (chunks(*[60_000] * 1200), chunks(*[KIB] * 70_000)):
        requests = list(split_into_requests(split_into_pieces([("f", file)])))
        counts = [sum(len(piece.chunks) for piece in pieces) for pieces in requests]
        assert (sum(counts), max(counts) <= 16_384) == (len(file), True)
        assert max(sum(piece.size for piece in pieces) for pieces in requests) <= 64 * MIB
