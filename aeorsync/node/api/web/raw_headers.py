"""Reads the headers of a request before a `Call` exists."""

from starlette.types import Scope


def header_values(scope: Scope, name: bytes) -> list[bytes]:
    """Return all values of the header with a lowercase name, in the order received."""
    return [value for field, value in scope["headers"] if field == name]
