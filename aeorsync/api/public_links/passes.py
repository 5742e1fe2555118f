"""Passes: short texts by which every node of the cluster knows what somebody may go on with.

A browser that gave the password of a link has one in a cookie, and a download that was counted has
one in its address. Nothing is stored for them. They are good for a day.
"""

import hmac
from typing import Final
from uuid import UUID

from blake3 import blake3

LIFE_S: Final = 86_400
_CONTEXT: Final = "aeorsync 2026 passes of public links v1"


def make_pass(seal: bytes, key_id: UUID, purpose: str, now_ms: int) -> str:
    """Return a new pass of a link; ``seal`` is `Node.seal_secret`."""
    until = now_ms // 1000 + LIFE_S
    return f"{until}.{_proof(seal, key_id, purpose, until)}"


def is_good(text: str, seal: bytes, key_id: UUID, purpose: str, now_ms: int) -> bool:
    """Whether a text is a pass for this purpose, and good until now."""
    digits, _, proof = text.partition(".")
    if not (digits.isascii() and digits.isdigit() and len(digits) <= len(str(now_ms))):
        return False
    until = int(digits)
    wanted = _proof(seal, key_id, purpose, until)
    return now_ms // 1000 < until and hmac.compare_digest(proof.encode(), wanted.encode())


def _proof(seal: bytes, key_id: UUID, purpose: str, until: int) -> str:
    said = f"{until}\0{key_id}\0{purpose}".encode()
    return blake3(seal + said, derive_key_context=_CONTEXT).hexdigest()[:32]
