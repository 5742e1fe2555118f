"""Bodies on their way to the application."""

from aeorsync.server.http1 import RequestBody


def test_one_piece_is_handed_on_as_it_came_and_more_are_joined() -> None:
    waiting = RequestBody()
    assert (bool(waiting), bytes(waiting)) == (False, b"")
    piece = b"x" * 100_000
    waiting += piece
    assert bytes(waiting) is piece
    waiting += b""
    waiting += b"y"
    waiting += b"z"
    assert bytes(waiting) == piece + b"yz"
    assert len(waiting) == 100_002
