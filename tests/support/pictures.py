"""Generates PNG files."""

import struct
import zlib

PNG_SIGNATURE = b"\x89PNG\r\n\x1a\n"


def png_part(kind: bytes, data: bytes) -> bytes:
    return len(data).to_bytes(4) + kind + data + zlib.crc32(kind + data).to_bytes(4)


def blank_png(side: int) -> bytes:
    """Return a black square, whose file is small even if it has many pixels."""
    head = png_part(b"IHDR", struct.pack(">IIBBBBB", side, side, 1, 0, 0, 0, 0))
    rows = png_part(b"IDAT", zlib.compress(bytes(side * (side // 8 + 1))))
    return PNG_SIGNATURE + head + rows + png_part(b"IEND", b"")
