"""Damages stored content, as a failing disk does."""

from pathlib import Path

_PATTERN_BYTES = 32


def rot(data: Path, content: bytes, offset: int = 0) -> None:
    """Flip one bit in the packs of a data folder, near an offset of incompressible content."""
    pattern = content[offset : offset + _PATTERN_BYTES]
    for pack in sorted((data / "packs").glob("*.pack"), reverse=True):
        at = pack.read_bytes().rfind(pattern)
        if at >= 0:
            with pack.open("r+b") as file:
                file.seek(at)
                file.write(bytes([pattern[0] ^ 1]))
            return
    raise AssertionError(f"no pack in {data} has the content")
