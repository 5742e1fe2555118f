"""PUT, GET and DELETE /links."""

from typing import Any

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


def retarget(call: NodeClient, target: str, base: str | None = None) -> dict[str, Any]:
    headers = {} if base is None else {"X-AeorSync-Base": base}
    reply: dict[str, Any] = call(
        "PUT", "/links/l", json={"target": target}, headers=headers
    ).json()
    return reply


def test_symlink_written_from_an_outdated_base_reports_the_conflict(call: NodeClient) -> None:
    first = retarget(call, "first")
    assert "conflict" not in retarget(call, "second")
    assert retarget(call, "third", first["etag"])["conflict"] is True
    assert call.json("GET", "/links/l")["conflict"] is True


def test_etag_of_a_written_symlink_does_not_cover_an_unseen_version(call: NodeClient) -> None:
    first = retarget(call, "first")
    retarget(call, "second")
    third = retarget(call, "third", first["etag"])
    retarget(call, "fourth", third["etag"])
    assert call("GET", "/files/?depth=1").json()["items"][0]["conflict"] is True


def test_symlink_deleted_from_an_outdated_base_reports_the_conflict(call: NodeClient) -> None:
    first = retarget(call, "first")
    retarget(call, "second")
    reply = call("DELETE", "/links/l", headers={"X-AeorSync-Base": first["etag"]}).json()
    assert (reply["conflict"], reply["remains"]) == (True, True)
