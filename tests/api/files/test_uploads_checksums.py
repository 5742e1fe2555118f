"""A body whose checksum does not fit is not stored."""

import hashlib
from base64 import b64encode
from random import Random

import blake3
import pytest

from tests.api.conftest import Browser

SUMS = {
    "Content-MD5": lambda data: b64encode(hashlib.md5(data).digest()).decode(),  # noqa: S324
    "Content-Digest": lambda data: (
        f"sha-256=:{b64encode(hashlib.sha256(data).digest()).decode()}:"
    ),
    "Repr-Digest": lambda data: (
        f"crc32c=:AAAA:, sha-512=:{b64encode(hashlib.sha512(data).digest()).decode()}:"
    ),
    "X-AeorSync-Content-Hash": lambda data: blake3.blake3(data).hexdigest(),
}


@pytest.mark.parametrize("size", [5, 700_000])
@pytest.mark.parametrize("field", SUMS)
def test_only_the_body_that_was_meant_is_stored(call: Browser, field: str, size: int) -> None:
    data = Random(size).randbytes(size)
    fits = {field: SUMS[field](data)}
    assert call("PUT", "/files/a", content=data, headers=fits).status_code == 201
    other = call("PUT", "/files/a", content=data[:-1] + b"!", headers=fits)
    assert (other.status_code, other.json()["code"]) == (400, "INVALID_INPUT")
    assert field in other.json()["error"]
    assert call("GET", "/files/a").content == data
