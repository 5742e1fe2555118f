"""Gives password hashes the least memory, since a real one takes a tenth of a second.

pytest and the fork server call `apply`. A process that is started with exec keeps the real cost.
"""

from nacl.pwhash import argon2id


def apply() -> None:
    argon2id.MEMLIMIT_INTERACTIVE = argon2id.MEMLIMIT_MIN
