"""Reads the JSON bodies of requests to the page's server."""

from typing import Final

import msgspec
from starlette.requests import Request

from aeorsync.errors import DECODE_ERRORS, BadRequestError, TooLargeError

_MAX_BYTES: Final = 64 << 10


async def read_json[T](request: Request, kind: type[T]) -> T:
    """Return the body of a request, validated against a type."""
    body = bytearray()
    async for piece in request.stream():
        body += piece
        if len(body) > _MAX_BYTES:
            raise TooLargeError(f"the request is larger than {_MAX_BYTES} bytes")
    try:
        return msgspec.json.decode(body, type=kind)
    except DECODE_ERRORS as error:
        raise BadRequestError(f"the request is invalid: {error}") from error
