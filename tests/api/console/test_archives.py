"""Many paths get a short address, from which a browser saves them."""

import io
import zipfile

import pytest

from aeorsync.api.state.chosen_paths import LIFE_S, MAX_HELD, MAX_OWN, ChosenPaths
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.errors import OverloadedError
from tests.api.conftest import Browser
from tests.api.asking import fill

LARGE = ["/" + "x" * (MAX_OWN * 9 // 10)]


def test_the_address_gives_what_was_chosen_to_the_same_key_and_for_a_while(call: Browser) -> None:
    fill(call, "/a/1.txt", "/a/2.txt", "/b/3.txt")
    key, _ = call.here.make_key()
    made = call("POST", "/console/archives", json={"paths": ["/a/2.txt", "/b/3.txt"]}, token=key)
    url = made.json()["url"]
    with zipfile.ZipFile(io.BytesIO(call("GET", url, token=key).content)) as archive:
        assert archive.namelist() == ["2.txt", "3.txt"]
    assert call("GET", url).status_code == 404
    call.here.node.wall.now += LIFE_S * 1000  # type: ignore[attr-defined]
    assert call("GET", url, token=key).status_code == 404


@pytest.mark.parametrize("path", ["/open/none.txt", "/closed/1.txt"])
def test_what_the_archive_would_refuse_gets_no_address(call: Browser, path: str) -> None:
    fill(call, "/open/1.txt", "/closed/1.txt")
    key, _ = call.here.make_key(rules=(KeyRule("/open/**", "-r--l---"),))
    reply = call("POST", "/console/archives", json={"paths": ["/open/1.txt", path]}, token=key)
    assert reply.status_code == 404
    assert path in reply.json()["error"]


def test_large_choices_end_older_ones_of_the_same_caller_and_none_of_others() -> None:
    chosen = ChosenPaths()
    other = chosen.keep(b"bob", ["/a", "/b"], 0)
    old, new = (chosen.keep(b"ada", LARGE, 0) for _ in range(2))
    assert chosen.find(b"ada", old, 1) is None
    assert chosen.find(b"ada", new, 1) == LARGE
    assert chosen.find(b"bob", other, 1) == ["/a", "/b"]


def test_the_choices_of_all_callers_take_bounded_memory() -> None:
    chosen = ChosenPaths()
    for owner in range(MAX_HELD // MAX_OWN):
        chosen.keep(bytes([owner]), LARGE, 0)
    with pytest.raises(OverloadedError):
        chosen.keep(b"late", LARGE, 0)
    assert chosen.find(b"late", chosen.keep(b"late", LARGE, LIFE_S), LIFE_S) == LARGE
