"""Gives password hashes the least memory, since a real one takes a tenth of a second."""

from nacl.pwhash import argon2id


def apply() -> None:
    argon2id.MEMLIMIT_INTERACTIVE = argon2id.MEMLIMIT_MIN
