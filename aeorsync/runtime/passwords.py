"""Hashes user passwords with Argon2id, which makes guessing from a leaked hash slow.

One hash takes 64 MiB and about 0.1 s, so callers limit concurrency. The functions are blocking and
thread-safe.
"""

from nacl.exceptions import InvalidkeyError
from nacl.pwhash import argon2id

from aeorsync.core.unicode import normalize


def hash_password(password: str) -> str:
    """Return the hash of a password, with its salt and the cost of checking it."""
    return argon2id.str(
        _encode_password(password), argon2id.OPSLIMIT_INTERACTIVE, argon2id.MEMLIMIT_INTERACTIVE
    ).decode()


def verify_password(password: str, stored: str) -> bool:
    """Whether a password matches a stored hash."""
    try:
        return argon2id.verify(stored.encode(), _encode_password(password))
    except InvalidkeyError, ValueError:
        return False


def _encode_password(password: str) -> bytes:
    # Operating systems use different Unicode normalization forms.
    return normalize("NFC", password).encode(errors="replace")
