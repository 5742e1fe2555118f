"""Creates and parses ETags, which record the versions of a path that a client has seen.

An ETag contains the version vector of the entry it was read from. A client sends it with a later
write (in ``If-Match``, or as the base) to state which versions it has seen. The server needs no
table for this, and any node of the cluster can parse the ETag.

    etag = base64url( vector ‖ tag )            no padding
    vector = msgpack array of [incarnation, n]  strictly ascending incarnations
    tag = first 8 bytes of BLAKE3(key = secret, path ‖ NUL ‖ vector)

*Unforgeable*: with a forged vector, a client could claim to have seen versions that it never read,
and overwrite them. A 64-bit tag is sufficient against guessing over HTTP. *Bound to its path*: an
ETag is valid for one path only, so it reveals nothing about paths that its holder may not read.
"""

import hmac
import itertools
from typing import Annotated

import msgspec
from blake3 import blake3

from aeorsync.core.encoders import from_base64url, to_base64url
from aeorsync.core.regexes import lazy_regex
from aeorsync.core.versions import Dot, Vector, covers
from aeorsync.errors import DECODE_ERRORS

MAX_ETAG_LENGTH = 8192  # characters
TAG_SIZE = 8  # bytes
_DOT_FIELD_BITS = 64

_ETAG_PATTERN = lazy_regex(r"[A-Za-z0-9_-]+\Z")
_Incarnation = Annotated[int, msgspec.Meta(ge=0)]
_Counter = Annotated[int, msgspec.Meta(ge=1)]

_ENCODER = msgspec.msgpack.Encoder()
_DECODER = msgspec.msgpack.Decoder(tuple[tuple[_Incarnation, _Counter], ...])


def make_etag(secret: bytes, path: str, vector: Vector) -> str:
    """Return the ETag that contains ``vector``.

    ``secret`` has 32 bytes, and is the same on every node of the cluster.
    """
    body = _ENCODER.encode(vector)
    return to_base64url(body + _compute_etag_mac(secret, path, body))


def read_etag(secret: bytes, path: str, text: str) -> Vector | None:
    """Return the vector in an ETag; None for any text that is not an ETag of ``path``."""
    if not _is_well_formed(text):
        return None
    raw = from_base64url(text)
    body, tag = raw[:-TAG_SIZE], raw[-TAG_SIZE:]
    if (
        not hmac.compare_digest(tag, _compute_etag_mac(secret, path, body))
        or to_base64url(raw) != text
    ):
        return None
    return _decode_vector(body)


def have_same_vector(one: str, other: str) -> bool:
    """Whether two ETags contain the same vector, regardless of their secrets."""
    if not all(len(text) % 4 != 1 and _ETAG_PATTERN.match(text) for text in (one, other)):
        return False
    return from_base64url(one)[:-TAG_SIZE] == from_base64url(other)[:-TAG_SIZE]


def is_successor(new: str, old: str) -> bool:
    """Whether an ETag covers all versions of another ETag, and at least one more.

    The tags are not verified, so the caller must know that both ETags belong to the same path.
    """
    later, earlier = _unverified_vector(new), _unverified_vector(old)
    if not later or not earlier or later == earlier:
        return False
    return all(covers(later, dot) for dot in earlier)


def covers_version(etag: str, version: str) -> bool:
    """Whether an ETag covers the version with this id. Its tag is not verified."""
    vector, dot = _unverified_vector(etag), parse_version_id(version)
    return vector is not None and dot is not None and covers(vector, dot)


def parse_version_id(version: str) -> Dot | None:
    """Return the dot of a version id; None unless the id is in its canonical form."""
    incarnation, _, number = version.partition("-")
    try:
        dot = int(incarnation, 16), int(number, 16)
    except ValueError:
        return None
    is_canonical = version == f"{dot[0]:x}-{dot[1]:x}"
    return dot if is_canonical and min(dot) >= 0 and max(dot) < 1 << _DOT_FIELD_BITS else None


def _unverified_vector(etag: str) -> Vector | None:
    return _decode_vector(from_base64url(etag)[:-TAG_SIZE]) if _is_well_formed(etag) else None


def _is_well_formed(text: str) -> bool:
    # Base64 text with one leftover character is invalid.
    return len(text) <= MAX_ETAG_LENGTH and len(text) % 4 != 1 and bool(_ETAG_PATTERN.match(text))


def _decode_vector(body: bytes) -> Vector | None:
    try:
        vector: Vector = _DECODER.decode(body)
    except DECODE_ERRORS:
        return None
    is_ascending = all(one[0] < other[0] for one, other in itertools.pairwise(vector))
    return vector if is_ascending else None


def _compute_etag_mac(secret: bytes, path: str, body: bytes) -> bytes:
    # No ETag exists for a path that is not Unicode, but checking one must not fail.
    text = path.encode(errors="surrogatepass")
    return blake3(text + b"\0" + body, key=secret).digest(TAG_SIZE)
