"""Computes and parses the fingerprints that identify certificate authorities."""

from typing import Final

from aeorsync.errors import BadRequestError

ORGANIZATION: Final = "aeorsync"
"""The organization name of every CA that a cluster derives from its signing key."""
STORED_AUTHORITIES: Final = "authorities"
"""The name of the directory in which logins store CAs (`remote.authority_file`)."""
_DIGITS: Final = 64


def fingerprint(certificate: str) -> str:
    """Return the SHA-256 of a certificate (PEM), as browsers and OpenSSL show it."""
    # Commands only parse fingerprints, and OpenSSL takes long to load.
    import hashlib  # noqa: PLC0415
    import ssl  # noqa: PLC0415

    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(certificate)).hexdigest()


def parse_fingerprint(text: str) -> str:
    """Parse a fingerprint, accepting colons and upper case."""
    digits = text.strip().lower().removeprefix("sha256:").replace(":", "").replace(" ", "")
    if len(digits) != _DIGITS or set(digits) - set("0123456789abcdef"):
        raise BadRequestError(
            f"{text!r:.100} is not a fingerprint: expected {_DIGITS} hex digits (SHA-256)"
        )
    return digits
