"""Bad paths are refused on every endpoint; `tests/core/test_paths.py` has all their spellings."""

import pytest

from tests.support.api.nodes import NodeClient

PATHS = {
    "dot dot": (b"a/../b", 400),
    "encoded slash after dots": (b"..%2fa", 400),
    "double encoding": (b"%252e%252e/a", 400),
    "no escape before an encoded dot dot": (b"%%32%65%%32%65/a", 400),
    "encoded empty component": (b"a%2F%2Fb", 400),
    "newline": (b"a%0Ab", 400),
    "the system as a folder": (b".aeordb-system/", 404),
    "in the system": (b".aeordb-system/api-keys/x.json", 404),
    "the system, encoded": (b"%2eAeorDB%2dsystem%2Fx", 404),
    "the system behind slashes": (b"//.aeordb-system/x", 404),
}
URLS = [
    ("GET", b"/files/", b""),
    ("HEAD", b"/files/", b""),
    ("PUT", b"/files/", b"data"),
    ("DELETE", b"/files/", b""),
    ("PATCH", b"/files/", b'{"to": "/x"}'),
    ("PUT", b"/links/", b'{"target": "x"}'),
    ("GET", b"/links/", b""),
    ("DELETE", b"/links/", b""),
]


@pytest.mark.parametrize("name", PATHS)
def test_a_bad_path_in_the_url_is_refused_everywhere(common: NodeClient, name: str) -> None:
    path, status = PATHS[name]
    if status == 404:
        common.here.make_key()
    before = common.repository.head
    for method, prefix, body in URLS:
        reply = common.raw(method, prefix + path, body)
        assert reply.status_code == status, (method, prefix)
        assert method == "HEAD" or status == 404 or reply.json()["code"] == "INVALID_INPUT"
    assert common.repository.head == before


def test_a_deep_path_is_stored_and_an_encoded_slash_is_a_slash(call: NodeClient) -> None:
    assert call.status("PUT", "/files" + "/d" * 2000, content=b"deep") == 201
    assert call.raw("GET", b"/files/d%2Fd" + b"/d" * 1998).content == b"deep"
