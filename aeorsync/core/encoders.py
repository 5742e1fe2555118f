"""Encodes values as JSON, MessagePack or unpadded URL-safe base64."""

import base64
from typing import Final

import msgspec

encode_json: Final = msgspec.json.Encoder().encode
encode_msgpack: Final = msgspec.msgpack.Encoder().encode


def to_base64url(raw: bytes) -> str:
    """Return bytes as URL-safe base64, without padding."""
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()


def from_base64url(text: str) -> bytes:
    """Reverse `to_base64url`. The caller checks the alphabet and the length."""
    if "+" in text or "/" in text:  # `base64` would print a warning, and accept them
        raise ValueError("not URL-safe base64")
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
