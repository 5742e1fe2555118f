"""Changes the product in child processes, for example to shorten a timeout.

A forked process applies the patch through `apply`, and any other Python process through the
``sitecustomize`` module in `SITE`.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

SITE: Final = str(Path(__file__).with_name("patch_site"))
_VARIABLE: Final = "TEST_PATCH"

FAST_KDF: Final = (
    "from blake3 import blake3; from nacl.pwhash import argon2id\n"
    "argon2id.kdf = lambda size, secret, salt, *_: blake3(salt + secret).digest(size)"
)
"""Replaces argon2id as `tests.support.private.fast_kdf` does, which saves a second per key."""


def patched(*statements: str) -> dict[str, str]:
    """Return the variables that make a process run these statements before its program."""
    paths = filter(None, (SITE, os.environ.get("PYTHONPATH")))
    return {"PYTHONPATH": os.pathsep.join(paths), _VARIABLE: "\n".join(statements)}


def without_patch(environment: Mapping[str, str]) -> dict[str, str]:
    """Return an environment without the variables of `patched`."""
    plain = {name: value for name, value in environment.items() if name != _VARIABLE}
    if paths := plain.pop("PYTHONPATH", "").removeprefix(SITE).removeprefix(os.pathsep):
        plain["PYTHONPATH"] = paths
    return plain


def is_patched(environment: Mapping[str, str]) -> bool:
    """Return whether an environment has the variables of `patched`."""
    return _VARIABLE in environment


def apply() -> None:
    """Run the statements that this process was started with."""
    exec(os.environ.get(_VARIABLE, ""), {})  # noqa: S102
