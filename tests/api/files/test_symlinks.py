"""PUT, GET and DELETE /links."""

import pytest

from aeorsync.core.hashing import symlink_identity
from tests.support.api.nodes import NodeClient


def test_a_target_is_kept_verbatim(call: NodeClient) -> None:
    targets = ("../../../out", "/usr/bin/python3", "./x//y/", " spaced ", "é", "%2e%2e", "C:\\x")
    for at, target in enumerate(targets):
        reply = call("PUT", f"/links/d/{at}", json={"target": target})
        body = reply.json()
        assert (reply.status_code, body["path"], body["target"]) == (201, f"/d/{at}", target)
        assert (body["entry_type"], body["created_at"]) == (8, body["updated_at"])
        assert body["hash"] == symlink_identity(f"/d/{at}", target).hex()
        again = call("GET", f"/links/d/{at}")
        assert (again.status_code, again.json()) == (200, body)
        assert again.headers["etag"] == reply.headers["etag"] == body["etag"]


def test_a_symlink_can_be_pointed_elsewhere_and_deleted(call: NodeClient) -> None:
    first = call.json("PUT", "/links/l", json={"target": "a"})
    second = call("PUT", "/links/l", json={"target": "b"})
    assert second.status_code == 201
    assert second.json()["created_at"] == first["created_at"]
    late = call("PUT", "/links/l", json={"target": "c"}, headers={"If-Match": first["etag"]})
    assert late.status_code == 412
    assert call.json("GET", "/links/l")["target"] == "b"
    reply = call("DELETE", "/links/l")
    assert reply.json() == {"deleted": True, "path": "l", "entry_type": "symlink"}
    assert call.status("DELETE", "/links/l") == 404


@pytest.mark.parametrize(
    ("target", "status"),
    [
        *[(no_path, 400) for no_path in ("", "a\nb", "a\0b", "a\x85b", "x" * 4097)],
        *[(itself, 400) for itself in ("l", "/d/l", "../d/./l")],
        *[(f"{way}.aeordb-system/y", 404) for way in ("/", "/x/../", "../", "../../../")],
        ("/.AeorDB-System", 404),
        (None, 422),
        (1, 422),
    ],
    ids=lambda value: repr(value)[:30],
)
def test_invalid_symlink_target_is_rejected(
    still: NodeClient, target: object, status: int
) -> None:
    assert still.status("PUT", "/links/d/l", json={"target": target}) == status


def test_symlink_needs_a_text_target_and_cannot_replace_a_folder(still: NodeClient) -> None:
    assert still.status("PUT", "/links/new", json={}) == 400
    assert still.status("PUT", "/links/new", content=b'{"target": "\\ud800"}') in {400, 422}
    assert still.status("PUT", "/links/d", json={"target": "x"}) == 409
    assert still.status("PUT", "/links/", json={"target": "x"}) == 400


@pytest.mark.parametrize("path", ["/links/d", "/links/a", "/links/no", "/links/"])
def test_only_symlinks_are_shown_and_deleted(still: NodeClient, path: str) -> None:
    assert still.status("GET", path) == still.status("DELETE", path) == 404
