"""Checks a body against the checksums that its request names.

field                              checksum
-----                              --------
Content-MD5                        MD5, in base64
Content-Digest, Repr-Digest        SHA-256 and SHA-512, in the form of RFC 9530; others are ignored
X-AeorSync-Content-Hash            BLAKE3, in hex, as downloads tell it
OC-Checksum                        SHA-1 or MD5, in hex, by clients of ownCloud: WebDAV only
"""

import hashlib
import re
from binascii import Error, a2b_base64, a2b_hex
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, Protocol

from aeorsync.api.web.endpoint import Parameter
from aeorsync.core.hashing import hasher
from aeorsync.errors import BadRequestError

_TEXT: Final = {"type": "string"}
CHECKSUMS: Final = (
    Parameter("Content-MD5", _TEXT, "MD5 that the body must have, in base64.", "header"),
    Parameter("Content-Digest", _TEXT, "SHA-256 or SHA-512 that it must have.", "header"),
    Parameter("Repr-Digest", _TEXT, "The same.", "header"),
    Parameter("X-AeorSync-Content-Hash", _TEXT, "BLAKE3 that it must have, in hex.", "header"),
)
_from_base64: Final = partial(a2b_base64, strict_mode=True)
_OF_OWNCLOUD: Final = re.compile(rb"(?i:(SHA1|MD5)):([0-9A-Fa-f]*)")
_DIGEST: Final = re.compile(rb"(sha-256|sha-512)=:([A-Za-z0-9+/=]*):")


class _Sum(Protocol):
    def update(self, data: bytes, /) -> object:
        """Take more bytes."""

    def digest(self) -> bytes:
        """Return the checksum of all bytes."""


class Checksums:
    """The checksums of one body; mostly there are none."""

    def __init__(self, headers: Mapping[bytes, bytes]) -> None:
        """Read what the body has to have."""
        self._wanted: list[tuple[str, _Sum, bytes]] = []
        if text := headers.get(b"content-md5"):
            self._add("Content-MD5", hashlib.md5(usedforsecurity=False), _from_base64, text)
        for field in ("Content-Digest", "Repr-Digest"):
            for name, text in _DIGEST.findall(headers.get(field.lower().encode(), b"")):
                made = hashlib.new(name.decode().replace("-", ""))
                self._add(field, made, _from_base64, text)
        for name, text in _OF_OWNCLOUD.findall(headers.get(b"oc-checksum", b"")):
            made = hashlib.new(name.decode().lower(), usedforsecurity=False)
            self._add("OC-Checksum", made, a2b_hex, text)
        if text := headers.get(b"x-aeorsync-content-hash"):
            self._add("X-AeorSync-Content-Hash", hasher(), a2b_hex, text.strip())

    def _add(self, field: str, made: _Sum, decode: Callable[[bytes], bytes], text: bytes) -> None:
        try:
            self._wanted.append((field, made, decode(text)))
        except Error as error:
            raise BadRequestError(f"{field} is no checksum; nothing was stored") from error

    def update(self, data: bytes) -> None:
        """Take the next bytes of the body."""
        for _, made, _ in self._wanted:
            made.update(data)

    def check(self) -> None:
        """Refuse a body that is not the one that was meant; call it after the whole body."""
        for field, made, wanted in self._wanted:
            if made.digest() != wanted:
                raise BadRequestError(
                    f"the body does not have the checksum in {field}; nothing was stored. Send it"
                    " again"
                )
