"""Formats counts for messages."""


def format_count(number: int, noun: str, plural: str | None = None) -> str:
    """Return a number with its noun, like ``1 file`` or ``2 files``."""
    return f"{number:,} {noun if number == 1 else plural or noun + 's'}"
