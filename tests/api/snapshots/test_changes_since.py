"""Listing the changes since a snapshot or in a fork."""

import pytest

from tests.api.api_requests import pages, put, put_files
from tests.support.api.nodes import NodeClient


@pytest.mark.parametrize(("kind", "here"), [("forks", "?fork=x"), ("snapshots", "")])
def test_changes_are_listed_by_path(call: NodeClient, kind: str, here: str) -> None:
    put_files(call, "/a", "/b", "/same")
    call("POST", f"/versions/{kind}", json={"name": "x"})
    url = f"/versions/{kind}/x/changes"
    assert call.json("GET", url) == {"items": [], "next": None}
    put(call, f"/a{here}", b"now")
    call("DELETE", f"/files/b{here}")
    put(call, f"/new/c{here}")
    if kind == "forks":
        put(call, "/elsewhere")
    first, rest = pages(lambda after: call("GET", f"{url}?limit=3&after={after}"))
    told = [(one["path"], one["change_type"]) for one in first["items"] + rest["items"]]
    assert told == [("/a", "modified"), ("/b", "deleted"), ("/new", "added"), ("/new/c", "added")]
    assert call.status("GET", f"/versions/{kind}/none/changes") == 404
