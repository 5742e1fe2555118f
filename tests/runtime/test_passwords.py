"""Outside the tests, which make them cheap, password hashes have their full cost."""

import subprocess
import sys

import pytest

from aeorsync.runtime.passwords import verify_password


@pytest.mark.starts_process
def test_a_hash_takes_64_mib_and_two_passes() -> None:
    program = "from aeorsync.runtime.passwords import hash_password; print(hash_password('open'))"
    stored = subprocess.check_output([sys.executable, "-c", program], text=True).strip()
    assert stored.startswith("$argon2id$v=19$m=65536,t=2,p=1$")
    assert verify_password("open", stored)
    assert not verify_password("shut", stored)
