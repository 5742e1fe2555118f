"""Bad paths are refused on every endpoint; `tests/core/test_paths.py` has all their spellings."""

from urllib.parse import quote

import pytest

from tests.api.conftest import Browser

PATHS = {
    "dot dot": (b"a/../b", 400),
    "only dot dot": (b"..", 400),
    "encoded slash after dots": (b"..%2fa", 400),
    "double encoding": (b"%252e%252e/a", 400),
    "no escape before an encoded dot dot": (b"%%32%65%%32%65/a", 400),
    "empty component": (b"a//b", 400),
    "encoded empty component": (b"a%2F%2Fb", 400),
    "carriage return": (b"a%0D", 400),
    "newline": (b"a%0Ab", 400),
    "name too long in utf-8": (quote("é" * 128).encode(), 400),
    "path far too long": (b"/".join([b"x" * 200] * 300), 400),
    "invalid utf-8": (b"a%FFb", 400),
    "the system": (b".aeordb-system", 404),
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
def test_a_bad_path_in_the_url_is_refused_everywhere(common: Browser, name: str) -> None:
    path, status = PATHS[name]
    if status == 404:
        common.here.make_key()
    before = common.repository.head
    for method, prefix, body in URLS:
        reply = common.raw(method, prefix + path, body)
        assert reply.status_code == status, (method, prefix)
        assert method == "HEAD" or status == 404 or reply.json()["code"] == "INVALID_INPUT"
    assert common.repository.head == before


@pytest.mark.parametrize(
    ("path", "status"),
    [("/a/../b", 400), ("/a\x00", 400), ("/%2e%2e/a", 400), ("/.aeordb-system/x", 404)],
)
def test_a_bad_path_in_a_body_is_refused_everywhere(
    common: Browser, path: str, status: int
) -> None:
    common("PUT", "/files/a", content=b"1")
    for url in ("/files/mkdir", "/files/restore"):
        assert common.status("POST", url, json={"path": path}) == status, url
    copy = {"paths": ["/a"], "destination": path}
    assert common.status("POST", "/files/copy", json=copy) == status
    assert common.status("PATCH", "/files/a", json={"to": path}) == status


def test_unusual_names_are_kept_exactly_and_those_that_look_alike_apart(call: Browser) -> None:
    names = ["...", " leading", "trailing ", "100%", "a%2Fb", "a+b", "a?b#c", "nul.txt", "C:\\x"]
    names += ["é", "e\u0301", "A", "a", "\u202egnp.exe", "<img onerror=x>", "{0}%s$(x)`x`"]
    names += ["=cmd", "--rf", "~1", "x" * 255, "é" * 127, ".hidden", "日本語🎉"]
    for name in names:
        url = f"/files/{quote(name, safe='')}".encode()
        assert call.raw("PUT", url, name.encode()).json()["path"] == f"/{name}"
        assert call.raw("GET", url).content == name.encode()
    assert sorted(item["name"] for item in call.json("GET", "/files")["items"]) == sorted(names)


def test_a_deep_path_is_stored_and_an_encoded_slash_is_a_slash(call: Browser) -> None:
    assert call.status("PUT", "/files" + "/d" * 2000, content=b"deep") == 201
    assert call.raw("GET", b"/files/d%2Fd" + b"/d" * 1998).content == b"deep"
